//! Service level objectives (SLOs), such as `produce.response_us.p99 < 3ms`. A violation gives exit code 99.
//!
//! A metric is identified by its path in `report.json`, or by a name that `--metric` accepts. The path implies its
//! unit, and the limit may use any compatible unit.

use std::fmt;
use std::str::FromStr;
use std::sync::LazyLock;

use hdrhistogram::Histogram;
use load::Outcome;
use report::Run;
use report::compare::metric::{self, METRICS};
use report::judge::{Figure, Limit, LimitVerdict, MetricUnit};
use report::latency::percentile::Percentile;
use report::run::data::{CheckVerdict, SloResult};
use report::traffic::faults::Faults;
use report::traffic::send_delay::lower_bound_ns;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::workload::nearest;

static NUMBERS: LazyLock<Vec<String>> = LazyLock::new(report::run::numbers::paths);

type HistogramOf = for<'a> fn(&'a Run, &'a Outcome) -> Option<&'a Histogram<u64>>;

/// The latency distributions whose histograms are available, so that an SLO can name any of their percentiles.
const HISTOGRAMS: [(&str, HistogramOf); 10] = [
    ("produce.response_us", |run, _| run.latency.produce_response.as_ref()),
    ("produce.service_us", |run, _| run.latency.produce_service.as_ref()),
    ("end_to_end_us", |run, _| run.latency.end_to_end.as_ref()),
    ("fetch_us", |run, _| run.latency.fetch.as_ref()),
    ("transactions.commit_us", |_, outcome| Some(&outcome.transactions.as_ref()?.1.commit)),
    ("transactions.pause_us", |_, outcome| Some(&outcome.transactions.as_ref()?.1.pause)),
    ("consumer_groups.commit_us", |_, outcome| Some(&outcome.groups.as_ref()?.commit)),
    ("consumer_groups.join_us", |_, outcome| Some(&outcome.groups.as_ref()?.join)),
    ("consumer_groups.rebalance_pause_us", |_, outcome| Some(&outcome.groups.as_ref()?.rebalance_pause)),
    ("consumer_groups.lag_records", |_, outcome| Some(&outcome.groups.as_ref()?.lag)),
];

/// The counts of errors that the data check found. They are also 0 if the check was incomplete, so 0 does not prove
/// that the data is intact.
const FAULT_COUNTS: [&str; 4] = ["check.lost", "check.duplicate", "check.reordered", "check.corrupt"];

/// One limit.
#[derive(Clone, PartialEq, Debug)]
pub struct Slo {
    key: String,
    limit: Limit,
    /// The limit as the user wrote it.
    text: String,
}

impl Slo {
    /// Parses a limit such as `< 3ms` on the metric `key`.
    fn new(key: &str, limit: &str) -> Result<Slo, String> {
        let (key, text) = (resolve(key.trim())?, limit.trim());
        Ok(Slo { limit: Limit::parse(&key, text)?, key, text: text.to_string() })
    }

    /// Returns the metric's path in `report.json`, or its name if it is a ratio of two values there.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    fn value(&self, document: &Value, run: &Run, outcome: &Outcome) -> Option<f64> {
        if let Some((histogram_of, percentile)) = histogram_percentile(&self.key) {
            let value = percentile.value(histogram_of(run, outcome)?)? as f64;
            return Some(if MetricUnit::of(&self.key) == MetricUnit::Microseconds {
                value / 1e3
            } else {
                value
            });
        }
        if run.document.check.verdict == CheckVerdict::NotChecked && FAULT_COUNTS.contains(&self.key()) {
            return None;
        }
        if let Some((_, ratio)) = metric::lookup(&self.key).filter(|(_, spec)| spec.over.is_some()) {
            return ratio.of(&metric::report(&run.document));
        }
        document.pointer(&format!("/{}", self.key.replace('.', "/")))?.as_f64()
    }

    /// Returns whether the metric's true value may be higher than `value`. That is so if it leaves out records that
    /// were never acknowledged, or if it times a failover that no record waited for.
    fn is_lower_bound(&self, value: f64, outcome: &Outcome) -> bool {
        let failed = outcome.unanswered + outcome.errors.iter().map(|(_, records)| records).sum::<u64>();
        if self.key == "failover.pause_ms" {
            return failed > 0 || value == 0.0;
        }
        let times_records =
            ["produce.", "drain.produce_", "end_to_end_us."].iter().any(|path| self.key.starts_with(path));
        let tail_share =
            split_percentile(&self.key).map_or(0.0, |(_, percentile)| 1.0 - percentile.quantile());
        // Ignore failed records if there are fewer than a tenth as many as samples above the percentile, because they
        // barely change it.
        times_records
            && MetricUnit::of(&self.key) == MetricUnit::Microseconds
            && failed as f64 > outcome.measured.counts.records_in as f64 * tail_share / 10.0
    }

    /// Returns the figure with its bounds. The send delay of each record narrows those of any percentile.
    fn figure(&self, value: Option<f64>, run: &Run, outcome: &Outcome) -> Figure {
        let mut measurement = run.document.measurement(&self.key, value, 1.0, Some(&run.latency));
        if let (Some(known), Some(delays), Some((histogram_of, percentile))) =
            (&mut measurement.distribution, &outcome.send_delay, histogram_percentile(&self.key))
        {
            let low_ns = histogram_of(run, outcome)
                .map(|samples| lower_bound_ns(samples, delays, percentile.quantile()));
            known.without_delay_us = low_ns.map(|ns| ns as f64 / 1e3);
        }
        Figure::of(&run.document.facts(), &measurement)
    }

    fn judge(&self, document: &Value, run: &Run, outcome: &Outcome) -> SloResult {
        let faults = run.document.faults.as_ref().filter(|_| self.key == "faults.recovery_s");
        let unrecovered_s = faults.and_then(Faults::unrecovered_s);
        let value = self.value(document, run, outcome).or(unrecovered_s);

        // A value that is only a lower bound can prove that an upper limit is violated, but not that it is met.
        let is_lower_bound = |value| unrecovered_s.is_some() || self.is_lower_bound(value, outcome);
        let value = value
            .filter(|value| !(self.limit.is_ceiling() && self.limit.holds(*value) && is_lower_bound(*value)));

        let verdict = self.limit.judge(&self.figure(value, run, outcome));
        SloResult {
            key: self.key.clone(),
            limit: self.text.clone(),
            value,
            held: !run.document.partial && verdict == LimitVerdict::Met,
            open: Some(verdict == LimitVerdict::Open),
        }
    }
}

