//! One metric over successive runs. Runs are evenly spaced, so that a burst of runs stays legible.

use std::ops::Range;

use maud::{Markup, html};
use report::compare::trend::detector::{TrendPoint, TrendStatus};
use report::compare::trend::series::{TrendMetric, TrendRun};
use text::{calendar, units};

use super::axis::{Scale, linear_ticks};
use super::frame::{self, Band, LEFT, RIGHT};
use super::overlay_chart::elided;
use crate::compare::trend::{mark, shown};
use crate::page::common::html::{concat, place};

/// The maximum number of runs to draw. More points would overlap.
pub(crate) const RUNS_DRAWN_MAX: usize = 120;
const HEIGHT: f64 = 250.0;
const BAND: Band = Band { top: 34.0, bottom: 214.0 };
/// The maximum number of labels on the run axis, and their length. As many fit on a phone.
const LABELS_MAX: usize = 5;
const LABEL_CHARS_MAX: usize = 10;

/// The style class of a point.
pub(crate) fn class(point: &TrendPoint) -> &'static str {
    match point.status {
        TrendStatus::Regression => "bad",
        TrendStatus::Improvement => "good",
        _ => "s1",
    }
}

/// Draws one metric over the most recent runs. The markup is empty if none of them has the metric.
pub(crate) fn chart(runs: &[TrendRun], metric: &TrendMetric) -> Markup {
    let drawn = runs.len().saturating_sub(RUNS_DRAWN_MAX)..runs.len();
    let points: Vec<_> =
        drawn.clone().filter_map(|index| Some((index, metric.points[index].value?))).collect();
    let Some(&(last_index, last_value)) = points.last() else { return Markup::default() };

    let limits = drawn.clone().filter_map(|index| Some(metric.points[index].baseline?.limit));
    let largest = points.iter().map(|(_, value)| *value).chain(limits).fold(0.0, f64::max);
    let (divisor, unit) = match metric.unit.as_str() {
        "us" => (1e3, "ms"),
        "bytes" => (f64::from(1 << 20), "MiB"),
        unit => (1.0, unit),
    };
    let (top, ticks) = linear_ticks(largest / divisor * 1.1, 4);
    let across = Scale::linear((drawn.start as f64 - 0.5, drawn.end as f64 - 0.5), (LEFT, RIGHT));
    let upward = Scale::linear((0.0, top * divisor), BAND.upwards());
    let in_unit = Scale::linear((0.0, top), BAND.upwards());

    let title = if unit.is_empty() { metric.label.clone() } else { format!("{}, {unit}", metric.label) };
    let line: Vec<_> =
        points.iter().map(|(index, value)| (across.at(*index as f64), upward.at(*value))).collect();
    let text = shown(metric, Some(last_value));
    let label = frame::EndLabel { class: class(&metric.points[last_index]), text, y: upward.at(last_value) };

    let shapes = html! {
        (frame::value_axis(BAND, in_unit, &ticks, &title, units::significant_trimmed))
        (run_axis(runs, drawn.clone(), across))
        (baselines(metric, drawn, across, upward))
        (frame::line("s1 thin", &line))
        @for ((index, _), at) in points.iter().zip(line) {
            (marker(&runs[*index], metric, &metric.points[*index], at))
        }
        (frame::end_labels(BAND, vec![label]))
    };
    html! { figure.trend { (frame::chart(HEIGHT, &format!("{} by run", metric.label), shapes)) } }
}

/// Labels some runs with their commit, or else with their date. The latest run is always among them.
fn run_axis(runs: &[TrendRun], drawn: Range<usize>, across: Scale) -> Markup {
    let mut labelled: Vec<usize> = drawn.clone().rev().step_by(drawn.len().div_ceil(LABELS_MAX)).collect();
    labelled.reverse();

    let mut shapes = Vec::new();
    let mut previous_date = String::new();
    for index in labelled {
        let run = &runs[index];
        let [date, time] = calendar::date_and_time(run.started_unix_ms);
        let label = if run.has_commit() {
            elided(&run.name, LABEL_CHARS_MAX)
        } else if date == previous_date {
            time
        } else {
            date.clone()
        };
        let x = across.at(index as f64);

        shapes.push(frame::vertical("grid", x, BAND));
        shapes.push(frame::text("tick mid", x, BAND.bottom + 22.0, &label));
        previous_date = date;
    }
    concat(shapes)
}

/// Shades the spread of each run's baseline, and draws its threshold.
fn baselines(metric: &TrendMetric, drawn: Range<usize>, across: Scale, upward: Scale) -> Markup {
    let mut spread = String::new();
    let mut threshold = String::new();
    for index in drawn {
        let Some(baseline) = metric.points[index].baseline else { continue };
        let [left, right] = [-0.5, 0.5].map(|offset| place(across.at(index as f64 + offset)));
        let [top, bottom, limit] =
            [baseline.high, baseline.low, baseline.limit].map(|value| place(upward.at(value)));

        spread += &format!("M{left} {top}H{right}V{bottom}H{left}Z");
        let command = if threshold.is_empty() { 'M' } else { 'L' };
        threshold += &format!("{command}{left} {limit}H{right}");
    }
    html! { (frame::shape("area s1", &spread)) (frame::shape("limit", &threshold)) }
}

/// Draws one run's marker. A regression differs in shape as well as in colour.
fn marker(run: &TrendRun, metric: &TrendMetric, point: &TrendPoint, (x, y): (f64, f64)) -> Markup {
    let mut title = vec![elided(&run.name, 40), shown(metric, point.value)];
    title.extend(mark(point).into_iter().chain(run.caveat.map(str::to_string)));

    let class = format!("{} {}", if run.caveat.is_some() { "hollow" } else { "dot" }, class(point));
    let [x, y] = [x, y].map(place);
    let shape = match point.status {
        TrendStatus::Regression => frame::shape(&class, &format!("M{x} {y}m0-8l8 8-8 8-8-8z")),
        TrendStatus::Improvement => html! { circle class=(class) cx=(x) cy=(y) r="5.5" {} },
        _ => html! { circle class=(class) cx=(x) cy=(y) r="3.4" {} },
    };
    frame::with_tooltip(&title.join(" · "), shape)
}
