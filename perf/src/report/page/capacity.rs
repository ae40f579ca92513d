//! The page that compares the capacity of several systems.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::Path;

use super::budget::{ByteBudget, RATE_PAGE_BYTES_MAX};
use super::html::{figure, place};
use super::listing::{self, note_list, run_link};
use super::overlay_chart::{classes, highlight_rules, key};
use super::rate_chart::{self, RateChart, RateLine, RateMetric, section};
use super::rate_table::{self, RateRow, latency_figure};
use super::table::text;
use super::{facts, rate_histograms, shell};
use crate::compare::capacity::{CapacityDocument, SystemCapacity};
use crate::report::curve::{CurvePoint, PointLatency, RateStatus, rate_text};
use crate::report::percentile::Percentile;
use crate::report::{calendar, identity, units};

/// The bytes of the page's size limit that are reserved for the summary, notes and navigation, with up to 64 systems.
const RESERVED_BYTES: usize = 4_000_000;

/// Renders the capacity page. Its links to the runs are relative to the directory `here`.
pub fn page(document: &CapacityDocument, here: &Path) -> String {
    let title = match &document.systems[..] {
        [only] => format!("Capacity of {}", only.name),
        [a, b] => format!("Capacity of {} and {}", a.name, b.name),
        systems => format!("Capacity of {} systems", systems.len()),
    };
    let title = facts::shortened(&title, 200);
    let mut budget = ByteBudget::new(RATE_PAGE_BYTES_MAX - RESERVED_BYTES);
    let tested_rates = budget.spend(|| tested_rates(document, here));
    let efficiency = budget.spend(|| cpu(document) + &throughput(document));
    let sections = [
        rate_chart::STYLE.to_string(),
        highlight_rules(document.systems.len()),
        header(document, &title),
        summary(document),
        approximations(document),
        latency(document, &mut budget),
        efficiency,
        rate_histograms::section(document, here, &mut budget),
        tested_rates,
        setups(document, here),
        format!(
            "<section>\n<h2>Compare again</h2>\n<pre>{}</pre>\n</section>\n",
            facts::command(&document.command_line)
        ),
        facts::explained(
            "How to read this page",
            &rate_table::TERMS.map(|(term, text)| (term, text.to_string())),
        ),
    ];
    shell::html_within(RATE_PAGE_BYTES_MAX, &format!("{title} · ringlog"), &sections)
}

fn header(document: &CapacityDocument, title: &str) -> String {
    let shared = |value: fn(&SystemCapacity) -> Option<String>| {
        let first = value(document.systems.first()?)?;
        document
            .systems
            .iter()
            .all(|system| value(system).as_ref() == Some(&first))
            .then(|| text(&first) + " · ")
    };
    let load = [
        shared(|system| {
            Some(system.sweep.workload.clone()).filter(|name| name != identity::DEFAULT_WORKLOAD)
        }),
        shared(SystemCapacity::load),
    ];
    let badges = [
        (document.data_check_failed(), "bad", "DATA CHECK FAILED"),
        (!document.warnings.is_empty(), "warn", "SETUPS DIFFER"),
    ];
    let badges = badges.iter().filter(|(applies, ..)| *applies);
    format!(
        "<header>\n<div>\n<p class=\"over\">Ringlog compare</p>\n<h1>{}</h1>\n<p class=\"sub\">{}<a href=\"#systems\">what was \
         compared</a></p>\n</div>\n<div>{}</div>\n</header>\n",
        text(title),
        load.into_iter().flatten().collect::<String>(),
        badges
            .map(|(_, class, text)| format!("<span class=\"badge {class}\">{text}</span>"))
            .collect::<String>()
    )
}

fn summary(document: &CapacityDocument) -> String {
    let highest =
        document.systems.iter().map(|system| system.sweep.sustainable.records_per_s).fold(1.0, f64::max);
    let mut out = String::from("<div class=\"systems\">\n");
    for (index, system) in document.systems.iter().enumerate() {
        let limits = system.sweep.limits().join(", ");
        let _ = writeln!(
            out,
            "<article class=\"{}\"><h3>{}</h3><p>{}<br>{}</p><div><p>Highest sustainable rate{}</p>{}<p>{}</p></div>\
             <div class=\"meter\"><i style=\"width:{}%\"></i></div><div>{}</div><p class=\"next\">{}</p></article>",
            classes(index),
            key(index, &system.name),
            text(&system.target),
            text(&system.durability()),
            if limits.is_empty() { limits } else { format!(" with {}", text(&limits)) },
            headline(index, system),
            system.sweep.deciding_trials(),
            place(100.0 * system.sweep.sustainable.records_per_s / highest),
            figures_at_common_rate(document, index).unwrap_or_default(),
            text(&system.sweep.next_rate_verdict())
        );
    }
    let notes = note_list(&document.notes());
    out + "</div>\n"
        + &if notes.is_empty() { notes } else { format!("<div class=\"why warn caveats\">{notes}</div>\n") }
}

