//! The first table of a comparison page. Like a verdict, it shows the median of each variant's runs.

use maud::{Markup, html};
use report::RunReport;
use report::compare::overlay::short_names;
use report::compare::source::{Operation, Source};
use report::compare::stats;
use report::curve::rate_text;
use report::run::data::CheckVerdict;
use report::run::limit::LimitingPart;
use report::traffic::drain::{BacklogDrain, BacklogSource};
use report::traffic::fault_outcome::{cause, shortfall};
use text::units;

use super::layout::distinct;
use crate::compare::headline::{all_drain, drain_time, main_operation};
use crate::compare::series::{MetricSeries, reports};
use crate::page::chart::overlay_chart::name_cell;
use crate::page::common::table::{self, TableCell, cell, clipped, number, numeric, titled};

/// The columns of a latency summary in the table and in a sweep's chart: p50, p99 and p99.9.
pub(crate) const PERCENTILES: [usize; 3] = [0, 2, 3];
const EVIDENCE_ROWS_MAX: usize = 3;

/// The headings and metrics of a comparison of faults.
const FAULT_COLUMNS: [(&str, &str); 4] = [
    ("longest pause", "pause"),
    ("p99 while degraded", "degraded_p99"),
    ("recovery time", "recovery_time"),
    ("ISR recovery time", "isr_recovery_time"),
];

/// Renders the figures of the drains, or else the latencies.
pub(crate) fn table(sources: &[Source]) -> Markup {
    if all_drain(sources) { drain_table(sources) } else { latency_table(sources) }
}

fn heading(sources: &[Source]) -> &'static str {
    if sources.iter().any(|source| source.facts.runs > Some(1)) { "median of runs" } else { "" }
}

/// The value of the source at `index`, above the range of its runs.
fn value_cell(series: &MetricSeries, index: usize, source: &Source) -> TableCell {
    number(series.values[index].map(|found| {
        html! {
            (series.shown(found.value))
            @if let Some((low, high)) = found.range { small { (series.shown(low)) " … " (series.shown(high)) } }
            @if let Some(words) = shortfall(found.runs, reports(source).count()) { small.doubt { (words) } }
        }
    }))
}

fn latency_table(sources: &[Source]) -> Markup {
    let mut columns = vec![MetricSeries::throughput(sources)];
    columns.extend(PERCENTILES.map(|column| MetricSeries::column(sources, main_operation(sources), column)));
    let mut end_to_end = MetricSeries::column(sources, Operation::EndToEnd, PERCENTILES[1]);
    for (value, source) in end_to_end.values.iter_mut().zip(sources) {
        // A latency of unknown kind stands in the columns of the main operation.
        *value = value.filter(|_| source.latency.contains_key(&Operation::EndToEnd));
    }
    columns.push(end_to_end);

    let names = short_names(sources);
    let rows = sources.iter().enumerate().map(|(index, source)| {
        let mut cells = vec![
            name_cell(index, names[index]),
            limit_cell(reports(source), sources.len()),
            number(rate(source).map(rate_text)),
        ];
        cells.extend(columns.iter().map(|series| value_cell(series, index, source)));
        cells
    });

    let figures = ["records/s", "throughput", "p50", "p99", "p99.9", "end-to-end p99"];
    table::table(&[heading(sources), "bottleneck"], &figures, rows)
}

/// Shows what failed in each variant with faults, and what that did to its clients. It is empty without any.
pub(super) fn fault_table(sources: &[Source]) -> Markup {
    let all_faults = || sources.iter().flat_map(reports).filter_map(|report| report.faults.as_ref());
    if all_faults().next().is_none() {
        return Markup::default();
    }

    // A broker that is down from the start causes no pause, and nothing recovers.
    let has_pause = all_faults().any(|faults| faults.timed().next().is_some());
    let columns = FAULT_COLUMNS.into_iter().filter(|(_, metric)| has_pause || *metric == "degraded_p99");
    let series = |(heading, metric)| (heading, (metric, MetricSeries::named(sources, metric)));
    let (mut headings, columns): (Vec<_>, Vec<_>) = columns.map(series).unzip();
    headings.extend(["lost", "duplicated"]);

    let names = short_names(sources);
    let rows = sources.iter().enumerate().filter_map(|(index, source)| {
        let mut cells = vec![name_cell(index, names[index]), cell(clipped(&cause(reports(source))?))];
        let mut faults = reports(source).filter_map(|report| report.faults.as_ref());
        let is_unrecovered = faults.any(|faults| faults.unrecovered_s().is_some());
        cells.extend(columns.iter().map(|(metric, series)| match series {
            Some(series) if series.values[index].is_some() => value_cell(series, index, source),
            _ => number((*metric == "recovery_time" && is_unrecovered).then_some("did not recover")),
        }));
        cells.push(total_cell(source, |report| report.check.found.lost));
        cells.push(total_cell(source, |report| report.check.found.duplicate));
        Some(cells)
    });
    table::table(&[heading(sources), "fault"], &headings, rows)
}

