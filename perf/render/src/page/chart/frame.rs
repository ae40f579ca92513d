//! Chart elements that all charts share: the plot area, grid, axis labels and series labels. One unit is one CSS
//! pixel at full page width, and colours come from the style sheet.

use maud::{Markup, html};

use super::axis::{Scale, Tick, time_label, time_ticks};
use crate::page::common::html::{path, place};

/// Width of every chart.
pub(crate) const WIDTH: f64 = 1_040.0;
/// Left edge of the plot area, leaving space for tick labels.
pub(crate) const LEFT: f64 = 62.0;
/// Right edge of the plot area, leaving space for series labels.
pub(crate) const RIGHT: f64 = WIDTH - 142.0;
/// Height of a line of label text.
const LABEL_HEIGHT: f64 = 16.0;

/// The vertical extent of a plot area within its chart.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Band {
    /// Upper edge.
    pub(crate) top: f64,
    /// Lower edge.
    pub(crate) bottom: f64,
}

impl Band {
    /// Returns the coordinate range for a scale whose values increase upwards.
    pub(crate) fn upwards(self) -> (f64, f64) {
        (self.bottom, self.top)
    }
}

/// Wraps `shapes` in an `<svg>` element. `name` is the label for screen readers.
pub(crate) fn chart(height: f64, name: &str, shapes: Markup) -> Markup {
    html! {
        svg viewBox={ "0 0 " (WIDTH) " " (height) } role="img" aria-label=(name) class="plot" { (shapes) }
    }
}

/// Draws the path that `data` describes.
pub(crate) fn shape(class: &str, data: &str) -> Markup {
    html! { path class=(class) d=(data) {} }
}

/// Draws a vertical line through the plot area.
pub(crate) fn vertical(class: &str, x: f64, band: Band) -> Markup {
    shape(class, &format!("M{} {}V{}", place(x), place(band.top), place(band.bottom)))
}

/// Draws a horizontal line through the plot area.
pub(crate) fn horizontal(class: &str, y: f64) -> Markup {
    shape(class, &format!("M{LEFT} {}H{RIGHT}", place(y)))
}

/// Shades the area within `outline`.
pub(crate) fn area(class: &str, outline: &[(f64, f64)]) -> Markup {
    html! { path.area.(class) d={ (path(outline)) "Z" } {} }
}

/// Draws text whose baseline is at `y`.
pub(crate) fn text(class: &str, x: f64, y: f64, text: &str) -> Markup {
    html! { text class=(class) x=(place(x)) y=(place(y)) { (text) } }
}

/// Draws text whose middle is at `y`.
pub(crate) fn label(class: &str, x: f64, y: f64, text: &str) -> Markup {
    html! { text class=(class) x=(place(x)) y=(place(y)) dy=".34em" { (text) } }
}

/// Shows `title` while the pointer is over `shape`.
pub(crate) fn with_tooltip(title: &str, shape: Markup) -> Markup {
    html! { g { title { (title) } (shape) } }
}

/// Draws the label of a vertical grid line below the plot area.
pub(crate) fn tick_below(x: f64, band: Band, label: &str) -> Markup {
    text("tick mid", x, band.bottom + 19.0, label)
}

fn grid_class(tick: &Tick) -> &'static str {
    if tick.major { "grid major" } else { "grid" }
}

/// Draws horizontal grid lines with their labels, and the axis name above them. `zoom.js` reads the plot area from
/// `data-plot`.
pub(crate) fn value_axis(
    band: Band,
    scale: Scale,
    ticks: &[Tick],
    name: &str,
    format: fn(f64) -> String,
) -> Markup {
    let plot = format!("{LEFT} {RIGHT} {} {}", band.top, band.bottom);
    html! {
        text.axis data-plot=(plot) x=(LEFT) y=(place(band.top - 10.0)) { (name) }
        @for tick in ticks {
            @let y = scale.at(tick.value);
            (horizontal(grid_class(tick), y))
            @if tick.labelled { (label("tick end", LEFT - 8.0, y, &format(tick.value))) }
        }
    }
}

