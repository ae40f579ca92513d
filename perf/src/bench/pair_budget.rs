//! How long the runs of `ringlog bench compare` are, and how many pairs it may run.
//!
//! Runs differ from each other more than the seconds of one run do, so many short pairs decide sooner than a few long
//! ones.

use std::time::Duration;

use load::plan::Pace;
use report::compare::metric;
use report::judge::{PAIRS_LIMIT_DEFAULT, PAIRS_PER_ROUND};
use report::latency::percentile::Percentile;
use report::run::data::Origin;
use text::units;

use super::resolve::ResolvedLoad;

/// The default warm-up of a short run.
pub(super) const WARM_UP: Duration = Duration::from_secs(1);

/// The shortest default measurement.
const WINDOW_MIN: Duration = Duration::from_secs(2);

/// After this time, a comparison gets only the smallest default limit of pairs.
const TIME_LIMIT: Duration = Duration::from_secs(300);

/// Returns the shortest measurement that gives all `loads` twice the samples that their SLOs and the deciding `metrics`
/// need. Returns `None` if a load states its duration, or needs the usual one.
pub(super) fn short_window(loads: &[ResolvedLoad], metrics: &[String]) -> Option<Duration> {
    let mut window = WINDOW_MIN;
    for load in loads {
        let plan = &load.plan;
        let has_duration =
            load.settings.iter().any(|it| it.name == "load.duration" && it.origin != Origin::Default);
        let is_steady = plan.stages.is_empty() && plan.catch_up == 0 && !load.faults.has_steps();
        if has_duration || !is_steady || plan.warm_rule.is_some() {
            return None;
        }

        let chosen = metrics.iter().filter_map(|name| Some(metric::lookup(name)?.1.path));
        let paths = chosen.chain(load.slos.iter().map(|slo| slo.path().to_owned()));
        let asked = paths.filter_map(|path| samples_needed(path.rsplit('.').next()?)).max();

        let records_per_s = match plan.pace {
            Pace::Open { records_per_s, .. } if plan.mode.produces() => records_per_s,
            // Only throughput decides by default. The rate is unknown, so no time ensures enough samples.
            _ if asked.is_none() => continue,
            _ => return None,
        };
        let seconds = 2.0 * asked.max(samples_needed("p99"))? as f64 / records_per_s;
        if seconds >= plan.duration.as_secs_f64() {
            return None;
        }
        window = window.max(Duration::from_secs(seconds.ceil() as u64));
    }
    Some(window)
}

fn samples_needed(percentile: &str) -> Option<u64> {
    Some(percentile.parse::<Percentile>().ok()?.samples_needed())
}

/// Returns the limit of pairs for a comparison that has finished `done` pairs in `elapsed`.
pub(super) fn limit(done: usize, elapsed: Duration) -> usize {
    let (least, most) = PAIRS_LIMIT_DEFAULT.into_inner();

    if elapsed < TIME_LIMIT { most } else { done.next_multiple_of(PAIRS_PER_ROUND).clamp(least, most) }
}

/// States [`limit`].
pub(super) fn limit_words() -> String {
    let (least, most) = PAIRS_LIMIT_DEFAULT.into_inner();
    format!("up to {most}, or up to {least} after {}", units::about(TIME_LIMIT.as_secs_f64()))
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;
    use crate::bench::load_options::LoadOptions;
    use crate::bench::resolve::resolve_load;

    #[test]
    fn a_short_run_still_has_the_samples_that_its_percentiles_need() {
        for (flags, metric, seconds) in [
            ("--rate=20000", "p50", Some(2)),
            ("--rate=250", "p50", Some(8)),
            ("--rate=2000", "p99.9", Some(10)),
            ("--rate=2000 --slo=p99.9<9ms", "p50", Some(10)),
            ("--rate=50", "p50", None),
            ("--rate=0", "throughput", Some(2)),
            ("--rate=0", "p99.9", None),
            ("--duration=60s", "p50", None),
            ("--catch-up=1", "p50", None),
        ] {
            let words: Vec<String> = flags.split(' ').map(str::to_owned).collect();
            let options = LoadOptions::from_arg_matches(&LoadOptions::matches(&words).unwrap()).unwrap();
            let load = resolve_load(&options, &LoadOptions::default(), String::new());

            let window = short_window(&[load], &[metric.to_owned()]);
            assert_eq!(window, seconds.map(Duration::from_secs), "{flags} {metric}");
        }
    }

    #[test]
    fn the_time_limit_lets_a_round_finish_and_leaves_long_runs_ten_pairs() {
        let late = |done| limit(done, TIME_LIMIT);

        assert_eq!([late(3), late(23), late(24), limit(24, Duration::ZERO)], [10, 24, 24, 40]);
    }
}
