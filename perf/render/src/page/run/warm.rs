//! Renders the warm-up that preceded the measurement.

use maud::{Markup, html};
use report::RunReport;
use report::run::data::{WarmEnd, WarmUpFacts};
use text::units;

use crate::page::chart::axis::{Scale, linear_ticks};
use crate::page::chart::frame::{self, Band, EndLabel, LEFT, RIGHT};
use crate::page::common::html::concat;

const HEIGHT: f64 = 220.0;
const BAND: Band = Band { top: 34.0, bottom: 180.0 };
/// Maximum number of warm-ups per chart.
const DRAWN_MAX: usize = 60;

/// One warm-up's line in a chart.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WarmUp<'a> {
    /// The CSS class.
    pub(crate) class: &'static str,
    /// The label at the end of the line, or `None` for an unlabelled line among many.
    pub(crate) name: Option<&'a str>,
    /// The warm-up windows to draw.
    pub(crate) facts: &'a WarmUpFacts,
}

/// Renders a run's warm-up section. Empty unless the warm-up was adaptive.
pub(crate) fn warm_up(document: &RunReport) -> Markup {
    let Some(facts) = document.warm_up.as_ref().filter(|facts| !facts.windows.is_empty()) else {
        return Markup::default();
    };

    let unstable =
        |limit: &str| html! { strong { "It reached its " (limit) } " before the results were stable." };
    html! {
        section {
            h2 { "Warm-up" }
            p.lead {
                "The warm-up is excluded from the results. "
                @match facts.end {
                    WarmEnd::Agreed if facts.windows.len() == 1 && facts.before.is_some() => {
                        "It ended when its first window matched the previous run of this load on this broker."
                    }
                    WarmEnd::Agreed => { "It ended when two consecutive windows gave similar results." }
                    WarmEnd::Time => { (unstable("time limit")) }
                    WarmEnd::Bytes => { (unstable("byte limit")) }
                    WarmEnd::Stopped => { "It was interrupted." }
                }
                @if facts.untouched > 0 {
                    " " (units::grouped(facts.untouched)) " partitions had received no record by then."
                }
            }
            figure { (windows(&[WarmUp { class: "s1", name: Some("acknowledged"), facts }])) }
        }
    }
}

/// Draws the throughput of each warm-up window.
pub(crate) fn windows(warm_ups: &[WarmUp<'_>]) -> Markup {
    let windows = || warm_ups.iter().flat_map(|warm_up| &warm_up.facts.windows);
    let end = windows().map(|window| window.start_s + window.length_s).fold(0.0, f64::max);
    let largest = windows().map(|window| window.mb_per_s).fold(0.0, f64::max);
    if end <= 0.0 {
        return Markup::default();
    }
    let (top, ticks) = linear_ticks(largest * 1.02, 4);
    let upward = Scale::linear((0.0, top), BAND.upwards());
    let across = Scale::linear((0.0, end), (LEFT, RIGHT));

    let mut shapes = vec![
        frame::value_axis(BAND, upward, &ticks, "MB/s while warming up", units::significant_trimmed),
        frame::time_axis(BAND, across, end),
    ];
    let mut labels: Vec<EndLabel> = Vec::new();
    for warm_up in warm_ups.iter().take(DRAWN_MAX) {
        let points: Vec<(f64, f64)> = warm_up
            .facts
            .windows
            .iter()
            .map(|window| (across.at(window.start_s + window.length_s / 2.0), upward.at(window.mb_per_s)))
            .collect();
        shapes.push(frame::line(&format!("{} thin", warm_up.class), &points));
        for (point, window) in points.iter().zip(&warm_up.facts.windows) {
            let title = format!("{} MB/s", units::significant(window.mb_per_s));
            shapes.push(frame::with_tooltip(&title, frame::dot(warm_up.class, point.0, point.1, 2.6)));
        }
        if let (Some(name), Some((_, y))) = (warm_up.name, points.last()) {
            labels.push(EndLabel { class: warm_up.class, text: name.to_string(), y: *y });
        }
    }
    shapes.push(frame::end_labels(BAND, labels));
    frame::chart(HEIGHT, "Throughput while warming up", concat(shapes))
}
