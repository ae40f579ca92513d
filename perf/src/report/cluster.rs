//! The report sections for a local cluster: the cost of replication and the effect of a failover.

use serde::{Deserialize, Serialize};

use super::data::Arrivals;
use super::json::{Percentiles, Rates, RunReport};
use super::units;

/// A cluster of local brokers on one machine.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    /// The number of brokers.
    pub brokers: u32,
    /// The replication factor.
    pub replicas: u32,
    /// Number of CPUs that the brokers and the load generator shared.
    pub cpus: u32,
    /// The cost of replication, or `None` if nothing was replicated or no baseline was run.
    pub replication: Option<Replication>,
}

/// Compares the same load on the same brokers with one replica and with several.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Replication {
    /// The cost of replication, as a fraction of the median response time in an open loop, or of the throughput in a
    /// closed loop. Negative if the replicated run was better.
    pub share: Option<f64>,
    /// The results with one replica.
    pub without: ReplicationRun,
    /// The results with all replicas. If a broker was killed, they cover only the time before the kill.
    pub with: ReplicationRun,
}

/// The results of one side of the replication comparison.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct ReplicationRun {
    /// Acknowledged throughput.
    pub throughput: Rates,
    /// Latency from the scheduled send to the acknowledgement.
    pub response_us: Option<Percentiles>,
}

impl Replication {
    /// Computes the cost of replication from the two sides.
    pub fn of(arrivals: Arrivals, without: ReplicationRun, with: ReplicationRun) -> Replication {
        let median = |side: &ReplicationRun| side.response_us.and_then(|us| us.p50);
        let (less, more) = match arrivals {
            Arrivals::Closed { .. } => (Some(with.throughput.mb_per_s), Some(without.throughput.mb_per_s)),
            Arrivals::Fixed { .. } | Arrivals::Poisson { .. } => (median(&without), median(&with)),
        };
        let share = less.zip(more).filter(|(_, more)| *more > 0.0).map(|(less, more)| 1.0 - less / more);
        Replication { share, without, with }
    }
}

/// The effect of partitions losing their leader under load.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Failover {
    /// The number of partitions that lost their leader.
    pub partitions: u32,
    /// The longest response time caused by the failover, measured from the scheduled send.
    pub pause_ms: f64,
    /// Number of acknowledged records missing in the final read-back, or `None` if there was no read-back.
    pub lost: Option<u64>,
    /// The broker that this run killed, if any.
    pub killed: Option<KilledBroker>,
}

/// A broker that was killed.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct KilledBroker {
    /// The broker's node ID.
    pub node: i32,
    /// Number of partitions that the broker led.
    pub led: u32,
    /// Time of the kill, in seconds from the start of the measurement.
    pub after_s: f64,
}

/// Returns a summary of replication and failover, one sentence per element. Empty for a single broker without leader
/// changes.
pub fn sentences(document: &RunReport) -> Vec<String> {
    let cluster = document.cluster.as_ref();
    let replication = cluster.and_then(|cluster| Some((cluster, cluster.replication.as_ref()?)));
    let replication = replication.and_then(|(cluster, both)| share(document, cluster, both));
    let shared = cluster.filter(|cluster| cluster.cpus <= cluster.brokers).map(|cluster| {
        format!(
            "{} brokers and the load share {} CPU{} and one disk here; expect better results on separate \
             machines",
            cluster.brokers,
            cluster.cpus,
            if cluster.cpus == 1 { "" } else { "s" }
        )
    });
    replication.into_iter().chain(shared).chain(document.failover.as_ref().map(failover)).collect()
}

