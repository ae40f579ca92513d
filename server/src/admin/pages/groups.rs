//! The consumer group list and the page of one group. Entries with unknown lag are listed first, followed by the
//! others in descending order of lag.

use std::cmp::Reverse;

use maud::{Markup, html};
use serde_json::json;

use super::html::{Tone, age, badge, known, link, number, sum, text, tiles};
use super::layout::{GROUPS, Page};
use super::params::Params;
use super::table::{LONG, SHORT, Table};
use crate::admin::status::cluster::ClusterStatus;
use crate::admin::status::report::GroupReport;

pub(super) fn list(cluster: &ClusterStatus, params: &Params) -> Page {
    Page {
        tab: Some(GROUPS),
        title: "Consumer groups".to_owned(),
        search: Some(params.get("q").to_owned()),
        tables: vec![table(cluster, params, LONG, |_| true)],
        ..Page::default()
    }
}

pub(super) fn table(
    cluster: &ClusterStatus,
    params: &Params,
    page_rows: usize,
    is_shown: fn(&GroupReport) -> bool,
) -> Markup {
    let mut groups: Vec<_> = cluster.groups().into_iter().collect();
    groups.retain(|(name, (_, group))| params.matches_search(name) && is_shown(group));
    groups.sort_by_key(|(_, (_, group))| Reverse((group.unknown > 0, group.lag)));
    let columns = ["Group", "Type", "State", "Coordinator", "Partitions", "Lag", "Oldest unread"];
    let table = Table { title: "Consumer groups", columns, text_columns: 4, page_rows };
    let rows = table.render(params, &groups, |(name, (node, group))| {
        [
            link("group", name),
            text(&group.protocol),
            state_badge(group),
            text(format!("Broker {}", node.0)),
            number(group.partitions),
            sum(group.lag, group.unknown == 0),
            known(group.age_ms.map(age)),
        ]
    });
    html! { (omission_notice(cluster)) (rows) }
}

pub(super) fn detail(cluster: &ClusterStatus, params: &Params) -> Option<Page> {
    let name = params.get("name");
    let (node, group) = cluster.groups().remove(name)?;
    let summary = tiles([
        ("State", state_badge(group)),
        ("Lag", sum(group.lag, group.unknown == 0)),
        ("Oldest unread", known(group.age_ms.map(age))),
        ("Members", number(group.members.len())),
        ("Protocol", text(&group.protocol)),
        ("Coordinator", text(format!("Broker {}", node.0))),
    ]);
    Some(Page {
        tab: Some(GROUPS),
        title: format!("Group {name}"),
        summary,
        search: None,
        charts: &["lag", "age"],
        gauges: json!({ "lag": (group.unknown == 0).then_some(group.lag), "age": group.age_ms.map(|ms| ms / 1000) }),
        tables: vec![omission_notice(cluster), members(params, group), offsets(params, group)],
    })
}

fn members(params: &Params, group: &GroupReport) -> Markup {
    let assigned = if group.protocol == "streams" { "Active tasks" } else { "Partitions" };
    let columns = ["Member", "Client ID", "Host", assigned];
    Table { title: "Members", columns, text_columns: 3, page_rows: SHORT }.render(
        params,
        &group.members,
        |member| {
            [
                text(&member.id),
                text(&member.client_id),
                text(member.host.trim_start_matches('/')),
                number(member.partitions),
            ]
        },
    )
}

fn offsets(params: &Params, group: &GroupReport) -> Markup {
    let mut offsets: Vec<_> =
        group.offsets.iter().flat_map(|(topic, all)| all.iter().map(move |offset| (topic, offset))).collect();
    offsets.sort_by_key(|(_, offset)| offset.lag.map(Reverse));
    let position = if group.protocol == "share" { "Start offset" } else { "Committed offset" };
    let columns = ["Topic", "Partition", position, "Lag", "Oldest unread"];
    Table { title: "Offsets", columns, text_columns: 1, page_rows: LONG }.render(
        params,
        &offsets,
        |(topic, offset)| {
            [
                link("topic", topic),
                text(offset.partition),
                number(offset.committed),
                offset.lag.map_or_else(|| badge(Tone::Warn, "Unknown"), number),
                known(offset.age_ms.map(age)),
            ]
        },
    )
}

fn state_badge(group: &GroupReport) -> Markup {
    let tone = match group.state.as_str() {
        "Stable" => Tone::Good,
        "Empty" => Tone::Plain,
        _ => Tone::Warn,
    };
    badge(tone, &group.state)
}

fn omission_notice(cluster: &ClusterStatus) -> Markup {
    html! {
        @if cluster.reports.values().any(|report| report.omits_groups) {
            p.banner.warn {
                "Groups or offsets may be missing: a coordinator is loading or has too many to list."
            }
        }
    }
}
