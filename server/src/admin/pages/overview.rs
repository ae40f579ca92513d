//! The overview page: the cluster's problems, traffic, brokers, topics and groups.

use std::collections::BTreeMap;

use base::NodeId;
use cluster::controller::is_in_maintenance;
use maud::{Markup, html};
use metadata::Broker;

use super::html::{Tone, badge, bytes, known, number, text, tiles};
use super::layout::{OVERVIEW, Page};
use super::params::Params;
use super::problems::node_name;
use super::table::{LONG, SHORT, Table};
use super::{groups, topics};
use crate::admin::status::cluster::{ClusterStatus, PartitionHealth};

pub(super) fn page(cluster: &ClusterStatus, params: &Params) -> Page {
    Page {
        tab: Some(OVERVIEW),
        title: "Cluster".to_owned(),
        summary: summary(cluster),
        charts: &["throughput", "records", "produceLatency", "fetchLatency"],
        tables: vec![
            nodes(cluster, params),
            topics::table(cluster, params, SHORT),
            groups::table(cluster, params, SHORT, |_| true),
        ],
        ..Page::default()
    }
}

fn summary(cluster: &ClusterStatus) -> Markup {
    let brokers = || cluster.image.brokers().filter(|(_, broker)| !broker.is_dedicated_controller());
    let online = brokers().filter(|(node, _)| cluster.image.is_live(*node)).count();
    let count = |health| cluster.count_partitions(health);
    tiles([
        ("Brokers online", text(format!("{online} of {}", brokers().count()))),
        (
            "Active controller",
            cluster.controller.map_or(text("None"), |node| text(format!("Node {}", node.0))),
        ),
        ("Topics", number(cluster.topics.len())),
        ("Partitions", number(cluster.topics.iter().map(|view| view.topic.partitions.len()).sum::<usize>())),
        (
            "Under-replicated",
            number(count(PartitionHealth::UnderReplicated) + count(PartitionHealth::UnderMinIsr)),
        ),
        ("Offline partitions", number(count(PartitionHealth::Offline))),
    ])
}

fn nodes(cluster: &ClusterStatus, params: &Params) -> Markup {
    let (leaders, shares) =
        (cluster.image.leads_by_core(), cluster.image.shares().collect::<BTreeMap<_, _>>());
    let mut nodes: Vec<_> = cluster.image.brokers().collect();
    nodes.sort_by_key(|(node, _)| node_status(cluster, *node).0);
    let columns = [
        "Node",
        "Status",
        "Quorum",
        "Version",
        "Leaders",
        "Replicas",
        "Connections",
        "Log size",
        "Disk free",
    ];
    Table { title: "Nodes", columns, text_columns: 4, page_rows: LONG }.render(
        params,
        &nodes,
        |&(node, broker)| {
            let (report, (tone, status)) = (cluster.reports.get(&node), node_status(cluster, node));
            let by_core = leaders.get(&node).map_or(&[][..], Vec::as_slice);
            [
                identity(node, broker),
                badge(tone, status),
                text(quorum_role(cluster, node)),
                known(report.map(|report| text(&report.version))),
                html! {
                    span title=(format!("By core: {by_core:?}")) { (number(by_core.iter().sum::<usize>())) }
                },
                number(shares.get(&node).map_or(0, |share| share.replicas.values().sum::<usize>())),
                known(report.map(|report| number(report.connections))),
                known(report.map(|report| bytes(report.topics.values().map(|topic| topic.bytes).sum()))),
                known(report.map(|report| bytes(report.disk_free_bytes))),
            ]
        },
    )
}

fn identity(node: NodeId, broker: &Broker) -> Markup {
    let address = broker.endpoints.first().map(|at| format!("{}:{}", at.host, at.port));
    let rack = broker.rack.as_ref().map(|rack| format!("rack {rack}"));
    let details: Vec<String> = address.into_iter().chain(rack).collect();
    html! { (node_name(node, broker)) " " small { (details.join(" · ")) } }
}

fn node_status(cluster: &ClusterStatus, node: NodeId) -> (Tone, &'static str) {
    match (cluster.image.is_live(node), cluster.reports.get(&node)) {
        (false, None) => (Tone::Bad, "Offline"),
        (false, Some(_)) => (Tone::Bad, "Fenced"),
        (true, None) => (Tone::Warn, "No report"),
        (true, Some(report)) if !report.faults.is_empty() => (Tone::Bad, "Unhealthy"),
        _ if is_in_maintenance(&cluster.image, node) => (Tone::Warn, "Maintenance"),
        (true, Some(report)) if !report.warnings.is_empty() => (Tone::Warn, "Warning"),
        _ => (Tone::Good, "Online"),
    }
}

fn quorum_role(cluster: &ClusterStatus, node: NodeId) -> &'static str {
    if cluster.controller == Some(node) {
        "Active controller"
    } else if cluster.voters.contains(&node) {
        "Voter"
    } else {
        "Observer"
    }
}
