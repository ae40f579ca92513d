//! Decides whether a run saturated its broker. Its latency then measures a queue, and a ratio to it means little.

use super::json::RunReport;
use super::units;

/// The share of its CPUs from which a broker counts as saturated even though it reaches the planned rate.
const CPU_SHARE_MAX: f64 = 0.9;

impl RunReport {
    /// Returns the evidence that the broker was saturated, if there is any.
    pub fn saturation(&self) -> Option<String> {
        if self.broker_missed_rate() {
            let share = units::percent(self.validity.achieved_share);
            return Some(format!("the broker reached only {share} of the planned rate"));
        }
        // A broker that polls uses its whole CPU at any rate.
        let polls = self
            .settings
            .iter()
            .any(|setting| setting.name.ends_with("busy_poll_us") && setting.value != "0");
        let cpus = self.broker.cpus_available.unwrap_or(self.broker.cores.len());
        let share = self.broker.cpu_seconds? / (cpus as f64 * self.throughput.wall_s);
        (!polls && share.is_finite() && share >= CPU_SHARE_MAX).then(|| {
            format!("the broker used {} of {}", units::percent(share), units::counted(cpus as u64, "CPU"))
        })
    }

    /// Whether the run missed its rate by more than the load generator, the host or failed requests explain.
    fn broker_missed_rate(&self) -> bool {
        let validity = &self.validity;
        let explained = self.partial
            || self.generator.bottleneck
            || validity.missed_rate_by_failures()
            || super::validity::generator_was_late(self)
            || validity.shortfall_is_within(validity.stalled_share().unwrap_or(0.0));
        self.load.arrivals.records_per_s().is_some() && !explained
    }
}

#[cfg(test)]
mod tests {
    use crate::report::sample_sweep::SampleSystem;
    use crate::report::summary;

    #[test]
    fn a_broker_is_saturated_by_a_missed_rate_or_by_busy_cpus() {
        let system = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 };
        assert_eq!(system.run(500.0).document.saturation(), None);
        assert!(summary::figures(&system.run(1_000.0)).contains("SATURATED: the broker used 95"));
        let mut overloaded = system.run(2_000.0).document;
        overloaded.broker.cpu_seconds = None;
        assert!(overloaded.saturation().unwrap().contains("only 50"));
        overloaded.generator.bottleneck = true;
        assert_eq!(overloaded.saturation(), None);
    }
}
