//! Draws per-interval charts of produce and consume throughput, and of p50, p99 and maximum latency. All share the
//! heat map's time axis, so that a stall lines up across charts.

use hdrhistogram::Histogram;
use maud::{Markup, html};
use report::broker::replicas::{ReplicaHealth, ReplicaPoint};
use report::latency::quantile::{P50, P99, has_enough_samples, reportable_percentile_ns, value_ns};
use report::run::data::{INTERVALS_MAX, Interval, SamplesOf};
use report::traffic::events::TimelineEvent;
use report::traffic::tail::ConsumerLag;
use text::units;

use super::axis::{Scale, linear_ticks, log_range, log_ticks};
use super::broker_events::Marks;
use super::frame::{self, Band, EndLabel, LEFT, RIGHT};
use crate::page::common::html::{concat, place};
use crate::page::run::events;

/// Returns the time axis scale and the run's length in seconds.
pub(crate) fn time_scale(intervals: &[Interval]) -> (Scale, f64) {
    let end = intervals.last().map_or(1.0, |last| (last.start + last.length).as_secs_f64()).max(0.001);
    (Scale::linear((0.0, end), (LEFT, RIGHT)), end)
}

fn middle(interval: &Interval) -> f64 {
    (interval.start + interval.length / 2).as_secs_f64()
}

/// Draws acknowledged and consumed throughput in MB/s.
pub(crate) fn throughput(intervals: &[Interval], events: &[TimelineEvent]) -> Markup {
    const HEIGHT: f64 = 250.0;
    const BAND: Band = Band { top: 34.0, bottom: 208.0 };
    if intervals.is_empty() {
        return Markup::default();
    }
    let rate = |interval: &Interval, bytes: u64| bytes as f64 / 1e6 / interval.length.as_secs_f64().max(1e-9);
    let largest = intervals
        .iter()
        .map(|i| rate(i, i.counts.bytes_in).max(rate(i, i.counts.bytes_out)))
        .fold(0.0, f64::max);
    let (top, ticks) = linear_ticks(largest * 1.02, 4);
    let upward = Scale::linear((0.0, top), BAND.upwards());
    let (across, end) = time_scale(intervals);
    let points = |bytes: fn(&Interval) -> u64| -> Vec<(f64, f64)> {
        intervals.iter().map(|i| (across.at(middle(i)), upward.at(rate(i, bytes(i))))).collect()
    };
    let incoming = points(|interval| interval.counts.bytes_in);
    let outgoing = points(|interval| interval.counts.bytes_out);
    let has_reads = intervals.iter().any(|interval| interval.counts.records_out > 0);

    let mut labels = vec![label("s1", "acknowledged", &incoming)];
    labels.extend(has_reads.then(|| label("s3", "read", &outgoing)));

    let shapes = html! {
        (frame::value_axis(BAND, upward, &ticks, "MB/s", units::significant_trimmed))
        (frame::time_axis(BAND, across, end))
        (area("s1", &incoming, BAND.bottom))
        (frame::line("s1", &incoming))
        @if has_reads { (frame::line("s3 dashed", &outgoing)) }
        (events::draw(events, across, BAND))
        (late_marks(intervals, across, BAND))
        (frame::end_labels(BAND, labels))
    };
    frame::chart(HEIGHT + events::height(events), "Throughput over time", shapes)
}

