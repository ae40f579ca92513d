//! Adapts a paired comparison of two sides to the comparison page.

use std::path::Path;

use load::interval::coarsened;
use maud::{Markup, html};
use report::compare::metric_comparison::{MetricComparison, RatioKind};
use report::compare::overlay::OverlayDocument;
use report::compare::runs::RunSet;
use report::compare::sentence;
use report::compare::source::Source;
use report::compare::verdict::ComparisonDocument;
use report::run::data::{Interval, OPERATIONS};
use text::units;

use super::layout::paragraph;
use super::ratios::{self, Line, TableHeadings};
use super::{overlay, variants};
use crate::page::chart::broker_events::Marks;
use crate::page::chart::heatmap::{HeatScale, heatmap};
use crate::page::common::shell::Banner;
use crate::page::common::table::cell;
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
    let deciding: Vec<String> = document.primary().map(|row| row.metric.clone()).collect();
    let mut page = variants::page(&sources, &deciding, here, &document.command_line);

    let pairs =
        units::counted(document.pairs as u64, if document.interleaved { "interleaved pair" } else { "pair" });
    page.result = format!("B against A in {pairs}, {}.", sentence::verdict(document));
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
    Some(html! { @for map in maps { figure.map { (map) } } })
}
