//! Resolves the metrics of `--slo` and `--metric`. Each has a path in `report.json`, a unit and a direction of
//! improvement.
//!
//! | File | Purpose |
//! |---|---|
//! | `names` | Short names, such as `response_p99` |
//! | `path` | Finds the numbers at a path |

mod names;
mod path;

use std::sync::LazyLock;

use load::interval::{LatencyKind, LatencySet};
use serde::Deserialize;
use serde_json::{Value, json};

pub use self::names::scope;
pub use self::path::without_selectors;
use super::stats::BetterDirection;
use crate::RunReport;
use crate::judge::MetricUnit;
use crate::latency::percentile::Percentile;
use crate::latency::quantile::STANDARD_PERCENTILES;
use crate::run::numbers;

static NUMBERS: LazyLock<Vec<String>> = LazyLock::new(numbers::paths);

/// The distributions whose histograms a run records, so that a metric can be any of their percentiles.
pub const HISTOGRAMS: [&str; 10] = [
    "produce.response_us",
    "produce.service_us",
    "end_to_end_us",
    "fetch_us",
    "transactions.commit_us",
    "transactions.pause_us",
    "consumer_groups.commit_us",
    "consumer_groups.join_us",
    "consumer_groups.rebalance_pause_us",
    "consumer_groups.lag_records",
];

/// The metric of a search or curve in a trend: its highest sustainable rate.
pub const CAPACITY: &str = "capacity";
/// The path of [`CAPACITY`] in `curve.json`.
pub(super) const CAPACITY_PATH: &str = "sustainable.records_per_s";

/// The Jaro-Winkler similarity from which a name is suggested for a misspelt one.
const SIMILARITY_MIN: f64 = 0.8;

/// Defines how to compute a metric from a run's report.
#[derive(Deserialize, Debug, Clone, PartialEq)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct MetricSpec {
    /// The metric's display name.
    pub label: String,
    /// The unit of the scaled value.
    pub unit: String,
    /// Whether higher or lower values are better.
    pub better: BetterDirection,
    /// The dot-separated path in `report.json`. A list takes a selector: `[key=text]`, an index, or `[]` for all.
    pub path: String,
    /// The path of a value to divide by, if any.
    pub over: Option<String>,
    /// A factor to multiply the result by.
    #[serde(default = "one")]
    pub scale: f64,
}

fn one() -> f64 {
    1.0
}

impl MetricSpec {
    /// Returns the metric's value in `report`, or `None` if it is missing. Of several values, the worst counts.
    pub fn of(&self, report: &Value) -> Option<f64> {
        let worse = if self.better == BetterDirection::Higher { f64::min } else { f64::max };
        self.values(report).into_iter().reduce(worse)
    }

    /// Returns the metric's value for each element that its path selects.
    pub fn values(&self, report: &Value) -> Vec<f64> {
        let divisor = match &self.over {
            None => Some(1.0),
            Some(over) => path::numbers(report, over).pop().filter(|divisor| *divisor != 0.0),
        };
        let Some(divisor) = divisor else { return Vec::new() };

        path::numbers(report, &self.path).into_iter().map(|value| value / divisor * self.scale).collect()
    }

    /// The metric at `path`, whose keys imply its unit and its direction.
    fn at(label: &str, path: String) -> MetricSpec {
        const HIGHER_IS_BETTER: [&str; 14] = [
            "_per_s",
            "achieved_share",
            "read_share",
            "replication.share",
            "compression_ratio",
            "limit_in_s",
            ".count",
            ".records",
            ".bytes",
            ".commits",
            ".accepted",
            "check.sent",
            "check.acked",
            "check.read",
        ];
        let is_higher_better = HIGHER_IS_BETTER.iter().any(|end| path.ends_with(end));

        let unit = match MetricUnit::of(&path) {
            MetricUnit::Microseconds => "us",
            MetricUnit::Milliseconds => "ms",
            MetricUnit::Seconds => "s",
            MetricUnit::Bytes => "bytes",
            MetricUnit::Share => "of 1",
            MetricUnit::Number if path.ends_with("mb_per_s") => "MB/s",
            MetricUnit::Number if path.ends_with("mib_per_s") => "MiB/s",
            MetricUnit::Number if path.ends_with("records_per_s") => "records/s",
            MetricUnit::Number => "",
        };
        MetricSpec {
            label: label.to_string(),
            unit: unit.to_string(),
            better: if is_higher_better { BetterDirection::Higher } else { BetterDirection::Lower },
            path,
            over: None,
            scale: 1.0,
        }
    }
}

