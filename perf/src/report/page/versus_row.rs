//! Renders the details of one scenario (a *row*) of a `bench versus` comparison.

use std::fmt::Write;

use super::facts::shortened;
use super::hosts;
use super::html::{escaped, figure};
use super::layout::{command, each_once};
use super::line_chart::{ChartLine, ChartPoint, HorizontalAxis, LineChart};
use super::listing::note_list;
use super::ratios::{self, Line, TableHeadings};
use super::warm::{WarmUp, windows};
use crate::compare::metric_comparison::{MetricComparison, RatioKind};
use crate::report::curve::RateStatus;
use crate::report::units;
use crate::versus::document::{GoalDocument, GoalVerdict, ResultDocument, RowDocument, Side};

/// Maximum number of notes, results or goals to list per row.
pub(super) const LINES_SHOWN_MAX: usize = 24;
/// Maximum characters per listed line.
const LINE_SHOWN_MAX: usize = 400;

pub(super) fn chip(goal: &GoalDocument) -> String {
    let class = match goal.verdict {
        _ if goal.in_doubt => "plain",
        GoalVerdict::Reached => "good",
        GoalVerdict::Missed => "bad",
        GoalVerdict::NotMeasured => "plain",
    };
    format!("<span class=\"goal {class}\">{}</span> ", goal.word())
}

/// Renders the range and the marks that stand below each side's median.
fn captions(result: &ResultDocument) -> [String; 2] {
    let shown = |value| escaped(&units::with_unit(value, &result.unit));
    result.sides().map(|(_, runs)| {
        let range = runs.range.map(|(low, high)| format!("<small>{} … {}</small>", shown(low), shown(high)));
        let mark = |mark: &String| {
            format!("<small class=\"condition\">{}</small>", escaped(&shortened(mark, LINE_SHOWN_MAX)))
        };
        range.into_iter().chain(runs.marks.iter().take(LINES_SHOWN_MAX).map(mark)).collect()
    })
}

/// Renders a row's goals, results, hosts and notes, and the command that reproduces it.
pub(super) fn section(row: &RowDocument, index: usize) -> String {
    let mut out = format!("<p class=\"lead\">{}</p>\n", escaped(&shortened(&row.about, 4 * LINE_SHOWN_MAX)));
    if let Some(ceiling) = row.ceiling_mb_per_s {
        let _ = writeln!(
            out,
            "<p class=\"lead below\">Against a null broker, the load generator reaches {} with this load.</p>",
            figure(
                &format!("rows.{index}.ceiling_mb_per_s"),
                ceiling,
                &format!("{} MB/s", units::significant(ceiling))
            )
        );
    }
    for goal in row.shown_goals().iter().take(LINES_SHOWN_MAX) {
        let _ = writeln!(
            out,
            "<p class=\"aim\">{}<strong>{}</strong> – {}</p>",
            chip(goal),
            escaped(&shortened(&goal.text, LINE_SHOWN_MAX)),
            escaped(&shortened(&goal.found, LINE_SHOWN_MAX))
        );
    }
    results(&mut out, row, index);
    host_usage(&mut out, row);
    out + &notes(row) + &command(&row.command)
}

fn host_usage(out: &mut String, row: &RowDocument) {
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
    if !lines.is_empty() {
        out.push_str("<h3>Hosts during each side's median run</h3>\n");
        out.push_str(&hosts::usage_table(lines));
    }
}

fn results(out: &mut String, row: &RowDocument, index: usize) {
    if row.results.is_empty() {
        return;
    }
    let free = !row.unpinned.is_empty();
    let line = |((which, result), compared): ((usize, &ResultDocument), MetricComparison)| Line {
        at: format!("rows.{index}.results.{which}"),
        name: result.label.clone(),
        cell: format!("<td>{}</td>", escaped(&shortened(&result.label, LINE_SHOWN_MAX))),
        more: if free { unpinned(row, index, &compared) } else { String::new() },
        compared: Ok(compared),
        no_ratio: result.no_factor.clone(),
        below: captions(result),
    };
    let lines = row.results.iter().enumerate().zip(row.compared()).take(LINES_SHOWN_MAX).map(line);
    let more: &[&str] = if free { &["unpinned, one run each"] } else { &[] };
    let heads = TableHeadings { name: "metric", sides: row.side_names(), says: RatioKind::TimesBetter, more };
    out.push_str(&ratios::table(&lines.collect::<Vec<_>>(), heads));
}

fn unpinned(row: &RowDocument, index: usize, compared: &MetricComparison) -> String {
    let of = |side| match row.unpinned_value(side, &compared.metric) {
        None => compared.shown(None),
        Some((slot, value)) => {
            let key = format!("rows.{index}.unpinned.{slot}.values.{}", compared.metric);
            figure(&key, value, &compared.shown(Some(value)))
        }
    };
    format!("<td>{} · {}</td>", of(Side::Ours), of(Side::Theirs))
}

/// Draws the main metric and the warm-up of each run.
pub(super) fn run_charts(row: &RowDocument) -> String {
    let Some(result) = row.results.first() else { return String::new() };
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
    let svg = windows(&warm_ups.collect::<Vec<_>>());
    chart.figure(260.0, "○ noisy or invalid run")
        + &if svg.is_empty() { svg } else { format!("<figure>{svg}</figure>\n") }
}

fn name(row: &RowDocument, side: Side) -> &str {
    row.side_names()[usize::from(side == Side::Theirs)]
}

fn notes(row: &RowDocument) -> String {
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
