//! Renders the broker's internal metrics: stage latencies, flush sizes, CPU use per core and bytes sent.

use maud::{Markup, html};
use report::RunReport;
use report::broker::sent_bytes::SentBytes;
use report::broker::stages::{BrokerStages, CoreBusy, StageTime, core_balance};
use report::latency::figures::Percentiles;
use text::units;

use crate::page::chart::spread::{Spread, latency, spreads};
use crate::page::common::html::{concat, figure, join};
use crate::page::common::table::{Table, TableCell, cell, meter, numeric, or_dash, table};

/// Maximum number of stages to show.
const STAGES_SHOWN_MAX: usize = 40;
/// Maximum number of cores to show.
const CORES_SHOWN_MAX: usize = 128;

/// Renders the sections on stages, CPU and bytes sent. Empty if the metrics of the local brokers are unavailable.
pub(crate) fn stages(document: &RunReport) -> Markup {
    let single = document.broker.stages.as_ref();
    let load = html! {
        @if let Some(stages) = single { (core_table("broker.stages", &stages.cores)) }
        @for (index, node) in document.broker.nodes.iter().enumerate() {
            h3 { "Broker " (node.id) }
            (core_table(&format!("broker.nodes.{index}"), &node.cores))
        }
    };

    let sections = [
        ("Stages in the broker", single.map(|stages| times("broker", stages)).unwrap_or_default()),
        ("CPU per core", with_core_legend(load)),
        ("Bytes sent", local_sends(document)),
    ];
    html! { @for (title, body) in sections { @if !body.0.is_empty() { section { h2 { (title) } (body) } } } }
}

fn local_sends(document: &RunReport) -> Markup {
    html! {
        @if let Some(sent) = document.broker.stages.as_ref().and_then(|stages| stages.sent_bytes) {
            (sends("broker.stages", sent))
        }
        @for (index, node) in document.broker.nodes.iter().enumerate() {
            @if let Some(sent) = node.sent_bytes {
                h3 { "Broker " (node.id) }
                (sends(&format!("broker.nodes.{index}"), sent))
            }
        }
    }
}

/// Renders the `sent_bytes` of the object whose key in `report.json` is `parent`.
pub(crate) fn sends(parent: &str, sent: SentBytes) -> Markup {
    let parts = sent.parts().map(|(key, label, bytes)| {
        html! { (figure(&format!("{parent}.sent_bytes.{key}"), bytes, &units::bytes(bytes))) " " (label) }
    });
    html! { p.lead { "To clients and other brokers: " (join(parts, " · ")) } }
}

/// The stage latencies of the broker whose key in `report.json` is `broker`.
pub(crate) fn times(broker: &str, stages: &BrokerStages) -> Markup {
    if stages.time_us.is_empty() {
        return Markup::default();
    }

    let shown = &stages.time_us[..stages.time_us.len().min(STAGES_SHOWN_MAX)];
    let lines: Vec<Spread<'_>> = shown
        .iter()
        .map(|time| Spread { class: class(time), name: name(time), figures: &time.figures })
        .collect();
    let rows = shown
        .iter()
        .enumerate()
        .map(|(index, time)| time_row(&format!("{broker}.stages.time_us.{index}"), time));

    html! {
        p.lead {
            "Measured inside the broker over " (units::significant_trimmed(stages.window_s)) " s. Each line \
             runs from the median through p99 and p99.9 to the maximum. Stages overlap, and their \
             percentiles do not add up to the total."
        }
        figure.broad { (spreads(&lines, "Time in each stage")) }
        details { summary { "Values" } (table(&["stage"], &["count", "p50", "p99", "p99.9", "max"], rows)) }
        (flushes(broker, stages))
    }
}

fn time_row(key: &str, time: &StageTime) -> Vec<TableCell> {
    let Percentiles { count, p50, p99, p999, max, .. } = time.figures;
    let value = |name: &str, us: Option<f64>| {
        numeric(or_dash(us.map(|us| figure(&format!("{key}.{name}"), us, &latency(us)))))
    };

    vec![
        cell(html! { span.key.(class(time)) {} (name(time)) }),
        numeric(figure(&format!("{key}.count"), count, &units::grouped(count))),
        value("p50", p50),
        value("p99", p99),
        value("p999", p999),
        value("max", Some(max)),
    ]
}

fn class(time: &StageTime) -> &'static str {
    if time.api == "produce" { "s1" } else { "s3" }
}

fn name(time: &StageTime) -> String {
    format!("{} · {}", time.api, time.stage.replace('_', " "))
}

fn flushes(broker: &str, stages: &BrokerStages) -> Markup {
    let row = |label: &str, key: &str, figures: &Percentiles, shown: fn(f64) -> String| {
        let key = |name: &str| format!("{broker}.stages.{key}.{name}");
        let value = |name: &str, value: Option<f64>| {
            numeric(or_dash(value.map(|value| figure(&key(name), value, &shown(value)))))
        };
        vec![
            cell(label),
            numeric(figure(&key("count"), figures.count, &units::grouped(figures.count))),
            value("p50", figures.p50),
            value("p99", figures.p99),
            value("max", Some(figures.max)),
        ]
    };

    let mut rows = Vec::new();
    if let Some(figures) = &stages.flush_bytes {
        rows.push(row("Bytes per flush", "flush_bytes", figures, |bytes| units::bytes(bytes.round() as u64)));
    }
    if let Some(figures) = &stages.acks_per_flush {
        rows.push(row("Acknowledgements per flush", "acks_per_flush", figures, units::significant_trimmed));
    }
    table(&["journal flushes"], &["flushes", "p50", "p99", "max"], rows.into_iter())
}

/// The per-core CPU utilization of the broker whose key in `report.json` is `broker`.
pub(crate) fn cores(broker: &str, stages: &BrokerStages) -> Markup {
    with_core_legend(core_table(&format!("{broker}.stages"), &stages.cores))
}

fn with_core_legend(tables: Markup) -> Markup {
    html! {
        @if !tables.0.is_empty() {
            p.lead {
                "CPU utilisation of each broker core's thread. For the remaining time, the thread was \
                 waiting for the disk or for requests."
            }
            (tables)
        }
    }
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
fn core_table(parent: &str, cores: &[CoreBusy]) -> Markup {
    if cores.is_empty() {
        return Markup::default();
    }

    let columns: Vec<_> = CORE_COLUMNS
        .into_iter()
        .filter(|(_, _, value, _)| cores.iter().any(|core| value(core).is_some()))
        .collect();
    let table = Table::new(&["core"], &[])
        .heading("", Some("share"), 1)
        .numbers(&["CPU"])
        .numbers(&columns.iter().map(|(heading, ..)| *heading).collect::<Vec<_>>())
        .class("cores");

    let rows = cores.iter().enumerate().take(CORES_SHOWN_MAX).map(|(index, core)| {
        let key = |name| format!("{parent}.cores.{index}.{name}");
        let busy = figure(&key("busy_share"), core.busy_share, &format!("{:.1} %", core.busy_share * 100.0));

        let mut cells = vec![cell(core.core), meter(core.busy_share), numeric(busy)];
        for &(_, name, value, format) in &columns {
            let value = value(core).map(|value| figure(&key(name), value, &format(value)));
            cells.push(numeric(value.unwrap_or_default()));
        }
        table.row(cells)
    });

    html! {
        @if let Some(balance) = core_balance(cores) { p.lead { "Per core: " (balance) } }
        (table.card(concat(rows)))
    }
}
