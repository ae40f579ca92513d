//! The page of a search or curve: one system under several rates.

use std::fmt::Write;
use std::path::Path;

use super::budget::RATE_PAGE_BYTES_MAX;
use super::facts::{self, shortened};
use super::html::{address, figure};
use super::listing::{approximations, note_list};
use super::overlay_chart::highlight_rules;
use super::rate_chart::{self, RateChart, RateLine, RateMetric};
use super::rate_table::{self, RateRow, status_class};
use super::shell;
use super::table::text;
use crate::report::curve::{CurveDocument, CurveKind, CurvePoint, PointLatency, RateStatus, rate_text};
use crate::report::percentile::Percentile;
use crate::report::{calendar, identity, units};

/// Renders the page of a search or curve.
pub(super) fn page(document: &CurveDocument) -> String {
    let title = shortened(&identity::title(&document.workload, &document.broker), 300);
    let percentiles = Vec::from_iter(rate_table::plotted_percentiles([document].into_iter()));
    shell::html_within(
        RATE_PAGE_BYTES_MAX,
        &format!("{title} · {} · ringlog", word(document.kind)),
        &[
            rate_chart::STYLE.to_string(),
            highlight_rules(percentiles.len()),
            header(document, &title),
            tiles(document),
            approximations(&document.workload_approximations),
            latency(document, &percentiles),
            throughput(document),
            table(document),
            facts::machine_table(&document.machine),
            format!(
                "<section>\n<h2>Run it again</h2>\n<pre>{}</pre>\n</section>\n",
                facts::command(&document.command_line)
            ),
            facts::explained(
                "How it was measured",
                &rate_table::TERMS.map(|(term, text)| (term, text.to_string())),
            ),
            format!(
                "<footer>{} · ringlog {} · schema {} · {}</footer>\n",
                text(&document.run_id),
                text(&document.tool_version),
                document.schema_version,
                facts::file("curve.json")
            ),
        ],
    )
}

fn word(kind: CurveKind) -> &'static str {
    match kind {
        CurveKind::Search => "search",
        CurveKind::Curve => "curve",
    }
}

fn header(document: &CurveDocument, title: &str) -> String {
    let (class, badge) = match document.status() {
        _ if document.data_check_failed() => ("bad", Some("DATA CHECK FAILED")),
        _ if document.partial => ("warn", Some("PARTIAL")),
        status => (status_class(status), (status == RateStatus::NotAssessed).then_some("NOT ASSESSED")),
    };
    format!(
        "<header>\n<div>\n<p class=\"over\">Ringlog {}</p>\n<h1>{}</h1>\n<p class=\"sub\">{} · {} · machine <code>{}</code></p>\n\
         <p class=\"sub\"><strong>{}</strong></p>\n</div>\n<div>{}</div>\n</header>\n<div class=\"why {class}\">{}{}</div>\n",
        word(document.kind),
        text(title),
        calendar::utc(document.started_unix_ms),
        text(&identity::target(&document.broker)),
        text(&document.machine.hardware_id),
        text(document.durability.displayed()),
        badge.map(|badge| format!("<span class=\"badge {class}\">{badge}</span>")).unwrap_or_default(),
        text(&document.sustainable.sentence),
        note_list(&document.notes())
    )
}

fn tiles(document: &CurveDocument) -> String {
    let mut tiles = String::new();
    let mut tile = |name: &str, figure: String, unit: &str, note: &str| {
        let _ = writeln!(
            tiles,
            "<div class=\"tile\"><dt>{name}</dt><dd>{figure} <small>{unit}</small></dd><p>{}</p></div>",
            text(note)
        );
    };
    let rate = |key: &str, value: f64| figure(key, value, &rate_text(value));
    let found = &document.sustainable;
    if document.highest_sustainable().is_some() {
        tile("Capacity range", found.range.text(), "records/s", &document.deciding_trials());
        let limits = document.limits().join(", ");
        let mb = figure("sustainable.mb_per_s", found.mb_per_s, &units::significant(found.mb_per_s));
        tile(
            "Highest sustainable rate",
            rate("sustainable.records_per_s", found.records_per_s),
            &format!("records/s · {mb} MB/s"),
            &limits,
        );
    }
    if let Some(next) = found.next_records_per_s {
        let name = if document.is_lower_bound() { "Not assessed at" } else { "Failed at" };
        let why = found.stopped_by.map_or("interrupted", |factor| factor.words());
        tile(name, rate("sustainable.next_records_per_s", next), "records/s", why);
    }
    if let Some(most) = document.max_records_per_s {
        tile(
            "Maximum produce rate",
            rate("max_records_per_s", most),
            "records/s",
            "measured first, in a closed loop",
        );
    }
    if tiles.is_empty() { tiles } else { format!("<dl class=\"tiles few\">\n{tiles}</dl>\n") }
}

fn run_page(point: &CurvePoint) -> String {
    address(Path::new(""), &Path::new(&point.run).join("index.html"))
}

fn latency(document: &CurveDocument, percentiles: &[Percentile]) -> String {
    let chart = |latency| {
        let lines = percentiles.iter().enumerate().filter_map(|(index, percentile)| {
            RateLine::new(index, &percentile.to_string(), document, |point| {
                point.latency_us(latency, *percentile)
            })
        });
        let limits = document.latency_limits().into_iter().filter(|(limited, ..)| *limited == latency);
        let limits = limits
            .map(|(_, percentile, us)| (us, format!("{percentile} limit {}", units::with_unit(us, "us"))));
        RateChart {
            metric: RateMetric::Latency(latency),
            lines: lines.collect(),
            limits: limits.collect(),
            link: &run_page,
        }
        .figure("")
    };
    let lead = "Both latencies start at the scheduled send. Select a point to open its run.";
    rate_chart::section("Latency against rate", lead, &PointLatency::ALL.map(chart).concat())
}

fn throughput(document: &CurveDocument) -> String {
    let lines = [
        RateLine::new(1, "produced", document, |point| Some(point.achieved_records_per_s)),
        RateLine::new(0, "consumed", document, |point| Some(point.consumers?.records_per_s)),
    ];
    let chart = RateChart {
        metric: RateMetric::Throughput,
        lines: lines.into_iter().flatten().collect(),
        limits: Vec::new(),
        link: &run_page,
    };
    let lead =
        "A line flattens where its clients no longer keep up. Consumed records are the mean over the groups.";
    rate_chart::section("Throughput against rate", lead, &chart.figure(""))
}

fn table(document: &CurveDocument) -> String {
    let rows = document.by_rate().into_iter().map(|(index, point)| RateRow {
        label: format!("<a href=\"{}\">{}</a>", run_page(point), rate_text(point.records_per_s)),
        key: format!("points.{index}"),
        point,
    });
    let table = rate_table::table(
        "records/s",
        &rows.collect::<Vec<_>>(),
        CurveDocument::main_percentile(&[document]),
    );
    rate_chart::section("Tested rates", "Each rate is a separate run with its own report.", &table)
}
