//! Draws the percentile curve. The horizontal axis is 1/(1-q) on a logarithmic scale, so each additional nine takes
//! the same width. The line is solid where there are enough samples for the percentile. Each sample beyond that is
//! drawn as a hollow point.

use hdrhistogram::Histogram;
use maud::{Markup, html};
use report::compare::stats;
use report::latency::quantile::{SAMPLES_BEYOND_MIN, STANDARD_PERCENTILES, has_enough_samples, value_ns};
use text::units;

use super::axis::{Scale, log_range, log_ticks};
use super::frame::{self, Band, EndLabel, LEFT, RIGHT};
use crate::page::common::html::concat;

const HEIGHT: f64 = 470.0;
/// The highest percentile on the axis, as a number of nines (3 is 99.9 %). More labels do not fit, so curves of more
/// than 10^9 samples end at the edge.
const NINES_MAX: f64 = 9.0;

/// Points per power of ten on the percentile axis, which gives one point every few pixels.
const STEPS_PER_NINE: u32 = 48;
/// Points per decade for the thin lines of individual runs.
const RUN_STEPS_PER_NINE: u32 = 12;

/// One curve of a percentile chart.
#[derive(Debug, Clone)]
pub(crate) struct Series<'a> {
    /// The CSS class.
    pub(crate) class: &'static str,
    /// The label at the end of the line.
    pub(crate) name: &'a str,
    pub(crate) histogram: &'a Histogram<u64>,
}

/// Draws the curves. The markup is empty if there are no samples.
pub(crate) fn percentile_curve(series: &[Series<'_>]) -> Markup {
    let samples_max = series.iter().map(|series| series.histogram.len()).max().unwrap_or(0);
    if samples_max == 0 {
        return Markup::default();
    }

    let smallest = series
        .iter()
        .filter(|series| !series.histogram.is_empty())
        .map(|series| value_ns(series.histogram, 0.0))
        .min()
        .unwrap_or(1);
    let largest = series.iter().map(|series| series.histogram.max()).max().unwrap_or(1);
    let axes = PercentileAxes::new(HEIGHT, (samples_max as f64).log10(), (smallest as f64, largest as f64));

    let mut shapes = Vec::new();
    let mut labels = Vec::new();
    for series in series.iter().filter(|series| !series.histogram.is_empty()) {
        let (curve, (_, y)) = draw(series, axes, true);
        shapes.push(curve);
        labels.push(EndLabel { class: series.class, text: series.name.to_string(), y });
    }
    shapes.push(frame::end_labels(axes.band, labels));
    axes.chart(concat(shapes))
}

/// The scales of a percentile chart.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PercentileAxes {
    height: f64,
    nines: u32,
    range_ns: (f64, f64),
    across: Scale,
    upward: Scale,
    /// The plot area.
    pub(crate) band: Band,
}

impl PercentileAxes {
    /// Returns axes that cover a number of `nines` and a range of latencies.
    pub(crate) fn new(height: f64, nines: f64, (low_ns, high_ns): (f64, f64)) -> Self {
        let band = Band { top: 34.0, bottom: height - 60.0 };
        let nines = nines.ceil().clamp(2.0, NINES_MAX);
        let range_ns = log_range(low_ns, high_ns);
        let across = Scale::linear((0.0, nines), (LEFT, RIGHT));
        let upward = Scale::logarithmic(range_ns, band.upwards());
        Self { height, nines: nines as u32, range_ns, across, upward, band }
    }

    /// Draws the grid, and `curves` above it.
    pub(crate) fn chart(self, curves: Markup) -> Markup {
        let ticks = log_ticks(self.range_ns, 3.4);
        let shapes = html! {
            (frame::value_axis(self.band, self.upward, &ticks, "latency", frame::latency_label))
            (nines_axis(self.band, self.across, self.nines))
            (curves)
        };
        frame::chart(self.height, "Latency by percentile, both axes logarithmic", shapes)
    }
}

/// The position of a quantile on the horizontal axis: 2 for 0.99.
pub(crate) fn nines(quantile: f64) -> f64 {
    -(1.0 - quantile).log10()
}

