//! Detects exhausted broker CPUs and queues in the producers. Latency then measures a queue, and a ratio to it means
//! little.

use text::units;

use super::validity::generator_was_late;
use crate::RunReport;
use crate::host::usage::HostRole;
use crate::latency::figures::Produce;
use crate::run::data::RATE_TOLERANCE;
use crate::run::document::IntervalDocument;
use crate::run::limit::LimitingPart;
use crate::traffic::events::EventKind;

/// The utilization from which a CPU, a CPU quota or a disk has no headroom.
pub(crate) const BUSY_SHARE: f64 = 0.9;

/// The share of the planned rate above which the excess is a queue, even if it is within the records in flight.
const ACHIEVED_SHARE_MAX: f64 = 1.05;

/// A shorter wait in the producers is not a queue. Bursts cause it, and so do partitions that take turns on a connection.
pub(crate) const QUEUE_US_MIN: f64 = 50_000.0;

impl RunReport {
    /// Returns the evidence that the run was saturated, unless its limit is known to be outside the brokers.
    pub fn saturation(&self) -> Option<String> {
        self.cpu_limit().or_else(|| self.busy_host()).or_else(|| match self.limited_by().part {
            LimitingPart::Quota | LimitingPart::ClientWindow | LimitingPart::Network => None,
            LimitingPart::BrokerCpu => self.contended_cpus(),
            _ => self.producer_queue(),
        })
    }

    /// Describes a queue in the producers of an open loop. The queue does not show which part caused it.
    pub(crate) fn producer_queue(&self) -> Option<String> {
        let share = units::percent(self.validity.achieved_share);
        if self.fell_short_of_rate() {
            return Some(format!("only {share} of the planned rate was acknowledged"));
        }
        if self.broker_drained_queue() {
            return Some(format!("a queue from the warm-up drained, at {share} of the planned rate"));
        }
        let wait = units::with_unit(self.standing_queue_us()?, "us");
        Some(format!("most records for a broker queued in the producers for about {wait}"))
    }

    /// Returns the evidence that a broker had no CPU time left.
    pub fn cpu_limit(&self) -> Option<String> {
        let throttled = self.broker.containers.iter().find_map(|container| {
            let periods = container.throttling()?;
            (container.throttled_periods as f64 >= BUSY_SHARE * container.periods as f64)
                .then(|| format!("broker {} used up its CPU quota in {periods}", container.broker))
        });

        throttled.or_else(|| self.busy_cpus().or_else(|| self.busy_core()).filter(|_| !self.busy_polls()))
    }

    /// Returns the evidence that a broker needed all of its CPUs, even if other programs got most of their time.
    pub(crate) fn contended_cpus(&self) -> Option<String> {
        let share = self.broker.runnable_share.filter(|share| *share >= BUSY_SHARE && !self.busy_polls())?;
        let share = units::percent(share);
        Some(format!("the broker was running or waiting for a CPU {share} of the time; give it its own CPUs"))
    }

    /// A broker that polls uses its whole CPU at any rate.
    pub fn busy_polls(&self) -> bool {
        self.settings.iter().any(|setting| setting.name.ends_with("busy_poll_us") && setting.value != "0")
            || self.brokers.iter().any(|broker| broker.busy_polls)
    }

    /// Cores share no work, so one of them can limit a broker whose other cores are idle.
    fn busy_core(&self) -> Option<String> {
        self.brokers.iter().find_map(|broker| {
            let core = broker.stages.as_ref()?.cores.iter().find(|core| core.busy_share >= BUSY_SHARE)?;
            let name = if self.brokers.len() == 1 {
                "the broker".to_string()
            } else {
                format!("broker {}", broker.id)
            };
            Some(format!("a core of {name} was {} busy", units::percent(core.busy_share)))
        })
    }

    fn busy_cpus(&self) -> Option<String> {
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
        busiest(total.into_iter().chain(processes))
    }

    /// Returns the evidence that a broker's host had no CPU time left, which the kernel and other programs also use.
    pub(crate) fn busy_host(&self) -> Option<String> {
        // A local generator has its own CPUs.
        let hosts =
            self.broker_hosts().filter(|host| host.role == HostRole::Broker || host.broker_process.is_none());

        let uses = hosts.map(|host| {
            let own = host.broker_process.map(|process| {
                let share = process.cpu_seconds / host.window_s / host.cpus as f64;
                format!(", with its broker at {},", units::percent(share))
            });
            let name = format!("broker host {}{}", host.host, own.unwrap_or_default());
            (name, host.mean.cpu_share * host.cpus as f64, host.cpus)
        });
        busiest(uses).filter(|_| !self.busy_polls())
    }

