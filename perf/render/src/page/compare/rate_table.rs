//! The table of a sweep's rates, and the explanation of their status.

use std::collections::BTreeSet;

use maud::{Markup, html};
use report::curve::{CurveDocument, CurvePoint, PointLatency, RateStatus, rate_text};
use report::latency::percentile::Percentile;
use report::latency::quantile::{P50, P99, STANDARD_PERCENTILES};
use text::units;

use crate::page::common::html::{concat, figure};
use crate::page::common::table::{Table, TableCell, cell, clipped, number};

/// Entries for a page's glossary.
pub(crate) const TERMS: [(&str, &str); 6] = [
    (
        "Sustainable",
        "Producers reached the planned rate, the replicas kept up, the consumers' backlog did not grow, the data check found no fault and every limit held. A search's limit must also hold in each half of the measurement.",
    ),
    (
        "Capacity range",
        "From the highest rate that never failed (or else the lowest that passed) to the lowest failed rate above every passed trial. A repeated rate passes if more of its trials passed than failed.",
    ),
    (
        "Saturated",
        "The broker missed the planned rate, had a lasting queue or had no CPU time to spare, so its latency is mostly queueing time.",
    ),
    (
        "Not assessed",
        "The run shows neither that the rate is sustainable nor that it is not, for example because the load generator was the bottleneck.",
    ),
    (
        "Latency",
        "It starts at the scheduled send, so overload appears as higher latency. At a rate that failed, latency may keep growing in a longer run.",
    ),
    (
        "Percentiles",
        "The figures of a rate come from one of its trials, so a small difference may be noise. A percentile with fewer than ten samples above it is omitted, and one with fewer than ten requests above it is marked.",
    ),
];

/// The style sheet's colour for a status.
pub(crate) fn status_class(status: RateStatus) -> &'static str {
    match status {
        RateStatus::Passed => "good",
        RateStatus::Failed => "bad",
        RateStatus::NotAssessed => "warn",
    }
}

/// Returns the percentiles to plot: the default ones, and any that a latency limit of these sweeps uses.
pub(crate) fn plotted_percentiles<'a>(
    sweeps: impl Iterator<Item = &'a CurveDocument>,
) -> BTreeSet<Percentile> {
    let limited = sweeps.flat_map(CurveDocument::latency_limits).map(|(_, percentile, _)| percentile);
    limited.chain(STANDARD_PERCENTILES.map(Percentile::from)).collect()
}

/// The table row of one tested rate.
pub(crate) struct RateRow<'a> {
    /// The content of the first cell.
    pub(crate) label: Markup,
    /// The point's path in the page's JSON document.
    pub(crate) key: String,
    pub(crate) point: &'a CurvePoint,
}

/// Renders one latency of the point whose JSON path is `key`, tagged with the latency's own JSON key.
pub(crate) fn latency_figure(
    key: &str,
    point: &CurvePoint,
    latency: PointLatency,
    percentile: Percentile,
) -> Option<Markup> {
    let us = point.latency_us(latency, percentile)?;
    Some(html! {
        (figure(&format!("{key}.{}", latency.key(percentile)), us, &units::with_unit(us, "us")))
        @if let Some(mark) = point.latency_mark(percentile) { small.doubt { (mark) } }
    })
}

/// Renders the lowest and the highest value over the trials of a rate.
pub(crate) fn spread(bounds: Option<(f64, f64)>, unit: &str) -> Markup {
    let Some((low, high)) = bounds else { return Markup::default() };
    html! { small { (units::with_unit(low, unit)) " to " (units::with_unit(high, unit)) } }
}

/// Renders the table of rates. Columns without any value are omitted.
pub(crate) fn table(heading: &str, rows: &[RateRow<'_>], main: Percentile) -> Markup {
    let plain =
        |heading: &str, key: &str, value: fn(&CurvePoint) -> Option<f64>, shown: fn(f64) -> String| {
            let cell = |row: &RateRow<'_>| {
                value(row.point).map(|value| figure(&format!("{}.{key}", row.key), value, &shown(value)))
            };
            (heading.to_string(), rows.iter().map(cell).collect::<Vec<_>>())
        };
    let timed = |latency: PointLatency, percentile: Percentile| {
        let cells = rows.iter().map(|row| latency_figure(&row.key, row.point, latency, percentile));
        (format!("{} {percentile}", latency.word()), cells.collect::<Vec<_>>())
    };
    let mut columns = vec![
        plain("produced/s", "achieved_records_per_s", |point| Some(point.achieved_records_per_s), rate_text),
        plain(
            "consumed/s",
            "consumers.records_per_s",
            |point| Some(point.consumers?.records_per_s),
            rate_text,
        ),
        plain("MB/s", "mb_per_s", |point| Some(point.mb_per_s), units::significant),
    ];
    let produce = BTreeSet::from([P50.into(), P99.into(), STANDARD_PERCENTILES[3].into(), main]);
    columns.extend(produce.into_iter().map(|percentile| timed(PointLatency::Response, percentile)));
    columns.push(timed(PointLatency::EndToEnd, main));

    let ms: fn(f64) -> String = |ms| units::with_unit(ms, "ms");
    let us: fn(f64) -> String = |us| units::with_unit(us, "us");
    let seconds: fn(f64) -> String = |seconds| units::with_unit(seconds, "s");
    columns.extend([
        plain("longest pause", "faults.pause_ms", |point| point.faults.as_ref()?.pause_ms, ms),
        plain("degraded p99", "faults.degraded_p99_us", |point| point.faults.as_ref()?.degraded_p99_us, us),
        plain("recovery", "faults.recovery_s", |point| point.faults.as_ref()?.recovery_s, seconds),
        plain("ISRs full", "faults.isr_recovery_s", |point| point.faults.as_ref()?.isr_recovery_s, seconds),
    ]);
    columns.push(plain(
        "CPU s/GB",
        "cpu_seconds_per_gb",
        |point| point.cpu_seconds_per_gb,
        units::significant,
    ));
    columns.retain(|(_, cells)| cells.iter().any(Option::is_some));

    let headings: Vec<&str> = columns.iter().map(|(heading, _)| heading.as_str()).collect();
    let table = Table::new(&[heading, ""], &headings).class("compact rates");
    let rows = rows.iter().enumerate().map(|(index, row)| {
        let mut cells = vec![cell(&row.label), result_cell(row.point)];
        cells.extend(columns.iter().map(|(_, values)| number(values[index].as_ref())));
        table.row(cells)
    });
    table.card(concat(rows))
}

fn result_cell(point: &CurvePoint) -> TableCell {
    let class = if point.held && point.invalid { "warn" } else { status_class(point.status()) };
    let result = html! {
        span.pill.(class) { (point.status().word()) }
        (clipped(&point.explanation().unwrap_or_default()))
        @if let Some(tally) = point.tally() { small { (tally) } }
    };
    cell(result).class("result")
}
