//! Decides whether a run saturated its broker. Its latency then measures a queue, and a ratio to it means little.

use super::hosts::HostRole;
use super::json::{Produce, RunReport};
use super::units;

/// The share of its CPUs from which a broker counts as saturated even though it reaches the planned rate.
const CPU_SHARE_MAX: f64 = 0.9;

/// The share of the planned rate above which the excess is a queue, even if it is within the records in flight.
const ACHIEVED_SHARE_MAX: f64 = 1.05;

/// A shorter wait in the producers is not a queue. Bursts cause it, and so do partitions that take turns on a connection.
const QUEUE_US_MIN: f64 = 50_000.0;

/// The default of `max.in.flight.requests.per.connection`.
const USUAL_DEPTH: u32 = 5;

impl RunReport {
    /// Returns the evidence that the broker was saturated, if there is any.
    pub fn saturation(&self) -> Option<String> {
        let doubt =
            self.client_limit().map(|flag| format!(", possibly because of {flag}")).unwrap_or_default();
        if self.broker_missed_rate() {
            let share = units::percent(self.validity.achieved_share);
            return Some(format!("the broker reached only {share} of the planned rate{doubt}"));
        }
        if self.broker_drained_queue() {
            let share = units::percent(self.validity.achieved_share);
            return Some(format!(
                "the broker drained a queue from the warm-up, at {share} of the planned rate"
            ));
        }
        if let Some(wait_us) = self.standing_queue_us() {
            let wait = units::with_unit(wait_us, "us");
            return Some(format!(
                "most records for a broker queued in the producers for about {wait}{doubt}"
            ));
        }
        // A broker that polls uses its whole CPU at any rate.
        let polls = self
            .settings
            .iter()
            .any(|setting| setting.name.ends_with("busy_poll_us") && setting.value != "0")
            || self.remote.iter().flat_map(|cluster| &cluster.brokers).any(|broker| broker.busy_polls);
        let cpus = self.broker.cpus_available.unwrap_or(self.broker.cores.len());
        let total = self
            .broker
            .cpu_seconds
            .map(|seconds| ("the broker".to_string(), seconds / self.throughput.wall_s, cpus));
        // One saturated broker determines the tail latency, even if the others are idle.
        let processes = self.broker_hosts().filter_map(|host| {
            let process = host.broker_process?;
            Some((
                format!("the broker on {}", host.host),
                process.cpu_seconds / host.window_s,
                process.cpus_available,
            ))
        });
        // The kernel and other processes also take CPU time from a broker, but a local generator has its own CPUs.
        let hosts = self
            .broker_hosts()
            .filter(|host| host.role == HostRole::Broker || host.broker_process.is_none())
            .map(|host| {
                (format!("broker host {}", host.host), host.mean.cpu_share * host.cpus as f64, host.cpus)
            });
        let shares = total
            .into_iter()
            .chain(processes)
            .chain(hosts)
            .map(|(name, used, cpus)| (used / cpus as f64, name, cpus));
        let (share, name, cpus) =
            shares.filter(|(share, ..)| share.is_finite()).max_by(|a, b| a.0.total_cmp(&b.0))?;
        (!polls && share >= CPU_SHARE_MAX).then(|| {
            format!("{name} used {} of {}", units::percent(share), units::counted(cpus as u64, "CPU"))
        })
    }

    /// An option that can limit the rate even if the broker has capacity left.
    fn client_limit(&self) -> Option<String> {
        let depth = self.setting("load.depth").and_then(|depth| depth.parse::<u32>().ok());
        let depth = depth.filter(|depth| *depth < USUAL_DEPTH).map(|depth| format!("--depth {depth}"));
        depth.or_else(|| (self.load.rtt_ms > 0.0).then(|| "--rtt".to_string()))
    }

    /// Whether the broker was still acknowledging a queue of records that were due before the measurement.
    fn broker_drained_queue(&self) -> bool {
        let share_max = if self.validity.kept_up() { ACHIEVED_SHARE_MAX } else { 1.0 };
        let explained = self.partial || self.generator.bottleneck;
        self.load.arrivals.records_per_s().is_some() && self.validity.achieved_share > share_max && !explained
    }

