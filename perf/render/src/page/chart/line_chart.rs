//! A chart of any figure against the planned rate, or against the values of a parameter.

use maud::{Markup, html};
use report::curve::RateStatus;
use text::units;

use super::axis::{Scale, Tick, linear_ticks, log_range, log_ticks};
use super::frame::{self, Band, LEFT, RIGHT};
use super::overlay_chart::{classes, elided, swatch};
use crate::page::common::html::{concat, place};

/// An axis is logarithmic if its largest value exceeds its smallest by more than this factor.
const LINEAR_SPAN_MAX: f64 = 30.0;
/// The range to which plotted values are clamped, so that the axes stay finite whatever a saved file contains.
const AXIS_RANGE: (f64, f64) = (1e-3, 1e15);
/// The maximum lengths of a name next to the chart and in the legend.
const END_LABEL_MAX: usize = 16;
const NAME_MAX: usize = 60;

pub(crate) struct HorizontalAxis<'a> {
    pub(crate) title: &'a str,
    /// The position and label of each value, in ascending order. If it is empty, round numbers are labelled.
    pub(crate) values: Vec<(f64, &'a str)>,
}

impl<'a> HorizontalAxis<'a> {
    /// Places numbers to scale, and names at equal distances in their given order.
    pub(crate) fn of_values(title: &'a str, labels: &[&'a str]) -> Self {
        let number = |label: &&str| label.parse::<f64>().ok().filter(|x| (0.0..=AXIS_RANGE.1).contains(x));
        let numbers: Option<Vec<f64>> = labels.iter().map(number).collect();
        let positions = numbers.unwrap_or_else(|| (0..labels.len()).map(|index| index as f64).collect());

        let mut values: Vec<_> = positions.into_iter().zip(labels.iter().copied()).collect();
        values.sort_by(|a, b| a.0.total_cmp(&b.0));
        Self { title, values }
    }

    /// A plain point at one of the axis's labels.
    pub(crate) fn point(&self, label: &str, value: f64) -> ChartPoint {
        let x = self.values.iter().find(|known| known.1 == label).map_or(0.0, |known| known.0);
        let label = elided(&format!("{} {label}", self.title), NAME_MAX);
        ChartPoint {
            x,
            label,
            value,
            range: None,
            status: RateStatus::Passed,
            note: None,
            link: None,
            is_highest: false,
        }
    }
}

pub(crate) struct ChartPoint {
    pub(crate) x: f64,
    /// `x` in words.
    pub(crate) label: String,
    pub(crate) value: f64,
    /// The lowest and highest value of single runs.
    pub(crate) range: Option<(f64, f64)>,
    /// Selects the marker: a dot, a cross or a ring.
    pub(crate) status: RateStatus,
    pub(crate) note: Option<&'static str>,
    pub(crate) link: Option<String>,
    /// Whether this is the highest sustainable rate.
    pub(crate) is_highest: bool,
}

pub(crate) struct ChartLine {
    /// Selects the colour and dash pattern.
    index: usize,
    name: String,
    points: Vec<ChartPoint>,
}

impl ChartLine {
    pub(crate) fn new(index: usize, name: &str, mut points: Vec<ChartPoint>) -> Self {
        points.sort_by(|a, b| a.x.total_cmp(&b.x));
        Self { index, name: elided(name, NAME_MAX), points }
    }
}

pub(crate) struct LineChart<'a> {
    /// The title of the vertical axis.
    pub(crate) title: &'a str,
    pub(crate) unit: &'a str,
    pub(crate) axis: &'a HorizontalAxis<'a>,
    pub(crate) lines: Vec<ChartLine>,
    /// Horizontal lines, with their labels.
    pub(crate) limits: Vec<(f64, String)>,
}

