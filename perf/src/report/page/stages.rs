//! Renders the broker's internal metrics: stage latencies, flush sizes, CPU use per core and bytes sent.

use std::fmt::Write;

use super::html::{escaped, figure};
use super::spread::{Spread, latency, spreads};
use crate::report::json::{Percentiles, RunReport};
use crate::report::sent_bytes::SentBytes;
use crate::report::stages::{BrokerStages, CoreBusy, StageTime, core_balance};
use crate::report::units;

/// Maximum number of stages to show.
const STAGES_SHOWN_MAX: usize = 40;
/// Maximum number of cores to show.
const CORES_SHOWN_MAX: usize = 128;

/// Renders the sections on stages, CPU and bytes sent. Empty if the metrics of the local brokers are unavailable.
pub(super) fn stages(document: &RunReport) -> String {
    let single = document.broker.stages.as_ref();
    let mut load = single.map(|stages| core_table("broker.stages", &stages.cores)).unwrap_or_default();
    for (index, node) in document.broker.nodes.iter().enumerate() {
        let table = core_table(&format!("broker.nodes.{index}"), &node.cores);
        let _ = write!(load, "<h3>Broker {}</h3>\n{table}", node.id);
    }
    let times = single.map(|stages| times("broker", stages)).unwrap_or_default();
    [
        ("Stages in the broker", times),
        ("CPU per core", with_core_legend(load)),
        ("Bytes sent", local_sends(document)),
    ]
    .into_iter()
    .filter(|(_, body)| !body.is_empty())
    .map(|(title, body)| format!("<section>\n<h2>{title}</h2>\n{body}</section>\n"))
    .collect()
}

fn local_sends(document: &RunReport) -> String {
    let mut out = String::new();
    if let Some(sent) = document.broker.stages.as_ref().and_then(|stages| stages.sent_bytes) {
        out.push_str(&sends("broker.stages", sent));
    }

    for (index, node) in document.broker.nodes.iter().enumerate() {
        let Some(sent) = node.sent_bytes else { continue };
        let _ = write!(out, "<h3>Broker {}</h3>\n{}", node.id, sends(&format!("broker.nodes.{index}"), sent));
    }
    out
}

/// Renders the `sent_bytes` of the object whose key in `report.json` is `parent`.
pub(super) fn sends(parent: &str, sent: SentBytes) -> String {
    let parts = sent.parts().map(|(key, label, bytes)| {
        let shown = figure(&format!("{parent}.sent_bytes.{key}"), bytes, &units::bytes(bytes));
        format!("{shown} {label}")
    });
    format!("<p class=\"lead\">To clients and other brokers: {}</p>\n", parts.join(" · "))
}

/// The stage latencies of the broker whose key in `report.json` is `broker`.
pub(super) fn times(broker: &str, stages: &BrokerStages) -> String {
    if stages.time_us.is_empty() {
        return String::new();
    }
    let shown = &stages.time_us[..stages.time_us.len().min(STAGES_SHOWN_MAX)];
    let rows: Vec<Spread<'_>> = shown
        .iter()
        .map(|time| Spread { class: class(time), name: name(time), figures: &time.figures })
        .collect();
    let mut cells = String::new();
    for (index, time) in shown.iter().enumerate() {
        let key = |name: &str| format!("{broker}.stages.time_us.{index}.{name}");
        let _ = write!(
            cells,
            "<tr><td><span class=\"key {}\"></span>{}</td><td class=\"num\">{}</td>",
            class(time),
            escaped(&name(time)),
            figure(&key("count"), time.figures.count, &units::grouped(time.figures.count))
        );
        let Percentiles { p50, p99, p999, max, .. } = time.figures;
        for (name, us) in [("p50", p50), ("p99", p99), ("p999", p999), ("max", Some(max))] {
            let shown = us.map_or_else(|| "–".to_string(), |us| figure(&key(name), us, &latency(us)));
            let _ = write!(cells, "<td class=\"num\">{shown}</td>");
        }
        cells.push_str("</tr>\n");
    }
    format!(
        "<p class=\"lead\">Measured inside the broker over {} \
         s. Each line runs from the median through p99 and p99.9 to the maximum. Stages overlap, and \
         their percentiles do not add up to the total.</p>\n<figure class=\"broad\">{}</figure>\n\
         <details><summary>Values</summary>\n<div class=\"card\"><table>\n<thead><tr><th>stage</th><th \
         class=\"num\">count</th><th class=\"num\">p50</th><th class=\"num\">p99</th><th \
         class=\"num\">p99.9</th><th class=\"num\">max</th></tr></thead>\n<tbody>\n{cells}</tbody>\n\
         </table></div></details>\n{}",
        units::significant_trimmed(stages.window_s),
        spreads(&rows, "Time in each stage"),
        flushes(broker, stages)
    )
}