/// Evaluates each SLO against a run.
pub(super) fn judge(slos: &[Slo], run: &Run, outcome: &Outcome) -> Vec<SloResult> {
    let document = serde_json::to_value(&run.document).unwrap_or_default();
    slos.iter().map(|slo| slo.judge(&document, run, outcome)).collect()
}

/// Converts any spelling of a metric to its [key](Slo::key).
fn resolve(name: &str) -> Result<String, String> {
    if let Some((known, spec)) = metric::lookup(name) {
        return Ok(if spec.over.is_some() { known } else { spec.path });
    }
    let key = split_percentile(name)
        .map_or_else(|| name.to_string(), |(path, percentile)| format!("{path}.{}", percentile.key()));
    if histogram_percentile(&key).is_some() || is_figure(&key) {
        return Ok(key);
    }
    let near =
        nearest(name, NUMBERS.iter().map(String::as_str).chain(METRICS.iter().map(|(known, _)| *known)));
    let hint = near.map_or_else(
        || "write a name such as p99, end_to_end_p99 or throughput, or a path in report.json".to_string(),
        |near| format!("did you mean {near}?"),
    );
    Err(format!("{name} is not a metric; {hint}"))
}

/// Returns whether `name` is a metric that is reported in microseconds or milliseconds.
pub(super) fn is_latency(name: &str) -> bool {
    let key = metric::lookup(name).map_or_else(|| name.to_string(), |(_, spec)| spec.path);
    matches!(MetricUnit::of(&key), MetricUnit::Microseconds | MetricUnit::Milliseconds)
        && (histogram_percentile(&key).is_some() || is_figure(&key))
}

/// Splits `fetch_us.p99.5` into the distribution's path and the percentile.
fn split_percentile(key: &str) -> Option<(&str, Percentile)> {
    let dot = key.rfind(".p")?;
    Some((&key[..dot], key[dot + 1..].parse().ok()?))
}

fn histogram_percentile(key: &str) -> Option<(HistogramOf, Percentile)> {
    let (path, percentile) = split_percentile(key)?;
    HISTOGRAMS.iter().find(|(known, _)| *known == path).map(|(_, of)| (*of, percentile))
}

/// Parses the command-line form, such as `produce.response_us.p99 < 3ms`.
impl FromStr for Slo {
    type Err = String;

    fn from_str(text: &str) -> Result<Slo, String> {
        let at = text.find(['<', '>']);
        let at = at.ok_or_else(|| format!("{text:?} is not a limit; write \"produce_p99 < 3ms\""))?;
        Slo::new(&text[..at], &text[at..])
    }
}

impl fmt::Display for Slo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.key, self.text)
    }
}

/// Deserializes a workload file's table of SLOs, sorted by key.
pub(super) fn table<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Slo>, D::Error> {
    let limits = std::collections::BTreeMap::<String, String>::deserialize(deserializer)?;
    limits.iter().map(|(key, limit)| Slo::new(key, limit).map_err(serde::de::Error::custom)).collect()
}

/// Returns whether `key` is the path of a number in a report that is not inside a list.
fn is_figure(key: &str) -> bool {
    NUMBERS.iter().any(|path| path == key)
}

