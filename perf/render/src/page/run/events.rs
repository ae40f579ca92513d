//! Numbered marks for events in the charts over time, and the table that explains them.

use std::collections::BTreeSet;
use std::ops::Range;

use maud::{Markup, html};
use report::traffic::events::{EventKind, TimelineEvent};
use text::units;

use crate::page::chart::axis::{Scale, time_label};
use crate::page::chart::frame::{self, Band, WIDTH};
use crate::page::common::html::{concat, figure, place};
use crate::page::common::table::{cell, clipped, number, numeric, table};

/// The maximum number of events to mark, which limits the size of the page.
const MARKS_MAX: usize = 200;
/// The minimum width of a mark, which keeps a short event visible in a long run.
const WIDTH_MIN: f64 = 1.0;
/// The width needed for an event's number on a phone.
const NUMBER_WIDTH: f64 = 34.0;
/// The width of a character of its name, which only a wide screen shows.
const CHARACTER_WIDTH: f64 = 7.0;
const ROW_HEIGHT: f64 = 22.0;
/// Distance from the plot area to the first row of labels.
const BELOW: f64 = 42.0;

/// Numbers the events. Commands and faults are counted separately, so that `C2` is "command 2" in the rest of the report.
fn numbered(events: &[TimelineEvent]) -> impl Iterator<Item = (&TimelineEvent, String)> {
    let (mut commands, mut others) = (0, 0);
    events.iter().map(move |event| {
        let (prefix, count) = match event.kind {
            EventKind::Command => ("C", &mut commands),
            EventKind::Fault => ("F", &mut commands),
            _ => ("", &mut others),
        };
        *count += 1;
        (event, format!("{prefix}{count}"))
    })
}

fn kinds(events: &[TimelineEvent]) -> BTreeSet<EventKind> {
    events.iter().map(|event| event.kind).collect()
}

/// Returns the extra height that the rows of labels add to a chart.
pub(crate) fn height(events: &[TimelineEvent]) -> f64 {
    kinds(events).len() as f64 * ROW_HEIGHT
}

/// Shades each event's time. Labels go below the time axis, where they cannot cover the peak that the event caused.
/// Each kind has its own row, because one event often causes another.
pub(crate) fn draw(events: &[TimelineEvent], across: Scale, band: Band) -> Markup {
    let mut shapes = Vec::new();
    for (row, kind) in kinds(events).into_iter().enumerate() {
        let mut marks = numbered(events).take(MARKS_MAX).filter(|(event, _)| event.kind == kind).peekable();
        let y = band.bottom + BELOW + row as f64 * ROW_HEIGHT;
        let mut free_x = 0.0;

        while let Some((event, number)) = marks.next() {
            let x = across.at(event.start_s);
            let width = place((across.at(event.start_s + event.length_s) - x).max(WIDTH_MIN));
            let height = band.bottom - band.top;
            shapes.push(frame::shape(
                "event",
                &format!("M{} {}h{width}v{height}h-{width}z", place(x), band.top),
            ));
            if x < free_x {
                continue;
            }

            let next_x = marks.peek().map_or(WIDTH, |(next, _)| across.at(next.start_s));
            let (label, end_x) = label(&number, event.name(), (x, y), free_x..next_x);
            shapes.push(label);
            free_x = end_x;
        }
    }
    concat(shapes)
}

/// Writes an event's number at `x`, and its name on the side where it fits into `free`. Also returns the label's end.
fn label(number: &str, name: &str, (x, y): (f64, f64), free: Range<f64>) -> (Markup, f64) {
    let name_width = name.chars().count() as f64 * CHARACTER_WIDTH;
    let number_end = x + NUMBER_WIDTH;
    let fits_after = number_end + name_width <= free.end;
    let fits_before = x - NUMBER_WIDTH - name_width >= free.start;

    if !fits_after && fits_before {
        let label = html! {
            text.event-label x=(place(x)) y=(place(y)) text-anchor="end" { tspan.side { (name) " · " } (number) }
        };
        return (label, x);
    }

    let label = html! {
        text.event-label x=(place(x)) y=(place(y)) { (number) @if fits_after { tspan.side { " · " (name) } } }
    };
    (label, if fits_after { number_end + name_width } else { number_end })
}

/// Lists the events of a run that lasted `end_s`, with times formatted as on the charts' time axis. Empty if there
/// are no events.
pub(crate) fn list(events: &[TimelineEvent], end_s: f64) -> Markup {
    let rows = numbered(events).enumerate().map(|(index, (event, mark))| {
        let start =
            figure(&format!("events.{index}.start_s"), event.start_s, &time_label(event.start_s, end_s));
        let length = (event.length_s > 0.0).then(|| {
            figure(
                &format!("events.{index}.length_s"),
                event.length_s,
                &units::latency((event.length_s * 1e9) as u64),
            )
        });
        let name = format!("{mark} · {}", event.name());
        vec![cell(name), cell(clipped(&event.label)), numeric(start), number(length)]
    });
    table(&["event", "details"], &["start", "duration"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_keeps_its_number_among_other_events() {
        let events = [(EventKind::Command, 1.0), (EventKind::LeaderChange, 2.0), (EventKind::Command, 5.0)]
            .map(|(kind, start_s)| TimelineEvent { kind, start_s, length_s: 0.0, label: String::new() });
        let table = list(&events, 10.0).0;
        let chart =
            draw(&events, Scale::linear((0.0, 10.0), (0.0, WIDTH)), Band { top: 0.0, bottom: 90.0 }).0;
        assert!(chart.contains(">C2<") && chart.contains(">1<"), "{chart}");
        assert!(table.contains(">C2 · command") && table.contains(">1 · leader change"), "{table}");
    }
}
