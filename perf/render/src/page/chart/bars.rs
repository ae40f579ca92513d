//! Draws one metric as a bar for each variant, with the range of its runs.

use maud::{Markup, html};
use report::compare::overlay::source_id;
use report::compare::stats::BetterDirection;

use super::axis::Scale;
use super::frame::{self, WIDTH};
use super::overlay_chart::{classes, elided};
use crate::compare::series::{MetricSeries, VariantValue};
use crate::page::common::html::place;

/// The edges of the plot area, which leave space for the names and the values.
const LEFT: f64 = 340.0;
const RIGHT: f64 = WIDTH - 130.0;
const TOP: f64 = 30.0;
/// The rows share this height, within the limits of one row.
const HEIGHT: f64 = 380.0;
const ROW_HEIGHTS: (f64, f64) = (18.0, 64.0);
const NAME_MAX: usize = 42;

/// Returns the chart of `series`, whose sources are called `names`.
pub(crate) fn figure(series: &MetricSeries, names: &[&str]) -> Markup {
    let bars: Vec<_> =
        series.values.iter().enumerate().filter_map(|(index, bar)| Some((index, (*bar)?))).collect();
    let ends = bars.iter().map(|(_, bar)| bar.range.map_or(bar.value, |(_, high)| high.max(bar.value)));
    let across = Scale::linear((0.0, ends.fold(1e-9, f64::max)), (LEFT, RIGHT));
    let row = (HEIGHT / bars.len() as f64).clamp(ROW_HEIGHTS.0, ROW_HEIGHTS.1);

    let title = series.axis_title();
    let shapes = html! {
        (frame::text("axis", LEFT, 18.0, &title))
        @for (position, (index, bar)) in bars.iter().enumerate() {
            @let y = TOP + row * (position as f64 + 0.5);
            @let name = format!("{} {}", source_id(*index), elided(names[*index], NAME_MAX));
            g class=(classes(*index)) {
                (frame::label("label end", LEFT - 14.0, y, &name))
                (draw(bar, &series.shown(bar.value), across, y, row))
            }
        }
    };

    html! {
        figure.broad {
            (frame::chart(TOP + row * bars.len() as f64 + 8.0, &title, shapes))
            figcaption {
                @if series.better == BetterDirection::Higher { "Higher" } @else { "Lower" } " is better."
                @if bars.iter().any(|(_, bar)| bar.range.is_some()) {
                    " A bar is the median of the runs, and a line their range."
                }
            }
        }
    }
}

/// Draws a bar, its range and its value, in a row of height `row` whose middle is at `y`.
fn draw(bar: &VariantValue, shown: &str, across: Scale, y: f64, row: f64) -> Markup {
    let end = across.at(bar.value);
    let (low, high) = bar.range.map_or((end, end), |(low, high)| (across.at(low), across.at(high)));

    html! {
        rect.dot.own x=(LEFT) y=(place(y - row * 0.3)) width=(place(end - LEFT)) height=(place(row * 0.6)) {}
        @if bar.range.is_some() {
            path.range d={ "M" (place(low)) " " (place(y)) "m0 -5v10m0 -5H" (place(high)) "m0 -5v10" } {}
        }
        (frame::label("label strong", high.max(end) + 10.0, y, shown))
    }
}
