//! A chart of any figure against the planned rate.

use std::fmt::Write;

use super::axis::{Scale, Tick, linear_ticks, log_range, log_ticks};
use super::frame::{self, Band, LEFT, RIGHT};
use super::html::{escaped, place};
use super::overlay_chart::{classes, elided};
use crate::report::curve::{CurveDocument, CurvePoint, PointLatency, RateStatus, rate_text};
use crate::report::units;

/// The styles of the pages that have these charts.
pub(super) const STYLE: &str = concat!("<style>\n", include_str!("rates.css"), "</style>\n");

/// Explains the markers.
const MARKERS: &str =
    "◉ highest sustainable rate &ensp; ●&nbsp;passed &ensp; ✕&nbsp;failed &ensp; ○&nbsp;not&nbsp;assessed";
/// An axis is logarithmic if its largest value exceeds its smallest by more than this factor.
const LINEAR_SPAN_MAX: f64 = 30.0;
/// The range to which plotted values are clamped, so that the axes stay finite whatever a saved file contains.
const AXIS_RANGE: (f64, f64) = (1e-3, 1e15);
/// The maximum lengths of a name next to the chart and in the legend.
const END_LABEL_MAX: usize = 16;
const NAME_MAX: usize = 45;

/// The metric on the vertical axis.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum RateMetric {
    /// Latency in microseconds.
    Latency(PointLatency),
    /// Throughput in records per second.
    Throughput,
    /// CPU time in seconds per GB.
    Cpu,
}

impl RateMetric {
    fn title(self) -> &'static str {
        match self {
            Self::Latency(PointLatency::Response) => "produce response time",
            Self::Latency(PointLatency::EndToEnd) => "end-to-end latency",
            Self::Throughput => "records/s",
            Self::Cpu => "broker CPU seconds per GB",
        }
    }

    fn unit(self) -> &'static str {
        match self {
            Self::Latency(_) => "us",
            Self::Throughput => "records/s",
            Self::Cpu => "s/GB",
        }
    }

    /// A value in the unit of the axis, which is nanoseconds for latency.
    fn on_axis(self, value: f64) -> f64 {
        let factor = if matches!(self, Self::Latency(_)) { 1e3 } else { 1.0 };
        (value * factor).clamp(AXIS_RANGE.0, AXIS_RANGE.1)
    }
}

/// The line that shows one metric of one sweep against the rate.
pub(super) struct RateLine<'a> {
    /// Selects the colour.
    index: usize,
    name: String,
    points: Vec<(&'a CurvePoint, f64)>,
    highest_sustainable: Option<&'a CurvePoint>,
}

impl<'a> RateLine<'a> {
    /// Creates the line, or returns `None` if the metric was not measured at any rate.
    pub(super) fn new(
        index: usize,
        name: &str,
        sweep: &'a CurveDocument,
        value: impl Fn(&CurvePoint) -> Option<f64>,
    ) -> Option<Self> {
        let planned = sweep.by_rate().into_iter().filter(|(_, point)| point.records_per_s > 0.0);
        let points: Vec<_> = planned.filter_map(|(_, point)| Some((point, value(point)?))).collect();
        let highest_sustainable = sweep.highest_sustainable();
        (!points.is_empty()).then(|| Self {
            index,
            name: elided(name, NAME_MAX),
            points,
            highest_sustainable,
        })
    }
}

pub(super) struct RateChart<'a> {
    pub(super) metric: RateMetric,
    pub(super) lines: Vec<RateLine<'a>>,
    /// Horizontal lines, with their labels.
    pub(super) limits: Vec<(f64, String)>,
    /// The address that a marker links to.
    pub(super) link: &'a dyn Fn(&CurvePoint) -> String,
}

