//! Renders the page section on replication cost and failover.

use std::fmt::Write;

use super::html::{escaped, figure};
use crate::report::cluster::{ReplicationRun, sentences};
use crate::report::json::RunReport;
use crate::report::quantile::STANDARD_PERCENTILES;
use crate::report::units;

/// Renders the cluster section. Empty for a single broker without leader changes.
pub(super) fn cluster(document: &RunReport) -> String {
    let said = sentences(document);
    if said.is_empty() {
        return String::new();
    }
    let lines: String = said.iter().map(|line| format!("<li>{}</li>", escaped(line))).collect();
    let both = document.cluster.as_ref().and_then(|cluster| cluster.replication.as_ref());
    let table = both.map_or_else(String::new, |both| {
        let heads: String = STANDARD_PERCENTILES.iter().map(|rung| format!("<th class=\"num\">{}</th>", rung.label)).collect();
        format!(
            "<div class=\"card\"><table>\n<thead><tr><th>response, milliseconds</th>{heads}<th class=\"num\">max</th>\
             <th class=\"num\">MB/s</th></tr></thead>\n<tbody>\n{}{}</tbody>\n</table></div>\n",
            row("with replicas", "cluster.replication.with", &both.with),
            row("one replica", "cluster.replication.without", &both.without),
        )
    });
    format!("<section>\n<h2>Cluster</h2>\n<ul>{lines}</ul>\n{table}</section>\n")
}

fn row(name: &str, key: &str, side: &ReplicationRun) -> String {
    let mut out = format!("<tr><td class=\"op\">{name}</td>");
    let cell = |part: &str, us: f64| {
        let shown = units::milliseconds((us * 1e3).round() as u64);
        format!("<td class=\"num\">{}</td>", figure(&format!("{key}.response_us.{part}"), us, &shown))
    };
    let ladder = side.response_us.map(|us| us.ladder()).unwrap_or_default();
    for (part, us) in ["p50", "p90", "p99", "p999", "p9999"].into_iter().zip(ladder) {
        out.push_str(&us.map_or_else(|| "<td class=\"num none\">–</td>".to_string(), |us| cell(part, us)));
    }
    let max = side.response_us.map(|us| cell("max", us.max));
    let rate = side.throughput.mb_per_s;
    let _ = writeln!(
        out,
        "{}<td class=\"num\">{}</td></tr>",
        max.unwrap_or_else(|| "<td class=\"num none\">–</td>".to_string()),
        figure(&format!("{key}.throughput.mb_per_s"), rate, &units::significant(rate)),
    );
    out
}
