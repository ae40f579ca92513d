//! The page of `ringlog report trend`.

use std::fmt::Write;
use std::path::Path;

use super::facts::{self, shortened};
use super::header::result;
use super::html::{escaped, figure};
use super::listing::{note_list, run_link, table};
use super::shell::{self, PAGE_BYTES_MAX};
use super::trend_chart::{self, RUNS_DRAWN_MAX};
use crate::compare::trend::detector::{BASELINE_RUNS_MAX, BASELINE_RUNS_MIN, TrendChange};
use crate::compare::trend::series::{TrendDocument, TrendMetric, TrendSeries, TrendStatus};
use crate::compare::trend::text::{describe, headline, listed_runs, mark};
use crate::report::{calendar, units};

const NAME_MAX: usize = 100;
const DESCRIPTION_MAX: usize = 600;

/// Renders the trend page. Its links to the runs are relative to the directory `here`.
pub fn page(document: &TrendDocument, here: &Path) -> String {
    let mut sections: Vec<String> = Vec::new();
    for (index, series) in document.series.iter().enumerate() {
        let html = section(index, series, here);
        // Leave a quarter of the size limit for the style sheet and for the labels that `shell` adds to table cells.
        if sections.iter().chain([&html]).map(String::len).sum::<usize>() > PAGE_BYTES_MAX / 4 * 3 {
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
        shell::folded("All metrics and runs of this series", &first.concat()),
        shell::folded(&format!("{} other series", document.series.len().saturating_sub(1)), &others.concat()),
        shell::folded("Method", &method(document)),
    ];
    shell::html("Trend · ringlog", &sections)
}

/// Renders the first screen from the first series, because failing series are sorted first.
fn header(document: &TrendDocument) -> String {
    let class = match document.status {
        TrendStatus::DataCheckFailed | TrendStatus::Regression => "bad",
        TrendStatus::NoRegression => "good",
        TrendStatus::NoVerdict => "warn",
    };
    let badge = format!("<span class=\"badge {class}\">{}</span>", headline(document.status));
    let status = format!("<div class=\"status\">{}</div>\n", facts::term("Verdict", &badge));
    let Some(series) = document.series.first() else {
        return shell::first_screen("Runs over time", "", "No run could be read.", &status);
    };

    // The history drops the intervals and disk figures, which are evidence for what limited the run.
    let complete = series.runs.last().and_then(|run| crate::report::run::read(Path::new(&run.path)).ok());
    let latest = complete.as_ref().map_or(&series.latest, |run| &run.document);

    let mut metrics: Vec<_> = series.metrics.iter().collect();
    metrics.sort_by_key(|metric| regression(metric).is_none());
    let charts: String =
        metrics.iter().take(2).map(|metric| trend_chart::chart(&series.runs, metric)).collect();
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
        &format!(
            "{status}{charts}<p class=\"sub\">Red diamonds are regressions and green dots are improvements. Shading is \
             the range expected from earlier runs. Hollow points are runs with a caveat.</p>\n"
        ),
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

fn section(index: usize, series: &TrendSeries, here: &Path) -> String {
    let plotted = series.metrics.iter().filter(|_| series.runs.len() > 1);
    let charts: String = plotted.map(|metric| trend_chart::chart(&series.runs, metric)).collect();
    let labels: Vec<&str> = series.metrics.iter().map(|metric| metric.label.as_str()).collect();
    let rows: String = listed_runs(series).map(|run| row(index, series, run, here)).collect();
    format!(
        "<section class=\"series\">\n<h2>{}</h2>\n<p class=\"lead\">{}</p>\n{charts}<h3>Latest runs and earlier regressions</h3>\n{}</section>\n",
        escaped(&shortened(&series.title, NAME_MAX)),
        escaped(&shortened(&describe(series), DESCRIPTION_MAX)),
        table("", &["run", "started (UTC)", "broker"], &labels, &rows)
    )
}

fn row(series_index: usize, series: &TrendSeries, index: usize, here: &Path) -> String {
    let run = &series.runs[index];
    let mut out = format!(
        "<tr><td>{} <span class=\"chip\">{}</span> <small>{}</small></td><td>{}</td><td>{}</td>",
        run_link(here, &run.path, &shortened(&run.name, NAME_MAX)),
        run.caveat.unwrap_or_default(),
        escaped(&shortened(run.conditions.as_deref().unwrap_or_default(), DESCRIPTION_MAX)),
        calendar::date_and_time(run.started_unix_ms).join(" "),
        escaped(&shortened(&run.broker, NAME_MAX))
    );
    for (column, metric) in series.metrics.iter().enumerate() {
        let cell = metric.points[index].map(|point| {
            let key = format!("series.{series_index}.metrics.{column}.points.{index}.value");
            let mark = mark(&point)
                .map(|text| format!("<small class=\"{}\">{text}</small>", trend_chart::class(&point)));
            figure(&key, point.value, &units::with_unit(point.value, &metric.unit))
                + &mark.unwrap_or_default()
        });
        let _ = write!(out, "<td class=\"num\">{}</td>", cell.as_deref().unwrap_or("–"));
    }
    out + "</tr>\n"
}

fn method(document: &TrendDocument) -> String {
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
