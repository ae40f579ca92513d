//! A remote cluster: its topic settings, its brokers side by side, and the details of each.

use super::spread::latency;
use super::table::{LIST_BYTES_MAX, bounded, number, table, text, titled};
use super::{disk, facts, stages};
use crate::report::json::RunReport;
use crate::report::remote::RemoteBroker;
use crate::report::units;

/// The maximum total size of the per-broker details on the page, which is enough for about twenty brokers.
const DETAILS_BYTES_MAX: usize = 400_000;

/// Renders the section on a remote cluster. It is empty for a run without `--brokers`.
pub(super) fn remote(document: &RunReport) -> String {
    let Some(cluster) = &document.remote else { return String::new() };
    let settings = cluster
        .topic
        .rows()
        .map(|(name, value)| format!("<div class=\"tile\"><dt>{name}</dt><dd>{value}</dd></div>"));
    let overview = if cluster.brokers.iter().any(|broker| broker.stages.is_some()) {
        let heads = ["busiest core", "memory", "disk writes", "write + flush p99", "produce p99"];
        table(&["broker", "version and hardware"], &heads, cluster.brokers.iter().map(overview_row))
    } else {
        let row = |broker: &RemoteBroker| {
            format!("<td>Broker {}</td><td>{}</td>", broker.id, text(&broker.address))
        };
        table(&["broker", "address"], &[], cluster.brokers.iter().map(row))
    };
    let notes = cluster.all_notes().into_iter().map(|note| format!("<li>{}</li>", text(&note)));
    let (notes, more_notes) = bounded(notes, LIST_BYTES_MAX);
    let notes = if notes.is_empty() { notes } else { format!("<ul class=\"notes\">{notes}</ul>\n") };
    let (details, more_details) =
        bounded(cluster.brokers.iter().enumerate().filter_map(details), DETAILS_BYTES_MAX);
    format!(
        "<section>\n<h2>Brokers</h2>\n<p class=\"lead\">The effective topic settings and the brokers, as reported by \
         the cluster{}.</p>\n<dl class=\"tiles\">{}</dl>\n{overview}{notes}{more_notes}{details}{more_details}</section>\n",
        cluster.cluster_id.as_ref().map(|id| format!(" <code>{}</code>", text(id))).unwrap_or_default(),
        settings.concat(),
    )
}

fn overview_row(broker: &RemoteBroker) -> String {
    let hardware =
        broker.machine.as_ref().map(|machine| format!("{} · {}", machine.size(), machine.cpu_model));
    let details: Vec<String> = hardware.into_iter().chain(broker.io_backend.clone()).collect();
    [
        titled(&format!("Broker {}", broker.id), &broker.address),
        titled(broker.version.as_deref().unwrap_or("unknown"), &details.join(" · ")),
        number(broker.busiest_core().map(units::percent)),
        number(broker.rss_bytes.map(units::bytes)),
        number(broker.written_mb_per_s().map(|rate| format!("{} MB/s", units::significant(rate)))),
        number(broker.flush_p99_us().map(latency)),
        number(broker.produce_p99_us("total").map(latency)),
    ]
    .concat()
}

fn details((index, broker): (usize, &RemoteBroker)) -> Option<String> {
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
    let parts = parts.into_iter().filter_map(|(title, html)| {
        Some(format!("<h3>{title}</h3>\n{}", html.filter(|html| !html.is_empty())?))
    });
    let body: String = parts.collect();
    (!body.is_empty()).then(|| {
        format!(
            "<details><summary>Broker {}: stages, CPU, disk and machine</summary>\n{body}</details>\n",
            broker.id
        )
    })
}