impl RateChart<'_> {
    /// The chart with its legend; empty without lines. `prefix` precedes the title of the vertical axis.
    pub(super) fn figure(&self, prefix: &str) -> String {
        if self.lines.is_empty() {
            return String::new();
        }
        let title = format!("{prefix}{}", self.metric.title());
        let height = if matches!(self.metric, RateMetric::Latency(_)) { 400.0 } else { 300.0 };
        // Draw a taller version for phones, because they scale a chart to a third of its size.
        let (broad, narrow) = (self.svg(&title, height, 1.0), self.svg(&title, 2.0 * height, 2.4));
        let key = |line: &RateLine<'_>| {
            format!(
                r#"<label class="{}"><input type="checkbox"><svg class="swatch" aria-hidden="true"><path class="line own" d="M1 5H27"/></svg>{}</label>"#,
                classes(line.index),
                escaped(&line.name)
            )
        };
        format!(
            "<figure class=\"overlay by-rate\"><div class=\"broad\">{broad}</div><div class=\"narrow\">{narrow}</div>\
             <div class=\"keys\">{}<span>{MARKERS}</span></div></figure>\n",
            self.lines.iter().map(key).collect::<String>()
        )
    }

    fn points(&self) -> impl Iterator<Item = (&CurvePoint, f64)> {
        self.lines.iter().flat_map(|line| line.points.iter().map(|(point, value)| (*point, *value)))
    }

    /// Draws the chart as SVG. `zoom` enlarges the markers.
    fn svg(&self, title: &str, height: f64, zoom: f64) -> String {
        let band = Band { top: 34.0, bottom: height - 56.0 };
        let mut out = String::new();
        frame::open(&mut out, height, &format!("{title} against planned rate"));
        let upward = self.value_axis(&mut out, band, title);
        let across = self.rate_axis(&mut out, band, zoom);
        let position = |(point, value): &(&CurvePoint, f64)| {
            (across.at(point.records_per_s), upward.at(self.metric.on_axis(*value)))
        };
        let mut lines: Vec<_> =
            self.lines.iter().filter_map(|line| Some((line, position(line.points.last()?)))).collect();
        lines.sort_by(|(_, a), (_, b)| a.1.total_cmp(&b.1));
        let labels = frame::spread_labels(
            Band { bottom: band.bottom - 10.0, ..band },
            lines.iter().map(|(_, end)| end.1),
        );
        let labels_fit = labels.first().is_some_and(|y| *y >= band.top / 2.0);
        for ((line, _), label_y) in lines.into_iter().zip(labels) {
            let _ = write!(out, "<g class=\"{}\">", classes(line.index));
            let places: Vec<_> = line.points.iter().map(position).collect();
            let sustained = line.points.iter().rposition(|(point, _)| point.held).unwrap_or(0);
            for (class, part) in [("own", &places[..=sustained]), ("own beyond", &places[sustained..])] {
                if part.len() > 1 {
                    frame::line(&mut out, class, part);
                }
            }
            if labels_fit {
                // Do not connect the label to its line, because that would suggest that the metric stays flat at
                // untested rates.
                let (x, y, name) =
                    (RIGHT + 14.0, place(label_y), escaped(&elided(&line.name, END_LABEL_MAX)));
                let _ = write!(out, r#"<text class="name own" x="{x}" y="{y}" dy=".34em">{name}</text>"#);
            }
            for (&(point, value), &at) in line.points.iter().zip(&places) {
                self.marker(&mut out, line, (point, value), at, band, zoom);
            }
            out += "</g>";
        }
        self.draw_limits(&mut out, band, upward, zoom);
        frame::close(&mut out);
        out
    }

    fn value_axis(&self, out: &mut String, band: Band, title: &str) -> Scale {
        /// The axis extends to at least this multiple of each limit, to leave space for the label above the limit's
        /// line.
        const LIMIT_HEADROOM: f64 = 2.0;
        let limits = self.limits.iter().flat_map(|(limit, _)| [*limit, limit * LIMIT_HEADROOM]);
        let (low, high) = extent(
            self.points().map(|(_, value)| value).chain(limits).map(|value| self.metric.on_axis(value)),
        );
        let is_latency = matches!(self.metric, RateMetric::Latency(_));
        let logarithmic = is_latency || is_wide(low, high);
        let (scale, ticks) = axis((low, high), logarithmic, 5, band.upwards());
        frame::value_axis(
            out,
            band,
            scale,
            &ticks,
            title,
            if is_latency { frame::latency_label } else { number_label },
        );
        scale
    }

    fn rate_axis(&self, out: &mut String, band: Band, zoom: f64) -> Scale {
        let (low, high) =
            extent(self.points().map(|(point, _)| point.records_per_s.clamp(AXIS_RANGE.0, AXIS_RANGE.1)));
        let logarithmic = is_wide(low, high);
        let (scale, ticks) = axis((low, high), logarithmic, if zoom > 1.0 { 6 } else { 10 }, (LEFT, RIGHT));
        for tick in ticks {
            let x = place(scale.at(tick.value));
            let _ = write!(out, r#"<path class="grid" d="M{x} {}V{}"/>"#, band.top, band.bottom);
            if tick.labelled {
                let _ = write!(
                    out,
                    r#"<text class="tick mid" x="{x}" y="{}">{}</text>"#,
                    band.bottom + 19.0,
                    number_label(tick.value)
                );
            }
        }
        let (x, y, note) =
            (f64::midpoint(LEFT, RIGHT), band.bottom + 44.0, if logarithmic { ", logarithmic" } else { "" });
        let _ = write!(out, r#"<text class="axis mid" x="{x}" y="{y}">planned records/s{note}</text>"#);
        scale
    }

    /// Draws a horizontal line for each limit. The labels stay inside the plot area and do not overlap the axis title
    /// or each other.
    fn draw_limits(&self, out: &mut String, band: Band, upward: Scale, zoom: f64) {
        let mut limits: Vec<_> = self
            .limits
            .iter()
            .map(|(limit, label)| (upward.at(self.metric.on_axis(*limit)), label))
            .collect();
        limits.sort_by(|a, b| a.0.total_cmp(&b.0));
        limits.dedup();
        let mut label_y = band.top;
        for (y, label) in limits {
            label_y = (y - 5.0 * zoom).max(label_y + 13.0 * zoom);
            let _ = write!(
                out,
                r#"<path class="limit" d="M{LEFT} {}H{RIGHT}"/><text class="limit-label" x="{}" y="{}">{}</text>"#,
                place(y),
                LEFT + 8.0,
                place(label_y),
                escaped(label)
            );
        }
    }

    fn marker(
        &self,
        out: &mut String,
        line: &RateLine<'_>,
        (point, value): (&CurvePoint, f64),
        (x, y): (f64, f64),
        band: Band,
        zoom: f64,
    ) {
        let is_highest = line.highest_sustainable.is_some_and(|best| std::ptr::eq(best, point));
        let (x, y) = (place(x), place(y));
        if is_highest {
            let _ = write!(out, r#"<path class="drop" d="M{x} {y}V{}"/>"#, band.bottom);
        }
        let shape = match point.status() {
            RateStatus::Passed if is_highest => {
                r#"<circle class="hollow own" r="8"/><circle class="dot own" r="4.5"/>"#
            }
            RateStatus::Passed => r#"<circle class="dot own" r="3.8"/>"#,
            RateStatus::Failed => r#"<path class="cross" d="M-4 -4l8 8m0 -8l-8 8"/>"#,
            RateStatus::NotAssessed => r#"<circle class="hollow own" r="3.8"/>"#,
        };
        // Keyboard navigation skips the markers, because the tables have the same links.
        let _ = write!(
            out,
            r#"<a href="{}" tabindex="-1" transform="translate({x} {y}) scale({zoom})"><title>{} at {} records/s: {} ({})</title><circle class="hit" r="9"/>{shape}</a>"#,
            (self.link)(point),
            escaped(&line.name),
            rate_text(point.records_per_s),
            units::with_unit(value, self.metric.unit()),
            point.status().word()
        );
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

/// A section of a page; empty if `body` is. All arguments are HTML.
pub(super) fn section(title: &str, lead: &str, body: &str) -> String {
    if body.is_empty() {
        return String::new();
    }
    format!("<section>\n<h2>{title}</h2>\n<p class=\"lead\">{lead}</p>\n{body}</section>\n")
}
