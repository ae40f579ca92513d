//! Imports a result file of OpenMessaging Benchmark (OMB). It holds percentiles in milliseconds, but no histograms.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};
use serde_json::Value;
use text::units;

use super::argument::InputArgument;
use super::quantiles::{PLAUSIBLE_MS_MAX, distribution};
use crate::compare::source::{Operation, Source, SourceFacts};

/// The prefix of each latency's keys, and how it differs from the closest Ringlog measurement.
const LATENCIES: [(&str, Operation, &str); 2] = [
    (
        "aggregatedPublishLatency",
        Operation::ProduceResponse,
        "OMB starts timing at the send call, not at the scheduled time, so a stalled producer looks faster than in a Ringlog run.",
    ),
    (
        "aggregatedEndToEndLatency",
        Operation::EndToEnd,
        "OMB derives end-to-end latency from record timestamps in milliseconds. Its clock error is unknown.",
    ),
];
const UNKNOWN_SETUP: &str =
    "An OMB result holds only percentiles. The sample count, hardware, durability and data loss are unknown.";

/// Key suffixes of the percentiles that OMB reports individually.
const NAMED: [(&str, f64); 7] = [
    ("50pct", 50.0),
    ("75pct", 75.0),
    ("95pct", 95.0),
    ("99pct", 99.0),
    ("999pct", 99.9),
    ("9999pct", 99.99),
    ("Max", 100.0),
];

/// If an OMB result lacks a quantile, a higher one is used if the fraction of samples above it differs by at most
/// this share. OMB's listed quantiles are about 1 % apart by that measure.
const TAIL_TOLERANCE: f64 = 0.05;

pub(super) fn parse(text: &str, input: &InputArgument) -> anyhow::Result<Source> {
    let result: Value = serde_json::from_str(text).context("invalid JSON")?;
    ensure!(
        result.get("schema_version").is_none(),
        "this Ringlog document has no histograms; pass the run directory, which includes latency.hlog"
    );
    let mut facts = SourceFacts {
        broker: result["driver"].as_str().map(str::to_string),
        workload: result["workload"].as_str().map(str::to_string),
        records_per_s: mean(&result["publishRate"]),
        notes: vec![UNKNOWN_SETUP.to_string()],
        ..input.facts("omb")
    };
    let mut latency = BTreeMap::new();
    for (prefix, operation, note) in LATENCIES {
        if let Some(distribution) = distribution(quantiles(&result, prefix)?, None, TAIL_TOLERANCE) {
            latency.insert(operation, distribution);
            facts.notes.push(note.to_string());
        }
    }
    ensure!(
        !latency.is_empty(),
        "expected an OpenMessaging Benchmark result, but aggregatedPublishLatencyQuantiles is missing or empty"
    );
    if let Some(rate) = mean(&result["publishErrorRate"]).filter(|rate| *rate > 0.0) {
        facts.notes.push(format!("OMB reported {} publish errors per second.", units::count(rate)));
    }
    Ok(Source { facts, latency, runs: None })
}

/// Returns the mean of a list of rates. It needs no weights, because OMB samples its rates at equal intervals.
fn mean(list: &Value) -> Option<f64> {
    let list = list.as_array().filter(|list| !list.is_empty())?;
    Some(list.iter().map(Value::as_f64).sum::<Option<f64>>()? / list.len() as f64)
}

/// Quantiles with their latencies in nanoseconds, in ascending order.
fn quantiles(result: &Value, prefix: &str) -> anyhow::Result<Vec<(f64, f64)>> {
    let mut points = Vec::new();
    let mut add = |percentile: Option<f64>, value: &Value, key: String| {
        let percentile = percentile.filter(|percentile| (0.0..=100.0).contains(percentile));
        let percentile = percentile.with_context(|| format!("{key} is not a percentile from 0 to 100"))?;
        let ms = value.as_f64().filter(|ms| (0.0..=PLAUSIBLE_MS_MAX).contains(ms));
        let ms = ms.with_context(|| format!("{key} must be a latency in milliseconds, not {value}"))?;
        // OMB writes zeros for what it did not measure.
        points.extend((ms > 0.0).then_some((percentile / 100.0, (ms * 1e6).round())));
        anyhow::Ok(())
    };
    for (suffix, percentile) in NAMED {
        let key = format!("{prefix}{suffix}");
        if let Some(value) = result.get(&key).filter(|value| !value.is_null()) {
            add(Some(percentile), value, key)?;
        }
    }
    match &result[format!("{prefix}Quantiles")] {
        Value::Null => {}
        Value::Object(listed) => {
            for (percentile, value) in listed {
                add(percentile.parse().ok(), value, format!("{prefix}Quantiles[{percentile:?}]"))?;
            }
        }
        _ => bail!("{prefix}Quantiles must map percentiles to milliseconds"),
    }
    points.sort_by(|a, b| a.0.total_cmp(&b.0));
    Ok(points)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn milliseconds_are_converted_and_missing_figures_stay_unknown() {
        let text = r#"{"driver": "Kafka", "publishRate": [100, 300.0], "aggregatedPublishLatency999pct": 9.5,
            "aggregatedPublishLatencyQuantiles": {"100.0": 20, "1.0E-4": 0.2, "50.01": 1.5, "90.03": 3},
            "aggregatedEndToEndLatency50pct": 0.0, "aggregatedEndToEndLatencyQuantiles": {}}"#;
        let source = parse(text, &InputArgument::default()).unwrap();
        assert_eq!(source.latency.len(), 1);
        let summary = source.latency[&Operation::ProduceResponse].summary();
        assert_eq!(summary.values(), [Some(1500.0), Some(3000.0), None, Some(9500.0), None, Some(20_000.0)]);
        assert_eq!(
            (summary.count, source.facts.data_check, source.facts.records_per_s),
            (None, None, Some(200.0))
        );
    }

    #[test]
    fn invalid_results_are_rejected() {
        for (text, message) in [
            ("[]", "missing or empty"),
            ("{", "invalid JSON"),
            (r#"{"schema_version": 1}"#, "run directory"),
            (r#"{"aggregatedPublishLatency50pct": -1}"#, "not -1"),
            (r#"{"aggregatedPublishLatencyQuantiles": {"NaN": 1}}"#, "not a percentile"),
        ] {
            let error = parse(text, &InputArgument::default()).unwrap_err().to_string();
            assert!(error.contains(message), "{error}");
        }
    }
}
