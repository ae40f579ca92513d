//! Chart elements that all charts share: the plot area, grid, axis labels and series labels. One unit is one CSS
//! pixel at full page width, and colours come from the style sheet.

use std::fmt::Write;

use super::axis::{Scale, Tick, time_label, time_ticks};
use super::html::{escaped, place};

/// Width of every chart.
pub(super) const WIDTH: f64 = 1_040.0;
/// Left edge of the plot area, leaving space for tick labels.
pub(super) const LEFT: f64 = 62.0;
/// Right edge of the plot area, leaving space for series labels.
pub(super) const RIGHT: f64 = WIDTH - 142.0;
/// Height of a line of label text.
const LABEL_HEIGHT: f64 = 16.0;

/// The vertical extent of a plot area within its chart.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Band {
    /// Upper edge.
    pub(super) top: f64,
    /// Lower edge.
    pub(super) bottom: f64,
}

impl Band {
    /// Returns the coordinate range for a scale whose values increase upwards.
    pub(super) fn upwards(self) -> (f64, f64) {
        (self.bottom, self.top)
    }
}

/// Writes a chart's opening `<svg>` tag. `name` is the label for screen readers.
pub(super) fn open(out: &mut String, height: f64, name: &str) {
    let _ = write!(
        out,
        r#"<svg viewBox="0 0 {WIDTH} {height}" role="img" aria-label="{}" class="plot">"#,
        escaped(name)
    );
}

/// Writes a chart's closing tag.
pub(super) fn close(out: &mut String) {
    out.push_str("</svg>\n");
}

/// Draws horizontal grid lines with their labels, and the axis name above them. `zoom.js` reads the plot area from
/// `data-plot`.
pub(super) fn value_axis(
    out: &mut String,
    band: Band,
    scale: Scale,
    ticks: &[Tick],
    name: &str,
    label: fn(f64) -> String,
) {
    let _ = write!(
        out,
        r#"<text class="axis" data-plot="{LEFT} {RIGHT} {} {}" x="{LEFT}" y="{}">{}</text>"#,
        band.top,
        band.bottom,
        place(band.top - 10.0),
        escaped(name)
    );
    for tick in ticks {
        let y = place(scale.at(tick.value));
        let class = if tick.major { "grid major" } else { "grid" };
        let _ = write!(out, r#"<path class="{class}" d="M{LEFT} {y}H{RIGHT}"/>"#);
        if tick.labelled {
            let _ = write!(
                out,
                r#"<text class="tick end" x="{}" y="{y}" dy=".34em">{}</text>"#,
                LEFT - 8.0,
                escaped(&label(tick.value))
            );
        }
    }
}

/// Draws vertical grid lines for a time axis of `end` seconds, with labels if `labelled` is set.
pub(super) fn time_axis(out: &mut String, band: Band, scale: Scale, end: f64, labelled: bool) {
    let _ = write!(out, r#"<g data-seconds="{end}">"#);
    for second in time_ticks(end) {
        let x = place(scale.at(second));
        let _ = write!(out, r#"<path class="grid" d="M{x} {}V{}"/>"#, place(band.top), place(band.bottom));
        if labelled {
            let _ = write!(
                out,
                r#"<text class="tick mid" x="{x}" y="{}">{}</text>"#,
                place(band.bottom + 19.0),
                time_label(second, end)
            );
        }
    }
    out.push_str("</g>");
}

/// A label at the end of a series' line.
#[derive(Debug, Clone)]
pub(super) struct EndLabel {
    /// The series' CSS class, which sets its colour.
    pub(super) class: &'static str,
    /// The label's text.
    pub(super) text: String,
    /// The y coordinate of the line's end.
    pub(super) y: f64,
}

/// Moves ascending label positions apart so that the labels do not overlap.
pub(super) fn spread_labels(band: Band, wanted: impl Iterator<Item = f64>) -> Vec<f64> {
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
pub(super) fn end_labels(out: &mut String, band: Band, mut labels: Vec<EndLabel>) {
    labels.sort_by(|a, b| a.y.total_cmp(&b.y));
    for (label, y) in labels.iter().zip(spread_labels(band, labels.iter().map(|label| label.y))) {
        let _ = write!(
            out,
            r#"<text class="name {}" x="{}" y="{}" dy=".34em">{}</text>"#,
            label.class,
            RIGHT + 10.0,
            place(y),
            escaped(&label.text)
        );
    }
    // Small charts have no space at the side, so they show all labels in one line above the plot.
    let words: String = labels
        .iter()
        .map(|label| format!(r#"<tspan class="{}" dx="14">{}</tspan>"#, label.class, escaped(&label.text)))
        .collect();
    let _ =
        write!(out, r#"<text class="legend end" x="{RIGHT}" y="{}">{words}</text>"#, place(band.top - 10.0));
}

/// Draws a line. A single point is drawn as a dot, so that a short run does not give an empty chart.
pub(super) fn line(out: &mut String, class: &str, points: &[(f64, f64)]) {
    match points {
        [] => {}
        [(x, y)] => dot(out, class, *x, *y, 3.0),
        _ => {
            let _ = write!(out, r#"<path class="line {class}" d="{}"/>"#, super::html::path(points));
        }
    }
}

/// Draws a filled dot.
pub(super) fn dot(out: &mut String, class: &str, x: f64, y: f64, radius: f64) {
    let _ = write!(out, r#"<circle class="dot {class}" cx="{}" cy="{}" r="{radius}"/>"#, place(x), place(y));
}

/// Draws a hollow dot, which marks a percentile with too few samples.
pub(super) fn hollow(out: &mut String, class: &str, x: f64, y: f64) {
    let _ = write!(out, r#"<circle class="hollow {class}" cx="{}" cy="{}" r="2.8"/>"#, place(x), place(y));
}

/// Formats a latency tick label, such as `100 µs` or `1 ms`.
pub(super) fn latency_label(ns: f64) -> String {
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
