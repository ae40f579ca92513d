//! One metric over successive runs. Runs are evenly spaced, so that a burst of runs stays legible.

use std::ops::Range;

use maud::{Markup, html};
use report::compare::trend::detector::TrendChange;
use report::compare::trend::series::{TrendMetric, TrendPoint, TrendRun};
use text::{calendar, units};

use super::axis::{Scale, linear_ticks};
use super::frame::{self, Band, LEFT, RIGHT};
use super::overlay_chart::elided;
use crate::compare::trend::mark;
use crate::page::common::html::{concat, place};

/// The maximum number of runs to draw. More points would overlap.
pub(crate) const RUNS_DRAWN_MAX: usize = 120;
const HEIGHT: f64 = 250.0;
const BAND: Band = Band { top: 34.0, bottom: 214.0 };
/// The maximum number of date labels, which is as many as fit on a phone.
const DATES_MAX: usize = 4;

/// The style class of a point.
pub(crate) fn class(point: &TrendPoint) -> &'static str {
    match point.change() {
        Some(TrendChange::Regression) => "bad",
        Some(TrendChange::Improvement) => "good",
        _ => "s1",
    }
}

/// Draws one metric over the most recent runs. The markup is empty if none of them has the metric.
pub(crate) fn chart(runs: &[TrendRun], metric: &TrendMetric) -> Markup {
    let drawn = runs.len().saturating_sub(RUNS_DRAWN_MAX)..runs.len();
    let points: Vec<_> = drawn.clone().filter_map(|index| Some((index, metric.points[index]?))).collect();
    let Some((_, last)) = points.last() else { return Markup::default() };
    let largest = points.iter().map(|(_, point)| point.value).fold(0.0, f64::max);
    let (divisor, unit) = match metric.unit.as_str() {
        "us" => (1e3, "ms"),
        "bytes" => (f64::from(1 << 20), "MiB"),
        unit => (1.0, unit),
    };
    let (top, ticks) = linear_ticks(largest / divisor * 1.1, 4);
    let across = Scale::linear((drawn.start as f64 - 0.5, drawn.end as f64 - 0.5), (LEFT, RIGHT));
    let upward = Scale::linear((0.0, top * divisor), BAND.upwards());
    let in_unit = Scale::linear((0.0, top), BAND.upwards());

    let title = format!("{}, {unit}{}", metric.label, if metric.primary { "" } else { " (informational)" });
    let line: Vec<_> =
        points.iter().map(|(index, point)| (across.at(*index as f64), upward.at(point.value))).collect();
    let text = units::with_unit(last.value, &metric.unit);
    let label = frame::EndLabel { class: class(last), text, y: upward.at(last.value) };

    let shapes = html! {
        (frame::value_axis(BAND, in_unit, &ticks, &title, units::significant_trimmed))
        (date_axis(runs, drawn, across))
        (expected_ranges(&points, across, upward))
        (frame::line("s1 thin", &line))
        @for ((index, point), at) in points.iter().zip(line) {
            (marker(&runs[*index], point, &metric.unit, at))
        }
        (frame::end_labels(BAND, vec![label]))
    };
    html! { figure.trend { (frame::chart(HEIGHT, &format!("{} by run", metric.label), shapes)) } }
}

fn date_axis(runs: &[TrendRun], drawn: Range<usize>, across: Scale) -> Markup {
    let mut shapes = Vec::new();
    let mut previous_date = String::new();
    for index in drawn.clone().step_by(drawn.len().div_ceil(DATES_MAX)) {
        let [date, time] = calendar::date_and_time(runs[index].started_unix_ms);
        let label = if date == previous_date { &time } else { &date };
        let x = across.at(index as f64);

        shapes.push(frame::vertical("grid", x, BAND));
        shapes.push(frame::text("tick mid", x, BAND.bottom + 22.0, label));
        previous_date = date;
    }
    concat(shapes)
}

fn expected_ranges(points: &[(usize, TrendPoint)], across: Scale, upward: Scale) -> Markup {
    let boxes = points.iter().filter_map(|(index, point)| {
        let range = point.assessment?;
        let [left, right] = [-0.5, 0.5].map(|offset| place(across.at(*index as f64 + offset)));
        let [top, bottom] = [range.high, range.low].map(|value| place(upward.at(value)));
        Some(format!("M{left} {top}H{right}V{bottom}H{left}Z"))
    });
    frame::shape("area s1", &boxes.collect::<String>())
}

/// Draws one run's marker. A regression differs in shape as well as in colour.
fn marker(run: &TrendRun, point: &TrendPoint, unit: &str, (x, y): (f64, f64)) -> Markup {
    let mut title = vec![elided(&run.name, 40), units::with_unit(point.value, unit)];
    title.extend(mark(point).into_iter().chain(run.caveat.map(str::to_string)));

    let class = format!("{} {}", if run.caveat.is_some() { "hollow" } else { "dot" }, class(point));
    let [x, y] = [x, y].map(place);
    let shape = match point.change() {
        Some(TrendChange::Regression) => frame::shape(&class, &format!("M{x} {y}m0-8l8 8-8 8-8-8z")),
        Some(TrendChange::Improvement) => html! { circle class=(class) cx=(x) cy=(y) r="5.5" {} },
        _ => html! { circle class=(class) cx=(x) cy=(y) r="3.4" {} },
    };
    frame::with_tooltip(&title.join(" · "), shape)
}
