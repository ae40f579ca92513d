//! A run's throughput and latency over time as plain numbers, for overlaid timelines and CSV export.

use maud::{Markup, html};
use report::run::document::IntervalDocument;
use serde_json::json;

/// A quantity that is measured in every interval.
pub(crate) struct IntervalMetric {
    /// The heading of the CSV column.
    column: &'static str,
    /// The title of the overlay chart, or `None` if the metric is only exported.
    pub(crate) title: Option<&'static str>,
    /// Whether the value is a latency in microseconds. Otherwise it is an amount, which is reported per second.
    pub(crate) is_latency: bool,
    read: ReadValue,
}

type ReadValue = fn(&IntervalDocument) -> Option<f64>;

const fn rate(column: &'static str, title: Option<&'static str>, read: ReadValue) -> IntervalMetric {
    IntervalMetric { column, title, is_latency: false, read }
}

const fn latency(column: &'static str, title: Option<&'static str>, read: ReadValue) -> IntervalMetric {
    IntervalMetric { column, title, is_latency: true, read }
}

pub(crate) const SLOWEST_RESPONSE: IntervalMetric =
    latency("response_max_us", Some("produce response max"), |i| Some(i.produce.response_us?.max));

pub(crate) const METRICS: [IntervalMetric; 10] = [
    rate("acknowledged_records_per_s", None, |i| Some(i.records_in as f64)),
    rate("acknowledged_mb_per_s", Some("acknowledged MB/s"), |i| Some(i.bytes_in as f64 / 1e6)),
    rate("read_mb_per_s", Some("read MB/s"), |i| Some(i.bytes_out as f64 / 1e6)),
    latency("response_p50_us", None, |i| i.produce.response_us?.p50),
    latency("response_p99_us", Some("produce response p99"), |i| i.produce.response_us?.p99),
    SLOWEST_RESPONSE,
    latency("end_to_end_p50_us", None, |i| i.end_to_end_us?.p50),
    latency("end_to_end_p99_us", Some("end to end p99"), |i| i.end_to_end_us?.p99),
    latency("end_to_end_max_us", None, |i| Some(i.end_to_end_us?.max)),
    latency("fetch_p99_us", None, |i| i.fetch_us?.p99),
];

impl IntervalMetric {
    /// Returns the mean rate or the highest latency of consecutive intervals, so that merging hides no spike.
    pub(crate) fn value(&self, intervals: &[IntervalDocument]) -> Option<f64> {
        let values = intervals.iter().filter_map(self.read);
        let value =
            if self.is_latency { values.reduce(f64::max)? } else { values.sum::<f64>() / span(intervals).1 };
        value.is_finite().then_some(value)
    }
}

/// Returns the start and the length of consecutive intervals, in seconds.
pub(crate) fn span(intervals: &[IntervalDocument]) -> (f64, f64) {
    (intervals.first().map_or(0.0, |first| first.start_s), intervals.iter().map(|i| i.length_s).sum())
}

/// Renders a hidden element from which `export.js` writes the CSV file of a section's charts. Each run has a name and
/// the intervals of each of its rows.
pub(crate) fn embedded(runs: &[(&str, &[&[IntervalDocument]])]) -> Markup {
    let columns: Vec<_> = ["run", "start_s", "length_s"]
        .into_iter()
        .chain(METRICS.iter().map(|metric| metric.column))
        .collect();
    let row = |intervals: &&[IntervalDocument]| -> Vec<Option<f64>> {
        let (start, length) = span(intervals);
        let values = METRICS.iter().map(|metric| metric.value(intervals));
        let values = [Some(start), Some(length)].into_iter().chain(values);
        values.map(|value| Some((value? * 1e6).round() / 1e6)).collect()
    };
    let runs: Vec<(&str, Vec<_>)> =
        runs.iter().map(|(name, rows)| (*name, rows.iter().map(row).collect())).collect();
    let data = json!({ "columns": columns, "runs": runs });
    html! { div hidden data-intervals=(data) {} }
}
