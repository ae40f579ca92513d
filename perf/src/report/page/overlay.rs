//! The page that compares any number of runs and imported results.

use std::fmt::Write;
use std::path::Path;

use super::facts::{self, shortened};
use super::html::{escaped, figure};
use super::listing::{note_list, run_link, table};
use super::overlay_chart::{self, classes, key};
use super::{overlay_timeline, shell};
use crate::compare::overlay::{OverlayDocument, charts};
use crate::compare::overlay_text::{FACT_HEADINGS, fact_cells};
use crate::compare::source::{LatencySummary, Operation, Source};
use crate::report::identity::DEFAULT_WORKLOAD;
use crate::report::units;

/// Limits on table cells and on the list of differences, which bound the page's size. The JSON output is not
/// truncated.
const CELL_CHARACTERS_MAX: usize = 100;
const DIFFERENCES_BYTES_MAX: usize = 60_000;

/// Renders the overlay page. Its links to the runs are relative to the directory `here`.
pub fn page(document: &OverlayDocument, sources: &[Source], here: &Path) -> String {
    let title = title(document);
    let mut charts = charts(sources).into_iter().map(|(operation, curves)| {
        overlay_chart::section(sources, operation, &curves, &latency_table(document, operation))
    });
    let mut sections = vec![overlay_chart::highlight_rules(sources.len()), header(document, &title)];
    sections.extend(charts.next());
    sections.push(source_table(document, here));
    let timelines = overlay_timeline::sections(sources);
    // The timelines bound their own size, and the percentile charts of many inputs can fill the default limit.
    let bytes_max = shell::PAGE_BYTES_MAX + timelines.len();
    sections.push(timelines);
    sections.extend(charts);
    sections.push(differences(document));
    sections.push(format!(
        "<section>\n<h2>Compare again</h2>\n<pre>{}</pre>\n</section>\n",
        facts::command(&document.command_line)
    ));
    sections.push(method());
    shell::html_within(bytes_max, &format!("{title} · comparison · ringlog"), &sections)
}

/// The workload's name, if all Ringlog runs share it.
fn title(document: &OverlayDocument) -> String {
    let native = document.sources.iter().filter(|entry| entry.facts.runs.is_some());
    let mut workloads = native.filter_map(|entry| entry.facts.workload.as_deref());
    let shared = workloads.next().filter(|first| workloads.all(|other| other == *first));
    shortened(
        shared.filter(|name| *name != DEFAULT_WORKLOAD).unwrap_or("Latency comparison"),
        CELL_CHARACTERS_MAX,
    )
}

fn header(document: &OverlayDocument, title: &str) -> String {
    let imported = document.sources.iter().filter(|entry| entry.facts.runs.is_none()).count();
    let badges = [
        (document.data_check_failed(), "bad", "DATA CHECK FAILED"),
        (document.regressed(), "bad", "REGRESSION"),
        (!document.warnings.is_empty(), "warn", "SETUPS DIFFER"),
    ];
    let badge = badges.iter().find(|(applies, ..)| *applies);
    format!(
        "<header>\n<div>\n<p class=\"over\">Ringlog compare</p>\n<h1>{}</h1>\n<p class=\"sub\">{}{} · \
         <a href=\"#sources\">what was compared</a></p>\n</div>\n<div>{}</div>\n</header>\n",
        escaped(title),
        units::counted(document.sources.len() as u64, "result"),
        if imported == 0 { String::new() } else { format!(", {imported} imported") },
        badge
            .map(|(_, class, text)| format!("<a class=\"term badge {class}\" href=\"#sources\">{text}</a>"))
            .unwrap_or_default()
    )
}

