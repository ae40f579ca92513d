//! The figures of a run that can be compared: each has its place in `report.json`, a unit and a way in which it improves.

use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::{Value, json};

use super::stats::BetterDirection;
use crate::report::json::RunReport;

/// A figure of a run.
#[derive(Deserialize, Debug, Clone)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct MetricSpec {
    /// As printed.
    pub label: String,
    /// What it counts in, after the scale.
    pub unit: String,
    /// Which way it improves.
    pub better: BetterDirection,
    /// Its place in `report.json`: keys with dots between them; `list[key=text,key=text]` is the first element in which each
    /// `key` is, or contains, its `text`.
    pub path: String,
    /// Divided by this one.
    pub over: Option<String>,
    /// And multiplied by this.
    #[serde(default = "one")]
    pub scale: f64,
}

fn one() -> f64 {
    1.0
}

impl MetricSpec {
    /// Its value in a report; `None` where the report has none.
    pub fn of(&self, report: &Value) -> Option<f64> {
        let above = find(report, &self.path)?;
        let below = match &self.over {
            None => 1.0,
            Some(path) => find(report, path).filter(|below| *below != 0.0)?,
        };
        Some(above / below * self.scale)
    }
}

/// The metrics of `ringlog report compare`, by the names that are typed after `--metric`, in the order in which they are shown.
pub static METRICS: LazyLock<Vec<(&'static str, MetricSpec)>> = LazyLock::new(|| {
    const ALL: [(&str, &str, &str, &str); 20] = [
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

/// The metrics that determine a verdict by default, for runs that produce or that only read.
pub fn default_primary(produces: bool) -> Vec<String> {
    let names = if produces { ["throughput", "produce_p99"] } else { ["throughput_read", "fetch_p99"] };
    names.map(str::to_string).to_vec()
}

/// A run's report as [`METRICS`] are looked up in it.
pub fn report(document: &RunReport) -> Value {
    let mut report = serde_json::to_value(document).expect("a document becomes JSON");
    // A run that only reads takes nothing in: that is no throughput of zero, and its CPU time was for what it read.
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
    use crate::report::sample;

    #[test]
    fn figures_are_found_by_path_and_divided() {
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
    fn every_metric_is_found_and_a_run_that_only_reads_has_no_throughput_in() {
        let mut document = sample::run(7).document;
        let measured = |document: &RunReport| -> Vec<&str> {
            let report = report(document);
            METRICS.iter().filter(|(_, figure)| figure.of(&report).is_some()).map(|(name, _)| *name).collect()
        };
        assert_eq!(measured(&document).len(), METRICS.len());
        (document.throughput.records, document.throughput.bytes) = (0, 0);
        let found = measured(&document);
        assert!(!found.contains(&"throughput") && found.contains(&"cpu_per_gb"), "{found:?}");
    }
}