/// Records that were acknowledged but not yet read.
pub(crate) fn lag(intervals: &[Interval], lag: &ConsumerLag, events: &[TimelineEvent]) -> Markup {
    const HEIGHT: f64 = 210.0;
    const BAND: Band = Band { top: 34.0, bottom: 168.0 };
    /// The minimum height of the axis in records, which keeps a few records in flight from filling the chart.
    const AXIS_RECORDS_MIN: u64 = 12;
    let (top, ticks) = linear_ticks(lag.max_records.max(AXIS_RECORDS_MIN) as f64 * 1.02, 3);
    let upward = Scale::linear((0.0, top), BAND.upwards());
    let (across, end) = time_scale(intervals);
    let points = lag.points.iter().take(INTERVALS_MAX + 1);
    let points: Vec<_> =
        points.map(|point| (across.at(point.at_s), upward.at(point.records as f64))).collect();
    let count =
        |records| if records < 1e3 { units::significant_trimmed(records) } else { units::count(records) };

    let shapes = html! {
        (frame::value_axis(BAND, upward, &ticks, "unread records per group", count))
        (frame::time_axis(BAND, across, end))
        (area("s3", &points, BAND.bottom))
        (frame::line("s3", &points))
        (events::draw(events, across, BAND))
        (frame::end_labels(BAND, vec![label("s3", "consumer lag", &points)]))
    };
    frame::chart(HEIGHT + events::height(events), "Consumer lag over time", shapes)
}

/// The under-replicated partitions and the replication lag. A chart is empty unless it shows a problem.
pub(crate) fn replicas(intervals: &[Interval], health: &ReplicaHealth) -> [Markup; 2] {
    let chart = |is_shown: bool, axis, name, value: fn(&ReplicaPoint) -> Option<f64>| {
        let points: Vec<_> =
            health.points.iter().filter_map(|point| Some((point.at_s, value(point)?))).collect();
        if !is_shown || points.is_empty() {
            return Markup::default();
        }
        plain(axis, &[TimeSeries { name, class: "s2", points }], time_scale(intervals).1)
    };
    [
        chart(health.under_replicated_max > 0, "under-replicated partitions", "partitions", |point| {
            Some(point.under_replicated as f64)
        }),
        chart(health.fell_behind.is_some(), "growth of the replication lag", "records", |point| {
            Some(point.lag_change_records?.max(0) as f64)
        }),
    ]
}

/// Draws a small marker under each interval that had late sends.
fn late_marks(intervals: &[Interval], across: Scale, band: Band) -> Markup {
    html! {
        @for interval in intervals.iter().filter(|interval| interval.counts.late_sends > 0) {
            @let x = across.at(middle(interval));
            path.late d={ "M" (place(x)) " " (place(band.bottom - 8.0)) "l4 7h-8z" } {
                title { (units::grouped(interval.counts.late_sends)) " late sends" }
            }
        }
    }
}

/// Draws the p50, p99 and maximum latency of one operation.
pub(crate) fn latency(
    intervals: &[Interval],
    class: &'static str,
    name: &str,
    range: (f64, f64),
    of: SamplesOf,
    marks: Marks<'_>,
) -> Markup {
    const HEIGHT: f64 = 270.0;
    const BAND: Band = Band { top: 34.0, bottom: 228.0 };
    let rows: Vec<(f64, &Histogram<u64>)> = intervals
        .iter()
        .filter_map(|interval| Some((middle(interval), of(&interval.latency)?)))
        .filter(|(_, histogram)| !histogram.is_empty())
        .collect();
    if rows.is_empty() {
        return Markup::default();
    }
    let upward = Scale::logarithmic(range, BAND.upwards());
    let (across, end) = time_scale(intervals);
    let points = |value: fn(&Histogram<u64>) -> Option<u64>| -> Vec<(f64, f64)> {
        rows.iter()
            .filter_map(|(second, histogram)| Some((across.at(*second), upward.at(value(histogram)? as f64))))
            .collect()
    };
    let median = points(|histogram| reportable_percentile_ns(histogram, P50));
    let high = points(|histogram| reportable_percentile_ns(histogram, P99));
    let largest = points(|histogram| Some(histogram.max()));

    let mut labels = vec![label(class, "max", &largest)];
    for (text, points) in [("p99", &high), ("p50", &median)] {
        if !points.is_empty() {
            labels.push(label(class, text, points));
        }
    }

    let faint = format!("{class} faint");
    let shapes = html! {
        (frame::value_axis(BAND, upward, &log_ticks(range, 2.4), name, frame::latency_label))
        (frame::time_axis(BAND, across, end))
        @if median.len() == high.len() && median.len() > 1 {
            (frame::area(class, &median.iter().chain(high.iter().rev()).copied().collect::<Vec<_>>()))
        }
        (frame::line(&faint, &largest))
        @for (x, y) in &largest { (frame::dot(&faint, *x, *y, 1.8)) }
        (frame::line(class, &high))
        (frame::line(&format!("{class} thin"), &median))
        @for (second, histogram) in &rows {
            @if !has_enough_samples(histogram.len(), P99.one_in) {
                @let value = value_ns(histogram, P99.quantile) as f64;
                (frame::hollow(class, across.at(*second), upward.at(value)))
            }
        }
        (marks.draw(across, BAND))
        (frame::end_labels(BAND, labels))
    };
    frame::chart(HEIGHT + marks.height(), name, shapes)
}

