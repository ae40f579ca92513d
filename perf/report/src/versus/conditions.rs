//! The conditions of a run that a reader must know before quoting its figures.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::RunReport;
use crate::broker::backlog::BacklogGrowth;
use crate::broker::shards::BrokerShards;
use crate::host::usage::HostUsage;
use crate::judge::{Distribution, LimitVerdict, LoadShape, Noise, Reason, RunFacts};
use crate::run::data::{BrokerFacts, DurabilityMode};
use crate::run::document::IntervalDocument;
use crate::run::limit::LimitingPart;
use crate::traffic::faults::Faults;

/// A closed loop is not steady if its first and last third differ by more than this share of the larger.
const DRIFT_MAX: f64 = 0.2;

/// What limited or disturbed one run.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct RunConditions {
    /// Whether the load had no planned rate, and so was meant to saturate the broker.
    pub closed_loop: bool,
    /// Whether the latency was measured at the broker's own maximum rate, or at a share of it. A closed loop of depth 1
    /// does not count, because its requests never wait for each other on a connection.
    pub own_rate: bool,
    /// Whether faults were injected during the measurement, and their effect was measured.
    pub has_timed_faults: bool,
    /// The durability according to the topic settings that the broker reported. `None` if the run had no topic.
    pub durability: Option<DurabilityMode>,
    /// The evidence that the broker was saturated, if there is any.
    pub saturation: Option<String>,
    /// The part that limited the run, with the evidence.
    pub limited_by: Option<String>,
    /// Whether that part is a broker's disk.
    pub disk_limited: bool,
    /// Whether that part is a client quota.
    pub throttled: bool,
    /// Whether a Ringlog broker used epoll instead of io_uring.
    pub epoll: bool,
    /// The shards of each Ringlog broker.
    pub shards: Vec<BrokerShards>,
    /// The advice to raise `server.shards`, if those shards were CPU-bound while other CPUs were idle.
    pub shard_advice: Option<String>,
    /// Whether the checks before the comparison warned about a broker host.
    pub host_warning: bool,
    /// The bound on the error of end-to-end latency, if several hosts generated the load.
    pub clock_error_us: Option<f64>,
    /// Whether the run missed its planned rate, even if steal time or the load generator could explain that.
    pub missed_rate: bool,
    /// Whether the load generator was the bottleneck.
    pub generator_saturated: bool,
    /// The growth of Ringlog's journal backlog, and how long it can last.
    pub backlog: Option<BacklogGrowth>,
    /// How the replicas fell behind, even if they recovered. While a follower is outside the ISR, no request waits
    /// for it.
    pub replicas_behind: Option<String>,
    /// What the run's faults did to which broker.
    pub faults: Option<String>,
    /// Whether the consumers' backlog grew.
    pub consumers_behind: bool,
    /// Whether the run did not meet an SLO, so that a plain run would exit with 99.
    pub slo_unmet: bool,
    /// Whether the run's bounds leave an SLO open, so that a plain run would exit with 6.
    pub slo_open: bool,
    /// The late sends and steal time that bound the run's figures.
    pub noise: Noise,
    /// In a noisy run, the latencies below each of its percentiles, by the percentile's path in the report.
    pub distributions: BTreeMap<String, Distribution>,
    /// Whether the run ended early because it had written its limit of bytes.
    pub ended_early: bool,
    /// Whether a closed loop's throughput changed by more than 20 % between its first and last third.
    pub not_steady: bool,
    /// Whether retention deleted records before the consumers read them.
    pub records_expired: bool,
    /// Whether consumers checked only some of the records.
    pub check_incomplete: bool,
    /// Whether the run is invalid only because of CPU steal time or late sends.
    pub only_disturbed: bool,
    /// Whether the broker is a JVM whose warm-up was skipped, or ended before its throughput was stable.
    pub warming_up: bool,
    /// What could not be monitored, such as the ISR. A condition may then have been missed.
    pub monitoring_notes: Vec<String>,
    /// How the workload differs from the traffic that it was captured from.
    pub workload_approximations: Vec<String>,
    /// The CPU, disk and network use of each monitored host. The timelines are only in the run's own report.
    pub hosts: Vec<HostUsage>,
}

