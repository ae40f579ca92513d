//! The page of a two-sided comparison: the percentile curves, then the verdict and its evidence.

use std::fmt::Write;
use std::path::{Path, PathBuf};

use load::interval::coarsened;

use super::broker_events::Marks;
use super::facts::shortened;
use super::heatmap::{HeatScale, heatmap};
use super::html::{address, escaped, figure};
use super::ratios::{Line, TableHeadings};
use super::{facts, overlay_chart, overlay_timeline, ratios, shell};
use crate::compare::metric_comparison::{MetricComparison, RatioKind};
use crate::compare::overlay::charts;
use crate::compare::runs::RunSet;
use crate::compare::source::Source;
use crate::compare::stats::Finding;
use crate::compare::text;
use crate::compare::verdict::{ComparisonDocument, SideDocument};
use crate::report::Run;
use crate::report::data::{Interval, OPERATIONS, SamplesOf};
use crate::report::identity;
use crate::report::units;

/// Name of the JSON document that may be next to the page.
const JSON: &str = "comparison.json";
/// Maximum number of warnings, differences or runs to list.
const LINES_SHOWN_MAX: usize = 60;
/// Maximum characters per listed line.
const LINE_SHOWN_MAX: usize = 300;
/// CSS colour classes of the two sides.
const CLASSES: [&str; 2] = ["s3", "s1"];

/// Renders the comparison page.
pub(super) fn page(document: &ComparisonDocument, a: &RunSet, b: &RunSet, here: &Path) -> String {
    let title =
        shortened(&format!("{} · comparison · ringlog", identity::workload_label(&document.workload)), 300);
    let first = &a.runs[0].document;
    let sources = [a, b].map(|side| Source::from(side.clone()));
    let mut curves = charts(&sources)
        .into_iter()
        .map(|(operation, curves)| overlay_chart::section(&sources, operation, &curves, ""));
    shell::html(
        &title,
        &[
            overlay_chart::highlight_rules(sources.len()),
            header(document, a, b),
            curves.next().unwrap_or_default(),
            summary(document),
            curves.collect(),
            verdict(document),
            overlay_timeline::sections(&sources),
            heat(a, b),
            differences(document),
            facts::machine_table(&first.machine),
            reproduce(document, a, b, here),
            method(document),
            format!("<footer>Comparison · ringlog · schema {}</footer>\n", document.schema_version),
        ],
    )
}

pub(in crate::report) fn badge(finding: Finding) -> (&'static str, &'static str) {
    match finding {
        Finding::Faster => ("good", "FASTER"),
        Finding::Slower => ("bad", "SLOWER"),
        Finding::Failed => ("bad", "SLO NOT MET"),
        Finding::NoChange => ("plain", "NO CHANGE FOUND"),
        Finding::TooFewPairs => ("warn", "NO VERDICT"),
    }
}

fn header(document: &ComparisonDocument, a: &RunSet, b: &RunSet) -> String {
    let mut out = String::new();
    let (class, word) = badge(document.finding);
    let side = |name: &str, class: &str, side: &SideDocument, set: &RunSet| {
        format!(
            "<p class=\"sub\"><span class=\"key {class}\"></span><strong>{name}</strong> {} · {} · {} · {} run{}</p>\n",
            escaped(&shortened(side.name(), LINE_SHOWN_MAX)),
            escaped(&shortened(&side.broker, LINE_SHOWN_MAX)),
            escaped(&shortened(set.runs[0].document.durability.displayed(), LINE_SHOWN_MAX)),
            side.runs.len(),
            if side.runs.len() == 1 { "" } else { "s" }
        )
    };
    let order = if document.interleaved { "interleaved" } else { "not interleaved" };
    let _ = write!(
        out,
        "<header>\n<div>\n<p class=\"over\">Ringlog compare</p>\n<h1>{}</h1>\n{}{}<p class=\"sub\">{} {} · machine \
         <code>{}</code></p>\n</div>\n<div>{}</div>\n</header>\n",
        escaped(&shortened(identity::workload_label(&document.workload), LINE_SHOWN_MAX)),
        side("A", CLASSES[0], &document.a, a),
        side("B", CLASSES[1], &document.b, b),
        figure("pairs", document.pairs, &document.pairs.to_string()),
        format_args!("pair{}, {order}", if document.pairs == 1 { "" } else { "s" }),
        escaped(&document.hardware_id),
        facts::term("Finding", &format!("<span class=\"badge {class}\">{word}</span>")),
    );
    out
}