impl LineChart<'_> {
    /// The chart with its legend; empty without points. `markers` explains the markers.
    pub(crate) fn figure(mut self, height: f64, markers: &str) -> Markup {
        self.lines.retain(|line| !line.points.is_empty());
        if self.lines.is_empty() {
            return Markup::default();
        }

        html! {
            figure.overlay.by-rate {
                div.broad { (self.svg(height, 1.0)) }
                // Draw a taller version for phones, because they scale a chart to a third of its size.
                div.narrow { (self.svg(2.0 * height, 2.4)) }
                div.keys {
                    @for line in &self.lines {
                        label class=(classes(line.index)) { input type="checkbox"; (swatch()) (line.name) }
                    }
                    span { (markers) }
                }
            }
        }
    }

    fn points(&self) -> impl Iterator<Item = &ChartPoint> {
        self.lines.iter().flat_map(|line| &line.points)
    }

    fn is_latency(&self) -> bool {
        matches!(self.unit, "us" | "µs")
    }

    /// A value in the unit of the axis, which is nanoseconds for latency.
    fn on_axis(&self, value: f64) -> f64 {
        (value * if self.is_latency() { 1e3 } else { 1.0 }).clamp(AXIS_RANGE.0, AXIS_RANGE.1)
    }

    /// Draws the chart as SVG. `zoom` enlarges the markers.
    fn svg(&self, height: f64, zoom: f64) -> Markup {
        let band = Band { top: 34.0, bottom: height - 56.0 };
        let (upward, value_axis) = self.value_axis(band);
        let (across, horizontal_axis) = self.horizontal_axis(band, zoom);
        let position = |point: &ChartPoint| (across.at(point.x), upward.at(self.on_axis(point.value)));

        let mut lines: Vec<_> =
            self.lines.iter().filter_map(|line| Some((line, position(line.points.last()?)))).collect();
        lines.sort_by(|(_, a), (_, b)| a.1.total_cmp(&b.1));
        let labels = frame::spread_labels(
            Band { bottom: band.bottom - 10.0, ..band },
            lines.iter().map(|(_, end)| end.1),
        );
        // Long names are left to the legend, because they are unreadable when shortened.
        let labels_fit = labels.first().is_some_and(|y| *y >= band.top / 2.0)
            && self.lines.iter().all(|line| line.name.chars().count() <= END_LABEL_MAX);

        let shapes = html! {
            (value_axis)
            (horizontal_axis)
            @for ((line, _), label_y) in lines.into_iter().zip(labels) {
                @let places = line.points.iter().map(position).collect::<Vec<_>>();
                g class=(classes(line.index)) {
                    (self.connect(line, &places))
                    // Do not connect the label to its line, because that would suggest that the metric stays flat at
                    // untested rates.
                    @if labels_fit { (frame::label("name own", RIGHT + 14.0, label_y, &line.name)) }
                    @for (point, &at) in line.points.iter().zip(&places) {
                        (self.range(point, at.0, upward))
                        (self.marker(line, point, at, band, zoom))
                    }
                }
            }
            (self.draw_limits(band, upward, zoom))
        };
        frame::chart(height, &format!("{} against {}", self.title, self.axis.title), shapes)
    }

    /// Connects the points of `line`, which are at `places`.
    fn connect(&self, line: &ChartLine, places: &[(f64, f64)]) -> Markup {
        // Only a rate can lie beyond the sustainable ones.
        let is_solid =
            |point: &ChartPoint| point.status == RateStatus::Passed || !self.axis.values.is_empty();
        let sustained = line.points.iter().rposition(is_solid).unwrap_or(0);

        html! {
            @for (class, part) in [("own", &places[..=sustained]), ("own beyond", &places[sustained..])] {
                @if part.len() > 1 { (frame::line(class, part)) }
            }
        }
    }

    fn range(&self, point: &ChartPoint, x: f64, upward: Scale) -> Markup {
        let Some((low, high)) = point.range else { return Markup::default() };
        let [low, high] = [low, high].map(|end| place(upward.at(self.on_axis(end))));
        frame::shape("range own", &format!("M{} {low}m-4 0h8m-4 0V{high}m-4 0h8", place(x)))
    }

    fn value_axis(&self, band: Band) -> (Scale, Markup) {
        /// The axis extends to at least this multiple of each limit, to leave space for the label above the limit's
        /// line.
        const LIMIT_HEADROOM: f64 = 2.0;
        let limits = self.limits.iter().flat_map(|(limit, _)| [*limit, limit * LIMIT_HEADROOM]);
        let ends = self.points().filter_map(|point| point.range).flat_map(<[f64; 2]>::from);
        let (low, high) = extent(
            self.points().map(|point| point.value).chain(ends).chain(limits).map(|value| self.on_axis(value)),
        );
        let is_latency = self.is_latency();
        let logarithmic = is_latency || is_wide(low, high);
        let (scale, ticks) = axis((low, high), logarithmic, 4, band.upwards());

        let format = if is_latency { frame::latency_label } else { number_label };
        (scale, frame::value_axis(band, scale, &ticks, self.title, format))
    }

    fn horizontal_axis(&self, band: Band, zoom: f64) -> (Scale, Markup) {
        let values = &self.axis.values;
        let positions = self.points().map(|point| point.x).chain(values.iter().map(|value| value.0));
        let (low, high) = extent(positions.map(|x| x.clamp(AXIS_RANGE.0, AXIS_RANGE.1)));
        let logarithmic = is_wide(low, high);

        let (scale, labels): (Scale, Vec<(f64, String)>) = if values.is_empty() {
            let (scale, ticks) =
                axis((low, high), logarithmic, if zoom > 1.0 { 6 } else { 10 }, (LEFT, RIGHT));
            (
                scale,
                ticks
                    .iter()
                    .filter(|tick| tick.labelled)
                    .map(|tick| (tick.value, number_label(tick.value)))
                    .collect(),
            )
        } else {
            // The margins keep the outer labels inside the chart.
            let (range, places) = ((low, high.max(low * 1.001)), (LEFT + 50.0 * zoom, RIGHT - 50.0 * zoom));
            let scale =
                if logarithmic { Scale::logarithmic(range, places) } else { Scale::linear(range, places) };
            (scale, values.iter().map(|&(x, label)| (x, elided(label, END_LABEL_MAX))).collect())
        };

        let mut shapes = Vec::new();
        let mut free_from = 0.0;
        for (value, label) in labels {
            let x = scale.at(value);
            let half_width = 3.6 * zoom * label.chars().count() as f64;
            shapes.push(frame::vertical("grid", x, band));
            if x - half_width >= free_from {
                shapes.push(frame::tick_below(x, band, &label));
                free_from = x + half_width;
            }
        }

        let title = elided(self.axis.title, NAME_MAX) + if logarithmic { ", logarithmic" } else { "" };
        shapes.push(frame::text("axis mid", f64::midpoint(LEFT, RIGHT), band.bottom + 44.0, &title));
        (scale, concat(shapes))
    }

    /// Draws a horizontal line for each limit. The labels stay inside the plot area and do not overlap the axis title
    /// or each other.
    fn draw_limits(&self, band: Band, upward: Scale, zoom: f64) -> Markup {
        let mut limits: Vec<_> =
            self.limits.iter().map(|(limit, label)| (upward.at(self.on_axis(*limit)), label)).collect();
        limits.sort_by(|a, b| a.0.total_cmp(&b.0));
        limits.dedup();

        let mut label_y = band.top;
        concat(limits.into_iter().map(|(y, label)| {
            label_y = (y - 5.0 * zoom).max(label_y + 13.0 * zoom);
            html! { (frame::horizontal("limit", y)) (frame::text("limit-label", LEFT + 8.0, label_y, label)) }
        }))
    }

    fn marker(
        &self,
        line: &ChartLine,
        point: &ChartPoint,
        (x, y): (f64, f64),
        band: Band,
        zoom: f64,
    ) -> Markup {
        let marker = html! {
            g transform=(format!("translate({} {}) scale({zoom})", place(x), place(y))) {
                title {
                    (line.name) " at " (point.label) ": " (units::with_unit(point.value, self.unit))
                    @if let Some(note) = point.note { " (" (note) ")" }
                }
                circle.hit r="9" {}
                @match point.status {
                    RateStatus::Passed if point.is_highest => {
                        circle.hollow.own r="8" {} circle.dot.own r="4.5" {}
                    }
                    RateStatus::Passed => { circle.dot.own r="3.8" {} }
                    RateStatus::Failed => { path.cross d="M-4 -4l8 8m0 -8l-8 8" {} }
                    RateStatus::NotAssessed => { circle.hollow.own r="3.8" {} }
                }
            }
        };

        html! {
            @if point.is_highest { (frame::vertical("drop", x, Band { top: y, ..band })) }
            // Keyboard navigation skips the markers, because the tables have the same links.
            @if let Some(link) = &point.link { a href=(link) tabindex="-1" { (marker) } } @else { (marker) }
        }
    }
}

fn extent(values: impl Iterator<Item = f64>) -> (f64, f64) {
    values.fold((f64::MAX, 0.0), |(low, high), value| (low.min(value), high.max(value)))
}

/// Whether values need a logarithmic axis, which cannot start below 1.
fn is_wide(low: f64, high: f64) -> bool {
    low >= 1.0 && high / low > LINEAR_SPAN_MAX
}

fn axis((low, high): (f64, f64), logarithmic: bool, steps: u32, places: (f64, f64)) -> (Scale, Vec<Tick>) {
    if logarithmic {
        let range = log_range(low, high);
        return (Scale::logarithmic(range, places), log_ticks(range, 3.4));
    }
    let (top, ticks) = linear_ticks(high, steps);
    (Scale::linear((0.0, top), places), ticks)
}

/// Formats a number compactly, such as `500`, `2.5k` or `1M`.
fn number_label(value: f64) -> String {
    let (unit, suffix) =
        [(1e6, "M"), (1e3, "k")].into_iter().find(|(unit, _)| value >= *unit).unwrap_or((1.0, ""));
    format!("{}{suffix}", units::significant_trimmed(value / unit))
}