/// Lists each approximation once, and names its systems unless it applies to all.
fn approximations(document: &CapacityDocument) -> String {
    let systems = &document.systems;
    let mut seen = BTreeSet::new();
    let distinct = systems
        .iter()
        .flat_map(|system| &system.sweep.workload_approximations)
        .filter(|note| seen.insert(*note));
    let notes = distinct.map(|note| {
        let affected = systems.iter().filter(|system| system.sweep.workload_approximations.contains(note));
        let ids: Vec<&str> = affected.map(|system| system.id.as_str()).collect();
        if ids.len() == systems.len() { note.clone() } else { format!("{}: {note}", ids.join(", ")) }
    });
    listing::approximations(&notes.collect::<Vec<_>>())
}

fn headline(index: usize, system: &SystemCapacity) -> String {
    let range = system.sweep.sustainable.range;
    let bound = |name: &str, rate: f64| {
        figure(&format!("systems.{index}.sustainable.range.{name}"), rate, &rate_text(rate))
    };
    let html = match system.sweep.status() {
        _ if system.sweep.data_check_failed() => "Data check failed".to_string(),
        RateStatus::Failed => "None".to_string(),
        RateStatus::NotAssessed => "Not assessed".to_string(),
        RateStatus::Passed => {
            let (low, unit) = (bound("low", range.low), "<small>records/s</small>");
            match range.high {
                Some(high) => format!("{low} <small>to</small> {} {unit}", bound("high", high)),
                None => format!("<small>at least</small> {low} {unit}"),
            }
        }
    };
    let condition = system
        .sweep
        .backlog_growth()
        .map(|growth| format!("<p><b>This {}.</b></p>", growth.brief()))
        .unwrap_or_default();
    format!(
        "<strong class=\"{}\">{html}</strong>{condition}",
        rate_table::status_class(system.sweep.status())
    )
}

fn figures_at_common_rate(document: &CapacityDocument, index: usize) -> Option<String> {
    let (system, percentile) = (&document.systems[index], document.main_percentile());
    let at = document.common_point(index)?;
    let (point, key) = (&system.sweep.points[at], format!("systems.{index}.points.{at}"));
    let plain =
        |name, value: f64, unit| figure(&format!("{key}.{name}"), value, &units::with_unit(value, unit));
    let cpu_spread = rate_table::spread(point.spread(|trial| trial.cpu_seconds_per_gb), "s/GB");
    let totals = [
        ("throughput".to_string(), Some(plain("mb_per_s", point.mb_per_s, "MB/s"))),
        (
            "broker CPU".to_string(),
            point.cpu_seconds_per_gb.map(|cpu| plain("cpu_seconds_per_gb", cpu, "s/GB") + &cpu_spread),
        ),
    ];
    let latencies = PointLatency::ALL.map(|latency| {
        let spread = rate_table::spread(point.spread(|trial| trial.latency_us(latency, percentile)), "us");
        let html = latency_figure(&key, point, latency, percentile).map(|html| html + &spread);
        (format!("{} {percentile}", latency.word()), html)
    });
    let entry = |(name, html): (String, Option<String>)| {
        format!("<div><dt>{name}</dt><dd>{}</dd></div>", html.as_deref().unwrap_or("–"))
    };
    Some(format!(
        "<p class=\"common\">At the common rate: <b>{} records/s</b>, {}</p><dl>{}</dl>",
        rate_text(point.records_per_s),
        units::counted(point.trials().count() as u64, "trial"),
        totals.into_iter().chain(latencies).map(entry).collect::<String>()
    ))
}

/// A chart with one line for each system.
fn chart(
    document: &CapacityDocument,
    prefix: &str,
    metric: RateMetric,
    limits: Vec<(f64, String)>,
    value: impl Fn(&CurvePoint) -> Option<f64>,
) -> String {
    let systems = document.systems.iter().enumerate();
    let lines = systems.filter_map(|(index, system)| {
        RateLine::new(index, &format!("{} {}", system.id, system.name), &system.sweep, &value)
    });
    let rates = document.rates();
    RateChart { metric, lines: lines.collect(), limits, link: &|point| rate_histograms::link(&rates, point) }
        .figure(prefix)
}

