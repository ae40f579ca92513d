//! Renders the broker's internal metrics: stage latencies, flush sizes, CPU use per core and bytes sent.

use maud::{Markup, html};
use report::RunReport;
use report::broker::sent_bytes::SentBytes;
use report::broker::stages::{BrokerStages, CoreBusy, StageTime, core_balance};
use report::latency::figures::Percentiles;
use text::units;

use crate::page::chart::spread::{Spread, latency, spreads};
use crate::page::common::html::{concat, figure, join};
use crate::page::common::table::{Table, TableCell, bounded, cell, meter, numeric, or_dash, table};

/// Maximum number of stages to show.
const STAGES_SHOWN_MAX: usize = 40;
/// Maximum number of cores to show.
const CORES_SHOWN_MAX: usize = 128;

/// The maximum size of each section, which is enough for about twenty brokers.
const TIMES_BYTES_MAX: usize = 250_000;
const CORES_BYTES_MAX: usize = 100_000;
const SENDS_BYTES_MAX: usize = 10_000;

/// Renders the sections on stages, CPU and bytes sent. Empty if no broker reported its metrics.
pub(crate) fn stages(document: &RunReport) -> Markup {
    let times = for_each_broker(document, TIMES_BYTES_MAX, times);
    let cores = for_each_broker(document, CORES_BYTES_MAX, |key, stages| {
        core_table(&format!("{key}.stages"), &stages.cores)
    });
    let sends = for_each_broker(document, SENDS_BYTES_MAX, |key, stages| {
        stages.sent_bytes.map(|sent| sends(&format!("{key}.stages"), sent)).unwrap_or_default()
    });

    html! {
        @if !times.0.is_empty() {
            section {
                h2 { "Stages in the broker" }
                p.lead {
                    "Each line runs from the median through p99 and p99.9 to the maximum. Stages overlap, and \
                     their percentiles do not add up to the total."
                }
                (times)
            }
        }
        @if !cores.0.is_empty() {
            section {
                h2 { "CPU per core" }
                p.lead {
                    "CPU utilisation of each broker core's thread. For the remaining time, the thread was \
                     waiting for the disk or for requests."
                }
                (cores)
            }
        }
        @if !sends.0.is_empty() { section { h2 { "Bytes sent" } (sends) } }
    }
}

/// Renders `part` for each broker that has one. `part` receives the broker's key in `report.json`.
fn for_each_broker(
    document: &RunReport,
    bytes_max: usize,
    part: impl Fn(&str, &BrokerStages) -> Markup,
) -> Markup {
    let parts = document.brokers.iter().enumerate().filter_map(|(index, broker)| {
        let body = part(&format!("brokers.{index}"), broker.stages.as_ref()?);
        (!body.0.is_empty())
            .then(|| html! { @if document.brokers.len() > 1 { h3 { "Broker " (broker.id) } } (body) })
    });

    let (shown, more) = bounded(parts, bytes_max);
    html! { (shown) (more) }
}

/// Renders the `sent_bytes` of the object whose key in `report.json` is `parent`.
fn sends(parent: &str, sent: SentBytes) -> Markup {
    let parts = sent.parts().map(|(key, label, bytes)| {
        html! { (figure(&format!("{parent}.sent_bytes.{key}"), bytes, &units::bytes(bytes))) " " (label) }
    });
    html! { p.lead { "To clients and other brokers: " (join(parts, " · ")) } }
}

/// The stage latencies of the broker whose key in `report.json` is `broker`.
fn times(broker: &str, stages: &BrokerStages) -> Markup {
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
        p.lead { "Measured inside the broker over " (units::significant_trimmed(stages.window_s)) " s." }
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
