//! The topic settings, the brokers side by side, and the disk and machine of each.

use maud::{Markup, html};
use report::RunReport;
use report::broker::observed::ObservedBroker;
use report::broker::topic::TopicDurability;
use text::units;

use super::{disk, facts};
use crate::page::chart::spread::latency;
use crate::page::common::table::{LIST_BYTES_MAX, TableCell, bounded, cell, clipped, number, table, titled};

/// The maximum total size of the per-broker details on the page, which is enough for about twenty brokers.
const DETAILS_BYTES_MAX: usize = 90_000;

/// Renders the section on the brokers. It is empty for the null broker.
pub(crate) fn brokers(document: &RunReport) -> Markup {
    if document.brokers.is_empty() {
        return Markup::default();
    }

    let overview = if document.brokers.iter().any(|broker| broker.stages.is_some()) {
        let heads = ["busiest core", "memory", "disk writes", "write + flush p99", "produce p99"];
        table(&["broker", "version and hardware"], &heads, document.brokers.iter().map(overview_row))
    } else {
        let row = |broker: &ObservedBroker| {
            vec![cell(format!("Broker {}", broker.id)), cell(clipped(&broker.address))]
        };
        table(&["broker", "address"], &[], document.brokers.iter().map(row))
    };

    let notes = document.broker_notes().into_iter().map(|note| html! { li { (clipped(&note)) } });
    let (notes, more_notes) = bounded(notes, LIST_BYTES_MAX);
    let (details, more_details) =
        bounded(document.brokers.iter().enumerate().filter_map(details), DETAILS_BYTES_MAX);

    html! {
        section {
            h2 { "Brokers" }
            p.lead {
                "The effective topic settings and the brokers, as reported by the cluster"
                @if let Some(id) = document.remote.as_ref().and_then(|remote| remote.cluster_id.as_ref()) { " " code { (clipped(id)) } }
                "."
            }
            @if document.topic != TopicDurability::default() {
                dl.tiles {
                    @for (name, value) in document.topic.rows() { div.tile { dt { (name) } dd { (value) } } }
                }
            }
            (overview)
            @if !notes.0.is_empty() { ul.notes { (notes) } }
            (more_notes)
            (details)
            (more_details)
        }
    }
}

fn overview_row(broker: &ObservedBroker) -> Vec<TableCell> {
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

fn details((index, broker): (usize, &ObservedBroker)) -> Option<Markup> {
    let key = format!("brokers.{index}");
    let measured = broker.stages.as_ref();
    let parts = [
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
    Some(html! { details { summary { "Broker " (broker.id) ": disk and machine" } (body) } })
}