fn class(time: &StageTime) -> &'static str {
    if time.api == "produce" { "s1" } else { "s3" }
}

fn name(time: &StageTime) -> String {
    format!("{} · {}", time.api, time.stage.replace('_', " "))
}

fn flushes(broker: &str, stages: &BrokerStages) -> String {
    let mut facts = String::new();
    type Shown = fn(f64) -> String;
    type FlushRow<'a> = (&'a str, &'a str, &'a Option<Percentiles>, Shown);
    let rows: [FlushRow<'_>; 2] = [
        ("Bytes per flush", "flush_bytes", &stages.flush_bytes, |bytes| units::bytes(bytes.round() as u64)),
        ("Acknowledgements per flush", "acks_per_flush", &stages.acks_per_flush, units::significant_trimmed),
    ];
    for (label, key, figures, shown) in rows {
        let Some(figures) = figures else { continue };
        let key = |name: &str| format!("{broker}.stages.{key}.{name}");
        let percentile = |name: &str, value: Option<f64>| {
            value.map_or_else(|| "–".to_string(), |value| figure(&key(name), value, &shown(value)))
        };
        let _ = writeln!(
            facts,
            "<tr><td>{label}</td><td class=\"num\">{}</td><td class=\"num\">{}</td><td class=\"num\">{}</td>\
             <td class=\"num\">{}</td></tr>",
            figure(&key("count"), figures.count, &units::grouped(figures.count)),
            percentile("p50", figures.p50),
            percentile("p99", figures.p99),
            figure(&key("max"), figures.max, &shown(figures.max)),
        );
    }
    if facts.is_empty() {
        return facts;
    }
    format!(
        "<div class=\"card\"><table>\n<thead><tr><th>journal flushes</th><th \
         class=\"num\">flushes</th><th class=\"num\">p50</th><th class=\"num\">p99</th><th \
         class=\"num\">max</th></tr></thead>\n<tbody>\n{facts}</tbody>\n</table></div>\n"
    )
}

/// The per-core CPU utilization of the broker whose key in `report.json` is `broker`.
pub(super) fn cores(broker: &str, stages: &BrokerStages) -> String {
    with_core_legend(core_table(&format!("{broker}.stages"), &stages.cores))
}

fn with_core_legend(tables: String) -> String {
    if tables.is_empty() {
        return tables;
    }
    format!(
        "<p class=\"lead\">CPU utilisation of each broker core's thread. For the remaining time, the thread was \
         waiting for the disk or for requests.</p>\n{tables}"
    )
}

/// A column's heading, key in `report.json`, value and format.
type CoreColumn = (&'static str, &'static str, fn(&CoreBusy) -> Option<u64>, fn(u64) -> String);

const CORE_COLUMNS: [CoreColumn; 4] = [
    ("leaders", "leaders", |core| core.leaders, units::grouped),
    ("replicas", "replicas", |core| core.replicas, units::grouped),
    ("connections", "connections", |core| core.connections, units::grouped),
    ("appended", "appended_bytes", |core| core.appended_bytes, units::bytes),
];

/// Renders the `cores` of the object whose key in `report.json` is `parent`.
fn core_table(parent: &str, cores: &[CoreBusy]) -> String {
    if cores.is_empty() {
        return String::new();
    }
    let columns: Vec<_> = CORE_COLUMNS
        .into_iter()
        .filter(|(_, _, value, _)| cores.iter().any(|core| value(core).is_some()))
        .collect();
    let mut out = core_balance(cores)
        .map(|text| format!("<p class=\"lead\">Per core: {text}</p>\n"))
        .unwrap_or_default();
    out.push_str("<div class=\"card\"><table class=\"cores\">\n<thead><tr><th>core</th>");
    out.push_str("<th class=\"share\"></th><th class=\"num\">CPU</th>");
    for (heading, ..) in &columns {
        let _ = write!(out, "<th class=\"num\">{heading}</th>");
    }
    out.push_str("</tr></thead>\n<tbody>\n");
    for (index, core) in cores.iter().enumerate().take(CORES_SHOWN_MAX) {
        let (percent, key) = (core.busy_share * 100.0, |name| format!("{parent}.cores.{index}.{name}"));
        let _ = write!(
            out,
            "<tr><td>{}</td><td class=\"share\"><div class=\"meter\"><i style=\"width:{:.1}%\"></i></div></td>\
             <td class=\"num\">{}</td>",
            core.core,
            percent.clamp(0.0, 100.0),
            figure(&key("busy_share"), core.busy_share, &format!("{percent:.1} %"))
        );
        for &(_, name, value, format) in &columns {
            let cell = value(core).map(|value| figure(&key(name), value, &format(value)));
            let _ = write!(out, "<td class=\"num\">{}</td>", cell.unwrap_or_default());
        }
        out.push_str("</tr>\n");
    }
    out + "</tbody>\n</table></div>\n"
}