impl RunConditions {
    /// Extracts the conditions from a run's report.
    pub fn of(report: &RunReport) -> Self {
        let closed_loop = report.load.arrivals.records_per_s().is_none();
        let without_timeline = |host: &HostUsage| HostUsage { timeline: Vec::new(), ..host.clone() };
        let (limit, facts) = (report.limited_by(), report.facts());
        let slos = if report.partial { LimitVerdict::Met } else { report.slos_verdict() };
        let mut brokers = report.brokers.iter();

        Self {
            closed_loop,
            own_rate: facts.has(Reason::OwnRate),
            has_timed_faults: facts.has_timed_faults,
            durability: Some(report.observed_durability()),
            saturation: report.saturation(),
            limited_by: Some(format!("{}: {}", limit.part, limit.evidence)),
            disk_limited: limit.part == LimitingPart::Disk,
            throttled: limit.part == LimitingPart::Quota,
            epoll: report.broker.uses_epoll()
                || brokers.any(|broker| broker.io_backend.as_deref() == Some(BrokerFacts::EPOLL)),
            shards: report.broker.shards.clone(),
            shard_advice: report.shard_advice(),
            host_warning: false,
            clock_error_us: facts.clock_error_us,
            missed_rate: facts.has(Reason::MissedRate),
            generator_saturated: facts.has(Reason::GeneratorLimited),
            backlog: report.backlog_growth(),
            replicas_behind: report.replicas_caveat(),
            faults: report.faults.as_ref().map(Faults::cause),
            consumers_behind: facts.has(Reason::ConsumersBehind),
            slo_unmet: slos == LimitVerdict::Unmet,
            slo_open: slos == LimitVerdict::Open,
            noise: facts.noise,
            distributions: BTreeMap::new(),
            ended_early: false,
            not_steady: closed_loop && has_drifted(&report.intervals),
            records_expired: report.check.found.expired > 0,
            check_incomplete: report.check.is_incomplete(),
            only_disturbed: report.is_noisy(),
            warming_up: facts.has(Reason::ColdJvm),
            monitoring_notes: report.monitoring_notes.clone(),
            workload_approximations: report.workload_approximations.clone(),
            hosts: report.hosts.iter().map(without_timeline).collect(),
        }
    }

    /// The verdict on the run's SLOs.
    pub fn slos_verdict(&self) -> LimitVerdict {
        match (self.slo_unmet, self.slo_open) {
            (true, _) => LimitVerdict::Unmet,
            (false, true) => LimitVerdict::Open,
            (false, false) => LimitVerdict::Met,
        }
    }

    /// Restores the facts of the run that these conditions were extracted from.
    pub fn facts(&self, is_invalid: bool, failed_check: bool) -> RunFacts {
        let conditions = [
            (Reason::DataCheckFailed, failed_check),
            (Reason::Saturated, self.saturation.is_some()),
            (Reason::OwnRate, self.own_rate),
            (Reason::MissedRate, self.missed_rate),
            (Reason::ReplicasBehind, self.replicas_behind.is_some()),
            (Reason::ConsumersBehind, self.consumers_behind),
            (Reason::Invalid, is_invalid && !self.only_disturbed),
            (Reason::ColdJvm, self.warming_up),
            (Reason::GeneratorLimited, self.generator_saturated),
        ];
        RunFacts {
            load: if self.closed_loop { LoadShape::ClosedLoop } else { LoadShape::FixedRate },
            has_timed_faults: self.has_timed_faults,
            conditions: conditions
                .into_iter()
                .filter_map(|(reason, applies)| applies.then_some(reason))
                .collect(),
            noise: self.noise,
            clock_error_us: self.clock_error_us,
            ..RunFacts::default()
        }
    }
}

fn has_drifted(intervals: &[IntervalDocument]) -> bool {
    let third = intervals.len() / 3;
    let has_consumers = intervals.iter().any(|interval| interval.bytes_out > 0);
    let rate = |part: &[IntervalDocument]| {
        let bytes = part.iter().map(|one| if has_consumers { one.bytes_out } else { one.bytes_in });
        bytes.sum::<u64>() as f64 / part.iter().map(|one| one.length_s).sum::<f64>()
    };
    let (first, last) = (rate(&intervals[..third]), rate(&intervals[intervals.len() - third..]));
    third > 0 && (last - first).abs() > DRIFT_MAX * first.max(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_restored_facts_know_of_timed_faults() {
        let mut report = crate::sample::distributed::run(7).document;
        report.faults.as_mut().expect("the sample has faults").pause_ms = Some(700.0);

        assert!(RunConditions::of(&report).facts(false, false).has_timed_faults);
    }

    #[test]
    fn drift_is_judged_on_consumed_bytes_if_the_load_has_consumers() {
        let template = crate::sample::run(7).document.intervals.remove(0);
        let drifted = |bytes: &[(u64, u64)]| {
            let interval =
                |&(bytes_in, bytes_out)| IntervalDocument { bytes_in, bytes_out, ..template.clone() };
            has_drifted(&bytes.iter().map(interval).collect::<Vec<_>>())
        };
        assert!(drifted(&[(100, 0), (100, 0), (70, 0)]));
        assert!(drifted(&[(100, 70), (100, 100), (100, 100)]));
        assert!(!drifted(&[(100, 100), (10, 10), (70, 90)]));
        assert!(!drifted(&[(100, 0), (10, 0)]), "too short to tell");
    }
}
