//! Formats a trend report as text. The HTML page uses the same phrases.

use report::compare::trend::detector::{BASELINE_RUNS_MIN, TrendChange};
use report::compare::trend::series::{TrendDocument, TrendMetric, TrendPoint, TrendSeries, TrendStatus};
use text::{calendar, units};

use super::writer::TextFormat;

/// The number of recent runs that a table lists. It also lists up to this many earlier runs with a regression.
const RECENT_RUNS: usize = 10;

/// A status as a headline.
pub fn headline(status: TrendStatus) -> &'static str {
    match status {
        TrendStatus::DataCheckFailed => "DATA CHECK FAILED",
        TrendStatus::Regression => "REGRESSION",
        TrendStatus::NoRegression => "NO REGRESSION",
        TrendStatus::NoVerdict => "NO VERDICT",
    }
}

/// Describes a series by its number of runs, its distinguishing properties and the state of its latest run.
pub fn describe(series: &TrendSeries) -> String {
    let mut parts =
        vec![format!("{} run{}", series.runs.len(), if series.runs.len() == 1 { "" } else { "s" })];
    parts.extend(series.variant.iter().map(|(name, value)| format!("{name}: {value}")));
    parts.push(format!("latest run: {}", headline(series.status)));
    if series.status == TrendStatus::NoVerdict {
        parts.push(format!(
            "a verdict needs the primary metrics of a complete run and of {BASELINE_RUNS_MIN} earlier ones"
        ));
    }
    parts.join(" · ")
}

/// Describes a regression or improvement, such as `regression +20.0 %`. Returns `None` for any other point.
pub fn mark(point: &TrendPoint) -> Option<String> {
    let assessment = point.assessment?;
    let name = match assessment.change {
        TrendChange::Regression => "regression",
        TrendChange::Improvement => "improvement",
        TrendChange::NoChange => return None,
    };
    Some(format!("{name} {}", units::change(point.value / assessment.baseline)))
}

/// The indexes of the runs to list, newest first.
pub fn listed_runs(series: &TrendSeries) -> impl Iterator<Item = usize> {
    let regressed = |index: &usize| {
        series
            .metrics
            .iter()
            .filter_map(|metric| metric.points[*index]?.change())
            .any(|change| change == TrendChange::Regression)
    };
    let recent = series.runs.len().saturating_sub(RECENT_RUNS);
    (recent..series.runs.len()).rev().chain((0..recent).rev().filter(regressed).take(RECENT_RUNS))
}

/// The verdict and one table per series.
pub fn render(document: &TrendDocument, format: TextFormat) -> String {
    let mut out = format.heading(&format!("Trend: {}", headline(document.status)));
    out += &format.notes(&document.warnings);
    for series in &document.series {
        out += &format.heading(&format!("{} · {}", series.title, describe(series)));
        let labels: Vec<String> = series
            .metrics
            .iter()
            .map(|metric| format!("{}{}", if metric.primary { "* " } else { "" }, metric.label))
            .collect();
        let headings: Vec<&str> =
            ["run", "started (UTC)"].into_iter().chain(labels.iter().map(String::as_str)).collect();
        out += &format.table(&headings, 2, listed_runs(series).map(|index| row(series, index)));
        let conditions: Vec<_> = listed_runs(series)
            .map(|index| &series.runs[index])
            .filter_map(|run| Some(format!("{}: {}.", run.name, run.conditions.as_ref()?)))
            .collect();
        out += &format.notes(&conditions);
    }
    out + &format.notes(&[
        "Primary metrics (*) determine the verdict. Tables list the latest runs and earlier regressions."
            .to_string(),
    ])
}

fn row(series: &TrendSeries, index: usize) -> Vec<String> {
    let run = &series.runs[index];
    let annotated = |text: &str, note: Option<&str>| {
        note.map_or_else(|| text.to_string(), |note| format!("{text} ({note})"))
    };
    let cell = |metric: &TrendMetric| match &metric.points[index] {
        Some(point) => annotated(&units::with_unit(point.value, &metric.unit), mark(point).as_deref()),
        None => "–".to_string(),
    };
    [annotated(&run.name, run.caveat), calendar::date_and_time(run.started_unix_ms).join(" ")]
        .into_iter()
        .chain(series.metrics.iter().map(cell))
        .collect()
}