/// Draws the vertical grid lines and labels of a horizontal latency axis.
pub(crate) fn latency_axis(band: Band, scale: Scale, ticks: &[Tick]) -> Markup {
    html! {
        @for tick in ticks {
            @let x = scale.at(tick.value);
            (vertical(grid_class(tick), x, band))
            @if tick.labelled { (tick_below(x, band, &latency_label(tick.value))) }
        }
    }
}

/// Draws the vertical grid lines and labels of a time axis of `end` seconds.
pub(crate) fn time_axis(band: Band, scale: Scale, end: f64) -> Markup {
    html! {
        g data-seconds=(end) {
            @for second in time_ticks(end) {
                (vertical("grid", scale.at(second), band))
                (tick_below(scale.at(second), band, &time_label(second, end)))
            }
        }
    }
}

/// A label at the end of a series' line.
#[derive(Debug, Clone)]
pub(crate) struct EndLabel {
    /// The series' CSS class, which sets its colour.
    pub(crate) class: &'static str,
    /// The label's text.
    pub(crate) text: String,
    /// The y coordinate of the line's end.
    pub(crate) y: f64,
}

/// Moves ascending label positions apart so that the labels do not overlap.
pub(crate) fn spread_labels(band: Band, wanted: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut positions: Vec<f64> = wanted.collect();
    let mut lowest_free = band.top;
    for y in &mut positions {
        *y = y.max(lowest_free);
        lowest_free = *y + LABEL_HEIGHT;
    }
    let mut highest_free = band.bottom + LABEL_HEIGHT / 2.0;
    for y in positions.iter_mut().rev() {
        *y = y.min(highest_free);
        highest_free = *y - LABEL_HEIGHT;
    }
    positions
}

/// Draws labels at the right edge, spreading them out so that they do not overlap.
pub(crate) fn end_labels(band: Band, mut labels: Vec<EndLabel>) -> Markup {
    labels.sort_by(|a, b| a.y.total_cmp(&b.y));
    let positions = spread_labels(band, labels.iter().map(|end| end.y));

    html! {
        @for (end, y) in labels.iter().zip(positions) {
            (label(&format!("name {}", end.class), RIGHT + 10.0, y, &end.text))
        }
        // Small charts have no space at the side, so they show all labels in one line above the plot.
        text.legend.end x=(RIGHT) y=(place(band.top - 10.0)) {
            @for end in &labels { tspan class=(end.class) dx="14" { (end.text) } }
        }
    }
}

/// Draws a line. A single point is drawn as a dot, so that a short run does not give an empty chart.
pub(crate) fn line(class: &str, points: &[(f64, f64)]) -> Markup {
    match points {
        [] => Markup::default(),
        [(x, y)] => dot(class, *x, *y, 3.0),
        _ => html! { path.line.(class) d=(path(points)) {} },
    }
}

/// Draws a filled dot.
pub(crate) fn dot(class: &str, x: f64, y: f64, radius: f64) -> Markup {
    html! { circle.dot.(class) cx=(place(x)) cy=(place(y)) r=(radius) {} }
}

/// Draws a hollow dot, which marks a percentile with too few samples.
pub(crate) fn hollow(class: &str, x: f64, y: f64) -> Markup {
    html! { circle.hollow.(class) cx=(place(x)) cy=(place(y)) r="2.8" {} }
}

/// Formats a latency tick label, such as `100 µs` or `1 ms`.
pub(crate) fn latency_label(ns: f64) -> String {
    let (scaled, unit) = if ns < 1e3 {
        (ns, "ns")
    } else if ns < 1e6 {
        (ns / 1e3, "µs")
    } else if ns < 1e9 {
        (ns / 1e6, "ms")
    } else {
        (ns / 1e9, "s")
    };
    format!("{scaled} {unit}")
}
