//! Draws latency over time as a heat map, which reveals stalls that percentiles hide. Each column is an interval,
//! each row is a latency bucket, and colour shows the logarithm of the sample count.

use std::fmt::Write;

use hdrhistogram::Histogram;
use maud::{Markup, html};
use report::run::data::{Interval, SamplesOf};
use text::units;

use super::axis::{Scale, log_range, log_ticks};
use super::broker_events::Marks;
use super::distribution::binned;
use super::frame::{self, Band, LEFT, RIGHT, WIDTH};
use super::timeline::time_scale;
use crate::page::common::html::place;

const HEIGHT: f64 = 356.0;
const BAND: Band = Band { top: 34.0, bottom: 314.0 };

/// Number of latency buckets.
const ROWS: usize = 40;
/// Number of colour classes in the style sheet, `h0` to `h8`.
const SHADES: usize = 9;

/// The latency range and colour scale of a heat map. Maps with the same scale are visually comparable.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct HeatScale {
    range: (f64, f64),
    fullest: u64,
}

impl HeatScale {
    /// Returns a scale that covers all `maps`, or `None` if they have no samples.
    pub(crate) fn of(maps: &[&[Interval]], of: SamplesOf) -> Option<Self> {
        let histograms = || maps.iter().flat_map(|map| map.iter().filter_map(|i| of(&i.latency)));
        let filled = || histograms().filter(|histogram| !histogram.is_empty());
        let largest = filled().map(Histogram::max).max()?;
        let smallest = filled().map(Histogram::min).min()?;
        let range = log_range(smallest as f64, largest as f64);
        let fullest = filled().flat_map(|histogram| column(histogram, range)).max()?.max(1);
        Some(Self { range, fullest })
    }
}

/// Draws the heat map of one operation.
pub(crate) fn heatmap(
    intervals: &[Interval],
    marks: Marks<'_>,
    name: &str,
    of: SamplesOf,
    scale: HeatScale,
) -> Markup {
    let HeatScale { range, fullest } = scale;
    let columns: Vec<(&Interval, &Histogram<u64>)> = intervals
        .iter()
        .filter_map(|interval| Some((interval, of(&interval.latency)?)))
        .filter(|(_, histogram)| !histogram.is_empty())
        .collect();
    let cells: Vec<[u64; ROWS]> = columns.iter().map(|(_, histogram)| column(histogram, range)).collect();

    let (across, end) = time_scale(intervals);
    let upward = Scale::logarithmic(range, BAND.upwards());
    let places: Vec<(f64, f64)> = columns
        .iter()
        .map(|(interval, _)| {
            let start = across.at(interval.start.as_secs_f64());
            (start, across.at((interval.start + interval.length).as_secs_f64()) - start)
        })
        .collect();

    let shapes = html! {
        rect.heat-ground x=(LEFT) y=(BAND.top) width=(RIGHT - LEFT) height=(BAND.bottom - BAND.top) {}
        (shades(&cells, &places, fullest))
        (frame::value_axis(BAND, upward, &log_ticks(range, 3.4), name, frame::latency_label))
        (frame::time_axis(BAND, across, end))
        (marks.draw(across, BAND))
        (legend(fullest))
    };
    frame::chart(HEIGHT + marks.height(), name, shapes)
}

/// Returns the number of samples in each latency bucket.
fn column(histogram: &Histogram<u64>, range: (f64, f64)) -> [u64; ROWS] {
    binned(histogram, range, ROWS).try_into().expect("one bin per row")
}

/// Returns the colour class for a count. One sample gives the first shade, and `fullest` gives the last.
fn shade(count: u64, fullest: u64) -> usize {
    if fullest <= 1 {
        return SHADES - 1;
    }
    let share = (count as f64).ln() / (fullest as f64).ln();
    ((share * SHADES as f64) as usize).min(SHADES - 1)
}

/// Draws one path per colour, merging vertically adjacent cells of that colour. This takes only a few bytes per cell,
/// which keeps long runs within the page size limit.
fn shades(cells: &[[u64; ROWS]], places: &[(f64, f64)], fullest: u64) -> Markup {
    let row_height = (BAND.bottom - BAND.top) / ROWS as f64;
    let mut paths: [String; SHADES] = Default::default();
    for (column, (x, width)) in cells.iter().zip(places) {
        let mut row = 0;
        while row < ROWS {
            let count = column[row];
            if count == 0 {
                row += 1;
                continue;
            }
            let class = shade(count, fullest);
            let first = row;
            while row < ROWS && column[row] > 0 && shade(column[row], fullest) == class {
                row += 1;
            }
            let _ = write!(
                paths[class],
                "M{} {}h{}v{}h-{}z",
                place(*x),
                place(BAND.bottom - row as f64 * row_height),
                place(*width),
                place((row - first) as f64 * row_height),
                place(*width)
            );
        }
    }

    html! {
        @for (class, path) in paths.iter().enumerate() {
            @if !path.is_empty() { (frame::shape(&format!("heat h{class}"), path)) }
        }
    }
}

/// Draws the colour legend, labelled with the counts at both ends.
fn legend(fullest: u64) -> Markup {
    let x = RIGHT + 22.0;
    let side = 14.0;
    let top = BAND.top + 26.0;
    debug_assert!(x + side < WIDTH);

    html! {
        (frame::text("axis side", x, BAND.top + 10.0, "samples per cell"))
        @for class in 0..SHADES {
            @let y = top + (SHADES - 1 - class) as f64 * side;
            rect class={ "heat side h" (class) } x=(x) y=(y) width=(side) height=(side) {}
        }
        @for (count, y) in [(fullest, top + side / 2.0), (1, top + (SHADES as f64 - 0.5) * side)] {
            (frame::label("tick side", x + side + 7.0, y, &units::grouped(count)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use report::run::data::latency_histogram;

    #[test]
    fn every_sample_falls_in_exactly_one_bucket() {
        let mut histogram = latency_histogram();
        for value in [1, 90, 100, 5_000, 9_999, 10_000] {
            histogram.record_n(value, 7).expect("in range");
        }
        assert_eq!(column(&histogram, (100.0, 10_000.0)).iter().sum::<u64>(), 42);
    }

    #[test]
    fn shades_cover_the_range_of_counts() {
        assert_eq!(shade(1, 1_000), 0);
        assert_eq!(shade(1_000, 1_000), SHADES - 1);
        assert_eq!(shade(1, 1), SHADES - 1);
        assert!(shade(30, 1_000) > shade(2, 1_000));
    }
}