    /// Whether the broker was still acknowledging a queue of records that were due before the measurement.
    fn broker_drained_queue(&self) -> bool {
        let share_max = if self.validity.kept_up() { ACHIEVED_SHARE_MAX } else { 1.0 + RATE_TOLERANCE };
        // Late sends also move records from the warm-up into the measurement.
        let delay = self.validity.send_delay.as_ref().filter(|_| generator_was_late(self));
        let share_max = share_max + delay.map_or(0.0, |delay| delay.max_us / 1e6 / self.throughput.wall_s);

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
            || self.has_timed_faults()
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
    fn fell_short_of_rate(&self) -> bool {
        let validity = &self.validity;
        let explained = self.partial
            || self.generator.bottleneck
            || (validity.missed_rate_by_failures() && !self.brokers_kept_acknowledging())
            || generator_was_late(self)
            || self.shortfall_from_kill().is_some()
            || validity.shortfall_is_within(validity.stalled_share().unwrap_or(0.0));
        self.load.arrivals.records_per_s().is_some() && !explained
    }

    /// Describes the outage after a kill if it explains a missed rate: the measurement ended before the records
    /// that waited for a leader were acknowledged, but the cluster carried the rate before and after the outage.
    pub(crate) fn shortfall_from_kill(&self) -> Option<String> {
        let killed_s = self.failover.as_ref()?.killed?.after_s;
        // The failover's `pause_ms` is a response time, which an overloaded new leader also lengthens.
        let end_s = [EventKind::LeaderChange, EventKind::LeaderUnavailable].into_iter().find_map(|kind| {
            let events = self.events.iter().filter(|event| event.kind == kind);
            events.map(|event| event.start_s + event.length_s).find(|end_s| *end_s > killed_s)
        })?;
        let outage_s = end_s - killed_s;

        let explains = !self.validity.kept_up()
            && self.validity.achieved_share < 1.0
            && self.validity.shortfall_is_within(outage_s / self.throughput.wall_s)
            && self.carried_rate(|interval| interval.start_s + interval.length_s <= killed_s)
            && self.carried_rate(|interval| interval.start_s >= end_s);
        explains.then(|| {
            let outage = units::with_unit(outage_s * 1e6, "us");
            format!(
                "the run ended before producers caught up from {outage} without a leader; raise --duration"
            )
        })
    }

    /// Whether the selected intervals reached the planned rate, within three standard deviations of Poisson arrivals.
    fn carried_rate(&self, is_selected: impl Fn(&IntervalDocument) -> bool) -> bool {
        let planned_per_s = self.throughput.records_per_s / self.validity.achieved_share;
        let (mut planned, mut acknowledged) = (0.0_f64, 0.0_f64);
        for interval in self.intervals.iter().filter(|&interval| is_selected(interval)) {
            planned += planned_per_s * interval.length_s;
            acknowledged += interval.records_in as f64;
        }

        acknowledged + 3.0 * planned.sqrt() >= (1.0 - RATE_TOLERANCE) * planned
    }

    /// Whether no broker failed, fell silent or rejected records. Records without a response were then still queued
    /// when the generator stopped waiting.
    fn brokers_kept_acknowledging(&self) -> bool {
        self.failover.is_none()
            && self.events.iter().all(|event| event.kind != EventKind::LeaderUnavailable)
            && self.intervals.last().is_some_and(|interval| interval.records_in > 0)
            && self.validity.rejected_records == Some(0)
    }
}

/// Describes the user of CPUs with the least headroom, if it has none. Each has a name, its CPUs in use and their total.
fn busiest(users: impl Iterator<Item = (String, f64, usize)>) -> Option<String> {
    let shares = users.map(|(name, used, cpus)| (used / cpus as f64, name, cpus));
    let (share, name, cpus) =
        shares.filter(|(share, ..)| share.is_finite()).max_by(|a, b| a.0.total_cmp(&b.0))?;

    (share >= BUSY_SHARE)
        .then(|| format!("{name} used {} of {}", units::percent(share), units::counted(cpus as u64, "CPU")))
}

#[cfg(test)]
mod tests {
    use crate::RunReport;
    use crate::latency::figures::{Percentiles, Produce};
    use crate::sample::sweep::SampleSystem;
    use crate::traffic::events::{EventKind, TimelineEvent};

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
    fn an_excess_within_the_send_delay_is_not_saturation() {
        let system = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 };
        let mut report = system.run(500.0).document;
        report.validity.late_share = 0.5;
        let delay = report.validity.send_delay.get_or_insert_default();
        (delay.max_us, delay.material) = (0.02 * report.throughput.wall_s * 1e6, true);