/// Returns a line through precomputed quantiles, and the coordinates of its end.
pub(crate) fn draw_quantiles(
    class: &str,
    quantiles: &[(f64, f64)],
    axes: PercentileAxes,
) -> (Markup, (f64, f64)) {
    /// The minimum distance between drawn points, because a file may list thousands of quantiles.
    const GAP_MIN: f64 = 7.0;
    let mut points: Vec<_> = quantiles
        .iter()
        .rev()
        .map(|&(quantile, ns)| (axes.across.at(nines(quantile)), axes.upward.at(ns)))
        .collect();
    points.dedup_by(|next, kept| kept.0 - next.0 < GAP_MIN);
    (frame::line(class, &points), points.first().copied().unwrap_or((LEFT, axes.band.bottom)))
}

fn nines_axis(band: Band, across: Scale, nines: u32) -> Markup {
    let median = (2_f64.log10(), "50 %".to_string());
    let ticks = (0..=nines).map(|nine| (f64::from(nine), nines_label(nine))).chain([median]);

    html! {
        @for (at, label) in ticks {
            // Labels with the `side` class are hidden in small charts.
            @let is_optional = at == 0.0 || (nines > 5 && at >= 4.0 && at % 2.0 == 0.0);
            @let class = if is_optional { "tick mid side" } else { "tick mid" };
            (frame::vertical("grid", across.at(at), band))
            (frame::text(class, across.at(at), band.bottom + 19.0, &label))
        }
        @let title = "percentile, spaced by 1 ∕ (1 − q)";
        (frame::text("axis mid", (LEFT + RIGHT) / 2.0, band.bottom + 46.0, title))
    }
}

/// Returns the label for a number of nines: `0 %`, `90 %`, `99 %`, `99.9 %` and so on.
fn nines_label(nines: u32) -> String {
    match nines {
        0 => "0 %".to_string(),
        1 => "90 %".to_string(),
        2 => "99 %".to_string(),
        _ => format!("99.{} %", "9".repeat(nines as usize - 2)),
    }
}

/// Draws the median of `runs` at each percentile, and a thin line for each of the first `drawn` runs. Returns the
/// coordinates of the median's end too. Unlike the curve of all samples, the median is not bent by one stalled run.
pub(crate) fn draw_runs(
    class: &str,
    runs: &[&Histogram<u64>],
    drawn: usize,
    axes: PercentileAxes,
) -> (Markup, (f64, f64)) {
    let PercentileAxes { across, upward, band, .. } = axes;
    let line = |runs: &[&Histogram<u64>]| -> Vec<(f64, f64)> {
        let fewest = runs.iter().map(|run| run.len()).min().unwrap_or(1);
        let steps = ((fewest as f64).log10().min(NINES_MAX) * f64::from(RUN_STEPS_PER_NINE)) as u32;
        let point = |step: u32| {
            let nines = f64::from(step) / f64::from(RUN_STEPS_PER_NINE);
            let values = runs.iter().map(|run| value_ns(run, 1.0 - 10_f64.powf(-nines)) as f64);
            Some((across.at(nines), upward.at(stats::median(values)?)))
        };
        (0..=steps).filter_map(point).collect()
    };

    // The last power of ten has fewer than ten samples beyond it.
    let median = line(runs);
    let carried = median.len().saturating_sub(RUN_STEPS_PER_NINE as usize);
    let curves = html! {
        @for run in runs.iter().take(drawn) {
            (frame::line(&format!("{class} single"), &without_flat_middles(&line(&[*run]))))
        }
        (frame::line(class, &median[..carried]))
        (frame::line(&format!("{class} uncarried"), &median[carried.saturating_sub(1)..]))
    };
    (curves, median.last().copied().unwrap_or((LEFT, band.bottom)))
}