/// The metrics of `ringlog report compare` in display order, with the names that `--metric` accepts.
pub static METRICS: LazyLock<Vec<(&'static str, MetricSpec)>> = LazyLock::new(|| {
    const ALL: [(&str, &str, &str, &str); 30] = [
        ("throughput", "throughput in", "MB/s", "throughput.mb_per_s"),
        ("throughput_read", "throughput out", "MB/s", "throughput_read.mb_per_s"),
        ("produce_p50", "produce p50", "us", "produce.response_us.p50"),
        ("produce_p90", "produce p90", "us", "produce.response_us.p90"),
        ("produce_p99", "produce p99", "us", "produce.response_us.p99"),
        ("produce_p999", "produce p99.9", "us", "produce.response_us.p999"),
        ("produce_p9999", "produce p99.99", "us", "produce.response_us.p9999"),
        ("service_p50", "service p50", "us", "produce.service_us.p50"),
        ("service_p99", "service p99", "us", "produce.service_us.p99"),
        ("service_p999", "service p99.9", "us", "produce.service_us.p999"),
        ("end_to_end_p50", "end to end p50", "us", "end_to_end_us.p50"),
        ("end_to_end_p99", "end to end p99", "us", "end_to_end_us.p99"),
        ("end_to_end_p999", "end to end p99.9", "us", "end_to_end_us.p999"),
        ("end_to_end_p9999", "end to end p99.99", "us", "end_to_end_us.p9999"),
        ("fetch_p50", "fetch p50", "us", "fetch_us.p50"),
        ("fetch_p99", "fetch p99", "us", "fetch_us.p99"),
        ("fetch_p999", "fetch p99.9", "us", "fetch_us.p999"),
        ("catch_up", "catch-up rate", "MB/s", "catch_up.mb_per_s"),
        ("drain_time", "drain time", "s", "drain.time_s"),
        ("before_drain_p50", "p50 before drain", "us", "drain.produce_before_us.p50"),
        ("during_drain_p50", "p50 during drain", "us", "drain.produce_during_us.p50"),
        ("before_drain_p99", "p99 before drain", "us", "drain.produce_before_us.p99"),
        ("during_drain_p99", "p99 during drain", "us", "drain.produce_during_us.p99"),
        ("pause", "longest pause", "ms", "faults.pause_ms"),
        ("degraded_p99", "p99 while degraded", "us", "faults.degraded.response_us.p99"),
        ("recovery_time", "recovery time", "s", "faults.recovery_s"),
        ("isr_recovery_time", "ISR recovery time", "s", "faults.isr_recovery_s"),
        ("cpu_per_gb", "broker CPU per GB", "s/GB", "broker.cpu_seconds"),
        ("resident", "resident memory", "bytes", "broker.rss_bytes_max"),
        ("ready", "startup time", "ms", "broker.ready_ms"),
    ];
    let figure = |(name, label, unit, path): (_, &str, &str, &str)| {
        let per_gb = unit == "s/GB";
        let figure = MetricSpec {
            label: label.to_string(),
            unit: unit.to_string(),
            better: if unit == "MB/s" { BetterDirection::Higher } else { BetterDirection::Lower },
            path: path.to_string(),
            over: per_gb.then(|| "throughput.bytes".to_string()),
            scale: if per_gb { 1e9 } else { 1.0 },
        };
        (name, figure)
    };
    ALL.map(figure).to_vec()
});

/// The prefix of each latency's metric names, its path in `report.json`, and its histogram.
const LATENCIES: [(&str, &str, LatencyKind); 4] = [
    ("produce", "produce.response_us", LatencyKind::Response),
    ("service", "produce.service_us", LatencyKind::Service),
    ("end_to_end", "end_to_end_us", LatencyKind::EndToEnd),
    ("fetch", "fetch_us", LatencyKind::Fetch),
];

/// Any percentile of a latency, such as `produce_p95`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LatencyMetric {
    prefix: &'static str,
    path: &'static str,
    kind: LatencyKind,
    percentile: Percentile,
}

impl LatencyMetric {
    /// Parses a name such as `produce_p99`, or its path in `report.json`.
    pub(crate) fn parse(name: &str) -> Option<LatencyMetric> {
        let path = names::path_of(name).unwrap_or_else(|| name.to_string());
        let (distribution, percentile) = split_percentile(&path)?;
        let (prefix, path, kind) = LATENCIES.into_iter().find(|(_, path, _)| *path == distribution)?;
        Some(LatencyMetric { prefix, path, kind, percentile })
    }

