//! Renders the details of one scenario (a *row*) of a `bench versus` comparison.

use std::fmt::Write;
use std::path::Path;

use super::curve::{Series, percentile_curve};
use super::facts::{self, shortened};
use super::html::{address, escaped, figure};
use super::ratios::{self, Line, TableHeadings};
use super::slots::{Slot, slots};
use super::warm::{WarmUp, windows};
use super::{distribution, hosts, listing};
use crate::compare::metric_comparison::{MetricComparison, RatioKind};
use crate::report::data::{LatencySet, OPERATIONS};
use crate::report::{run, units};
use crate::versus::document::{GoalDocument, GoalVerdict, ResultDocument, RowDocument, Side, SlotDocument};

/// Maximum number of notes, results or goals to list per row.
pub(super) const LINES_SHOWN_MAX: usize = 24;
/// Maximum characters per listed line.
pub(super) const LINE_SHOWN_MAX: usize = 400;

pub(super) fn class(side: Side) -> &'static str {
    match side {
        Side::Ours => "s1",
        Side::Theirs => "s3",
    }
}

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
pub(super) fn captions(result: &ResultDocument) -> [String; 2] {
    let shown = |value| escaped(&units::with_unit(value, &result.unit));
    result.sides().map(|(_, runs)| {
        let range = runs.range.map(|(low, high)| format!("<small>{} … {}</small>", shown(low), shown(high)));
        let mark = |mark: &String| {
            format!("<small class=\"condition\">{}</small>", escaped(&shortened(mark, LINE_SHOWN_MAX)))
        };
        range.into_iter().chain(runs.marks.iter().take(LINES_SHOWN_MAX).map(mark)).collect()
    })
}

