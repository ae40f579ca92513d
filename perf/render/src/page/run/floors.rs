//! Renders the section that compares the run with the machine's hardware limits.

use maud::{Markup, html};
use report::RunReport;
use report::run::data::{Floor, FloorRatio, FloorUnit, Floors, FloorsSource};
use text::units;

use crate::page::common::html::{concat, figure};
use crate::page::common::table::{Table, TableCell, cell, code, meter, numeric};

/// Maximum number of rows per table.
const ROWS_SHOWN_MAX: usize = 60;

/// Renders the run's ratios to the hardware limits, followed by the limits. Empty if none were measured.
pub(crate) fn floors(document: &RunReport) -> Markup {
    let Some(floors) = &document.floors else { return Markup::default() };
    html! {
        section {
            h2 { "Hardware limits" }
            p.lead { (lead(floors)) }
            @if !document.share_of_floor.is_empty() { (shares(&document.share_of_floor)) }
            @if !floors.rows.is_empty() {
                details { summary { "All floors of this machine" } (table(floors)) }
            }
        }
    }
}

fn lead(floors: &Floors) -> String {
    let when = match floors.source {
        FloorsSource::AroundTheRun => "right before and right after the load, on the same disk and cores",
        FloorsSource::Alone => "separately",
        FloorsSource::File => "at another time and read from a file",
    };
    format!(
        "A floor is a hardware limit, measured with plain system calls and no broker. These floors were \
         measured {when} ({} s). No durable broker can be faster than the tightest one.",
        units::significant_trimmed(floors.seconds)
    )
}

fn shares(shares: &[FloorRatio]) -> Markup {
    let table = Table::new(&["metric"], &["this run"])
        .texts(&["floor"])
        .numbers(&["limit", "ratio"])
        .heading("share reached (bold: tightest floor)", None, 2);

    table.card(html! {
        @for (index, share) in shares.iter().enumerate().take(ROWS_SHOWN_MAX) {
            tr class=[share.binding.then_some("set")] { (table.cells(share_row(index, share))) }
        }
    })
}

fn share_row(index: usize, share: &FloorRatio) -> Vec<TableCell> {
    let key = |name: &str| format!("share_of_floor.{index}.{name}");
    vec![
        code(&share.figure),
        numeric(figure(&key("ours"), share.ours, &shown(share.unit, share.ours))),
        cell(&share.floor),
        numeric(figure(&key("limit"), share.limit, &shown(share.unit, share.limit))),
        numeric(figure(&key("ratio"), share.ratio, &format!("{:.2} ×", share.ratio))),
        meter(share.share),
        numeric(figure(&key("share"), share.share, &format!("{:.0} %", share.share * 100.0))),
    ]
}

fn table(floors: &Floors) -> Markup {
    let table = Table::new(&["floor"], &["value", "per pass", "p99"]);
    let rows = floors.rows.iter().enumerate().take(ROWS_SHOWN_MAX).map(|(index, floor)| {
        let value =
            figure(&format!("floors.rows.{index}.value"), floor.value, &shown(floor.unit, floor.value));
        table.row(vec![cell(&floor.label), numeric(value), numeric(passes(floor)), numeric(p99(floor))])
    });
    table.card(concat(rows))
}

/// Formats the result of each pass, to show how much the machine varied.
fn passes(floor: &Floor) -> String {
    let shown: Vec<String> = floor.passes.iter().take(4).map(|value| units::significant(*value)).collect();
    shown.join(" · ")
}

fn p99(floor: &Floor) -> String {
    let figure = floor.latency_us.as_ref().and_then(|figures| figures.p99);
    figure.map_or_else(String::new, crate::page::chart::spread::latency)
}

fn shown(unit: FloorUnit, value: f64) -> String {
    match unit {
        FloorUnit::MbPerS => format!("{} MB/s", units::significant(value)),
        FloorUnit::P50Us => crate::page::chart::spread::latency(value),
        FloorUnit::Ratio => format!("{} ×", units::significant(value)),
    }
}
