//! Adapts overlays of any runs and imported results, and sweeps, to the comparison page.

use std::path::Path;

use maud::{Markup, html};
use report::compare::overlay::OverlayDocument;
use report::compare::runs::RunSet;
use report::compare::source::{LatencySummary, Operation, Source};
use report::judge::Finding;
use text::units;

use super::layout::ComparisonPage;
use super::{sweep_chart, variants};
use crate::compare::headline;
use crate::page::chart::overlay_chart::{classes, key};
use crate::page::common::html::{concat, figure, join};
use crate::page::common::shell::Banner;
use crate::page::common::table::{Table, cell, clipped, code, numeric, or_dash, table};

/// Renders the overlay page. Its links to the runs are relative to the directory `here`.
pub fn page(document: &OverlayDocument, sources: &[Source], here: &Path, banner: &Banner) -> String {
    parts(document, sources, here).html(banner)
}

/// Renders the page of a sweep. Each set's label is its value of `parameter`. Links are relative to the directory
/// `here`.
pub fn sweep(parameter: &str, sets: &[RunSet], here: &Path, banner: &Banner) -> String {
    sweep_by(&[], parameter, sets, &[], here, banner)
}

/// Like [`sweep`], but leads with the first of `metrics`, and shows the `verdicts` of the sets against the first.
pub fn sweep_by(
    metrics: &[String],
    parameter: &str,
    sets: &[RunSet],
    verdicts: &[Option<String>],
    here: &Path,
    banner: &Banner,
) -> String {
    let sources = headline::named_by(parameter, sets.iter().cloned().map(Source::from).collect());
    let command = sets.first().map(|set| set.runs[0].document.command_line.clone()).unwrap_or_default();
    // The setups of a sweep differ on purpose.
    let mut document = OverlayDocument {
        warnings: Vec::new(),
        metrics: metrics.to_vec(),
        ..OverlayDocument::new(&sources, command)
    };
    for (entry, verdict) in document.sources.iter_mut().zip(verdicts) {
        entry.verdict.clone_from(verdict);
    }

    let mut page = parts(&document, &sources, here);
    page.title = format!("Throughput and latency by {parameter}");
    let places: Vec<_> = sets.iter().map(|set| ("", set.label.as_deref().unwrap_or_default())).collect();
    sweep_chart::plot_sweep(&mut page, (parameter, metrics), &sources, &places);

    let violating =
        sets.iter().zip(&places).filter(|(set, _)| set.slos_verdict() == report::judge::LimitVerdict::Unmet);
    let values: Vec<&str> = violating.map(|(_, (_, value))| *value).collect();
    if !values.is_empty() {
        page.badge = page.badge.or(Some(Finding::SloViolated.badge()));
        page.result = format!("An SLO is not met with {parameter}={}. {}", values.join(","), page.result);
    }
    page.html(banner)
}

fn parts<'a>(document: &'a OverlayDocument, sources: &[Source], here: &Path) -> ComparisonPage<'a> {
    let mut page = variants::page(sources, &document.metrics, here, &document.command_line);
    let badges = [
        (document.data_check_failed(), ("bad", "DATA CHECK FAILED")),
        (document.regressed(), ("bad", "REGRESSION")),
        (!document.warnings.is_empty(), ("warn", "SETUPS DIFFER")),
    ];
    page.badge = badges.into_iter().find_map(|(applies, badge)| applies.then_some(badge));
    page.caveats = document.notes();

    let tables = document.operations().into_iter().map(|operation| latency_table(document, operation));
    page.details.insert(0, ("All percentiles", concat(tables)));
    page.details.push(("Settings that differ", differences(document)));
    page
}

fn latency_table(document: &OverlayDocument, operation: Operation) -> Markup {
    let name = serde_json::json!(operation);
    let summaries = || document.sources.iter().filter_map(|entry| entry.latency_us.get(&operation));
    let lowest = |column: usize| summaries().filter_map(|summary| summary.values()[column]).reduce(f64::min);
    let table = Table::new(&[operation.title()], &LatencySummary::COLUMNS.map(|(_, heading)| heading))
        .numbers(&["samples", "p99 vs A"])
        .class("compact");

    let mut rows = Vec::new();
    for (index, entry) in document.sources.iter().enumerate() {
        let Some(summary) = entry.latency_us.get(&operation) else { continue };
        let at = format!("sources.{index}.latency_us.{}", name.as_str().unwrap_or_default());
        let latencies = summary.values().into_iter().enumerate().map(|(column, us)| {
            let key = format!("{at}.{}", LatencySummary::COLUMNS[column].0);
            let value = figure(&key, us?, &units::with_unit(us?, "us"));
            Some(if us == lowest(column) {
                html! { strong { (value) } }
            } else {
                value
            })
        });

        let source =
            html! { (key(index, &entry.facts.name)) @if entry.facts.saturated { " " small { "saturated" } } };
        let mut cells = vec![cell(source)];
        cells.extend(latencies.map(or_dash).map(numeric));
        cells.push(numeric(or_dash(summary.count.map(units::grouped))));
        cells.push(numeric(or_dash(document.p99_ratio(index, operation).map(units::change))));
        rows.push(html! { tr class=(classes(index)) { (table.cells(cells)) } });
    }
    table.card(concat(rows))
}

pub(crate) fn differences(document: &OverlayDocument) -> Markup {
    let rows = document.differences.iter().map(|(name, values)| {
        let mut values: Vec<_> = values.iter().map(|(value, ids)| (ids.join(", "), clipped(value))).collect();
        values.sort();

        let lines = values.iter().map(|(ids, value)| html! { b { (ids) } ": " (value) });
        vec![code(clipped(name)), cell(join(lines, html! { br; }))]
    });
    table(&["name", "values"], &[], rows)
}