fn share(document: &RunReport, cluster: &Cluster, both: &Replication) -> Option<String> {
    let (what, with, without) = match document.load.arrivals {
        Arrivals::Closed { .. } => {
            let rate =
                |side: &ReplicationRun| format!("{} MB/s", units::significant(side.throughput.mb_per_s));
            ("throughput", rate(&both.with), rate(&both.without))
        }
        Arrivals::Fixed { .. } | Arrivals::Poisson { .. } => {
            let median = |side: &ReplicationRun| Some(units::latency((side.response_us?.p50? * 1e3) as u64));
            ("median produce latency", median(&both.with)?, median(&both.without)?)
        }
    };
    let takes = match both.share? {
        share if share > 0.0 => format!("replication overhead is {} of the {what}", units::percent(share)),
        _ => format!("replication had no measurable effect on the {what}"),
    };
    Some(format!("{takes}: {with} with {} replicas, {without} with one (interleaved runs)", cluster.replicas))
}

fn failover(seen: &Failover) -> String {
    let partitions = |count: u32| format!("{count} partition{}", if count == 1 { "" } else { "s" });
    let what = match seen.killed {
        Some(KilledBroker { node, led, after_s }) => {
            format!("broker {node}, the leader of {}, was killed after {after_s:.1} s", partitions(led))
        }
        None => format!("{} had a leader change or outage", partitions(seen.partitions)),
    };
    let lost = match seen.lost {
        Some(lost) => format!("{} lost", units::grouped(lost)),
        None => "data loss unknown (not every record was read again)".to_string(),
    };
    if seen.pause_ms == 0.0 {
        return format!("{what}: no pause was measured, because no record waited for a new leader · {lost}");
    }
    format!("{what}: producers waited {} at most · {lost}", units::latency((seen.pause_ms * 1e6) as u64))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::report::sample;

    fn side(bytes: u64, p50: f64) -> ReplicationRun {
        let response_us =
            sample::run(7).document.produce.response_us.map(|us| Percentiles { p50: Some(p50), ..us });
        ReplicationRun { throughput: Rates::of(bytes / 1_000, bytes, Duration::from_secs(1)), response_us }
    }

    #[test]
    fn replication_cost_uses_latency_in_open_loops_and_throughput_in_closed_loops() {
        let (without, with) = (side(100_000_000, 300.0), side(80_000_000, 400.0));
        let share = |arrivals| Replication::of(arrivals, without, with).share.expect("a share");
        assert!((share(Arrivals::Fixed { records_per_s: 5.0 }) - 0.25).abs() < 1e-9);
        assert!((share(Arrivals::Closed { depth: 5 }) - 0.2).abs() < 1e-9);
    }

    #[test]
    fn summary_reports_replication_cost_killed_broker_and_lost_records() {
        let mut document = sample::run(7).document;
        let said = sentences(&document);
        assert!(said[0].starts_with("replication overhead is 3"), "{said:?}");
        assert!(said[1].contains("share 2 CPUs"), "{said:?}");
        assert!(
            said[2].contains("killed after 15.0 s") && said[2].ends_with("812 ms at most · 0 lost"),
            "{said:?}"
        );
        document.failover.iter_mut().for_each(|seen| (seen.killed, seen.lost) = (None, Some(1_200)));
        document.cluster = None;
        assert_eq!(
            sentences(&document),
            ["2 partitions had a leader change or outage: producers waited 812 ms at most · 1,200 lost"]
        );
        document.failover.iter_mut().for_each(|seen| seen.pause_ms = 0.0);
        assert!(sentences(&document)[0].contains("no pause was measured"));
    }

    #[test]
    fn the_summary_explains_extra_reads_by_an_incomplete_second_read_pass() {
        let mut document = sample::run(7).document;
        document.failover.iter_mut().for_each(|seen| seen.lost = None);
        (document.check.sent, document.check.found.read, document.catch_up) = (2_583, 3_727, None);
        assert!(sentences(&document).concat().contains("not every record was read again"));
        for groups in [1, 2] {
            document.load.groups = groups;
            let note = crate::report::summary::repeated_reads_note(&document);
            assert_eq!(note.contains("incomplete second pass"), groups == 1, "{note}");
        }
    }
}