/// Adds up a count of the data check, because a median would hide a loss in one run.
fn total_cell(source: &Source, count: fn(&RunReport) -> u64) -> TableCell {
    let is_unchecked = reports(source).any(|report| report.check.verdict == CheckVerdict::NotChecked);

    numeric(match reports(source).map(count).sum::<u64>() {
        0 if is_unchecked => "not checked".to_owned(),
        0 => "0".to_owned(),
        total => format!("{} in total", units::grouped(total)),
    })
}

/// The median produce rate, or the consume rate of a load that only reads.
fn rate(source: &Source) -> Option<f64> {
    let read =
        stats::median(reports(source).filter_map(|report| Some(report.throughput_read?.records_per_s)));
    source.facts.records_per_s.filter(|rate| *rate > 0.0).or(read)
}

fn drain_rate(source: &Source) -> f64 {
    stats::median(reports(source).filter_map(|report| Some(report.catch_up?.mb_per_s))).unwrap_or(0.0)
}

/// Shows the medians of each variant's drains.
fn drain_table(sources: &[Source]) -> Markup {
    let names = short_names(sources);
    let rows = sources.iter().enumerate().map(|(index, source)| {
        let drains = || reports(source).filter_map(|report| report.drain);
        let read_from = distinct(drains().map(|drain| drain.source.map_or("unknown", BacklogSource::label)));
        let bound = if drains().any(|drain| drain.caveat().is_some()) { "at least " } else { "" };
        let latency = |of: fn(BacklogDrain) -> Option<f64>| {
            number(stats::median(drains().filter_map(of)).map(|us| units::with_unit(us, "us")))
        };

        vec![
            name_cell(index, names[index]),
            cell(read_from.join("; ")),
            numeric(format!("{bound}{}", units::with_unit(drain_rate(source), "MB/s"))),
            number(drain_time(source).map(|seconds| units::with_unit(seconds, "s"))),
            latency(|drain| drain.produce_before_us?.p50),
            latency(|drain| drain.produce_during_us?.p50),
            latency(|drain| drain.produce_before_us?.p99),
            latency(|drain| drain.produce_during_us?.p99),
        ]
    });

    let figures = ["drain rate", "time", "p50 before", "p50 during", "p99 before", "p99 during"];
    table::table(&["median of runs", "read from"], &figures, rows)
}

/// A table cell with the part that limited most of these runs. The evidence is folded if the table has many `rows`.
pub(crate) fn limit_cell<'a>(reports: impl Iterator<Item = &'a RunReport>, rows: usize) -> TableCell {
    let limits: Vec<_> = reports.map(RunReport::limited_by).collect();
    let counted =
        limits.iter().map(|limit| (limits.iter().filter(|other| other.part == limit.part).count(), limit));
    let Some((count, limit)) = counted.max_by_key(|(count, _)| *count) else {
        return cell("unknown").class("none");
    };

    if limit.part == LimitingPart::Nothing {
        return cell(limit.part.to_string()).class("none");
    }

    let share =
        if count == limits.len() { String::new() } else { format!(" in {count} of {} runs", limits.len()) };
    let part = format!("{}{share}", limit.part);
    if rows <= EVIDENCE_ROWS_MAX {
        return titled(&part, &limit.evidence);
    }
    cell(html! { details { summary { (clipped(&part)) } " " (clipped(&limit.evidence)) } })
}
