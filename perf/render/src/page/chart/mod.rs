//! SVG charts. `axis` and `frame` have the scales, ticks and plot area, and `interval_values` has the values per
//! interval. Each other file draws one kind of chart.
//!
//! Write an SVG shape as `path {}`. With `path;` it would stay open and swallow the shapes that follow it.

pub(super) mod axis;
pub(super) mod bars;
pub(super) mod broker_events;
pub(super) mod curve;
pub(super) mod distribution;
pub(super) mod forest;
pub(super) mod frame;
pub(super) mod heatmap;
pub(super) mod interval_values;
pub(super) mod line_chart;
pub(super) mod overlay_chart;
pub(super) mod overlay_timeline;
pub(super) mod spread;
pub(super) mod timeline;
pub(super) mod trend_chart;