    pub(crate) fn name(self) -> String {
        format!("{}_{}", self.prefix, self.percentile.key())
    }

    /// Returns whether `report.json` contains this percentile, so that no histogram is needed.
    pub(crate) fn is_stored(self) -> bool {
        STANDARD_PERCENTILES.map(Percentile::from).contains(&self.percentile)
    }

    pub(crate) fn value(self, latency: &LatencySet) -> Option<f64> {
        self.percentile.us(latency.of(self.kind)?)
    }

    fn spec(self) -> MetricSpec {
        MetricSpec {
            label: format!("{} {}", self.prefix.replace('_', " "), self.percentile),
            unit: "us".to_string(),
            better: BetterDirection::Lower,
            path: format!("{}.{}", self.path, self.percentile.key()),
            over: None,
            scale: 1.0,
        }
    }
}

/// A name that is neither a metric nor the path of a number in `report.json`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown metric `{name}`; {hint}")]
pub struct UnknownMetric {
    name: String,
    hint: String,
}

/// Finds a metric by any of its spellings, and returns its name in JSON output and its definition. Every option that
/// takes a metric resolves it here.
///
/// # Errors
/// If no metric has this name.
pub fn resolve(name: &str) -> Result<(String, MetricSpec), UnknownMetric> {
    lookup(name).ok_or_else(|| UnknownMetric { name: name.to_string(), hint: hint(name) })
}

/// [`resolve`] for a name that the user did not just type.
pub fn lookup(name: &str) -> Option<(String, MetricSpec)> {
    let name = name.trim();
    if let Some(latency) = LatencyMetric::parse(name) {
        return Some((latency.name(), latency.spec()));
    }

    let short = names::path_of(name);
    let path = with_percentile_key(short.as_deref().unwrap_or(name));
    let spelling = names::normalized(name);
    let predefined = METRICS.iter().find(|(known, spec)| {
        *known == spelling
            || names::normalized(&spec.label) == spelling
            || (spec.over.is_none() && spec.path == path)
    });
    if let Some((known, spec)) = predefined {
        return Some((known.to_string(), spec.clone()));
    }

    if path.split('|').all(is_number) {
        let known = if short.is_some() { name.to_string() } else { path.clone() };
        return Some((known.clone(), MetricSpec::at(&known, path)));
    }

    // A misspelt path in a section, such as `check.p99`, does not refer to a group. A path in a list has a selector,
    // so a topic may be named `events`.
    let (first, _) = name.split_once('.')?;
    if NUMBERS.iter().any(|path| path.split('.').next() == Some(first)) {
        return None;
    }
    let scoped = names::scoped_paths(name).into_iter().map(|path| with_percentile_key(&path));
    let scoped: Vec<String> = scoped.filter(|path| is_number(path)).collect();
    (!scoped.is_empty()).then(|| (name.to_string(), MetricSpec::at(name, scoped.join("|"))))
}

/// Splits `fetch_us.p99.5` into the distribution's path and the percentile.
pub fn split_percentile(path: &str) -> Option<(&str, Percentile)> {
    let dot = path.rfind(".p")?;
    Some((&path[..dot], path[dot + 1..].parse().ok()?))
}

/// Respells a final `p99.9` as the key `p999`.
fn with_percentile_key(path: &str) -> String {
    match split_percentile(path) {
        Some((distribution, percentile)) => format!("{distribution}.{}", percentile.key()),
        None => path.to_string(),
    }
}

fn is_number(path: &str) -> bool {
    let has_histogram = split_percentile(path).is_some_and(|(of, _)| HISTOGRAMS.contains(&of));
    has_histogram || (NUMBERS.contains(&without_selectors(path)) && path::malformed_selector(path).is_none())
}

fn hint(name: &str) -> String {
    if let Some(selector) = path::malformed_selector(name) {
        return format!("replace [{selector}] with an index, a condition such as [id=1], or [] for all");
    }

    let predefined = METRICS.iter().map(|(known, _)| known.to_string());
    let candidates = names::examples().chain(NUMBERS.iter().cloned()).chain(predefined);
    let scored = candidates.map(|known| (strsim::jaro_winkler(name, &known), known));
    match scored.max_by(|a, b| a.0.total_cmp(&b.0)) {
        Some((similarity, known)) if similarity >= SIMILARITY_MIN => format!("did you mean {known}?"),
        _ => "write a name such as p99, end_to_end_p99 or throughput, or a path in report.json".to_string(),
    }
}