fn summary(document: &ComparisonDocument) -> String {
    let mut out = String::new();
    let class = if matches!(document.finding, Finding::Slower | Finding::TooFewPairs) { " bad" } else { "" };
    let _ = write!(out, "<div class=\"why{class}\">{}", escaped(&text::verdict(document)));
    if !document.warnings.is_empty() {
        out.push_str("<ul>");
        for warning in document.warnings.iter().take(LINES_SHOWN_MAX) {
            let _ = write!(out, "<li>{}</li>", escaped(&shortened(warning, LINE_SHOWN_MAX)));
        }
        out.push_str("</ul>");
    }
    out.push_str("</div>\n");
    tiles(&mut out, document);
    out
}

fn tiles(out: &mut String, document: &ComparisonDocument) {
    out.push_str("<dl class=\"tiles few\">\n");
    let shown = document.metrics.iter().enumerate().filter(|(_, row)| row.primary);
    let mark =
        document.saturation_mark().map(|mark| format!(" · <strong>{mark}</strong>")).unwrap_or_default();
    for (index, row) in shown.take(4) {
        let key = format!("metrics.{index}.median_ratio");
        let ratio = row.comparison.median_ratio;
        let _ = writeln!(
            out,
            "<div class=\"tile\"><dt>{}</dt><dd class=\"{}\">{}</dd><p>{}</p><p>{} → {}{mark}</p></div>",
            escaped(&row.label),
            ratios::class(row.finding),
            figure(&key, ratio, &units::change(ratio)),
            escaped(&row.words()),
            row.shown(row.a),
            row.shown(row.b),
        );
    }
    out.push_str("</dl>\n");
}

fn verdict(document: &ComparisonDocument) -> String {
    if document.metrics.is_empty() {
        return String::new();
    }
    let line = |(index, row): (usize, &MetricComparison)| Line {
        at: format!("metrics.{index}"),
        name: row.label.clone(),
        cell: format!("<td>{}</td>", escaped(&row.label)),
        compared: Ok(row.clone()),
        no_ratio: None,
        below: Default::default(),
        more: String::new(),
    };
    let lines: Vec<Line> = document.metrics.iter().enumerate().map(line).collect();
    let heads = TableHeadings { name: "metric", sides: ["A", "B"], says: RatioKind::Change, more: &[] };
    format!(
        "<section>\n<h2>Verdict</h2>\n<p class=\"lead\">Ratio of B to A: the median over all pairs \
         (dot), its 95 % confidence interval (line), each pair (tick) and the noise floor (shaded). \
         Noise floor: {}. The primary metrics, in bold, determine the verdict; the others are \
         informational.</p>\n<figure class=\"broad\">{}</figure>\n{}</section>\n",
        escaped(&document.noise.source),
        ratios::drawing(&lines, heads.says),
        ratios::table(&lines, heads)
    )
}

/// Returns the operations for which both sides have samples. Fetch latency is used only if there is no other.
fn operations(a: &RunSet, b: &RunSet) -> Vec<(&'static str, SamplesOf)> {
    let both = |of: SamplesOf| of(&a.latency).is_some() && of(&b.latency).is_some();
    let found: Vec<_> = OPERATIONS[..3].iter().copied().filter(|(_, of)| both(*of)).collect();
    if found.is_empty() {
        OPERATIONS[3..].iter().copied().filter(|(_, of)| both(*of)).collect()
    } else {
        found
    }
}