        for (share, saturated) in [(1.06, false), (1.17, true)] {
            (report.validity.achieved_share, report.validity.explained_by_in_flight) = (share, true);
            assert_eq!(report.saturation().is_some(), saturated, "{share}");
        }
    }

    #[test]
    fn a_queue_that_outlasts_the_drain_is_saturation_but_a_failing_broker_is_not() {
        let system = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 };
        let mut overloaded = system.run(50_000.0).document;
        (overloaded.broker.cpu_seconds, overloaded.failover) = (None, None);
        (overloaded.validity.failed_share, overloaded.validity.rejected_records) = (0.2, Some(0));
        assert!(overloaded.saturation().unwrap().starts_with("only 2"));

        let failures: [fn(&mut RunReport); 6] = [
            |report| report.partial = true,
            |report| {
                let kind = EventKind::LeaderUnavailable;
                report.events.push(TimelineEvent { kind, start_s: 1.0, length_s: 9.0, label: String::new() });
            },
            |report| report.failover = crate::sample::run(7).document.failover,
            |report| report.intervals.last_mut().unwrap().records_in = 0,
            |report| report.validity.rejected_records = Some(9),
            |report| report.validity.rejected_records = None,
        ];
        for (index, fail) in failures.into_iter().enumerate() {
            let mut report = overloaded.clone();
            fail(&mut report);
            assert_eq!(report.saturation(), None, "{index}");
        }
    }

    #[test]
    fn a_standing_queue_at_one_broker_is_saturation_but_a_slow_broker_is_not() {
        let mut report = crate::sample::distributed::run(7).document;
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
        let mut report = crate::sample::distributed::run(7).document;
        assert_eq!(report.saturation(), None);
        report.hosts[1].mean.cpu_share = 0.998;
        assert!(report.hosts[1].broker_process.is_some());

        let evidence = report.saturation().unwrap();
        assert!(evidence.starts_with("broker host") && evidence.contains("with its broker at"));
    }

    #[test]
    fn busy_cpus_of_a_remote_broker_that_polls_are_no_evidence() {
        let mut report = crate::sample::distributed::run(7).document;
        report.hosts[0].broker_process.as_mut().unwrap().cpus_available = 9;
        assert!(report.saturation().is_some());
        report.brokers[0].busy_polls = true;
        assert_eq!(report.saturation(), None);
    }

    #[test]
    fn a_broker_is_saturated_by_a_missed_rate_or_by_busy_cpus() {
        let system = SampleSystem { produce_max: 1_000.0, consume_max: 1e6, idle_us: 500.0 };
        assert_eq!(system.run(500.0).document.saturation(), None);
        assert!(system.run(1_000.0).document.saturation().unwrap().contains("the broker used 95"));
        let mut overloaded = system.run(2_000.0).document;
        overloaded.broker.cpu_seconds = None;
        assert!(overloaded.saturation().unwrap().contains("only 50"));
        overloaded.generator.bottleneck = true;
        assert_eq!(overloaded.saturation(), None);
    }

    #[test]
    fn a_failover_pause_is_not_saturation_but_a_missed_rate_before_or_after_it_is() {
        let system = SampleSystem { produce_max: 1e5, consume_max: 1e6, idle_us: 500.0 };
        let mut report = system.run(1_000.0).document;
        report.failover.as_mut().unwrap().killed.as_mut().unwrap().after_s = 5.0;

        for (kind, outage_s, before, after, saturated) in [
            (EventKind::LeaderUnavailable, 5_u8, 1_000, 0, false),
            (EventKind::LeaderChange, 3, 1_000, 1_200, false),
            (EventKind::LeaderChange, 3, 1_000, 800, true),
            (EventKind::LeaderChange, 3, 800, 1_200, true),
        ] {
            report.events = vec![TimelineEvent {
                kind,
                start_s: 5.0,
                length_s: f64::from(outage_s),
                label: String::new(),
            }];
            let mut records = [after; 10];
            records[..5].fill(before);
            records[5..5 + usize::from(outage_s)].fill(600);
            for (interval, count) in report.intervals.iter_mut().zip(records) {
                interval.records_in = count;
            }
            report.throughput.records_per_s = records.iter().sum::<u64>() as f64 / 10.0;
            report.validity.achieved_share = report.throughput.records_per_s / 1_000.0;

            assert_eq!(report.saturation().is_some(), saturated, "{before}, {after}");
            assert_eq!(report.limited_by().evidence.contains("without a leader"), !saturated);
        }
    }
}
