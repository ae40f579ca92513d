//! `/stages`: the cumulative figures from which a benchmark attributes latency to a stage.
//!
//! The page is built from the reports that the cores publish anyway. It wakes no core and does not grow with the number
//! of partitions, so it can be polled during a measurement.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::{Value, json};

use super::state::AdminState;
use super::status::local::latency_buckets;
use crate::cgroup::CgroupStats;
use crate::runtime::{Stage, clock};

const PRODUCE_STAGES: [Stage; 7] = [
    Stage::ProduceParse,
    Stage::ProduceAppend,
    Stage::ProduceCommit,
    Stage::ProduceJournal,
    Stage::ProduceFlush,
    Stage::ProduceAcknowledge,
    Stage::ProduceTotal,
];

/// Identifies this run of the process, so that a client can detect a restart, which resets all counters to zero.
static INCARNATION: LazyLock<i64> = LazyLock::new(|| clock::now().wall.0);

/// One JSON object. `produce_us` maps each stage to its request counts, keyed by the upper bound of their latency.
pub(super) fn render(node_id: i32, state: &AdminState) -> String {
    let reports = state.read();
    let now = clock::monotonic();
    let cores = reports.iter().enumerate().map(|(core, report)| {
        json!({
            "age_s": now.since(report.at).as_secs_f64(),
            "clock_s": report.at.0 as f64 / 1e9,
            "busy_s": report.busy_nanos as f64 / 1e9,
            "stalled_s": state.stalled(core).as_secs_f64(),
        })
    });
    let produce =
        PRODUCE_STAGES.map(|stage| (Stage::NAMES[stage as usize].1, latency_buckets(&reports, stage)));
    let counter = |wanted: &str| -> u64 {
        let counters = reports.iter().flat_map(|report| &report.counters);
        counters.filter(|(name, ..)| *name == wanted).map(|(.., value)| *value).sum()
    };
    let page = json!({
        "node_id": node_id,
        "cluster_id": state.cluster_id(),
        "incarnation": *INCARNATION,
        "cores": cores.collect::<Vec<Value>>(),
        "produce_us": BTreeMap::from(produce),
        "quota_throttled_requests": counter("throttled"),
        "cgroup": CgroupStats::read(),
    });
    format!("{page}\n")
}
