//! Converts measurements into the report sections on brokers, partitions, consumer lag and events.

use std::collections::BTreeSet;

use load::Outcome;
use load::cluster_events::{ClusterEvent, ClusterEventKind};
use load::plan::Plan;
use report::latency::figures::{Percentiles, Produce, Rates};
use report::run::document::RunReport;
use report::traffic::events::{EventKind, TimelineEvent};
use report::traffic::tail::{BrokerLoad, ConsumerLag, SlowPartition};
use text::units;

/// The number of slowest partitions to report. It is enough to show whether they share a broker or a topic.
const SLOWEST_PARTITIONS: usize = 10;

/// Replaces the report's sections on brokers, partitions, consumer lag and events. The events of `--at` commands are
/// kept, because `outcome` does not contain them.
pub(super) fn fill(report: &mut RunReport, outcome: &Outcome, plan: &Plan) {
    report.per_broker = brokers(outcome, plan);
    report.slowest_partitions = slowest_partitions(outcome);
    report.consumer_lag = outcome
        .start_backlog
        .map(|backlog| ConsumerLag::of(backlog, plan.groups_in_totals(), &outcome.measured.intervals));
    report.events.retain(|event| event.kind == EventKind::Command);
    report.events.extend(outcome.events.iter().map(event));
}

fn brokers(outcome: &Outcome, plan: &Plan) -> Vec<BrokerLoad> {
    let rates = |records, bytes| Rates::of(records, bytes, outcome.measured.wall);
    let brokers = outcome.breakdown.brokers.iter().map(|(id, broker)| BrokerLoad {
        id: *id,
        address: broker.address.clone(),
        throughput: rates(broker.counts.records_in, broker.counts.bytes_in),
        throughput_read: plan
            .mode
            .fetches()
            .then(|| rates(broker.counts.records_out, broker.counts.bytes_out)),
        produce: Produce::of(&broker.latency),
        fetch_us: Percentiles::of(broker.latency.fetch.as_ref()),
    });
    brokers.collect()
}

fn slowest_partitions(outcome: &Outcome) -> Vec<SlowPartition> {
    let slowest = outcome.breakdown.slowest_partitions().take(SLOWEST_PARTITIONS);
    let named = slowest.filter_map(|(flat, samples)| {
        let (topic, partition) = outcome.breakdown.locate(flat)?;
        Some(SlowPartition {
            topic: topic.to_string(),
            partition,
            broker: samples.broker,
            samples: samples.count,
            mean_us: samples.mean_ns().round() / 1e3,
            max_us: samples.max_ns as f64 / 1e3,
        })
    });
    named.collect()
}

fn event(event: &ClusterEvent) -> TimelineEvent {
    let (partitions, from) = (units::counted(event.count, "partition"), broker_list(&event.from));
    let (kind, label) = match event.kind {
        ClusterEventKind::LeaderChange => {
            (EventKind::LeaderChange, format!("{partitions} moved from {from} to {}", broker_list(&event.to)))
        }
        ClusterEventKind::LeaderUnavailable => {
            (EventKind::LeaderUnavailable, format!("{partitions} of {from}"))
        }
        ClusterEventKind::Rebalance => {
            (EventKind::Rebalance, units::counted(event.count, "new member assignment"))
        }
    };
    let seconds = |ns: u64| (ns / 1_000) as f64 / 1e6;
    let length_ns = event.time_ns.end.saturating_sub(event.time_ns.start);
    TimelineEvent { kind, start_s: seconds(event.time_ns.start), length_s: seconds(length_ns), label }
}

fn broker_list(ids: &BTreeSet<i32>) -> String {
    let ids: Vec<String> = ids.iter().map(i32::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "broker" } else { "brokers" }, ids.join(", "))
}
