//! Judges and describes the time for which a client quota throttled a run.

use text::units;

use crate::RunReport;

/// A quota limits a run if it throttles the clients for this share of the measurement, which is enough to decide the
/// p99.
const LIMITING_SHARE: f64 = 0.01;

impl RunReport {
    /// Describes the throttling, if there was enough to limit the run.
    pub fn quota_limit(&self) -> Option<String> {
        self.describe_throttling(LIMITING_SHARE)
    }

    /// Describes any throttling.
    pub(crate) fn throttling_note(&self) -> Option<String> {
        self.describe_throttling(0.0)
    }

    fn describe_throttling(&self, share_min: f64) -> Option<String> {
        let throttling = self.throttling?;
        let wall_s = self.throughput.wall_s.max(self.throughput_read.map_or(0.0, |read| read.wall_s));

        let mut parts = Vec::new();
        for (clients, throttled) in [("producers", throttling.produce), ("consumers", throttling.fetch)] {
            // A throttle time can outlast a run that ends early.
            let share = (throttled.time_s / wall_s).min(1.0);
            if throttled.time_s > 0.0 && share >= share_min {
                parts.push(format!("{clients} for {}", units::percent(share)));
            }
        }
        (!parts.is_empty()).then(|| format!("a client quota throttled {} of the time", parts.join(" and ")))
    }
}

#[cfg(test)]
mod tests {
    use load::{ThrottleTime, Throttling};

    use crate::assess::judgement::RunProblem;
    use crate::curve::assess;
    use crate::run::limit::LimitingPart;
    use crate::sample::sweep::SampleSystem;

    #[test]
    fn a_quota_comes_before_other_limits_and_marks_the_run_and_its_rate() {
        for (produce_share, fetch_share, is_limit) in
            [(0.0, 0.0, false), (0.001, 0.0, false), (0.5, 0.0, true), (0.0, 0.5, true)]
        {
            let mut run = SampleSystem { produce_max: 500.0, consume_max: 1e4, idle_us: 500.0 }.run(1_000.0);
            let report = &mut run.document;
            let time = |share| ThrottleTime { responses: 1, time_s: share * report.throughput.wall_s };
            report.throttling = Some(Throttling { produce: time(produce_share), fetch: time(fetch_share) });
            report.generator.bottleneck = true;

            assert_eq!(report.limited_by().part == LimitingPart::Quota, is_limit);
            assert_eq!(report.judgement().has(RunProblem::Throttled), is_limit);
            assert_eq!(report.throttling_note().is_some(), produce_share + fetch_share > 0.0);

            let point = assess(&run, "01", 1_000.0, false);
            assert_eq!(point.throttling.is_some(), is_limit);
            assert_eq!(point.verdict().contains("quota"), is_limit);

            let mark = point.latency_mark(crate::latency::quantile::P99.into());
            assert_eq!(mark.as_deref() == Some("throttled"), is_limit);
        }
    }
}
