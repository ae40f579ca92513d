//! Renders the page section on replication cost and failover.

use maud::{Markup, html};
use report::RunReport;
use report::broker::cluster::ReplicationRun;
use text::units;

use crate::cluster::sentences;
use crate::page::common::html::figure;
use crate::page::common::table::{
    TableCell, cell, number, numeric, percentile_figures, percentile_headings, table,
};

/// Renders the cluster section. Empty for a single broker without leader changes.
pub(crate) fn cluster(document: &RunReport) -> Markup {
    let sentences = sentences(document);
    if sentences.is_empty() {
        return Markup::default();
    }

    let replication = document.cluster.as_ref().and_then(|cluster| cluster.replication.as_ref());
    let rows = replication.into_iter().flat_map(|both| {
        [
            row("with replicas", "cluster.replication.with", &both.with),
            row("one replica", "cluster.replication.without", &both.without),
        ]
    });

    html! {
        section {
            h2 { "Cluster" }
            ul { @for sentence in &sentences { li { (sentence) } } }
            (table(&["response, milliseconds"], &percentile_headings(&["max", "MB/s"]), rows))
        }
    }
}

fn row(name: &str, key: &str, side: &ReplicationRun) -> Vec<TableCell> {
    let latencies = side.response_us.map(|us| percentile_figures(&format!("{key}.response_us"), &us));
    let rate = side.throughput.mb_per_s;

    let mut cells = vec![cell(name).class("op")];
    cells.extend(latencies.unwrap_or_default().map(number));
    cells.push(numeric(figure(&format!("{key}.throughput.mb_per_s"), rate, &units::significant(rate))));
    cells
}
