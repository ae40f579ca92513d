//! The distribution chart: the share of samples per latency bin. Both axes are logarithmic, so that a small, slow mode
//! is visible next to the main one.

use std::fmt::Write;

use hdrhistogram::Histogram;
use load::histogram_math;
use maud::{Markup, html};
use report::latency::quantile::value_ns;
use text::units;

use super::axis::{Scale, Tick, log_range, log_ticks};
use super::curve::Series;
use super::frame::{self, Band, EndLabel, LEFT, RIGHT};

const HEIGHT: f64 = 350.0;
const BAND: Band = Band { top: 34.0, bottom: 308.0 };

const BINS_MIN: usize = 30;
const BINS_MAX: usize = 120;
/// The maximum total number of bins over all histograms in a chart. It limits the size of a page that compares many
/// runs.
const CHART_BINS_MAX: usize = 1_200;
/// The vertical axis spans at most this many decades below 100 %.
const DECADES_MAX: i32 = 5;
/// The minimum height of a bin, which keeps a bin with a single sample visible.
const BIN_HEIGHT_MIN: f64 = 3.0;
/// The quantile at which the axis starts. Starting at the minimum would let a few samples stretch the axis over empty
/// decades.
const AXIS_START: f64 = 0.000_1;

/// Explains the chart.
pub(crate) const CAPTION: &str = "The share of samples at each latency, with both axes logarithmic. Separate peaks \
    mean that some records take a slower path, such as a slow broker or a retry.";

/// The bins and scales that all histograms of one chart share.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DistributionAxes {
    range: (f64, f64),
    bins: usize,
    /// The number of decades on the vertical axis.
    decades: i32,
    upward: Scale,
}

impl DistributionAxes {
    /// Returns axes that fit these histograms, or `None` if there are no samples.
    pub(crate) fn of<'a>(histograms: impl Iterator<Item = &'a Histogram<u64>>) -> Option<Self> {
        let all: Vec<_> = histograms.filter(|histogram| !histogram.is_empty()).collect();
        let low = all.iter().map(|&h| value_ns(h, AXIS_START).max(h.min_nz()).min(h.max())).min()?;
        let range = log_range(low as f64, all.iter().map(|&h| h.max()).max()? as f64);
        let samples = all.iter().map(|h| h.len()).max()? as f64;
        // Use fewer bins if there are few samples, because narrow bins would show noise as peaks.
        let bins = (samples.sqrt() as usize).min(CHART_BINS_MAX / all.len()).clamp(BINS_MIN, BINS_MAX);
        let decades = (samples.log10().ceil() as i32).clamp(1, DECADES_MAX);
        let upward = Scale::logarithmic((0.1_f64.powi(decades), 1.0), BAND.upwards());
        Some(Self { range, bins, decades, upward })
    }

    /// Draws the grid, and `outlines` above it.
    pub(crate) fn chart(&self, outlines: Markup) -> Markup {
        let tick =
            |decade| Tick { value: 0.1_f64.powi(decade), major: decade == self.decades, labelled: true };
        let ticks: Vec<_> = (0..=self.decades).map(tick).collect();
        let percent = |share: f64| units::significant_trimmed(share * 100.0);
        let across = Scale::logarithmic(self.range, (LEFT, RIGHT));

        let shapes = html! {
            (frame::value_axis(BAND, self.upward, &ticks, "% of samples", percent))
            (frame::latency_axis(BAND, across, &log_ticks(self.range, 2.4)))
            (outlines)
        };
        frame::chart(HEIGHT, "Latency distribution", shapes)
    }

    /// Draws the outline of one histogram's bins.
    pub(crate) fn draw(&self, class: &str, histogram: &Histogram<u64>) -> Markup {
        let x = |bin: usize| (LEFT + (RIGHT - LEFT) * bin as f64 / self.bins as f64).round();
        let (mut path, mut first) = (String::new(), 0);
        for filled in binned(histogram, self.range, self.bins).split(|count| *count == 0) {
            if !filled.is_empty() {
                let _ = write!(path, "M{} {}", x(first), BAND.bottom);
                for (bin, count) in (first..).zip(filled) {
                    let y = self.upward.at(*count as f64 / histogram.len() as f64);
                    let _ = write!(path, "V{}H{}", y.min(BAND.bottom - BIN_HEIGHT_MIN).round(), x(bin + 1));
                }
                let _ = write!(path, "V{}", BAND.bottom);
            }
            first += filled.len() + 1;
        }
        html! { path.line.bins.(class) d=(path) {} }
    }
}

/// The number of samples in each of `bins` logarithmic steps. Samples outside `range` count in the nearest one.
pub(crate) fn binned(histogram: &Histogram<u64>, range: (f64, f64), bins: usize) -> Vec<u64> {
    let scale = Scale::logarithmic(range, (0.0, bins as f64));
    let mut counts = vec![0; bins];
    for (value, count) in histogram_math::recorded(histogram) {
        let bin = (scale.at(value as f64) as usize).min(bins - 1);
        counts[bin] += count;
    }
    counts
}

/// The section of a run's page; empty without samples.
pub(crate) fn section(series: &[Series<'_>]) -> Markup {
    let Some(axes) = DistributionAxes::of(series.iter().map(|series| series.histogram)) else {
        return Markup::default();
    };

    let label =
        |series: &Series<'_>| EndLabel { class: series.class, text: series.name.to_string(), y: BAND.top };
    let outlines = html! {
        @for one in series { (axes.draw(one.class, one.histogram)) }
        (frame::end_labels(BAND, series.iter().map(label).collect()))
    };
    html! { section { h2 { "Latency distribution" } p.lead { (CAPTION) } figure { (axes.chart(outlines)) } } }
}

#[cfg(test)]
mod tests {
    use super::*;
    use report::run::data::latency_histogram;

    #[test]
    fn each_mode_is_a_separate_peak_however_rare() {
        let mut histogram = latency_histogram();
        for (ns, count) in [(300_000, 10_000_000), (900_000, 10_000), (4_000_000_000, 1)] {
            histogram.record_n(ns, count).expect("in range");
        }
        let axes = DistributionAxes::of([&histogram].into_iter()).expect("samples");
        let outline = axes.draw("s1", &histogram).0;
        let tops: Vec<_> = outline.split('M').filter_map(|peak| peak.split(['V', 'H']).nth(1)).collect();
        assert_eq!(tops, ["34", "198", "305"], "{outline}");
    }
}
