//! The short names of metrics. They include every name that a summary prints.

use crate::latency::percentile::Percentile;

/// The names of single figures, with their paths in `report.json`. [`METRICS`](super::METRICS) has more.
const FIGURES: &[(&str, &str)] = &[
    ("in", "throughput.mb_per_s"),
    ("out", "throughput_read.mb_per_s"),
    ("records_per_s", "throughput.records_per_s"),
    ("sent", "check.sent"),
    ("read", "check.read"),
    ("lost", "check.lost"),
    ("duplicate", "check.duplicate"),
    ("duplicated", "check.duplicate"),
    ("reordered", "check.reordered"),
    ("corrupt", "check.corrupt"),
    ("expired", "check.expired"),
    ("redelivered", "check.redelivered"),
    ("unchecked", "check.unchecked"),
    ("write_amplification", "disk.write_amplification"),
    ("queue_depth", "disk.queue_depth"),
    ("steal", "validity.steal_share"),
];

/// The names of distributions, with their paths. A name takes a statistic, as in `response_p99` or `commit_max`.
const DISTRIBUTIONS: &[(&str, &str)] = &[
    ("produce", "produce.response_us"),
    ("response", "produce.response_us"),
    ("service", "produce.service_us"),
    ("end_to_end", "end_to_end_us"),
    ("end2end", "end_to_end_us"),
    ("fetch", "fetch_us"),
    ("commit", "transactions.commit_us"),
    ("pause", "transactions.pause_us"),
    ("offsets", "consumer_groups.commit_us"),
    ("join", "consumer_groups.join_us"),
    ("rebalance", "consumer_groups.rebalance_pause_us"),
    ("lag", "consumer_groups.lag_records"),
    ("before_drain", "drain.produce_before_us"),
    ("degraded", "faults.degraded.response_us"),
    ("during_drain", "drain.produce_during_us"),
];

/// The names that only a group or topic has, with their paths in its row.
const SCOPED_FIGURES: &[(&str, &str)] = &[
    ("lag", "lag.max_records"),
    ("rebalance_time", "rebalance_s"),
    ("throughput", "throughput.mb_per_s"),
    ("throughput_read", "throughput_read.mb_per_s"),
];

/// The lists that have a row for each named group and topic.
const SCOPES: [&str; 2] = ["per_group", "per_topic"];

/// Returns the paths that a name such as `payments.end_to_end_p99` may stand for, since `payments` is a group or a topic.
pub(super) fn scoped_paths(name: &str) -> Vec<String> {
    let Some((scope, name)) = name.split_once('.') else { return Vec::new() };
    if scope.is_empty() || !scope.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c)) {
        return Vec::new();
    }

    let own = SCOPED_FIGURES.iter().find(|(known, _)| *known == name).map(|(_, path)| path.to_string());
    let path = own.or_else(|| statistic_of_distribution(name)).unwrap_or_else(|| name.to_string());
    SCOPES.map(|list| format!("{list}[name={scope}].{path}")).to_vec()
}

/// Returns the group or topic whose row `path` selects by name.
pub fn scope(path: &str) -> Option<&str> {
    let selected = SCOPES.iter().find_map(|list| path.strip_prefix(list)?.strip_prefix("[name="))?;
    selected.split([']', ',']).next()
}

/// Returns the path in `report.json` that a short name stands for.
pub(super) fn path_of(name: &str) -> Option<String> {
    let name = normalized(name);
    figure(&name).or_else(|| statistic_of_distribution(&name))
}

/// Makes the spellings `end-to-end p99` and `end_to_end_p99` equal.
pub(super) fn normalized(name: &str) -> String {
    name.replace([' ', '-'], "_").to_ascii_lowercase()
}

/// The names from which to suggest a replacement for a misspelt one.
pub(super) fn examples() -> impl Iterator<Item = String> {
    let figures = FIGURES.iter().map(|(name, _)| name.to_string());
    figures.chain(DISTRIBUTIONS.iter().map(|(name, _)| format!("{name}_p99")))
}

fn figure(name: &str) -> Option<String> {
    FIGURES.iter().find(|(known, _)| *known == name).map(|(_, path)| path.to_string())
}

/// A statistic alone, such as `p99`, refers to the produce response time.
fn statistic_of_distribution(name: &str) -> Option<String> {
    let (distribution, statistic) = name.rsplit_once('_').unwrap_or(("produce", name));
    let key = match statistic {
        "min" | "mean" | "max" => statistic.to_string(),
        _ => statistic.parse::<Percentile>().ok()?.key(),
    };

    let named = DISTRIBUTIONS.iter().find(|(known, _)| *known == distribution);
    let path = named.map(|(_, path)| path.to_string()).or_else(|| of_broker(distribution))?;
    Some(format!("{path}.{key}"))
}

/// The response time of the partitions that one broker leads, such as `broker_2`.
fn of_broker(name: &str) -> Option<String> {
    let id: u32 = name.strip_prefix("broker_")?.parse().ok()?;
    Some(format!("per_broker[id={id}].produce.response_us"))
}
