//! The page of `report index`. Without JavaScript it is a plain list; `index.js` adds filtering and sorting.

use std::collections::BTreeSet;
use std::path::Path;

use maud::{Markup, PreEscaped, html};
use report::index::{IndexEntry, RunIndex};
use text::{calendar, units};

use super::common::html::{address, figure};
use super::common::table::{Table, TableCell, cell, clipped, number, titled};
use super::common::{listing, shell};

/// Text near the start of every index page. `report index` overwrites only files that contain it.
pub const INDEX_SIGNATURE: &str = "<meta name=\"generator\" content=\"ringlog report index\">";

/// Renders the index page. Its links are relative to the directory `here`, which must be a canonical path.
pub fn page(index: &RunIndex, here: &Path) -> String {
    let name = index.root.file_name().unwrap_or(index.root.as_os_str()).to_string_lossy();
    let unreadable = index.entries.iter().filter(|entry| !entry.readable).count();

    let table = Table::new(
        &["Report", "Started (UTC)", "Workload", "Target", "Result"],
        &["Records/s", "MB/s", "Produce p99", "End-to-end p99"],
    )
    .class("index");
    let rows = html! {
        @for (at, entry) in index.entries.iter().enumerate() {
            tr data-kind=(entry.kind.label()) data-nested=(entry.nested) {
                (table.cells(row(at, entry, here)))
            }
        }
    };

    let body = html! {
        style { (PreEscaped(include_str!("index.css"))) }
        header {
            div {
                p.over { "Ringlog run index" }
                h1 { (clipped(&name)) }
                p.sub {
                    (units::counted(index.entries.len() as u64, "report"))
                    @if unreadable > 0 { ", " (unreadable) " unreadable" }
                    ". Curves and searches show their highest sustainable rate."
                }
            }
        }
        (listing::note_list(&index.warnings))
        (filters(&index.entries))
        (table.card(rows))
        button #more hidden { "Show more" }
    };
    let title = format!("{name} · Ringlog run index");
    shell::scripted(&title, Some("ringlog report index"), &[body], include_str!("index.js"))
}

fn filters(entries: &[IndexEntry]) -> Markup {
    let kinds = entries.iter().map(|entry| entry.kind.label()).collect();
    let results = entries.iter().flat_map(|entry| &entry.badges).map(|badge| badge.label).collect();

    html! {
        form #filters hidden {
            input type="search" name="text" aria-label="Filter"
                placeholder="Filter by path, date, workload or target";
            (select("kind", &kinds))
            (select("result", &results))
            label { input type="checkbox" name="top"; " Hide nested runs" }
            output {}
        }
    }
}

fn select(name: &str, values: &BTreeSet<&str>) -> Markup {
    html! {
        select name=(name) aria-label=(name) {
            option value="" { "All " (name) "s" }
            @for value in values { option { (value) } }
        }
    }
}

fn row(at: usize, entry: &IndexEntry, here: &Path) -> Vec<TableCell> {
    let value = |key: &str, value: Option<f64>, shown: fn(f64) -> String| {
        number(value.map(|value| figure(&format!("entries.{at}.{key}"), value, &shown(value))))
    };
    let latency = |us: f64| units::latency((us * 1e3).round() as u64);
    let [date, time] = entry.started_unix_ms.map(calendar::date_and_time).unwrap_or_default();
    let report = html! {
        a href=(address(here, &entry.link)) { (clipped(&entry.path)) }
        small { @if entry.nested { "nested " } (entry.kind.label()) }
    };

    vec![
        cell(report).class("op flat"),
        titled(&date, &time),
        titled(&entry.workload, &entry.detail),
        cell(clipped(&entry.target)),
        cell(html! { @for badge in &entry.badges { span.pill.(badge.class) { (badge.label) } } }),
        value("records_per_s", entry.records_per_s, |rate| units::grouped(rate.round() as u64)),
        value("mb_per_s", entry.mb_per_s, units::significant),
        value("produce_p99_us", entry.produce_p99_us, latency),
        value("end_to_end_p99_us", entry.end_to_end_p99_us, latency),
    ]
}
