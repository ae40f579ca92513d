//! One metric over successive runs. Runs are evenly spaced, so that a burst of runs stays legible.

use std::fmt::Write;
use std::ops::Range;

use super::axis::{Scale, linear_ticks};
use super::frame::{self, Band, LEFT, RIGHT};
use super::html::{escaped, place};
use super::overlay_chart::elided;
use crate::compare::trend::detector::TrendChange;
use crate::compare::trend::series::{TrendMetric, TrendPoint, TrendRun};
use crate::compare::trend::text::mark;
use crate::report::{calendar, units};

/// The maximum number of runs to draw. More points would overlap.
pub(super) const RUNS_DRAWN_MAX: usize = 120;
const HEIGHT: f64 = 250.0;
const BAND: Band = Band { top: 34.0, bottom: 214.0 };
/// The maximum number of date labels, which is as many as fit on a phone.
const DATES_MAX: usize = 4;

/// The style class of a point.
pub(super) fn class(point: &TrendPoint) -> &'static str {
    match point.change() {
        Some(TrendChange::Regression) => "bad",
        Some(TrendChange::Improvement) => "good",
        _ => "s1",
    }
}

/// Draws one metric over the most recent runs. Returns an empty string if none of them has the metric.
pub(super) fn chart(runs: &[TrendRun], metric: &TrendMetric) -> String {
    let drawn = runs.len().saturating_sub(RUNS_DRAWN_MAX)..runs.len();
    let points: Vec<_> = drawn.clone().filter_map(|index| Some((index, metric.points[index]?))).collect();
    let Some((_, last)) = points.last() else { return String::new() };
    let largest = points.iter().map(|(_, point)| point.value).fold(0.0, f64::max);
    let (divisor, unit) = match metric.unit.as_str() {
        "us" => (1e3, "ms"),
        "bytes" => (f64::from(1 << 20), "MiB"),
        unit => (1.0, unit),
    };
    let (top, ticks) = linear_ticks(largest / divisor * 1.1, 4);
    let across = Scale::linear((drawn.start as f64 - 0.5, drawn.end as f64 - 0.5), (LEFT, RIGHT));
    let upward = Scale::linear((0.0, top * divisor), BAND.upwards());
    let mut out = "<figure class=\"trend\">".to_string();
    frame::open(&mut out, HEIGHT, &format!("{} by run", metric.label));
    let title = format!("{}, {unit}{}", metric.label, if metric.primary { "" } else { " (informational)" });
    frame::value_axis(
        &mut out,
        BAND,
        Scale::linear((0.0, top), BAND.upwards()),
        &ticks,
        &title,
        units::significant_trimmed,
    );
    date_axis(&mut out, runs, drawn, across);
    expected_ranges(&mut out, &points, across, upward);
    let line: Vec<_> =
        points.iter().map(|(index, point)| (across.at(*index as f64), upward.at(point.value))).collect();
    frame::line(&mut out, "s1 thin", &line);
    for ((index, point), at) in points.iter().zip(line) {
        marker(&mut out, &runs[*index], point, &metric.unit, at);
    }
    let text = units::with_unit(last.value, &metric.unit);
    frame::end_labels(
        &mut out,
        BAND,
        vec![frame::EndLabel { class: class(last), text, y: upward.at(last.value) }],
    );
    frame::close(&mut out);
    out + "</figure>\n"
}

fn date_axis(out: &mut String, runs: &[TrendRun], drawn: Range<usize>, across: Scale) {
    let mut previous_date = String::new();
    for index in drawn.clone().step_by(drawn.len().div_ceil(DATES_MAX)) {
        let [date, time] = calendar::date_and_time(runs[index].started_unix_ms);
        let (x, Band { top, bottom }) = (place(across.at(index as f64)), BAND);
        let _ = write!(
            out,
            r#"<path class="grid" d="M{x} {top}V{bottom}"/><text class="tick mid" x="{x}" y="{}">{}</text>"#,
            bottom + 22.0,
            if date == previous_date { &time } else { &date }
        );
        previous_date = date;
    }
}

fn expected_ranges(out: &mut String, points: &[(usize, TrendPoint)], across: Scale, upward: Scale) {
    out.push_str(r#"<path class="area s1" d=""#);
    for (index, point) in points {
        let Some(range) = point.assessment else { continue };
        let [left, right] = [-0.5, 0.5].map(|offset| place(across.at(*index as f64 + offset)));
        let _ = write!(
            out,
            "M{left} {}H{right}V{}H{left}Z",
            place(upward.at(range.high)),
            place(upward.at(range.low))
        );
    }
    out.push_str(r#""/>"#);
}

/// Draws one run's marker. A regression differs in shape as well as in colour.
fn marker(out: &mut String, run: &TrendRun, point: &TrendPoint, unit: &str, (x, y): (f64, f64)) {
    let mut title = vec![elided(&run.name, 40), units::with_unit(point.value, unit)];
    title.extend(mark(point).into_iter().chain(run.caveat.map(str::to_string)));
    let class = format!("{} {}", if run.caveat.is_some() { "hollow" } else { "dot" }, class(point));
    let (x, y) = (place(x), place(y));
    let shape = match point.change() {
        Some(TrendChange::Regression) => format!(r#"<path class="{class}" d="M{x} {y}m0-8l8 8-8 8-8-8z"/>"#),
        Some(TrendChange::Improvement) => format!(r#"<circle class="{class}" cx="{x}" cy="{y}" r="5.5"/>"#),
        _ => format!(r#"<circle class="{class}" cx="{x}" cy="{y}" r="3.4"/>"#),
    };
    let _ = write!(out, "<g><title>{}</title>{shape}</g>", escaped(&title.join(" · ")));
}
