//! Describes the cost of replication and the effect of a failover, for the terminal and the page.

use report::RunReport;
use report::broker::cluster::{Cluster, Failover, KilledBroker, Replication, ReplicationRun};
use report::run::data::Arrivals;
use text::units;

/// Returns a summary of replication and failover, one sentence per element. Empty for a single broker without leader
/// changes.
pub fn sentences(document: &RunReport) -> Vec<String> {
    let unplanned = document.failover.as_ref().filter(|_| document.faults.is_none());
    replication(document).into_iter().chain(unplanned.map(failover)).collect()
}

/// States the cost of replication, and warns if the brokers compete for one machine.
pub(crate) fn replication(document: &RunReport) -> Vec<String> {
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
    replication.into_iter().chain(shared).collect()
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

pub(crate) fn failover(seen: &Failover) -> String {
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
    use super::*;
    use report::sample;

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
            let note = crate::summary::repeated_reads_note(&document);
            assert_eq!(note.contains("incomplete second pass"), groups == 1, "{note}");
        }
    }
}
