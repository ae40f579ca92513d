//! Formats a trend report as text. The HTML page uses the same phrases and figures.

use report::compare::trend::detector::{BASELINE_RUNS, Baseline, TrendPoint, TrendStatus};
use report::compare::trend::series::{TrendDocument, TrendMetric, TrendSeries};
use text::units;

use super::writer::TextFormat;

/// The columns of the table of a series' latest run. The first two are text.
pub(crate) const COLUMNS: [&str; 6] = ["metric", "result", "latest", "baseline", "change", "threshold"];

/// Describes a series by its title, its distinguishing properties and its number of runs.
pub(crate) fn describe(series: &TrendSeries) -> String {
    let mut parts = vec![series.title.clone()];
    parts.extend(series.variant.iter().map(|(name, value)| format!("{name}: {value}")));
    parts.push(units::counted(series.runs.len() as u64, "run"));
    parts.extend(series.superseded.then(|| "superseded".to_string()));
    parts.extend(series.informational.then(|| "not in the verdict".to_string()));
    parts.join(" · ")
}

/// States the verdict on a series' latest run, with the figures that decide it.
pub(crate) fn answer(series: &TrendSeries) -> String {
    let run = series.latest_run();
    let name = run.caveat.map_or_else(|| run.name.clone(), |caveat| format!("{} ({caveat})", run.name));
    if let Some(failure) = &series.failure {
        return format!("In {}, {failure}.", run.name);
    }

    let metric = &series.metrics[0];
    let point = metric.latest();
    let figures = match (point.value, point.baseline) {
        (None, _) => format!("{} was not measured in {name}", metric.label),
        (Some(_), None) => format!("{} is {} in {name}", metric.label, shown(metric, point.value)),
        (Some(_), Some(baseline)) => {
            let median = shown(metric, Some(baseline.median));
            let reference = if point.status == TrendStatus::NoBaseline {
                format!("{median}, the median of {} earlier runs", baseline.runs)
            } else {
                format!("a baseline of {median}")
            };
            let latest = shown(metric, point.value);
            format!("{} is {latest} in {name}, against {reference} ({})", metric.label, change(&point))
        }
    };

    match (series.status, metric.regressed_since()) {
        (_, Some(since)) => format!("Regression since {}: {figures}.", series.runs[since].name),
        (TrendStatus::Undecided, _) => format!("Undecided: {figures}."),
        (TrendStatus::NoBaseline, _) => format!("No baseline yet: {figures}."),
        (TrendStatus::Accepted, _) => format!("Accepted: {figures}."),
        (TrendStatus::Improvement, _) => format!("Improvement: {figures}."),
        _ => format!("No regression: {figures}."),
    }
}

/// Says what the user can do about the verdict, if anything.
pub(crate) fn advice(series: &TrendSeries) -> Option<String> {
    if series.informational {
        return None;
    }

    let metric = &series.metrics[0];
    if let Some(since) = metric.regressed_since().filter(|_| series.failure.is_none()) {
        let name = series.name_to_accept(since);
        return Some(format!("It stays open until it is fixed. If it is intended, add --accept {name}"));
    }

    let point = metric.latest();
    let stands_out = |baseline: &Baseline| {
        let expected = baseline.low.min(baseline.limit)..=baseline.high.max(baseline.limit);
        point.value.is_some_and(|value| !expected.contains(&value))
    };
    match (series.status, point.baseline) {
        (TrendStatus::NoBaseline, _) => Some(format!("A baseline is complete after {BASELINE_RUNS} runs.")),
        _ if series.failure.is_some() => None,
        (TrendStatus::Undecided, Some(baseline)) if stands_out(&baseline) => Some(
            "Noise in this run may explain the loss. If the next run has it too, it is a regression."
                .to_string(),
        ),
        (TrendStatus::Undecided, Some(baseline)) => Some(format!(
            "Unchanged runs can lie between {} and {}, so a loss above {} is not ruled out. Measure longer, or \
             raise --threshold.",
            shown(metric, Some(baseline.low)),
            shown(metric, Some(baseline.high)),
            units::percent(metric.threshold),
        )),
        _ => None,
    }
}

/// Formats a value of `metric` with its unit.
pub(crate) fn shown(metric: &TrendMetric, value: Option<f64>) -> String {
    value
        .map_or_else(|| "–".to_string(), |value| units::with_unit(value, &metric.unit).trim_end().to_string())
}

/// Formats the change of a point from its baseline.
fn change(point: &TrendPoint) -> String {
    match point.value.zip(point.baseline) {
        Some((value, baseline)) if value == baseline.median => units::change(1.0),
        Some((value, baseline)) if baseline.median > 0.0 => units::change(value / baseline.median),
        Some(_) => "up from zero".to_string(),
        None => "–".to_string(),
    }
}

/// Describes a point that stands out, such as `regression +20.0 %`.
pub(crate) fn mark(point: &TrendPoint) -> Option<String> {
    let is_plain = matches!(point.status, TrendStatus::Pass | TrendStatus::NoBaseline);
    (!is_plain && point.baseline.is_some()).then(|| format!("{} {}", word(point.status), change(point)))
}

fn word(status: TrendStatus) -> String {
    status.badge().1.to_lowercase()
}

/// The cells of [`COLUMNS`] for one metric.
pub(crate) fn row(metric: &TrendMetric) -> Vec<String> {
    let point = metric.latest();
    let mut baseline = shown(metric, point.baseline.map(|baseline| baseline.median));
    if let Some(Baseline { runs, .. }) = point.baseline.filter(|_| point.status == TrendStatus::NoBaseline) {
        baseline += &format!(" ({runs} of {BASELINE_RUNS} runs)");
    }

    vec![
        metric.label.clone(),
        word(point.status),
        shown(metric, point.value),
        baseline,
        change(&point),
        units::percent(metric.threshold),
    ]
}

/// The verdict, and for each series its answer and the figures of its latest run.
pub fn render(document: &TrendDocument, format: TextFormat) -> String {
    let mut out = format.heading(&format!("Trend: {}", document.status.badge().1));
    out += &format.notes(&document.warnings);

    for series in &document.series {
        out += &format.heading(&describe(series));
        out += &format.notes(&Vec::from_iter([answer(series)].into_iter().chain(advice(series))));
        out += &format.table(&COLUMNS, 2, series.metrics.iter().map(row));
    }
    out
}
