//! Draws broker events below a time chart, with one row per kind of event. Each second with events gets a bar whose
//! intensity shows their count. Rare kinds are also drawn as thin lines through the chart.

use maud::{Markup, html};
use report::broker::stages::{BrokerEvent, BrokerEventKind};
use report::traffic::events::TimelineEvent;
use text::units;

use super::axis::Scale;
use super::frame::{self, Band, LEFT, RIGHT};
use crate::page::common::html::place;
use crate::page::run::events;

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
pub(crate) struct Marks<'a> {
    pub(crate) background: &'a [BrokerEvent],
    pub(crate) events: &'a [TimelineEvent],
}

impl Marks<'_> {
    /// Returns the extra height that the event rows add to the chart.
    pub(crate) fn height(self) -> f64 {
        height(self.background) + events::height(self.events)
    }

    pub(crate) fn draw(self, across: Scale, band: Band) -> Markup {
        html! {
            (draw_rows(self.background, across, band, events::height(self.events)))
            (events::draw(self.events, across, band))
        }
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
fn draw_rows(marks: &[BrokerEvent], across: Scale, band: Band, offset: f64) -> Markup {
    html! {
        @for (row, kind) in kinds(marks).enumerate() {
            (draw_row(marks, kind, across, band, band.bottom + BELOW + offset + row as f64 * ROW + ROW / 2.0))
        }
    }
}

/// Draws the events of one kind in the row whose middle is at `y`.
fn draw_row(marks: &[BrokerEvent], kind: BrokerEventKind, across: Scale, band: Band, y: f64) -> Markup {
    let marks: Vec<_> = marks.iter().filter(|mark| mark.kind == kind).collect();
    let class = if kind == BrokerEventKind::SlowFlush { "slow" } else { "work" };
    let most = marks.iter().map(|mark| mark.count).max().unwrap_or(1) as f64;
    let sum: u64 = marks.iter().map(|mark| mark.count).sum();

    html! {
        (frame::horizontal("grid", y))
        @for mark in &marks {
            @let start = across.at(mark.start_s).clamp(LEFT, RIGHT);
            @let end = across.at(mark.start_s + mark.length_s).clamp(LEFT, RIGHT);
            @let strength = 0.35 + 0.65 * (mark.count as f64 / most).sqrt();
            @if marks.len() <= LINES_MAX {
                (frame::vertical(&format!("when {class}"), (start + end) / 2.0, band))
            }
            rect.mark.(class) x=(place(start)) y=(place(y - BAR / 2.0))
                width=(place((end - start - 1.0).max(WIDTH_MIN))) height=(BAR) rx="2"
                opacity=(format!("{strength:.2}"))
            {
                title { (units::grouped(mark.count)) " × " (kind.word()) }
            }
        }
        (frame::label("tick side", RIGHT + 10.0, y, &format!("{} · {}", kind.word(), units::grouped(sum))))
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
        let across = Scale::linear((0.0, 30.0), (LEFT, RIGHT));
        let out = draw_rows(&marks, across, Band { top: 10.0, bottom: 90.0 }, 0.0).0;
        assert_eq!((out.matches("<rect").count(), out.matches("<text").count()), (31, 2));
        assert_eq!(out.matches("class=\"when slow\"").count(), 1, "a line where it is rare");
        assert_eq!(out.matches("class=\"when work\"").count(), 0, "none where it is everywhere");
        assert!(out.contains("2 × flush &gt; 10 ms"), "{out}");
        assert_eq!(height(&marks), 2.0 * ROW + 12.0);
        assert_eq!(height(&[]), 0.0);
    }
}
