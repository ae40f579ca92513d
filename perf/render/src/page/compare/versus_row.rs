//! Renders the details of one scenario (a *row*) of a `bench versus` comparison.

use maud::{Markup, html};
use report::compare::metric_comparison::{MetricComparison, RatioKind};
use report::curve::RateStatus;
use report::versus::document::{ResultDocument, RowDocument, Side};
use text::units;

use super::layout::{command, each_once};
use super::ratios::{self, Line, TableHeadings};
use crate::page::chart::line_chart::{ChartLine, ChartPoint, HorizontalAxis, LineChart};
use crate::page::common::html::{figure, framed};
use crate::page::common::listing::note_list;
use crate::page::common::table::{TableCell, cell};
use crate::page::run::facts::shortened;
use crate::page::run::hosts;
use crate::page::run::warm::{WarmUp, windows};

/// Maximum number of notes or results to list per row.
pub(crate) const LINES_SHOWN_MAX: usize = 24;
/// Maximum characters per listed line.
const LINE_SHOWN_MAX: usize = 400;

/// Renders the range and the marks that stand below each side's median.
fn captions(result: &ResultDocument) -> [Markup; 2] {
    let shown = |value| units::with_unit(value, &result.unit);
    result.sides().map(|(_, runs)| {
        html! {
            @if let Some((low, high)) = runs.range { small { (shown(low)) " … " (shown(high)) } }
            @for mark in runs.marks.iter().take(LINES_SHOWN_MAX) {
                small.condition { (shortened(mark, LINE_SHOWN_MAX)) }
            }
        }
    })
}

/// Renders a row's results, hosts and notes, and the command that reproduces it.
pub(crate) fn section(row: &RowDocument, index: usize) -> Markup {
    html! {
        p.lead { (shortened(&row.about, 4 * LINE_SHOWN_MAX)) }
        @if let Some(ceiling) = row.ceiling_mb_per_s {
            @let shown = format!("{} MB/s", units::significant(ceiling));
            p.lead.below {
                "Against a null broker, the load generator reaches "
                (figure(&format!("rows.{index}.ceiling_mb_per_s"), ceiling, &shown)) " with this load."
            }
        }
        @if !row.results.is_empty() { (results(row, index)) }
        (host_usage(row))
        (notes(row))
        (command(&row.command))
    }
}

fn host_usage(row: &RowDocument) -> Markup {
    let runs = [Side::Ours, Side::Theirs].into_iter().filter_map(|side| row.median_run(side));
    let mut lines = Vec::new();
    for run in runs {
        for usage in run.conditions.hosts.iter().take(LINES_SHOWN_MAX) {
            lines.push((
                shortened(&format!("{} · {}", name(row, run.side), usage.host), LINE_SHOWN_MAX),
                usage,
            ));
        }
    }

    html! {
        @if !lines.is_empty() { h3 { "Hosts during each side's median run" } (hosts::usage_table(lines)) }
    }
}

fn results(row: &RowDocument, index: usize) -> Markup {
    let free = !row.unpinned.is_empty();
    let line = |((which, result), compared): ((usize, &ResultDocument), MetricComparison)| Line {
        at: format!("rows.{index}.results.{which}"),
        name: result.label.clone(),
        cell: cell(shortened(&result.label, LINE_SHOWN_MAX)),
        more: free.then(|| unpinned(row, index, &compared)),
        compared: Ok(compared),
        no_ratio: result.not_comparable.map(|reason| reason.words().to_string()),
        below: captions(result),
    };
    let lines = row.results.iter().enumerate().zip(row.compared()).take(LINES_SHOWN_MAX).map(line);
    let more: &[&str] = if free { &["unpinned, one run each"] } else { &[] };
    let heads = TableHeadings { name: "metric", sides: row.side_names(), says: RatioKind::TimesBetter, more };
    ratios::table(&lines.collect::<Vec<_>>(), heads)
}

fn unpinned(row: &RowDocument, index: usize, compared: &MetricComparison) -> TableCell {
    let of = |side| match row.unpinned_value(side, &compared.metric) {
        None => html! { (compared.shown(None)) },
        Some((slot, value)) => {
            let key = format!("rows.{index}.unpinned.{slot}.values.{}", compared.metric);
            figure(&key, value, &compared.shown(Some(value)))
        }
    };
    cell(html! { (of(Side::Ours)) " · " (of(Side::Theirs)) })
}

/// Draws the main metric and the warm-up of each run.
pub(crate) fn run_charts(row: &RowDocument) -> Markup {
    let Some(result) = row.results.first() else { return Markup::default() };
    let pairs: Vec<String> = row.slots.iter().map(|slot| slot.pair.to_string()).collect();
    let axis = HorizontalAxis::of_values("pair", &pairs.iter().map(String::as_str).collect::<Vec<_>>());
    let lines = [Side::Ours, Side::Theirs].into_iter().enumerate().map(|(index, side)| {
        let points = row.slots.iter().filter(|slot| slot.side == side).filter_map(|slot| {
            let status = if slot.verdict == "valid" { RateStatus::Passed } else { RateStatus::NotAssessed };
            Some(ChartPoint {
                status,
                ..axis.point(&slot.pair.to_string(), (*slot.values.get(&result.figure)?)?)
            })
        });
        ChartLine::new(index, name(row, side), points.collect())
    });
    let chart = LineChart {
        title: &result.label,
        unit: &result.unit,
        axis: &axis,
        lines: lines.collect(),
        limits: Vec::new(),
    };

    let warm_ups = row.slots.iter().filter_map(|slot| {
        Some(WarmUp {
            class: if slot.side == Side::Ours { "s3" } else { "s1" },
            name: None,
            facts: slot.warm_up.as_ref()?,
        })
    });
    html! { (chart.figure(260.0, "○ noisy or invalid run")) (framed(windows(&warm_ups.collect::<Vec<_>>()))) }
}

fn name(row: &RowDocument, side: Side) -> &str {
    row.side_names()[usize::from(side == Side::Theirs)]
}

fn notes(row: &RowDocument) -> Markup {
    let mut lines = Vec::new();
    for slot in row.slots.iter().chain(&row.unpinned) {
        let conditions = &slot.conditions;
        let saturation = conditions.saturation.iter().filter(|_| !conditions.closed_loop);
        let mut notes: Vec<String> =
            slot.notes.iter().chain(saturation).chain(&conditions.replicas_behind).cloned().collect();
        if slot.tries > 1 {
            notes.push(format!("tried {} times", slot.tries));
        }
        if slot.quiet.is_some_and(|quiet| !quiet.reached) {
            notes.push("the disk was not idle before the run".to_string());
        }

        let pair = if slot.pair == 0 { "unpinned".to_string() } else { format!("pair {}", slot.pair) };
        lines.extend(notes.into_iter().map(|note| (format!("{} {pair}", name(row, slot.side)), note)));
    }
    note_list(&each_once(lines))
}
