//! Adapts a paired comparison of two sides to the comparison page.

use std::path::Path;

use load::interval::coarsened;
use maud::{Markup, html};
use report::compare::metric_comparison::{MetricComparison, RatioKind};
use report::compare::overlay::{OverlayDocument, short_names};
use report::compare::runs::RunSet;
use report::compare::sentence;
use report::compare::source::Source;
use report::compare::verdict::{self, ComparisonDocument};
use report::run::data::{Interval, OPERATIONS};
use text::units;

use super::layout::paragraph;
use super::ratios::{self, Line, TableHeadings};
use super::variant_table::{fault_table, limit_cell};
use super::{overlay, variants};
use crate::answer::capitalized;
use crate::compare::headline::headline;
use crate::compare::series::reports;
use crate::page::chart::broker_events::Marks;
use crate::page::chart::heatmap::{HeatScale, heatmap};
use crate::page::chart::overlay_chart::name_cell;
use crate::page::common::html::figure;
use crate::page::common::shell::Banner;
use crate::page::common::table::{cell, number, numeric, table};
use crate::page::run::facts;

/// Name of the JSON document that may be next to the page.
const JSON: &str = "comparison.json";

const METHOD: [(&str, &str); 3] = [
    (
        "A run is one sample",
        "Requests within a run are not independent, so each run counts as one sample. Runs are paired chronologically and compared as ratios, which cancels drift that affects both runs of a pair. Invalid runs are included.",
    ),
    (
        "Interval",
        "A 99 % t interval of the pairs' ratios. The highest and the lowest fifth of the pairs are trimmed, so that a stalled run does not widen it.",
    ),
    (
        "Finding",
        "B passes if the interval rules out a loss above the threshold. It is a regression if the interval shows a loss and the median change is above the threshold. Otherwise it is undecided.",
    ),
];

pub(crate) fn page(document: &ComparisonDocument, a: &RunSet, b: &RunSet, here: &Path) -> String {
    let sources = [(a, &document.a), (b, &document.b)]
        .map(|(set, side)| Source::from(RunSet { label: side.label.clone(), ..set.clone() }));
    // The verdict's metric comes first, so that the chart shows what the sentence states.
    let deciding = document.headline().into_iter().chain(document.primary());
    let deciding: Vec<String> = deciding.map(|row| row.metric.clone()).collect();
    let mut page = variants::page(&sources, &deciding, here, &document.command_line);

    let paired = only_pairs(&sources, a, b);
    page.chart = variants::chart(&paired, &headline(&paired, &deciding));
    let pairs =
        units::counted(document.pairs as u64, if document.interleaved { "interleaved pair" } else { "pair" });
    page.result = format!("{}. B against A in {pairs}.", capitalized(&sentence::verdict(document)));
    page.leading_table = fault_table(&paired);
    page.table = deciding_table(document, &sources);
    page.badge = Some(document.finding.badge());
    page.caveats.clone_from(&document.warnings);

    let changes = html! { (metrics(document)) @if here.join(JSON).is_file() { (facts::file(JSON)) } };
    page.details.insert(0, ("Change in each metric", changes));
    page.details.push(("Latency heat maps", heat(a, b).unwrap_or_default()));
    page.details
        .push(("Settings that differ", overlay::differences(&OverlayDocument::new(&sources, String::new()))));
    page.method.extend(METHOD);
    page.html(&Banner::None)
}

/// Returns the sides with only the runs that count for the verdict.
fn only_pairs(sources: &[Source; 2], a: &RunSet, b: &RunSet) -> [Source; 2] {
    let pairs = verdict::pairs(a, b);
    let runs: (Vec<_>, Vec<_>) = pairs.into_iter().map(|(a, b)| (a.clone(), b.clone())).unzip();

    let mut paired = sources.clone();
    for (source, runs) in paired.iter_mut().zip(<[_; 2]>::from(runs)) {
        source.facts.runs = Some(runs.len());
        if let Some(set) = &mut source.runs {
            set.runs = runs;
        }
    }
    paired
}

/// Shows the deciding metrics with the verdict's own figures.
fn deciding_table(document: &ComparisonDocument, sources: &[Source; 2]) -> Markup {
    let metrics: Vec<_> = document.metrics.iter().enumerate().filter(|(_, row)| row.primary).collect();
    let names = short_names(sources);

    let mut rows = Vec::new();
    for (side, key) in ["a", "b"].into_iter().enumerate() {
        let mut cells =
            vec![name_cell(side, names[side]), limit_cell(reports(&sources[side]), sources.len())];
        for (at, row) in &metrics {
            let value = [row.a, row.b][side];
            cells.push(number(
                value.map(|found| figure(&format!("metrics.{at}.{key}"), found, &row.shown(value))),
            ));
        }
        rows.push(cells);
    }

    let mut changes = vec![cell("paired change"), cell("")];
    for (_, row) in &metrics {
        changes.push(numeric(html! { (row.change_words()) small { (row.finding.word()) } }));
    }
    rows.push(changes);

    let headings: Vec<&str> =
        metrics.iter().map(|(_, row)| row.label.trim_start_matches("produce ")).collect();
    table(&["median of runs", "bottleneck"], &headings, rows.into_iter())
}

fn metrics(document: &ComparisonDocument) -> Markup {
    let line = |(index, row): (usize, &MetricComparison)| Line {
        at: format!("metrics.{index}"),
        name: row.label.clone(),
        cell: cell(&row.label),
        compared: Ok(row.clone()),
        no_ratio: None,
        below: Default::default(),
        more: None,
    };
    let lines: Vec<Line> = document.metrics.iter().enumerate().map(line).collect();
    let heads = TableHeadings {
        name: "metric",
        sides: ["median of A", "median of B"],
        says: RatioKind::Change,
        more: &[],
    };

    let lead = "The change is the median of the pairs' ratios (dot), which can differ from the ratio of the two medians. \
        The chart adds its confidence interval (line), each pair (tick) and the acceptable loss (shaded). The bold metrics decide the verdict.";
    html! {
        (paragraph(lead))
        (ratios::drawing(&lines, heads.says))
        (ratios::table(&lines, heads))
    }
}

/// One map for each side, on the same scales.
fn heat(a: &RunSet, b: &RunSet) -> Option<Markup> {
    let sides: [&[Interval]; 2] = [&coarsened(&a.intervals), &coarsened(&b.intervals)];
    let (name, of) =
        OPERATIONS.into_iter().find(|(_, of)| of(&a.latency).is_some() && of(&b.latency).is_some())?;
    let scale = HeatScale::of(&sides, of)?;

    let maps = ["A", "B"].into_iter().zip(sides).filter(|(_, intervals)| !intervals.is_empty());
    let maps = maps.map(|(side, intervals)| {
        heatmap(intervals, Marks::default(), &format!("{side} · {name}"), of, scale)
    });
    Some(html! {
        (paragraph("Each map merges the runs of its side. “Over time” shows each run."))
        @for map in maps { figure.map { (map) } }
    })
}