/// Returns a curve and the coordinates of its end. Unless `detailed` is set, the curve has fewer points and no markers.
pub(crate) fn draw(series: &Series<'_>, axes: PercentileAxes, detailed: bool) -> (Markup, (f64, f64)) {
    let PercentileAxes { across, upward, band, .. } = axes;
    let steps_per_nine = f64::from(if detailed { STEPS_PER_NINE } else { RUN_STEPS_PER_NINE });
    let samples = series.histogram.len();
    let point = |one_in: f64| {
        let value = value_ns(series.histogram, 1.0 - 1.0 / one_in) as f64;
        (across.at(one_in.log10()), upward.at(value))
    };
    let carried_end = (samples as f64 / SAMPLES_BEYOND_MIN as f64).max(1.0);
    let steps = (carried_end.log10().min(NINES_MAX) * steps_per_nine) as u32;
    let mut carried: Vec<(f64, f64)> =
        (0..=steps).map(|step| point(10_f64.powf(f64::from(step) / steps_per_nine))).collect();
    carried.push(point(carried_end));

    let last = samples.min(SAMPLES_BEYOND_MIN - 1);
    let thin: Vec<(f64, f64)> = (1..=last)
        .rev()
        .map(|rank_from_top| {
            // Use the middle of the sample's rank, so that rounding cannot select a neighbouring sample.
            let quantile = (samples as f64 - rank_from_top as f64 + 0.5) / samples as f64;
            let value = value_ns(series.histogram, quantile) as f64;
            (across.at((samples as f64 / rank_from_top as f64).log10()), upward.at(value))
        })
        .collect();
    let bridge: Vec<(f64, f64)> = carried.last().into_iter().chain(&thin).copied().collect();

    let curve = html! {
        (frame::line(series.class, &without_flat_middles(&carried)))
        (frame::line(&format!("{} uncarried", series.class), &bridge))
        @if detailed {
            @for (x, y) in &thin { (frame::hollow(series.class, *x, *y)) }
            @for rung in STANDARD_PERCENTILES.iter().filter(|rung| has_enough_samples(samples, rung.one_in)) {
                @let (x, y) = point(rung.one_in as f64);
                @let latency = units::latency(value_ns(series.histogram, rung.quantile));
                @let title = format!("{} {} {latency}", series.name, rung.label);
                (frame::with_tooltip(&title, frame::dot(series.class, x, y, 3.4)))
            }
        }
    };
    (curve, bridge.last().copied().unwrap_or((LEFT, band.bottom)))
}

/// Removes the interior points of horizontal segments, which are common in a curve's stepped tail.
fn without_flat_middles(points: &[(f64, f64)]) -> Vec<(f64, f64)> {
    let keep = |i: usize| {
        i == 0 || i + 1 == points.len() || points[i - 1].1 != points[i].1 || points[i].1 != points[i + 1].1
    };
    points.iter().enumerate().filter(|(i, _)| keep(*i)).map(|(_, point)| *point).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use report::run::data::latency_histogram;

    fn curve_of(samples: u64) -> String {
        let mut histogram = latency_histogram();
        for i in 0..samples {
            histogram.record(100_000 + i * 1_000).expect("in range");
        }
        percentile_curve(&[Series { class: "s1", name: "response", histogram: &histogram }]).0
    }

    #[test]
    fn only_the_last_samples_are_drawn_as_hollow_points() {
        assert_eq!(curve_of(5_000).matches("class=\"hollow").count(), 9);
        assert_eq!(curve_of(4).matches("class=\"hollow").count(), 4, "fewer samples than the rule asks for");
        assert_eq!(curve_of(5_000).matches("class=\"dot").count(), 3, "p50, p90 and p99 are carried");
    }

    #[test]
    fn one_stalled_run_has_its_own_line_but_does_not_move_the_median() {
        let [usual, stalled] = [100_000, 900_000_000].map(|ns| {
            let mut histogram = latency_histogram();
            histogram.record_n(ns, 2_000).expect("in range");
            histogram
        });
        let axes = PercentileAxes::new(HEIGHT, 4.0, (1e5, 1e9));

        let (drawn, end) = draw_runs("s1", &[&usual, &stalled, &usual], 3, axes);
        assert_eq!(drawn.0.matches("s1 single").count(), 3);
        assert_eq!(end, draw_runs("s1", &[&usual], 1, axes).1);
    }

    #[test]
    fn curve_is_empty_without_samples() {
        assert_eq!(curve_of(0), "");
        assert_eq!(percentile_curve(&[]).0, "");
    }

    #[test]
    fn nines_are_labelled_as_percentiles() {
        assert_eq!([0, 1, 2, 3, 5].map(nines_label), ["0 %", "90 %", "99 %", "99.9 %", "99.999 %"]);
    }
}
