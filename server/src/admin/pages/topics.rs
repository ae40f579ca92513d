//! The topic list and the page of one topic. Unhealthy topics and partitions come first.

use base::NodeId;
use maud::{Markup, html};

use super::groups;
use super::html::{age, bytes, known, link, number, sum, text, tiles};
use super::layout::{Page, TOPICS};
use super::params::Params;
use super::problems::health_badge;
use super::table::{LONG, SHORT, Table};
use crate::admin::status::cluster::{ClusterStatus, PartitionHealth, TopicView};

pub(super) fn list(cluster: &ClusterStatus, params: &Params) -> Page {
    Page {
        tab: Some(TOPICS),
        title: "Topics".to_owned(),
        search: Some(params.get("q").to_owned()),
        tables: vec![table(cluster, params, LONG)],
        ..Page::default()
    }
}

pub(super) fn table(cluster: &ClusterStatus, params: &Params, page_rows: usize) -> Markup {
    let mut topics: Vec<&TopicView> =
        cluster.topics.iter().filter(|view| params.matches_search(&view.topic.name)).collect();
    topics.sort_by_cached_key(|&view| (view.worst_health(), view.is_internal, &view.topic.name));
    let cells = |view: &&TopicView| {
        let (totals, partitions) = (cluster.topic_totals(&view.topic.name), view.topic.partitions.len());
        [
            link("topic", &view.topic.name),
            health_badge(view.worst_health()),
            number(partitions),
            number(view.health().filter(|health| *health != PartitionHealth::Healthy).count()),
            replication_factor(view),
            sum(totals.records, totals.led >= partitions),
            bytes(totals.bytes),
            known(view.is_tiered.then(|| bytes(totals.remote_bytes))),
            known(view.is_tiered.then(|| upload_lag(totals.upload_lag_bytes, totals.upload_lag_seconds))),
        ]
    };
    let columns = [
        "Topic",
        "Status",
        "Partitions",
        "Unhealthy",
        "Replicas",
        "Records",
        "Size on disk",
        "Size in bucket",
        "Upload lag",
    ];
    let table = Table { title: "Topics", columns, text_columns: 2, page_rows };
    if topics.iter().any(|view| view.is_tiered) {
        table.render(params, &topics, cells)
    } else {
        table.render_first(columns.len() - 2, params, &topics, cells)
    }
}

pub(super) fn detail(cluster: &ClusterStatus, params: &Params) -> Option<Page> {
    let view = cluster.topics.iter().find(|view| view.topic.name == params.get("name"))?;
    let (totals, count) = (cluster.topic_totals(&view.topic.name), view.topic.partitions.len());
    let mut summary = tiles([
        ("Status", health_badge(view.worst_health())),
        ("Partitions", number(count)),
        ("Replication factor", replication_factor(view)),
        ("Durability", text(if view.is_relaxed { "Relaxed" } else { "Durable" })),
        ("Records", sum(totals.records, totals.led >= count)),
        ("Size on disk", bytes(totals.bytes)),
    ]);
    let consumers = groups::table(cluster, params, SHORT, |group| group.partitions > 0);
    let mut tables = vec![consumers, partitions(cluster, params, view)];
    if view.is_tiered {
        let remote = tiles([
            ("Size in bucket", bytes(totals.remote_bytes)),
            ("Upload lag", upload_lag(totals.upload_lag_bytes, totals.upload_lag_seconds)),
        ]);
        summary = html! { (summary) (remote) };
        tables.push(tiers(cluster, params, view));
    }
    tables.push(settings(params, view));
    Some(Page {
        tab: Some(TOPICS),
        title: format!("Topic {}", view.topic.name),
        summary,
        charts: &["clientThroughput", "records"],
        tables,
        ..Page::default()
    })
}

fn partitions(cluster: &ClusterStatus, params: &Params, view: &TopicView) -> Markup {
    let mut partitions: Vec<_> = view.topic.keyed().collect();
    partitions.sort_by_key(|(_, state)| view.health_of(state));
    let columns =
        ["Partition", "Status", "Leader", "Replicas", "ISR", "Start offset", "High watermark", "Size"];
    Table { title: "Partitions", columns, text_columns: 5, page_rows: LONG }.render(
        params,
        &partitions,
        |(key, state)| {
            let log =
                state.leader.and_then(|leader| cluster.reports.get(&leader)?.partitions.get(&key.index));
            [
                text(key.index),
                health_badge(view.health_of(state)),
                node_list(state.leader.as_slice()),
                node_list(&state.replicas),
                node_list(&state.isr),
                known(log.map(|log| number(log.start))),
                known(log.map(|log| number(log.high_watermark))),
                known(log.map(|log| bytes(log.bytes))),
            ]
        },
    )
}

fn tiers(cluster: &ClusterStatus, params: &Params, view: &TopicView) -> Markup {
    let partitions: Vec<_> = view.topic.keyed().collect();
    let columns = ["Partition", "Offsets in bucket", "Size in bucket", "Local start offset", "Upload lag"];
    Table { title: "Tiers", columns, text_columns: 1, page_rows: LONG }.render(
        params,
        &partitions,
        |(key, state)| {
            let tiers = state.leader.and_then(|leader| cluster.reports.get(&leader)?.tiers.get(&key.index));
            [
                text(key.index),
                known(tiers.map(|tiers| offset_range(tiers.remote))),
                known(tiers.map(|tiers| bytes(tiers.remote_bytes))),
                known(tiers.map(|tiers| number(tiers.local_start))),
                known(tiers.map(|tiers| upload_lag(tiers.upload_lag_bytes, tiers.upload_lag_seconds))),
            ]
        },
    )
}

fn offset_range(offsets: Option<(i64, i64)>) -> Markup {
    offsets.map_or_else(|| text("None"), |(first, last)| html! { (number(first)) " to " (number(last)) })
}

fn upload_lag(size: u64, seconds: u64) -> Markup {
    let ms = i64::try_from(seconds.saturating_mul(1000)).unwrap_or(i64::MAX);
    if size == 0 {
        text("None")
    } else {
        html! { (bytes(size)) ", " (age(ms)) }
    }
}

fn settings(params: &Params, view: &TopicView) -> Markup {
    let table =
        Table { title: "Setting overrides", columns: ["Setting", "Value"], text_columns: 2, page_rows: LONG };
    let settings: Vec<_> = view.topic.configs.iter().collect();
    table.render(params, &settings, |(name, value)| [text(name), text(value)])
}

fn replication_factor(view: &TopicView) -> Markup {
    known(view.topic.partitions.first().map(|state| number(state.replication_factor())))
}

fn node_list(nodes: &[NodeId]) -> Markup {
    let ids: Vec<String> = nodes.iter().map(|node| node.0.to_string()).collect();
    if ids.is_empty() { text("None") } else { text(ids.join(", ")) }
}