/// Converts metric names to the spelling used in JSON output, such as `produce_p999` for `produce_p99.9`.
pub(crate) fn canonical(names: &[String]) -> Vec<String> {
    names.iter().map(|name| lookup(name).map_or_else(|| name.clone(), |(known, _)| known)).collect()
}

/// [`METRICS`], followed by the other metrics among `chosen`.
pub(crate) fn including(chosen: &[String]) -> Vec<(String, MetricSpec)> {
    let mut all: Vec<_> = METRICS.iter().map(|(name, spec)| (name.to_string(), spec.clone())).collect();
    for (name, spec) in chosen.iter().filter_map(|name| lookup(name)) {
        if all.iter().all(|(known, _)| *known != name) {
            all.push((name, spec));
        }
    }
    all
}

/// Converts a run's report to the JSON in which [`METRICS`] are looked up.
pub fn report(document: &RunReport) -> Value {
    let mut report = serde_json::to_value(document).expect("the document serializes to JSON");
    report["broker"]["cpu_seconds"] = json!(document.broker_cpu_seconds());
    // A read-only run has no produce throughput, rather than a throughput of zero. Relate its CPU time to the bytes
    // read instead.
    if let Some(read) = document.throughput_read.filter(|_| document.throughput.records == 0) {
        report["throughput"] = json!({ "bytes": read.bytes });
    }
    report
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::observed::ObservedBroker;
    use crate::sample;

    #[test]
    fn the_worst_element_of_a_list_counts() {
        let broker =
            |p99: u32, rate: u32| json!({"fetch_us": {"p99": p99}, "throughput": {"mb_per_s": rate}});
        let report = json!({"per_broker": [broker(1, 5), broker(3, 4), broker(2, 6)]});
        let value = |name| resolve(name).unwrap().1.of(&report);

        assert_eq!(value("per_broker[].fetch_us.p99"), Some(3.0));
        assert_eq!(value("per_broker[].throughput.mb_per_s"), Some(4.0));
    }

    #[test]
    fn all_spellings_of_a_metric_resolve_to_one_name() {
        for spelling in ["p99.9", "p999", "response_p99.9", "produce p99.9", "produce.response_us.p99.9"] {
            assert_eq!(resolve(spelling).unwrap().0, "produce_p999", "{spelling}");
        }
        for (name, spec) in METRICS.iter() {
            assert_eq!(resolve(&spec.label).unwrap().0, *name);
        }
    }

    #[test]
    fn an_unknown_metric_gets_a_hint() {
        for (name, hint) in [
            ("end_to_edn_p99", "did you mean end_to_end_p99?"),
            ("per_broker[first].fetch_us.p99", "replace [first]"),
            ("drain.produce_before_us.p95", "did you mean drain.produce_before_us.p9"),
            ("zzz", "write a name such as"),
        ] {
            let message = resolve(name).unwrap_err().to_string();
            assert!(message.contains(hint), "{message}");
        }
    }

    #[test]
    fn every_metric_is_found_and_a_read_only_run_has_no_produce_throughput() {
        let mut document = sample::with_drain(sample::run(7)).document;
        document.faults = sample::distributed::run(7).document.faults;
        let measured = |document: &RunReport| -> Vec<&str> {
            let report = report(document);
            METRICS.iter().filter(|(_, figure)| figure.of(&report).is_some()).map(|(name, _)| *name).collect()
        };
        assert_eq!(measured(&document).len(), METRICS.len());
        (document.throughput.records, document.throughput.bytes) = (0, 0);
        let found = measured(&document);
        assert!(!found.contains(&"throughput") && found.contains(&"cpu_per_gb"), "{found:?}");
    }

    #[test]
    fn cpu_per_gb_of_a_remote_cluster_needs_every_broker() {
        let (_, cpu) = METRICS.iter().find(|(name, _)| *name == "cpu_per_gb").expect("a metric");
        let mut document = sample::run(7).document;
        (document.broker.cpu_seconds, document.throughput.bytes) = (None, 2_000_000_000);
        for (seconds, expected) in [([Some(1.0), Some(2.0)], Some(1.5)), ([Some(1.0), None], None)] {
            let brokers =
                seconds.map(|cpu_seconds| ObservedBroker { cpu_seconds, ..Default::default() }).to_vec();
            document.brokers = brokers;
            assert_eq!(cpu.of(&report(&document)), expected);
        }
    }
}
