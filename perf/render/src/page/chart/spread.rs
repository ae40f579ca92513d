//! Draws several latency distributions, one per row, from the median to the highest percentile with enough samples.
//! Rows are not stacked, because the percentiles of stages do not add up to a percentile of the total.

use maud::{Markup, html};
use report::latency::figures::Percentiles;
use text::units;

use super::axis::{Scale, log_range, log_ticks};
use super::frame::{self, Band, RIGHT};

/// Left edge of the plot area, leaving space for the names.
const LEFT: f64 = 190.0;
/// Height of a row.
const ROW: f64 = 27.0;
const TOP: f64 = 30.0;

/// One row of the spread chart.
#[derive(Debug, Clone)]
pub(crate) struct Spread<'a> {
    /// The CSS class.
    pub(crate) class: &'static str,
    /// The row's label.
    pub(crate) name: String,
    /// The latency percentiles in microseconds.
    pub(crate) figures: &'a Percentiles,
}

/// Draws the rows on a shared logarithmic axis. The markup is empty if there are no rows.
pub(crate) fn spreads(rows: &[Spread<'_>], name: &str) -> Markup {
    if rows.is_empty() {
        return Markup::default();
    }
    let nanos = |us: f64| (us * 1e3).max(1.0);
    let first = |figures: &Percentiles| figures.p50.unwrap_or(figures.min);
    let smallest = rows.iter().map(|row| nanos(first(row.figures))).fold(f64::MAX, f64::min);
    let largest = rows.iter().map(|row| nanos(row.figures.max)).fold(1.0, f64::max);
    let range = log_range(smallest, largest);
    let across = Scale::logarithmic(range, (LEFT, RIGHT));
    let band = Band { top: TOP, bottom: TOP + ROW * rows.len() as f64 };

    let shapes = html! {
        (frame::latency_axis(band, across, &log_ticks(range, 4.0)))
        @for (index, row) in rows.iter().enumerate() { (draw(row, across, TOP + ROW * (index as f64 + 0.5))) }
        (frame::text("axis", RIGHT + 12.0, TOP - 10.0, "max"))
    };
    frame::chart(band.bottom + 34.0, name, shapes)
}

fn draw(row: &Spread<'_>, across: Scale, y: f64) -> Markup {
    let Spread { class, name, figures } = row;
    let at = |us: f64| across.at(us * 1e3);
    let start = at(figures.p50.unwrap_or(figures.min));
    let marks = [("p50", figures.p50, 5.0), ("p99", figures.p99, 4.0), ("p99.9", figures.p999, 3.0)];

    html! {
        (frame::label("label end", LEFT - 12.0, y, name))
        (frame::line(&format!("{class} faint"), &[(start, y), (at(figures.max), y)]))
        @if let Some(p99) = figures.p99 {
            (frame::line(&format!("{class} thick"), &[(start, y), (at(p99), y)]))
        }
        @for (label, us, radius) in marks {
            @if let Some(us) = us {
                @let title = format!("{name} {label} {}", latency(us));
                (frame::with_tooltip(&title, frame::dot(class, at(us), y, radius)))
            }
        }
        (frame::hollow(class, at(figures.max), y))
        (frame::label("tick", RIGHT + 12.0, y, &latency(figures.max)))
    }
}

/// Formats a latency in microseconds with a suitable unit.
pub(crate) fn latency(us: f64) -> String {
    units::latency((us * 1e3).round() as u64)
}
