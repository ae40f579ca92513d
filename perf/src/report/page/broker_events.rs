//! Draws broker events below a time chart, with one row per kind of event. Each second with events gets a bar whose
//! intensity shows their count. Rare kinds are also drawn as thin lines through the chart.

use std::fmt::Write;

use super::axis::Scale;
use super::events;
use super::frame::{Band, LEFT, RIGHT};
use super::html::{escaped, place};
use crate::report::events::TimelineEvent;
use crate::report::stages::{BrokerEvent, BrokerEventKind};
use crate::report::units;

/// Distance from the plot area to the first row, leaving space for the time axis labels.
const BELOW: f64 = 36.0;
const ROW: f64 = 17.0;
const BAR: f64 = 9.0;
/// Minimum bar width, so that one second is visible in an hour-long run.
const WIDTH_MIN: f64 = 3.0;
/// Maximum number of lines per kind of event. More would obscure the chart.
const LINES_MAX: usize = 12;

/// The events that are marked in a chart of latency over time.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Marks<'a> {
    pub(super) background: &'a [BrokerEvent],
    pub(super) events: &'a [TimelineEvent],
}

impl Marks<'_> {
    /// Returns the extra height that the event rows add to the chart.
    pub(super) fn height(self) -> f64 {
        height(self.background) + events::height(self.events)
    }

    pub(super) fn draw(self, out: &mut String, across: Scale, band: Band) {
        draw(out, self.background, across, band, events::height(self.events));
        events::draw(out, self.events, across, band);
    }
}

/// Returns the kinds of event that occur in `marks`.
fn kinds(marks: &[BrokerEvent]) -> impl Iterator<Item = BrokerEventKind> {
    BrokerEventKind::ALL.into_iter().filter(|kind| marks.iter().any(|mark| mark.kind == *kind))
}

/// Returns the extra height that the event rows add to a chart.
fn height(marks: &[BrokerEvent]) -> f64 {
    match kinds(marks).count() {
        0 => 0.0,
        rows => rows as f64 * ROW + 12.0,
    }
}

/// Draws the event rows `offset` below the time axis, and the lines through the plot area.
fn draw(out: &mut String, marks: &[BrokerEvent], across: Scale, band: Band, offset: f64) {
    for (row, kind) in kinds(marks).enumerate() {
        let of = || marks.iter().filter(|mark| mark.kind == kind);
        let class = if kind == BrokerEventKind::SlowFlush { "slow" } else { "work" };
        let most = of().map(|mark| mark.count).max().unwrap_or(1) as f64;
        let middle = band.bottom + BELOW + offset + row as f64 * ROW + ROW / 2.0;
        let _ = write!(out, r#"<path class="grid" d="M{LEFT} {0}H{RIGHT}"/>"#, place(middle));
        let few = of().count() <= LINES_MAX;
        for mark in of() {
            let start = across.at(mark.start_s).clamp(LEFT, RIGHT);
            let end = across.at(mark.start_s + mark.length_s).clamp(LEFT, RIGHT);
            if few {
                let x = place((start + end) / 2.0);
                let (top, bottom) = (place(band.top), place(band.bottom));
                let _ = write!(out, r#"<path class="when {class}" d="M{x} {top}V{bottom}"/>"#);
            }
            let strength = 0.35 + 0.65 * (mark.count as f64 / most).sqrt();
            let (wide, text) = ((end - start - 1.0).max(WIDTH_MIN), escaped(kind.word()));
            let _ = write!(
                out,
                r#"<rect class="mark {class}" x="{}" y="{}" width="{}" height="{BAR}" rx="2" opacity="{strength:.2}"><title>{} × {text}</title></rect>"#,
                place(start),
                place(middle - BAR / 2.0),
                place(wide),
                units::grouped(mark.count)
            );
        }
        let sum: u64 = of().map(|mark| mark.count).sum();
        let _ = write!(
            out,
            r#"<text class="tick side" x="{}" y="{}" dy=".34em">{} · {}</text>"#,
            RIGHT + 10.0,
            place(middle),
            escaped(kind.word()),
            units::grouped(sum)
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_event_kind_gets_a_row_and_rare_kinds_also_get_lines() {
        let mark =
            |kind, second: u32| BrokerEvent { kind, start_s: f64::from(second), length_s: 1.0, count: 2 };
        let mut marks: Vec<BrokerEvent> =
            (0..30).map(|second| mark(BrokerEventKind::SegmentRolled, second)).collect();
        marks.push(mark(BrokerEventKind::SlowFlush, 7));
        let mut out = String::new();
        draw(
            &mut out,
            &marks,
            Scale::linear((0.0, 30.0), (LEFT, RIGHT)),
            Band { top: 10.0, bottom: 90.0 },
            0.0,
        );
        assert_eq!((out.matches("<rect").count(), out.matches("<text").count()), (31, 2));
        assert_eq!(out.matches("class=\"when slow\"").count(), 1, "a line where it is rare");
        assert_eq!(out.matches("class=\"when work\"").count(), 0, "none where it is everywhere");
        assert!(out.contains("2 × flush &gt; 10 ms"), "{out}");
        assert_eq!(height(&marks), 2.0 * ROW + 12.0);
        assert_eq!(height(&[]), 0.0);
    }
}
