//! The page of `ringlog report trend`.

use std::path::Path;

use maud::{Markup, html};
use report::compare::trend::detector::{BASELINE_RUNS_MAX, BASELINE_RUNS_MIN, TrendChange};
use report::compare::trend::series::{TrendDocument, TrendMetric, TrendSeries, TrendStatus};
use text::{calendar, units};

use crate::compare::trend::{describe, headline, listed_runs, mark};
use crate::page::chart::trend_chart::{self, RUNS_DRAWN_MAX};
use crate::page::common::html::{concat, figure};
use crate::page::common::listing::{note_list, run_link};
use crate::page::common::shell::{self, PAGE_BYTES_MAX};
use crate::page::common::table::{Table, TableCell, cell, numeric, or_dash};
use crate::page::run::facts::{self, shortened};
use crate::page::run::header::result;

const NAME_MAX: usize = 100;
const DESCRIPTION_MAX: usize = 600;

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
        shell::folded("Method", &method(document)),
    ];
    shell::html("Trend · ringlog", &sections)
}

/// Renders the first screen from the first series, because failing series are sorted first.
fn header(document: &TrendDocument) -> Markup {
    let class = match document.status {
        TrendStatus::DataCheckFailed | TrendStatus::Regression => "bad",
        TrendStatus::NoRegression => "good",
        TrendStatus::NoVerdict => "warn",
    };
    let badge = html! { span.badge.(class) { (headline(document.status)) } };
    let status = html! { div.status { (facts::term("Verdict", badge)) } };
    let Some(series) = document.series.first() else {
        return shell::first_screen("Runs over time", "", "No run could be read.", status);
    };

    // The history drops the intervals and disk figures, which are evidence for what limited the run.
    let complete = series.runs.last().and_then(|run| report::run::read(Path::new(&run.path)).ok());
    let latest = complete.as_ref().map_or(&series.latest, |run| &run.document);

    let mut metrics: Vec<_> = series.metrics.iter().collect();
    metrics.sort_by_key(|metric| regression(metric).is_none());
    let charts = html! {
        (status)
        @for metric in metrics.iter().take(2) { (trend_chart::chart(&series.runs, metric)) }
        p.sub {
            "Red diamonds are regressions and green dots are improvements. Shading is the range expected \
             from earlier runs. Hollow points are runs with a caveat."
        }
    };

    let finding =
        series.metrics.iter().find_map(regression).unwrap_or_else(|| headline(series.status).to_lowercase());
    shell::first_screen(
        &format!("Runs over time: {}", shortened(&series.title, NAME_MAX)),
        &shell::load_line(latest),
        &format!(
            "Latest of {}: {finding}; {}.",
            units::counted(series.runs.len() as u64, "run"),
            result(latest)
        ),
        charts,
    )
}

/// Describes the latest run's regression of a primary metric.
fn regression(metric: &TrendMetric) -> Option<String> {
    let point = metric
        .points
        .last()?
        .filter(|point| metric.primary && point.change() == Some(TrendChange::Regression))?;
    Some(format!("{} in {}", mark(&point)?, metric.label))
}

fn section(index: usize, series: &TrendSeries, here: &Path) -> Markup {
    let labels: Vec<&str> = series.metrics.iter().map(|metric| metric.label.as_str()).collect();
    let table = Table::new(&["run", "started (UTC)", "broker"], &labels);
    let rows = listed_runs(series).map(|run| table.row(row(index, series, run, here)));

    html! {
        section.series {
            h2 { (shortened(&series.title, NAME_MAX)) }
            p.lead { (shortened(&describe(series), DESCRIPTION_MAX)) }
            @if series.runs.len() > 1 {
                @for metric in &series.metrics { (trend_chart::chart(&series.runs, metric)) }
            }
            h3 { "Latest runs and earlier regressions" }
            (table.card(concat(rows)))
        }
    }
}

fn row(series_index: usize, series: &TrendSeries, index: usize, here: &Path) -> Vec<TableCell> {
    let run = &series.runs[index];
    let name = html! {
        (run_link(here, &run.path, &shortened(&run.name, NAME_MAX)))
        " " span.chip { (run.caveat.unwrap_or_default()) }
        " " small { (shortened(run.conditions.as_deref().unwrap_or_default(), DESCRIPTION_MAX)) }
    };
    let started = calendar::date_and_time(run.started_unix_ms).join(" ");

    let mut cells = vec![cell(name), cell(started), cell(shortened(&run.broker, NAME_MAX))];
    for (column, metric) in series.metrics.iter().enumerate() {
        let key = format!("series.{series_index}.metrics.{column}.points.{index}.value");
        let value = metric.points[index].map(|point| {
            html! {
                (figure(&key, point.value, &units::with_unit(point.value, &metric.unit)))
                @if let Some(mark) = mark(&point) { small class=(trend_chart::class(&point)) { (mark) } }
            }
        });
        cells.push(numeric(or_dash(value)));
    }
    cells
}

fn method(document: &TrendDocument) -> Markup {
    let threshold = units::percent(document.threshold);
    let entries = [
        ("Series", format!("Runs share a series if their workload, load, durability, machine and target match, or with --force \
            their workload alone. Charts show the last {RUNS_DRAWN_MAX} runs in chronological order.")),
        ("Expected range", format!("The 98 % prediction interval of the previous {BASELINE_RUNS_MIN} to {BASELINE_RUNS_MAX} \
            unmarked runs, and at least ±{threshold}. After {BASELINE_RUNS_MIN} consecutive marks in one direction, those runs \
            become the baseline.")),
        ("Verdict", "The latest run of each series determines the verdict; informational metrics do not count. One run is weak \
            evidence, so confirm a regression with ringlog bench compare.".to_string()),
        ("Hollow points", "These runs have a caveat, such as noise or a failed data check. A run that missed its rate is \
            assessed, because a regression can be the cause.".to_string()),
    ];
    facts::explained("How regressions are marked", &entries)
}
