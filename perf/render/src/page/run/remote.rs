//! A remote cluster: its topic settings, its brokers side by side, and the details of each.

use maud::{Markup, html};
use report::RunReport;
use report::broker::remote::RemoteBroker;
use text::units;

use super::{disk, facts, stages};
use crate::page::chart::spread::latency;
use crate::page::common::table::{LIST_BYTES_MAX, TableCell, bounded, cell, clipped, number, table, titled};

/// The maximum total size of the per-broker details on the page, which is enough for about twenty brokers.
const DETAILS_BYTES_MAX: usize = 450_000;

/// Renders the section on a remote cluster. It is empty for a run without `--brokers`.
pub(crate) fn remote(document: &RunReport) -> Markup {
    let Some(cluster) = &document.remote else { return Markup::default() };
    let overview = if cluster.brokers.iter().any(|broker| broker.stages.is_some()) {
        let heads = ["busiest core", "memory", "disk writes", "write + flush p99", "produce p99"];
        table(&["broker", "version and hardware"], &heads, cluster.brokers.iter().map(overview_row))
    } else {
        let row = |broker: &RemoteBroker| {
            vec![cell(format!("Broker {}", broker.id)), cell(clipped(&broker.address))]
        };
        table(&["broker", "address"], &[], cluster.brokers.iter().map(row))
    };

    let notes = cluster.all_notes().into_iter().map(|note| html! { li { (clipped(&note)) } });
    let (notes, more_notes) = bounded(notes, LIST_BYTES_MAX);
    let (details, more_details) =
        bounded(cluster.brokers.iter().enumerate().filter_map(details), DETAILS_BYTES_MAX);

    html! {
        section {
            h2 { "Brokers" }
            p.lead {
                "The effective topic settings and the brokers, as reported by the cluster"
                @if let Some(id) = &cluster.cluster_id { " " code { (clipped(id)) } }
                "."
            }
            dl.tiles {
                @for (name, value) in cluster.topic.rows() { div.tile { dt { (name) } dd { (value) } } }
            }
            (overview)
            @if !notes.0.is_empty() { ul.notes { (notes) } }
            (more_notes)
            (details)
            (more_details)
        }
    }
}

fn overview_row(broker: &RemoteBroker) -> Vec<TableCell> {
    let hardware =
        broker.machine.as_ref().map(|machine| format!("{} · {}", machine.size(), machine.cpu_model));
    let details: Vec<String> = hardware.into_iter().chain(broker.io_backend.clone()).collect();

    vec![
        titled(&format!("Broker {}", broker.id), &broker.address),
        titled(broker.version.as_deref().unwrap_or("unknown"), &details.join(" · ")),
        number(broker.busiest_core().map(units::percent)),
        number(broker.rss_bytes.map(units::bytes)),
        number(broker.written_mb_per_s().map(|rate| format!("{} MB/s", units::significant(rate)))),
        number(broker.flush_p99_us().map(latency)),
        number(broker.produce_p99_us("total").map(latency)),
    ]
}

fn details((index, broker): (usize, &RemoteBroker)) -> Option<Markup> {
    let key = format!("remote.brokers.{index}");
    let measured = broker.stages.as_ref();
    let sent = measured.and_then(|measured| measured.sent_bytes);
    let parts = [
        ("Stages", measured.map(|measured| stages::times(&key, measured))),
        ("CPU per core", measured.map(|measured| stages::cores(&key, measured))),
        ("Bytes sent", sent.map(|sent| stages::sends(&format!("{key}.stages"), sent))),
        (
            "Disk",
            broker
                .disk
                .as_ref()
                .map(|used| disk::table(&format!("{key}.disk"), used, disk::flush_stage(&key, measured))),
        ),
        ("Machine", broker.machine.as_ref().map(facts::machine_card)),
    ];

    let body = html! {
        @for (title, part) in parts {
            @if let Some(part) = part.filter(|part| !part.0.is_empty()) { h3 { (title) } (part) }
        }
    };
    if body.0.is_empty() {
        return None;
    }
    Some(html! { details { summary { "Broker " (broker.id) ": stages, CPU, disk and machine" } (body) } })
}