fn heat(a: &RunSet, b: &RunSet) -> String {
    let (cut_a, cut_b): (&[Interval], &[Interval]) = (&coarsened(&a.intervals), &coarsened(&b.intervals));
    let Some((name, of)) = operations(a, b).into_iter().next() else { return String::new() };
    let Some(scale) = HeatScale::of(&[cut_a, cut_b], of) else { return String::new() };
    let map = |side: &str, intervals: &[Interval]| {
        if intervals.is_empty() {
            return String::new();
        }
        let title = format!("{side} · {name}");
        format!(
            "<figure class=\"map\">{}</figure>\n",
            heatmap(intervals, Marks::default(), &title, of, scale)
        )
    };
    format!(
        "<section>\n<h2>Latency heat map</h2>\n<p class=\"lead\">Each map merges all runs of one side. \
         Both maps use the same scales.</p>\n{}{}</section>\n",
        map("A", cut_a),
        map("B", cut_b)
    )
}

fn differences(document: &ComparisonDocument) -> String {
    if document.differences.is_empty() {
        return "<section>\n<h2>Differences</h2>\n<p class=\"lead\">Both sides have the same settings, broker \
             and machine.</p>\n</section>\n"
            .to_string();
    }
    let mut rows = String::new();
    for difference in document.differences.iter().take(LINES_SHOWN_MAX) {
        let cell = |text: &str| escaped(&shortened(text, LINE_SHOWN_MAX));
        let _ = writeln!(
            rows,
            "<tr><td><code>{}</code></td><td>{}</td><td>{}</td></tr>",
            cell(&difference.name),
            cell(&difference.a),
            cell(&difference.b)
        );
    }
    let more = document.differences.len().saturating_sub(LINES_SHOWN_MAX);
    let more = if more == 0 { String::new() } else { format!(" {more} more are in the JSON.") };
    format!(
        "<section>\n<h2>Differences</h2>\n<p class=\"lead\">Settings and broker or machine properties \
         that differ between the sides.{more}</p>\n<div class=\"card\"><table>\n\
         <thead><tr><th>name</th><th>A</th><th>B</th></tr></thead>\n<tbody>\n{rows}</tbody>\n\
         </table></div>\n</section>\n"
    )
}

fn reproduce(document: &ComparisonDocument, a: &RunSet, b: &RunSet, here: &Path) -> String {
    let runs = |side: &RunSet| {
        let link = |(run, dir): (&Run, &PathBuf)| {
            let page = address(here, &dir.join("index.html"));
            format!("<a href=\"{page}\">{}</a>", escaped(&run.document.run_id))
        };
        side.runs.iter().zip(&side.dirs).take(LINES_SHOWN_MAX).map(link).collect::<Vec<_>>().join(", ")
    };
    let json = if here.join(JSON).is_file() {
        format!(" Full results: {}.", facts::file(JSON))
    } else {
        String::new()
    };
    format!(
        "<section>\n<h2>Compare again</h2>\n<p class=\"lead\">Each run has its own report. A: {}. B: \
         {}.{json}</p>\n<pre>{}</pre>\n</section>\n",
        runs(a),
        runs(b),
        facts::command(&document.command_line)
    )
}

fn method(document: &ComparisonDocument) -> String {
    let entries = [
        ("A run is one sample", "Requests within a run are not independent, so each run counts as one sample. Runs are paired \
             chronologically and compared as ratios, which cancels drift that affects both runs of a pair.".to_string()),
        ("Interval", "A bootstrap confidence interval over pairs, from 10,000 resamples with a fixed seed, widened \
             for small samples. With five pairs it equals their range.".to_string()),
        ("Finding", "B is faster or slower only if the interval excludes a ratio of 1 and the median change exceeds \
             the noise floor. Otherwise the report shows the detection limit: the smallest change that these \
             runs could have detected.".to_string()),
        ("Noise floor", format!("The variation between identical runs on this machine. Source: {}.", document.noise.source)),
        ("Merged", "A side's percentile curve comes from one histogram of all samples from all its runs. \
             Percentiles are never averaged. Columns A and B of the table are medians over runs.".to_string()),
        ("Invalid runs", "Invalid runs are included and listed. A pair with too few samples for a metric is excluded from \
             that metric, with a note.".to_string()),
    ];
    facts::explained("How the verdict was reached", &entries)
}