/// Returns a common range for all latency charts of a page, so that they are visually comparable.
pub(crate) fn latency_range(intervals: &[Interval], series: &[SamplesOf]) -> (f64, f64) {
    let histograms =
        || intervals.iter().flat_map(|interval| series.iter().filter_map(|of| of(&interval.latency)));
    let lowest = histograms().filter(|h| !h.is_empty()).map(|h| value_ns(h, 0.5)).min().unwrap_or(1_000);
    let highest = histograms().map(|h| h.max()).max().unwrap_or(1_000_000);
    log_range(lowest as f64 * 0.8, highest as f64)
}

/// One series of a linear time chart.
#[derive(Debug, Clone)]
pub(crate) struct TimeSeries {
    /// The CSS class.
    pub(crate) class: &'static str,
    /// The label at the end of the line.
    pub(crate) name: &'static str,
    /// The line's points, as pairs of seconds since the start of the measurement and the value.
    pub(crate) points: Vec<(f64, f64)>,
}

/// Draws series with the same unit in a short linear chart whose time axis ends at `end` seconds. Series that are
/// always zero are omitted. The markup is empty if none remain.
pub(crate) fn plain(name: &str, lines: &[TimeSeries], end: f64) -> Markup {
    const HEIGHT: f64 = 176.0;
    const BAND: Band = Band { top: 34.0, bottom: 148.0 };
    let drawn: Vec<&TimeSeries> = lines
        .iter()
        .filter(|l| l.points.len() > 1 && l.points.iter().any(|(_, value)| *value > 0.0))
        .collect();
    let points = || drawn.iter().flat_map(|line| &line.points);
    if drawn.is_empty() || end <= 0.0 {
        return Markup::default();
    }
    let (top, ticks) = linear_ticks(points().map(|(_, value)| *value).fold(0.0, f64::max) * 1.02, 3);
    let upward = Scale::linear((0.0, top), BAND.upwards());
    let across = Scale::linear((0.0, end), (LEFT, RIGHT));

    let mut shapes = vec![
        frame::value_axis(BAND, upward, &ticks, name, units::significant_trimmed),
        frame::time_axis(BAND, across, end),
    ];
    let mut labels = Vec::new();
    for line in drawn {
        let points: Vec<(f64, f64)> =
            line.points.iter().map(|(second, value)| (across.at(*second), upward.at(*value))).collect();
        shapes.push(frame::line(line.class, &points));
        let colour = line.class.split(' ').next().unwrap_or(line.class);
        labels.push(label(colour, line.name, &points));
    }
    shapes.push(frame::end_labels(BAND, labels));
    frame::chart(HEIGHT, name, concat(shapes))
}

fn label(class: &'static str, text: &str, points: &[(f64, f64)]) -> EndLabel {
    EndLabel { class, text: text.to_string(), y: points.last().map_or(0.0, |(_, y)| *y) }
}

fn area(class: &str, points: &[(f64, f64)], floor: f64) -> Markup {
    let (Some(first), Some(last)) = (points.first(), points.last()) else { return Markup::default() };
    let outline: Vec<(f64, f64)> =
        [(first.0, floor)].iter().chain(points).chain(&[(last.0, floor)]).copied().collect();
    frame::area(class, &outline)
}