/// Renders a row's brokers, goals, results, charts and notes, and the command that reproduces it.
pub(super) fn section(row: &RowDocument, index: usize, drawings: &str) -> String {
    let mut out = format!(
        "<section id=\"row-{index}\">\n<h2>{}</h2>\n<p class=\"lead\">{}</p>\n",
        escaped(&shortened(&row.title, LINE_SHOWN_MAX)),
        escaped(&shortened(&row.about, 4 * LINE_SHOWN_MAX))
    );
    sides(&mut out, row);
    if let Some(run) = row.median_run(Side::Ours) {
        out.push_str(&listing::approximations(&run.conditions.workload_approximations));
    }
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
    if let Some(why) = &row.not_measured {
        let _ = writeln!(out, "<div class=\"why bad\">Not measured: {}</div>", escaped(why));
    }
    for goal in row.goals.iter().take(LINES_SHOWN_MAX) {
        let _ = writeln!(
            out,
            "<p class=\"aim\">{}<strong>{}</strong> – {}</p>",
            chip(goal),
            escaped(&shortened(&goal.text, LINE_SHOWN_MAX)),
            escaped(&shortened(&goal.found, LINE_SHOWN_MAX))
        );
    }
    results(&mut out, row, index);
    out.push_str(drawings);
    host_usage(&mut out, row);
    notes(&mut out, row);
    let _ = writeln!(out, "<pre>{}</pre>\n</section>", facts::command(&row.command));
    out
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

fn sides(out: &mut String, row: &RowDocument) {
    out.push_str("<div class=\"card\"><table class=\"sides\"><tbody>\n");
    let both = [(Side::Ours, Some(&row.ours)), (Side::Theirs, row.theirs.as_ref())];
    for (side, document) in both {
        let Some(document) = document else { continue };
        let nodes = document.nodes.map(|nodes| units::counted(nodes as u64, "broker"));
        let setup: Vec<&str> = nodes.iter().chain(&document.settings).map(String::as_str).collect();
        let _ = writeln!(
            out,
            "<tr><td><span class=\"key {}\"></span><strong>{}</strong></td><td>{}</td><td><span class=\"goal {}\">{}</span></td>\
             <td class=\"op flat\">{}<small>{}</small></td></tr>",
            class(side),
            escaped(&shortened(&document.broker, LINE_SHOWN_MAX)),
            escaped(&shortened(&document.mode, LINE_SHOWN_MAX)),
            if document.flushed { "good" } else { "plain" },
            if document.flushed { "flushed" } else { "not flushed" },
            escaped(&shortened(&document.meaning, LINE_SHOWN_MAX)),
            escaped(&shortened(&setup.join(" · "), LINE_SHOWN_MAX))
        );
    }
    out.push_str("</tbody></table></div>\n");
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

/// Draws a scenario's per-run values, percentile curves and warm-ups. Samples are read from the run directories in
/// `dir`.
pub(super) fn drawings(row: &RowDocument, dir: &Path) -> String {
    let mut out = String::new();
    let mut figures = |heading: &str, drawing: String, caption: &str| {
        if !drawing.is_empty() {
            let _ = writeln!(out, "{heading}<figure>{drawing}<figcaption>{caption}</figcaption></figure>");
        }
    };
    if let Some(result) = row.results.first() {
        let latency = result.unit == "µs";
        let nanoseconds = if latency { 1e3 } else { 1.0 };
        let drawn: Vec<Slot<'_>> = row
            .slots
            .iter()
            .map(|slot| Slot {
                class: class(slot.side),
                name: chart_name(row, slot.side),
                pair: slot.pair,
                value: slot.values.get(&result.figure).copied().flatten().map(|v| v * nanoseconds),
                valid: slot.verdict == "valid",
            })
            .collect();
        let axis = if latency { result.label.clone() } else { format!("{}, {}", result.label, result.unit) };
        figures("", slots(&drawn, &axis, latency), "Results in run order. A hollow point is an invalid run.");
    }
    let samples = [Side::Ours, Side::Theirs].map(|side| Samples::of(row, side, dir));
    let mut has_chart = false;
    for (operation, of) in OPERATIONS {
        let series = samples.iter().filter_map(|side| {
            Series::of((class(side.side), chart_name(row, side.side)), &side.merged, &side.runs, of)
        });
        let series: Vec<Series<'_>> = series.collect();
        // Applications see the first latency that a load has, and the end-to-end latency.
        if !series.is_empty() && (!has_chart || operation == "end to end") {
            let caption = "All runs of a broker merged (bold), single runs (thin) and their range (shaded).";
            figures(&format!("<h3>Latency: {operation}</h3>"), percentile_curve(&series), caption);
            figures("", distribution::chart(&series), distribution::CAPTION);
            has_chart = true;
        }
    }
    let warm: Vec<WarmUp<'_>> = row
        .slots
        .iter()
        .filter_map(|slot| {
            Some(WarmUp { class: class(slot.side), name: None, facts: slot.warm_up.as_ref()? })
        })
        .collect();
    figures(
        "<h3>Warm-up</h3>",
        windows(&warm),
        "Warm-up of each run. Measurement starts when two consecutive windows agree.",
    );
    let unread: Vec<&str> = samples.iter().flat_map(|side| side.unread.iter().map(String::as_str)).collect();
    if !unread.is_empty() {
        let _ = writeln!(
            out,
            "<p class=\"lead\">Not drawn, because their files could not be read: {}.</p>",
            escaped(&shortened(&unread.join(", "), LINE_SHOWN_MAX))
        );
    }
    out
}

fn name(row: &RowDocument, side: Side) -> &str {
    row.side_names()[usize::from(side == Side::Theirs)]
}

/// Returns a side's name for the margin of a chart, without its last words if it is too long and stays distinct.
fn chart_name(row: &RowDocument, side: Side) -> &str {
    const CHARACTERS_MAX: usize = 15;
    let short = row.side_names().map(|mut name| {
        while let Some((start, _)) = name.rsplit_once(' ').filter(|_| name.chars().count() > CHARACTERS_MAX) {
            name = start;
        }
        name
    });
    if short[0] == short[1] { name(row, side) } else { short[usize::from(side == Side::Theirs)] }
}

/// The latency samples of one broker in one scenario.
struct Samples {
    side: Side,
    merged: LatencySet,
    runs: Vec<LatencySet>,
    unread: Vec<String>,
}

impl Samples {
    /// Reads and merges one side's samples. Failed runs have no report and are skipped.
    fn of(row: &RowDocument, side: Side, dir: &Path) -> Self {
        let mut out = Self { side, merged: LatencySet::default(), runs: Vec::new(), unread: Vec::new() };
        let reported = |slot: &&SlotDocument| slot.side == side && slot.verdict != "failed";
        for slot in row.slots.iter().filter(reported) {
            match run::read(&dir.join(&slot.folder)) {
                Ok(run) => {
                    out.merged.add(&run.latency);
                    out.runs.push(run.latency);
                }
                Err(_) => out.unread.push(slot.folder.clone()),
            }
        }
        out
    }
}

/// Renders a link to each run's page, if that page exists. Links are relative to `dir`, which also holds this page.
pub(super) fn links(row: &RowDocument, dir: &Path) -> String {
    let link = |slot: &SlotDocument| {
        let page = dir.join(&slot.folder).join("index.html");
        page.is_file().then(|| format!("<a href=\"{}\">{}</a>", address(dir, &page), escaped(&slot.folder)))
    };
    let links: Vec<String> =
        row.slots.iter().chain(&row.unpinned).filter_map(link).take(2 * LINES_SHOWN_MAX).collect();
    if links.is_empty() {
        return String::new();
    }
    format!("<p class=\"lead below\">Each run has its own report: {}.</p>\n", links.join(", "))
}

fn notes(out: &mut String, row: &RowDocument) {
    let mut lines: Vec<String> = Vec::new();
    for slot in row.slots.iter().chain(&row.unpinned) {
        let pair = if slot.pair == 0 { "unpinned".to_string() } else { format!("pair {}", slot.pair) };
        let said = |text: &str| format!("{pair}, {}: {text}", name(row, slot.side));
        lines.extend(slot.notes.iter().map(|note| said(note)));
        let conditions = &slot.conditions;
        let saturation = conditions.saturation.iter().filter(|_| !conditions.closed_loop);
        let evidence = saturation
            .chain(&conditions.replicas_behind)
            .chain(&conditions.monitoring_notes)
            .filter(|text| !slot.notes.contains(text));
        lines.extend(evidence.map(|text| said(text)));
        if slot.tries > 1 {
            lines.push(said(&format!("tried {} times", slot.tries)));
        }
        if slot.quiet.is_some_and(|quiet| !quiet.reached) {
            lines.push(said("the disk was not idle before the run"));
        }
    }
    if lines.is_empty() {
        return;
    }
    let more = lines.len().saturating_sub(LINES_SHOWN_MAX);
    out.push_str("<details open><summary>Notes on individual runs</summary><ul class=\"notes\">\n");
    for line in lines.iter().take(LINES_SHOWN_MAX) {
        let _ = writeln!(out, "<li>{}</li>", escaped(&shortened(line, LINE_SHOWN_MAX)));
    }
    if more > 0 {
        let _ = writeln!(out, "<li>{more} more are in versus.json</li>");
    }
    out.push_str("</ul></details>\n");
}
