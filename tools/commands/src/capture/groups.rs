//! Finds the groups that consume the captured topics, without joining them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use client::ClientError;

use super::activity::{ActiveGroup, Observation};
use crate::cluster::Cluster;
use crate::group::{list_on, membership, view};

/// The time limit for finding the active groups. Groups are described one at a time, and a cluster can have many
/// thousands of abandoned groups.
const SEARCH_MAX: Duration = Duration::from_secs(30);

const INCOMPLETE: &str = "Some consumer groups were not counted";

/// Adds the active groups to the observation. The `failed` brokers are not contacted.
pub(super) fn find(cluster: &mut Cluster, failed: &BTreeSet<i32>, seen: &mut Observation) {
    let mut listed = Vec::new();
    for broker in cluster.nodes() {
        match (!failed.contains(&broker)).then(|| list_on(cluster, broker, &[])) {
            Some(Ok(groups)) => listed.extend(groups),
            Some(Err(error)) => seen.problems.add(INCOMPLETE, error.to_string()),
            None => seen.problems.add(INCOMPLETE, format!("broker {broker} is unavailable")),
        }
    }
    listed.sort_by_key(|group| group.state == "Empty");
    let deadline = Instant::now() + SEARCH_MAX;
    for group in listed {
        if Instant::now() > deadline {
            return seen.problems.add(INCOMPLETE, format!("the search ended after {SEARCH_MAX:?}"));
        }
        match describe(cluster, group.coordinator, &group.name, seen) {
            Ok(active) => seen.groups.extend(active),
            Err(ClientError::Refused { code, .. }) => seen.problems.add(INCOMPLETE, code.name()),
            Err(error) => {
                cluster.forget(group.coordinator);
                seen.problems.add(INCOMPLETE, error.to_string());
            }
        }
    }
}

/// Describes a group to find the captured topics that it consumes. A topic counts if a member is assigned to it, or
/// if the group committed an offset for a record written during the capture. The second rule covers consumers that
/// assign partitions themselves, as Flink's do.
fn describe(
    cluster: &mut Cluster,
    coordinator: i32,
    name: &str,
    seen: &Observation,
) -> Result<Option<ActiveGroup>, ClientError> {
    let Some(group) = membership::fetch(cluster, coordinator, name)? else { return Ok(None) };
    let assigned = group.members.iter().flat_map(|member| member.parts.keys());
    let mut topics: BTreeSet<String> =
        assigned.filter(|topic| seen.topics.contains_key(*topic)).cloned().collect();
    if topics.is_empty() && group.kind != membership::SHARE {
        for ((topic, partition), offset) in view::committed(cluster, coordinator, name)? {
            let partition = seen.topics.get(&topic).and_then(|topic| topic.partitions.get(&partition));
            if partition.is_some_and(|partition| offset > partition.first_end) {
                topics.insert(topic);
            }
        }
    }
    let active = group.members.iter().filter(|member| {
        member.parts.iter().any(|(topic, partitions)| topics.contains(topic) && !partitions.is_empty())
    });
    let members = active.count().max(1);
    Ok((!topics.is_empty()).then_some(ActiveGroup { kind: group.kind, members, topics }))
}
