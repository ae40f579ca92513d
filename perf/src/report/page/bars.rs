//! Draws one metric as a bar for each variant, with the range of its runs.

use std::fmt::Write;

use super::axis::Scale;
use super::frame::{self, WIDTH};
use super::html::{escaped, place};
use super::overlay_chart::{classes, elided};
use super::series::MetricSeries;
use crate::compare::overlay::source_id;
use crate::compare::stats::BetterDirection;

/// The edges of the plot area, which leave space for the names and the values.
const LEFT: f64 = 340.0;
const RIGHT: f64 = WIDTH - 130.0;
const TOP: f64 = 30.0;
/// The rows share this height, within the limits of one row.
const HEIGHT: f64 = 380.0;
const ROW_HEIGHTS: (f64, f64) = (18.0, 64.0);
const NAME_MAX: usize = 42;

/// Returns the chart of `series`, whose sources are called `names`.
pub(super) fn figure(series: &MetricSeries, names: &[&str]) -> String {
    let bars: Vec<_> =
        series.values.iter().enumerate().filter_map(|(index, bar)| Some((index, (*bar)?))).collect();
    let ends = bars.iter().map(|(_, bar)| bar.range.map_or(bar.value, |(_, high)| high.max(bar.value)));
    let across = Scale::linear((0.0, ends.fold(1e-9, f64::max)), (LEFT, RIGHT));
    let row = (HEIGHT / bars.len() as f64).clamp(ROW_HEIGHTS.0, ROW_HEIGHTS.1);

    let (mut svg, title) = (String::new(), series.axis_title());
    frame::open(&mut svg, TOP + row * bars.len() as f64 + 8.0, &title);
    let _ = write!(svg, r#"<text class="axis" x="{LEFT}" y="18">{}</text>"#, escaped(&title));

    for (position, (index, bar)) in bars.iter().enumerate() {
        let middle = TOP + row * (position as f64 + 0.5);
        let (y, end) = (place(middle), across.at(bar.value));
        let _ = write!(
            svg,
            r#"<g class="{}"><text class="label end" x="{}" y="{y}" dy=".34em">{}</text><rect class="dot own" x="{LEFT}" y="{}" width="{}" height="{}"/>"#,
            classes(*index),
            LEFT - 14.0,
            escaped(&format!("{} {}", source_id(*index), elided(names[*index], NAME_MAX))),
            place(middle - row * 0.3),
            place(end - LEFT),
            place(row * 0.6)
        );

        let (low, high) = bar.range.map_or((end, end), |(low, high)| (across.at(low), across.at(high)));
        if bar.range.is_some() {
            let _ = write!(
                svg,
                r#"<path class="range" d="M{} {y}m0 -5v10m0 -5H{}m0 -5v10"/>"#,
                place(low),
                place(high)
            );
        }
        let (x, value) = (place(high.max(end) + 10.0), escaped(&series.shown(bar.value)));
        let _ = write!(svg, r#"<text class="label strong" x="{x}" y="{y}" dy=".34em">{value}</text></g>"#);
    }
    frame::close(&mut svg);

    let better = if series.better == BetterDirection::Higher { "Higher" } else { "Lower" };
    let has_range = bars.iter().any(|(_, bar)| bar.range.is_some());
    let ranges = if has_range { " A bar is the median of the runs, and a line their range." } else { "" };
    format!("<figure class=\"broad\">{svg}<figcaption>{better} is better.{ranges}</figcaption></figure>\n")
}
