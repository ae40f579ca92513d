//! The page of `report index`. Without JavaScript it is a plain list; `index.js` adds filtering and sorting.

use std::collections::BTreeSet;
use std::path::Path;

use super::html::{address, figure};
use super::table::{number, text, titled};
use super::{listing, shell};
use crate::report::index::{IndexEntry, RunIndex};
use crate::report::{calendar, units};

/// Text near the start of every index page. `report index` overwrites only files that contain it.
pub(crate) const INDEX_SIGNATURE: &str = "<meta name=\"generator\" content=\"ringlog report index\">";

/// Renders the index page. Its links are relative to the directory `here`, which must be a canonical path.
pub fn page(index: &RunIndex, here: &Path) -> String {
    let name = index.root.file_name().unwrap_or(index.root.as_os_str()).to_string_lossy();
    let unreadable = index.entries.iter().filter(|entry| !entry.readable).count();
    let header = format!(
        "<style>{}</style>\n\
         <header>\n<div>\n<p class=\"over\">Ringlog run index</p>\n<h1>{}</h1>\n<p class=\"sub\">{}{}. \
         Curves and searches show their highest sustainable rate.</p>\n</div>\n</header>\n",
        include_str!("index.css"),
        text(&name),
        units::counted(index.entries.len() as u64, "report"),
        if unreadable > 0 { format!(", {unreadable} unreadable") } else { String::new() },
    );
    let rows: String = index.entries.iter().enumerate().map(|(at, entry)| row(at, entry, here)).collect();
    let sections = [
        header,
        listing::note_list(&index.warnings),
        filters(&index.entries),
        listing::table(
            "index",
            &["Report", "Started (UTC)", "Workload", "Target", "Result"],
            &["Records/s", "MB/s", "Produce p99", "End-to-end p99"],
            &rows,
        ),
        "<button id=\"more\" hidden>Show more</button>\n".to_owned(),
    ];
    shell::scripted(
        &format!("{name} · Ringlog run index"),
        INDEX_SIGNATURE,
        &sections,
        include_str!("index.js"),
    )
}

fn filters(entries: &[IndexEntry]) -> String {
    let select = |name: &str, values: BTreeSet<&str>| {
        let options: String = values.iter().map(|value| format!("<option>{value}</option>")).collect();
        format!(
            "<select name=\"{name}\" aria-label=\"{name}\"><option value=\"\">All {name}s</option>{options}</select>\n"
        )
    };
    format!(
        "<form id=\"filters\" hidden>\n<input type=\"search\" name=\"text\" aria-label=\"Filter\" \
         placeholder=\"Filter by path, date, workload or target\">\n{}{}<label><input type=\"checkbox\" name=\"top\"> \
         Hide nested runs</label>\n<output></output>\n</form>\n",
        select("kind", entries.iter().map(|entry| entry.kind.label()).collect()),
        select("result", entries.iter().flat_map(|entry| &entry.badges).map(|badge| badge.label).collect()),
    )
}

fn row(at: usize, entry: &IndexEntry, here: &Path) -> String {
    let cell = |key: &str, value: Option<f64>, shown: fn(f64) -> String| {
        number(value.map(|value| figure(&format!("entries.{at}.{key}"), value, &shown(value))))
    };
    let latency = |us: f64| units::latency((us * 1e3).round() as u64);
    let [date, time] = entry.started_unix_ms.map(calendar::date_and_time).unwrap_or_default();
    let badges = entry
        .badges
        .iter()
        .map(|badge| format!("<span class=\"goal {}\">{}</span>", badge.class, badge.label));
    let (kind, nested) = (entry.kind.label(), if entry.nested { "nested " } else { "" });
    let cells = [
        format!(
            "<td class=\"op flat\"><a href=\"{}\">{}</a><small>{nested}{kind}</small></td>",
            address(here, &entry.link),
            text(&entry.path)
        ),
        titled(&date, &time),
        titled(&entry.workload, &entry.detail),
        format!("<td>{}</td><td>{}</td>", text(&entry.target), badges.collect::<String>()),
        cell("records_per_s", entry.records_per_s, |rate| units::grouped(rate.round() as u64)),
        cell("mb_per_s", entry.mb_per_s, units::significant),
        cell("produce_p99_us", entry.produce_p99_us, latency),
        cell("end_to_end_p99_us", entry.end_to_end_p99_us, latency),
    ];
    format!("<tr data-kind=\"{kind}\" data-nested=\"{}\">{}</tr>\n", entry.nested, cells.concat())
}