/// Renders the produce and end-to-end latency charts, with a tab for each percentile.
fn latency(document: &CapacityDocument, budget: &mut ByteBudget) -> String {
    let sweeps = || document.systems.iter().map(|system| &system.sweep);
    let draw = |latency: PointLatency, percentile: Percentile| {
        let limits = sweeps()
            .flat_map(|sweep| sweep.latency_limits())
            .filter(|limit| (limit.0, limit.1) == (latency, percentile));
        let limits = limits.map(|(.., us)| (us, format!("limit {}", units::with_unit(us, "us")))).collect();
        chart(document, &format!("{percentile} "), RateMetric::Latency(latency), limits, |point| {
            point.latency_us(latency, percentile)
        })
    };
    let main = document.main_percentile();
    let mut charts = BTreeMap::new();
    // Render the main percentile first, so that it is the last to be omitted if the page grows too large.
    for percentile in [main].into_iter().chain(rate_table::plotted_percentiles(sweeps())) {
        charts.entry(percentile).or_insert_with(|| {
            budget.spend(|| PointLatency::ALL.map(|latency| draw(latency, percentile)).concat())
        });
    }
    let (mut tabs, mut panels) = (String::new(), String::new());
    for (percentile, html) in charts.iter().filter(|(_, html)| !html.is_empty()) {
        let (class, checked) = (percentile.key(), if *percentile == main { " checked" } else { "" });
        let _ = write!(
            tabs,
            "<label><input type=\"radio\" name=\"percentile\" value=\"{class}\"{checked}>{percentile}</label>"
        );
        let _ = writeln!(
            panels,
            "<style>.tabs:has([value={class}]:checked) ~ .{class} {{ --panel: block; }}</style><div class=\"panel {class}\">{html}</div>"
        );
    }
    let lead = "Lower and further right is better. Select a point to open the histograms of its rate.";
    section("Latency against rate", lead, &format!("<div class=\"tabs\">{tabs}</div>\n{panels}"))
}

fn cpu(document: &CapacityDocument) -> String {
    let lead = "The CPU time of all brokers for the acknowledged keys and values, including replication and fetches. One second \
        per GB is one nanosecond per byte. Lower is better.";
    section(
        "Broker CPU per byte",
        lead,
        &chart(document, "", RateMetric::Cpu, Vec::new(), |point| point.cpu_seconds_per_gb),
    )
}

fn throughput(document: &CapacityDocument) -> String {
    let delivered = |point: &CurvePoint| {
        Some(
            point
                .consumers
                .map_or(f64::MAX, |consumers| consumers.records_per_s)
                .min(point.achieved_records_per_s),
        )
    };
    let lead = "The lower of the produced and the consumed rate. A line flattens where its system no longer keeps up.";
    section(
        "Throughput against rate",
        lead,
        &chart(document, "delivered ", RateMetric::Throughput, Vec::new(), delivered),
    )
}

fn tested_rates(document: &CapacityDocument, here: &Path) -> String {
    let mut tables = String::new();
    for (index, system) in document.systems.iter().enumerate() {
        let rows = system.sweep.by_rate().into_iter().map(|(at, point)| RateRow {
            label: run_link(here, &format!("{}/{}", system.path, point.run), &rate_text(point.records_per_s)),
            key: format!("systems.{index}.points.{at}"),
            point,
        });
        let table = rate_table::table("records/s", &rows.collect::<Vec<_>>(), document.main_percentile());
        let _ = write!(tables, "<h3 class=\"{}\">{}</h3>\n{table}", classes(index), key(index, &system.name));
    }
    section("Tested rates", "Each rate is a separate run with its own report.", &tables)
}

fn setups(document: &CapacityDocument, here: &Path) -> String {
    let mut rows = String::new();
    for (index, system) in document.systems.iter().enumerate() {
        let _ = writeln!(
            rows,
            "<tr class=\"{}\"><td>{}</td><td>{}</td><td>{}</td><td>{}</td><td>{}<br>by ringlog {}</td></tr>",
            classes(index),
            key(index, &system.name),
            text(&system.target),
            text(&system.durability()),
            text(system.load().as_deref().unwrap_or("unknown")),
            run_link(here, &system.path, &calendar::utc(system.sweep.started_unix_ms)),
            text(&system.sweep.tool_version)
        );
    }
    let table = listing::table("sources", &["", "target", "durability", "load", "measured"], &[], &rows);
    format!("<section>\n<h2 id=\"systems\">What was compared</h2>\n{table}</section>\n")
}
