//! Defines the metrics that can be compared. Each has a path in `report.json`, a unit and a direction of improvement.

use std::sync::LazyLock;

use load::interval::{LatencyKind, LatencySet};
use serde::Deserialize;
use serde_json::{Value, json};

use super::stats::BetterDirection;
use crate::RunReport;
use crate::latency::percentile::Percentile;
use crate::latency::quantile::STANDARD_PERCENTILES;

/// Defines how to compute a metric from a run's report.
#[derive(Deserialize, Debug, Clone)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct MetricSpec {
    /// The metric's display name.
    pub label: String,
    /// The unit of the scaled value.
    pub unit: String,
    /// Whether higher or lower values are better.
    pub better: BetterDirection,
    /// The dot-separated path in `report.json`. `list[key=text,key=text]` selects the first element in which each
    /// `key` equals or contains its `text`.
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
    /// Returns the metric's value in `report`, or `None` if it is missing.
    pub fn of(&self, report: &Value) -> Option<f64> {
        let above = find(report, &self.path)?;
        let below = match &self.over {
            None => 1.0,
            Some(path) => find(report, path).filter(|below| *below != 0.0)?,
        };
        Some(above / below * self.scale)
    }
}

/// The metrics of `ringlog report compare` in display order, with the names that `--metric` accepts.
pub static METRICS: LazyLock<Vec<(&'static str, MetricSpec)>> = LazyLock::new(|| {
    const ALL: [(&str, &str, &str, &str); 26] = [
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
    /// Parses a name such as `produce_p99`, its path in `report.json`, or a percentile alone, which refers to the
    /// produce response time.
    pub(crate) fn parse(name: &str) -> Option<LatencyMetric> {
        LATENCIES.into_iter().find_map(|(prefix, path, kind)| {
            let after = |start: &str, separator: char| name.strip_prefix(start)?.strip_prefix(separator);
            let alone = (kind == LatencyKind::Response).then_some(name);
            let percentile = after(prefix, '_').or(after(path, '.')).or(alone)?.parse().ok()?;
            Some(LatencyMetric { prefix, path, kind, percentile })
        })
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

    /// Returns the metric whose noise floor applies to this percentile. It is the next higher or equal percentile in
    /// [`METRICS`], because only those have saved noise floors.
    pub(crate) fn noise_metric(self) -> Option<&'static str> {
        let covers = |other: LatencyMetric| other.kind == self.kind && other.percentile >= self.percentile;
        METRICS.iter().map(|(name, _)| *name).find(|name| LatencyMetric::parse(name).is_some_and(covers))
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

/// Finds a metric by any of its spellings, and returns its name in JSON output and its definition. Every option that
/// takes a metric resolves it here.
pub fn lookup(name: &str) -> Option<(String, MetricSpec)> {
    if let Some(latency) = LatencyMetric::parse(name) {
        return Some((latency.name(), latency.spec()));
    }
    let found =
        METRICS.iter().find(|(known, spec)| *known == name || (spec.over.is_none() && spec.path == name));
    found.map(|(known, spec)| (known.to_string(), spec.clone()))
}

/// Converts metric names to the spelling used in JSON output, such as `produce_p999` for `produce_p99.9`.
pub(crate) fn canonical(names: &[String]) -> Vec<String> {
    names.iter().map(|name| lookup(name).map_or_else(|| name.clone(), |(known, _)| known)).collect()
}

/// [`METRICS`], followed by the other percentiles among `chosen`.
pub(crate) fn including(chosen: &[String]) -> Vec<(String, MetricSpec)> {
    let mut all: Vec<_> = METRICS.iter().map(|(name, spec)| (name.to_string(), spec.clone())).collect();
    for metric in chosen.iter().filter_map(|name| LatencyMetric::parse(name)) {
        if all.iter().all(|(name, _)| *name != metric.name()) {
            all.push((metric.name(), metric.spec()));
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

/// A number by its path, see [`MetricSpec::path`].
fn find(report: &Value, path: &str) -> Option<f64> {
    let mut at = report;
    let mut rest = path;
    while !rest.is_empty() {
        let end = rest.find(['.', '[']).unwrap_or(rest.len());
        let (key, tail) = rest.split_at(end);
        if !key.is_empty() {
            at = at.get(key)?;
        }
        rest = match tail.strip_prefix('[') {
            Some(condition) => {
                let (condition, tail) = condition.split_once(']')?;
                at = at.as_array()?.iter().find(|element| condition.split(',').all(|c| holds(element, c)))?;
                tail
            }
            None => tail,
        };
        rest = rest.strip_prefix('.').unwrap_or(rest);
    }
    at.as_f64()
}

fn holds(element: &Value, condition: &str) -> bool {
    let Some((key, wanted)) = condition.split_once('=') else { return false };
    match element.get(key) {
        Some(Value::String(text)) => text == wanted,
        Some(Value::Bool(flag)) => wanted == flag.to_string(),
        Some(Value::Array(all)) => all.iter().any(|one| one == wanted),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::observed::ObservedBroker;
    use crate::sample;

    #[test]
    fn metrics_are_found_by_path_and_divided() {
        let report = json!({
            "broker": {"cpu_seconds": 3.0}, "throughput": {"bytes": 2e9, "none": null},
            "shares": [{"figure": "a", "share": 0.5}, {"figure": "b", "rows": ["x", "y"], "binding": true, "share": 0.75}],
        });
        assert_eq!(find(&report, "broker.cpu_seconds"), Some(3.0));
        assert_eq!(find(&report, "shares[figure=b].share"), Some(0.75));
        assert_eq!(find(&report, "shares[rows=y].share"), Some(0.75));
        assert_eq!(find(&report, "shares[figure=b,binding=true].share"), Some(0.75));
        assert_eq!(find(&report, "shares[figure=a,binding=true].share"), None);
        for missing in
            ["throughput.none", "throughput.nothing", "shares[figure=c].share", "shares[", "broker"]
        {
            assert_eq!(find(&report, missing), None, "{missing}");
        }
        let (_, cpu) = METRICS.iter().find(|(name, _)| *name == "cpu_per_gb").expect("a metric");
        assert_eq!(cpu.of(&report), Some(1.5), "seconds per 10^9 bytes");
    }

    #[test]
    fn every_metric_is_found_and_a_read_only_run_has_no_produce_throughput() {
        let mut document = sample::with_drain(sample::run(7)).document;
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