fn latency_table(document: &OverlayDocument, operation: Operation) -> String {
    let name = serde_json::json!(operation);
    let summaries = || document.sources.iter().filter_map(|entry| entry.latency_us.get(&operation));
    let lowest = |column: usize| summaries().filter_map(|summary| summary.values()[column]).reduce(f64::min);
    let mut rows = String::new();
    for (index, entry) in document.sources.iter().enumerate() {
        let Some(summary) = entry.latency_us.get(&operation) else { continue };
        let at = format!("sources.{index}.latency_us.{}", name.as_str().unwrap_or_default());
        let mark = if entry.facts.saturated { " <small>saturated</small>" } else { "" };
        let _ =
            write!(rows, "<tr class=\"{}\"><td>{}{mark}</td>", classes(index), key(index, &entry.facts.name));
        let latencies = summary.values().into_iter().enumerate().map(|(column, us)| {
            let html = figure(
                &format!("{at}.{}", LatencySummary::COLUMNS[column].0),
                us?,
                &units::with_unit(us?, "us"),
            );
            Some(if us == lowest(column) { format!("<strong>{html}</strong>") } else { html })
        });
        for cell in latencies.chain([
            summary.count.map(units::grouped),
            document.p99_ratio(index, operation).map(units::change),
        ]) {
            let _ = write!(rows, "<td class=\"num\">{}</td>", cell.as_deref().unwrap_or("–"));
        }
        rows.push_str("</tr>\n");
    }
    let headings =
        [&LatencySummary::COLUMNS.map(|(_, heading)| heading)[..], &["samples", "p99 vs A"]].concat();
    table("compact", &[""], &headings, &rows)
}

fn source_table(document: &OverlayDocument, here: &Path) -> String {
    let mut rows = String::new();
    for (index, entry) in document.sources.iter().enumerate() {
        let facts = &entry.facts;
        let origin = match (facts.runs, facts.format) {
            (Some(1), _) => run_link(here, &facts.path, "1 run"),
            (Some(runs), _) => format!("{runs} runs"),
            (None, "omb") => "OMB result".to_string(),
            (None, _) => ".hlog file".to_string(),
        };
        let _ = write!(
            rows,
            "<tr class=\"{}\"><td>{}</td><td>{origin}</td>",
            classes(index),
            key(index, &facts.name)
        );
        let cells = fact_cells(facts);
        for cell in cells.iter().map(String::as_str).chain([facts.durability.as_deref().unwrap_or("unknown")])
        {
            let class = if cell == "unknown" { " class=\"none\"" } else { "" };
            let _ = write!(rows, "<td{class}>{}</td>", escaped(&shortened(cell, CELL_CHARACTERS_MAX)));
        }
        rows.push_str("</tr>\n");
    }
    let headings = [&["", "input"][..], &FACT_HEADINGS, &["durability"]].concat();
    format!(
        "<section>\n<h2 id=\"sources\">What was compared</h2>\n{}{}</section>\n",
        table("sources", &headings, &[], &rows),
        note_list(&document.notes())
    )
}

fn differences(document: &OverlayDocument) -> String {
    if document.differences.is_empty() {
        return String::new();
    }
    let cell = |text: &str| escaped(&shortened(text, CELL_CHARACTERS_MAX));
    let mut rows = String::new();
    for (name, values) in &document.differences {
        if rows.len() > DIFFERENCES_BYTES_MAX {
            rows.push_str("<tr><td colspan=\"2\">Use --json to see the remaining differences.</td></tr>\n");
            break;
        }
        let mut values: Vec<_> =
            values.iter().map(|(value, ids)| format!("<b>{}</b>: {}", ids.join(", "), cell(value))).collect();
        values.sort();
        let _ =
            writeln!(rows, "<tr><td><code>{}</code></td><td>{}</td></tr>", cell(name), values.join("<br>"));
    }
    format!(
        "<section>\n<h2>Settings that differ</h2>\n{}</section>\n",
        table("", &["name", "values"], &[], &rows)
    )
}

fn method() -> String {
    let entries = [
        (
            "Curves",
            "Each curve comes from one histogram of all samples of its runs. Percentiles are never averaged. An OMB curve joins the percentiles in its file.",
        ),
        (
            "Tables",
            "The lowest value in each column is bold. A dash means that the value is unknown, or that fewer than ten samples lie beyond the percentile.",
        ),
        (
            "Response and service time",
            "Response time starts when a record was scheduled, so it includes any wait in the client. Service time starts when the request was sent.",
        ),
        (
            "Significance",
            "A difference between single runs may be noise. An input is tested against A only if both have at least five comparable runs.",
        ),
    ];
    facts::explained("How to read this page", &entries.map(|(term, text)| (term, text.to_string())))
}
