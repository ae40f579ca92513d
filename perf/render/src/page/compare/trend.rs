//! The page of `ringlog report trend`.

use std::path::Path;

use maud::{Markup, html};
use report::compare::trend::detector::{BASELINE_RUNS_MAX, TrendStatus};
use report::compare::trend::entry::CAPACITY;
use report::compare::trend::series::{TrendDocument, TrendMetric, TrendSeries};
use text::{calendar, units};

use crate::compare::trend::{self, COLUMNS, advice, answer, describe, mark, shown};
use crate::page::chart::trend_chart::{self, RUNS_DRAWN_MAX};
use crate::page::common::html::{concat, figure};
use crate::page::common::listing::{note_list, run_link};
use crate::page::common::shell::{self, PAGE_BYTES_MAX};
use crate::page::common::table::{Table, TableCell, cell, numeric, or_dash};
use crate::page::run::facts::{self, shortened};

const NAME_MAX: usize = 100;
const DESCRIPTION_MAX: usize = 600;

/// The number of recent runs that a table lists. It also lists up to this many earlier runs with a regression.
const RECENT_RUNS: usize = 10;

/// Renders the trend page. Its links to the runs are relative to the directory `here`.
pub fn page(document: &TrendDocument, here: &Path) -> String {
    let mut sections: Vec<Markup> = Vec::new();
    for (index, series) in document.series.iter().enumerate() {
        let html = section(index, series, here);
        // Leave a quarter of the size limit for the style sheet, the first screen and the warnings.
        if sections.iter().chain([&html]).map(|section| section.0.len()).sum::<usize>()
            > PAGE_BYTES_MAX / 4 * 3
        {
            let omitted = document.series.len() - index;
            sections.push(note_list(&[format!(
                "{omitted} more series do not fit on this page. Use --json, or pass a subdirectory."
            )]));
            break;
        }
        sections.push(html);
    }

    let (first, others) = sections.split_at(sections.len().min(1));
    let sections = [
        header(document),
        shell::folded(
            &units::counted(document.warnings.len() as u64, "warning"),
            &note_list(&document.warnings),
        ),
        shell::folded("All metrics and runs of this series", &concat(first)),
        shell::folded(&format!("{} other series", document.series.len().saturating_sub(1)), &concat(others)),
        shell::folded("Method", &method()),
    ];
    shell::html("Trend · ringlog", &sections)
}

/// Renders the first screen from the first series, because failing series are sorted first.
fn header(document: &TrendDocument) -> Markup {
    let (class, word) = document.status.badge();
    let badge = html! { span.badge.(class) { (word) } };
    let status = html! { div.status { (facts::term("Verdict", badge)) } };
    let Some(series) = document.series.first() else {
        return shell::first_screen("Trend", "", "No run could be read.", status);
    };

    let body = html! {
        (status)
        @if document.status != series.status { p { "The newest result could not be read; see the warnings below." } }
        @if let Some(advice) = advice(series) { p { (shortened(&advice, DESCRIPTION_MAX)) } }
        (trend_chart::chart(&series.runs, &series.metrics[0]))
        p.sub {
            "Shading is the spread of the baseline, and the dashed line is the threshold. Diamonds are regressions. \
             Hollow points are runs with a caveat."
        }
        (latest_table(series))
    };

    // The rate of one trial does not describe a search.
    let load = shell::load_line(&series.latest);
    let is_capacity = series.metrics[0].metric == CAPACITY;
    let load = load.split_once(" · ").filter(|_| is_capacity).map_or(load.as_str(), |(_, rest)| rest);

    shell::first_screen(
        &format!("Trend: {}", shortened(&describe(series), NAME_MAX)),
        load,
        &answer(series),
        body,
    )
}

fn latest_table(series: &TrendSeries) -> Markup {
    let (texts, numbers) = COLUMNS.split_at(2);
    let table = Table::new(texts, numbers);
    let row = |metric: &TrendMetric| {
        let cells = trend::row(metric).into_iter().enumerate();
        table.row(
            cells
                .map(|(column, text)| if column < texts.len() { cell(text) } else { numeric(text) })
                .collect(),
        )
    };
    table.card(concat(series.metrics.iter().map(row)))
}

fn section(index: usize, series: &TrendSeries, here: &Path) -> Markup {
    let labels: Vec<&str> = series.metrics.iter().map(|metric| metric.label.as_str()).collect();
    let table = Table::new(&["run", "started (UTC)", "broker"], &labels);
    let rows = listed_runs(series).map(|run| table.row(run_row(index, series, run, here)));

    html! {
        section.series {
            h2 { (shortened(&describe(series), DESCRIPTION_MAX)) }
            @if index > 0 {
                p.lead { (shortened(&answer(series), DESCRIPTION_MAX)) }
                @if let Some(advice) = advice(series) { p { (shortened(&advice, DESCRIPTION_MAX)) } }
                (latest_table(series))
            }
            @if series.runs.len() > 1 {
                @for metric in &series.metrics { (trend_chart::chart(&series.runs, metric)) }
            }
            h3 { "Latest runs and earlier regressions" }
            (table.card(concat(rows)))
        }
    }
}

/// The indexes of the runs to list, newest first.
fn listed_runs(series: &TrendSeries) -> impl Iterator<Item = usize> {
    let regressed = |index: &usize| {
        series.metrics.iter().any(|metric| metric.points[*index].status == TrendStatus::Regression)
    };
    let recent = series.runs.len().saturating_sub(RECENT_RUNS);
    (recent..series.runs.len()).rev().chain((0..recent).rev().filter(regressed).take(RECENT_RUNS))
}

fn run_row(series_index: usize, series: &TrendSeries, index: usize, here: &Path) -> Vec<TableCell> {
    let run = &series.runs[index];
    let other_labels = run.labels.iter().filter(|(name, _)| *name != "commit");
    let other_labels: Vec<String> = other_labels.map(|(name, value)| format!("{name}={value}")).collect();
    let name = html! {
        (run_link(here, &run.path, &shortened(&run.name, NAME_MAX)))
        " " span.chip { (run.caveat.unwrap_or_default()) }
        " " small { (shortened(&other_labels.join(" "), NAME_MAX)) }
    };
    let started = calendar::date_and_time(run.started_unix_ms).join(" ");

    let mut cells = vec![cell(name), cell(started), cell(shortened(&run.broker, NAME_MAX))];
    for (column, metric) in series.metrics.iter().enumerate() {
        let key = format!("series.{series_index}.metrics.{column}.points.{index}.value");
        let point = metric.points[index];
        let value = point.value.map(|value| {
            html! {
                (figure(&key, value, &shown(metric, Some(value))))
                @if let Some(mark) = mark(&point) { small class=(trend_chart::class(&point)) { (mark) } }
            }
        });
        cells.push(numeric(or_dash(value)));
    }
    cells
}

fn method() -> Markup {
    let entries = [
        ("Series", format!("Runs share a series if their workload, load, durability, machine and target match, or with --force \
            their workload alone. Each side of a comparison or of a versus row is its own series, with the median of its runs. Charts show the \
            last {RUNS_DRAWN_MAX} runs.")),
        ("Baseline", format!("Up to {BASELINE_RUNS_MAX} earlier runs, without regressions. It moves to a lasting improvement, \
            and to a run that --accept names.")),
        ("Verdict", "A run passes if the baseline's spread rules out a loss above the threshold. It is a regression if it lies \
            outside that spread and beyond the threshold, and so are later runs until one is back within the threshold. \
            A violated SLO always fails.".to_string()),
    ];
    facts::explained("How runs are judged", &entries)
}