#[cfg(test)]
mod tests {
    use load::PartialRun;
    use report::sample;

    use super::*;
    use crate::bench::load_options::LoadOptions;
    use crate::bench::resolve::resolve_load;

    fn result(limit: &str, run: &Run) -> SloResult {
        let plan = resolve_load(&LoadOptions::default(), &LoadOptions::default(), "t".to_owned()).plan;
        judge(&[limit.parse().expect("a limit")], run, &PartialRun::new(&plan).outcome()).remove(0)
    }

    #[test]
    fn an_unrecovered_fault_never_meets_a_recovery_time_limit() {
        let mut run = report::sample::distributed::run(1);
        assert!(result("faults.recovery_s < 5s", &run).held);
        let faults = run.document.faults.as_mut().unwrap();
        (faults.recovery_s, faults.commands[0].effect.recovery_s) = (None, None);
        let [short, long] = ["1s", "5s"].map(|limit| result(&format!("faults.recovery_s < {limit}"), &run));
        assert_eq!((short.held, short.value.is_some(), long.held, long.value), (false, true, false, None));
    }

    #[test]
    fn unacknowledged_records_keep_a_tail_latency_limit_from_being_met() {
        let plan = resolve_load(&LoadOptions::default(), &LoadOptions::default(), "t".to_owned()).plan;
        let (run, mut outcome) = (sample::run(1), PartialRun::new(&plan).outcome());
        outcome.measured.counts.records_in = 1_000;
        let keys =
            ["produce.response_us.p50", "produce.response_us.p99", "end_to_end_us.max", "failover.pause_ms"];
        let slos = keys.map(|key| Slo::new(key, "< 60s").expect("a limit"));
        for (unanswered, expected) in [(0, [true; 4]), (20, [true, false, false, false])] {
            outcome.unanswered = unanswered;
            assert_eq!(judge(&slos, &run, &outcome).iter().map(|slo| slo.held).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn a_limit_on_any_percentile_is_evaluated_from_the_histogram() {
        let run = sample::run(1);
        let histogram = run.latency.end_to_end.as_ref().unwrap();
        for (name, quantile) in [("p95", 0.95), ("p99.95", 0.9995), ("p9995", 0.9995)] {
            let found = result(&format!("end_to_end_us.{name} < 10s"), &run);
            let expected = histogram.value_at_quantile(quantile) as f64 / 1e3;
            assert_eq!((found.value, found.held), (Some(expected), true), "{name}");
        }
    }

    #[test]
    fn a_limit_on_a_metric_that_was_not_assessed_is_not_met() {
        let mut run = sample::run(1);
        run.document.check.verdict = CheckVerdict::NotChecked;
        for limit in ["check.lost <= 0", "end_to_end_us.p99.999999 < 10s", "transactions.commit_us.p95 < 10s"]
        {
            assert!(!result(limit, &run).held, "{limit}");
        }
        assert!(result("check.sent > 0", &run).held);
        run.document.partial = true;
        assert!(!result("check.sent > 0", &run).held);
    }

    #[test]
    fn limits_are_converted_to_the_metrics_unit_and_evaluated() {
        let run = sample::run(1);
        let held = |limit: &str| result(limit, &run).held;
        for name in ["p99", "produce_p99", "throughput", "cpu_per_gb", "resident"] {
            assert!(result(&format!("{name} > 0"), &run).held, "{name}");
        }
        let p99_us = run.document.produce.response_us.and_then(|p| p.p99).expect("it is carried");
        assert!(held(&format!("produce.response_us.p99 <= {}us", p99_us.ceil())));
        assert!(!held(&format!("produce.response_us.p99 < {}us", p99_us.floor())));
        assert!(held(&format!("produce.response_us.p99 > {}ms", (p99_us - 1.0) / 1e3)));
        assert!(held("throughput.records_per_s >= 1") && held("validity.late_share < 5%"));
        assert!(held("check.lost <= 0"));
    }

    #[test]
    fn every_comparison_metric_can_be_limited_and_its_key_can_be_compared() {
        for (name, _) in METRICS.iter() {
            let key = resolve(name).expect(name);
            assert_eq!(metric::lookup(&key).expect(name).0, *name);
        }
        assert_eq!(resolve("p99.9").as_deref(), Ok("produce.response_us.p999"));
    }

    #[test]
    fn unknown_metric_is_rejected_with_a_suggestion() {
        let refused = |text: &str| text.parse::<Slo>().expect_err("a typo");
        assert!(refused("produce.response_us.p99x < 3ms").contains("did you mean produce.response_us.p9"));
        assert!(refused("run_id < 3").contains("is not a metric"));
        assert!(refused("produce.response_us.p99 < soon").contains("not a time"));
        assert!(refused("produce.response_us.p99 = 3ms").contains("is not a limit"));
    }
}