    /// The median wait in the producers, if a broker reached the planned rate but never worked off its queue. A broker
    /// that is merely slow frees a connection within one round trip, and the next request takes the waiting records.
    fn standing_queue_us(&self) -> Option<f64> {
        let own_us = self.load.linger_ms * 1e3 + self.validity.send_delay.as_ref()?.p99_us;
        // Records also wait for a commit or a new leader.
        let has_other_cause = self.load.transaction.is_some()
            || self.failover.is_some()
            || self.faults.is_some()
            || self.generator.bottleneck;
        if has_other_cause || !self.validity.kept_up() {
            return None;
        }
        let wait_us = |produce: &Produce| {
            let round_trip_us = produce.service_us.map(|service| service.p90.unwrap_or(service.max))?;
            let wait_us = produce.response_us?.p50? - own_us - round_trip_us;
            (wait_us > round_trip_us.max(QUEUE_US_MIN)).then_some(wait_us)
        };
        let brokers = self.per_broker.iter().map(|broker| &broker.produce);
        brokers.chain([&self.produce]).filter_map(wait_us).reduce(f64::max)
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
    use crate::report::json::{Percentiles, Produce};
    use crate::report::sample_sweep::SampleSystem;
    use crate::report::summary;

    #[test]
    fn a_broker_that_drains_a_queue_from_the_warm_up_is_saturated() {
        let system = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 };
        let mut report = system.run(500.0).document;
        for (share, in_flight, saturated) in
            [(1.17, true, true), (1.03, false, true), (1.03, true, false), (1.005, false, false)]
        {
            (report.validity.achieved_share, report.validity.explained_by_in_flight) = (share, in_flight);
            assert_eq!(report.saturation().is_some(), saturated, "{share}, {in_flight}");
        }
    }

    #[test]
    fn a_standing_queue_at_one_broker_is_saturation_but_a_slow_broker_is_not() {
        let mut report = crate::report::sample_distributed::run(7).document;
        (report.faults, report.failover, report.load.transaction) = (None, None, None);
        let healthy = report.produce.response_us.unwrap();
        let all = |ms: f64| Some(Percentiles { p50: Some(ms * 1e3), p90: Some(ms * 1e3), ..healthy });
        for (response_ms, service_ms, linger_ms, send_delay_ms, saturated) in [
            (2_000.0, 100.0, 5.0, 0.0, true),
            (2_000.0, 1_100.0, 5.0, 0.0, false),
            (2_000.0, 100.0, 1_900.0, 0.0, false),
            (2_000.0, 100.0, 5.0, 1_900.0, false),
            (20.0, 1.0, 0.0, 0.0, false),
        ] {
            report.per_broker[1].produce =
                Produce { response_us: all(response_ms), service_us: all(service_ms) };
            report.load.linger_ms = linger_ms;
            report.validity.send_delay.get_or_insert_default().p99_us = send_delay_ms * 1e3;
            assert_eq!(report.saturation().is_some(), saturated, "{service_ms} {linger_ms} {send_delay_ms}");
        }
    }

    #[test]
    fn a_busy_broker_host_is_saturation_although_the_broker_gets_little_of_it() {
        let mut report = crate::report::sample_distributed::run(7).document;
        assert_eq!(report.saturation(), None);
        report.hosts[1].mean.cpu_share = 0.998;
        assert!(report.hosts[1].broker_process.is_some());
        assert!(report.saturation().unwrap().starts_with("broker host"));
    }

    #[test]
    fn busy_cpus_of_a_remote_broker_that_polls_are_no_evidence() {
        let mut report = crate::report::sample_distributed::run(7).document;
        report.hosts[0].broker_process.as_mut().unwrap().cpus_available = 9;
        assert!(report.saturation().is_some());
        report.remote.as_mut().unwrap().brokers[0].busy_polls = true;
        assert_eq!(report.saturation(), None);
    }

    #[test]
    fn a_broker_is_saturated_by_a_missed_rate_or_by_busy_cpus() {
        let system = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 };
        assert_eq!(system.run(500.0).document.saturation(), None);
        assert!(summary::figures(&system.run(1_000.0)).contains("SATURATED: the broker used 95"));
        let mut overloaded = system.run(2_000.0).document;
        overloaded.broker.cpu_seconds = None;
        assert!(overloaded.saturation().unwrap().contains("only 50"));
        overloaded.load.rtt_ms = 50.0;
        assert!(overloaded.saturation().unwrap().ends_with("possibly because of --rtt"));
        overloaded.generator.bottleneck = true;
        assert_eq!(overloaded.saturation(), None);
    }
}
