//! Reads each group's offsets on both clusters.

use std::collections::{BTreeMap, HashMap, HashSet};

use anyhow::Context;
use client::ClientError;
use client::metadata::{NamedPartition, TopicInfo};
use wire::list_offsets::LATEST;
use wire::{ErrorCode, describe_groups};

use super::clusters::Migration;
use crate::cluster::Cluster;
use crate::group;
use crate::group::view::{self, ShareOffsets};
use crate::pattern::Pattern;

/// A group ID for which no ACL is likely to exist, other than one for all groups.
const ANY_GROUP: &str = "ringlog-migrate-any-group";

type GroupOffsets = BTreeMap<NamedPartition, i64>;

/// A group on the source.
pub struct SourceGroup {
    /// The group ID.
    pub name: String,
    /// Whether it is a share group, whose progress MirrorMaker does not copy.
    pub is_share: bool,
    coordinator: i32,
}

/// A group's committed offsets in one partition, or a share group's start offsets.
#[derive(Clone, Debug, Default)]
pub struct GroupPosition {
    /// The group ID.
    pub group: String,
    /// See [`SourceGroup::is_share`].
    pub is_share: bool,
    /// The offset on the source.
    pub source: i64,
    /// The offset on the target, if there is one.
    pub target: Option<i64>,
}

/// Lists the source's groups, except for the `ignored` ones and the disposable groups of Kafka's console consumer.
pub fn source_groups(migration: &mut Migration, ignored: &[Pattern]) -> anyhow::Result<Vec<SourceGroup>> {
    let mut groups = Vec::new();

    // The coordinators come from ListGroups, because FindCoordinator can create the offsets topic on the source.
    for group in group::list(&mut migration.source, &[]).context("source")? {
        if group.name.starts_with("console-consumer-") || is_ignored(&group.name, ignored) {
            continue;
        }
        groups.push(SourceGroup {
            is_share: group.has_type("share"),
            coordinator: group.coordinator,
            name: group.name,
        });
    }
    Ok(groups)
}

/// Returns whether the source may have more groups than it lists. ListGroups omits unauthorized groups without an error.
pub fn are_groups_hidden(source: &mut Cluster, ignored: &[Pattern]) -> anyhow::Result<bool> {
    if is_ignored(ANY_GROUP, ignored) {
        return Ok(false);
    }

    let request = describe_groups::Request { groups: vec![ANY_GROUP], ..Default::default() };
    let response: describe_groups::Response<'_> = source.first().call(&request)?;
    Ok(response.groups.into_iter().any(|group| group.error_code == ErrorCode::GroupAuthorizationFailed))
}

fn is_ignored(group: &str, ignored: &[Pattern]) -> bool {
    ignored.iter().any(|pattern| pattern.takes(group))
}

/// Returns the positions of `groups` in the selected topics.
pub fn group_positions(
    migration: &mut Migration,
    groups: &[SourceGroup],
) -> anyhow::Result<HashMap<NamedPartition, Vec<GroupPosition>>> {
    let Migration { source, target, topics } = migration;
    let topics: Vec<TopicInfo> = topics.iter().map(|topic| topic.source.clone()).collect();
    let selected: HashSet<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();

    let mut positions: HashMap<NamedPartition, Vec<GroupPosition>> = HashMap::new();
    for group in groups {
        let offsets = if group.is_share {
            first_unfinished(source, group, &topics)
        } else {
            view::committed(source, group.coordinator, &group.name)
        };
        let mut offsets = offsets.context("source")?;
        offsets.retain(|(topic, _), _| selected.contains(topic.as_str()));
        if offsets.is_empty() {
            continue;
        }

        let copied = target_offsets(target, group).context("target")?;
        for (partition, offset) in offsets {
            let position = GroupPosition {
                group: group.name.clone(),
                is_share: group.is_share,
                source: offset,
                target: copied.get(&partition).copied(),
            };
            positions.entry(partition).or_default().push(position);
        }
    }
    Ok(positions)
}

fn target_offsets(target: &mut Cluster, group: &SourceGroup) -> Result<GroupOffsets, ClientError> {
    let coordinator = target.coordinator(&group.name)?;
    if group.is_share {
        return Ok(view::share_offsets(target, coordinator, &group.name)?.starts);
    }
    view::committed(target, coordinator, &group.name)
}

/// Returns a share group's first unfinished offset in each partition of those `topics` that it reads.
fn first_unfinished(
    source: &mut Cluster,
    group: &SourceGroup,
    topics: &[TopicInfo],
) -> Result<GroupOffsets, ClientError> {
    // The ends come first, so that a lag of 0 covers every record before them.
    let partitions: Vec<_> = topics.iter().flat_map(TopicInfo::places).collect();
    let ends = source.offsets(topics, &partitions, LATEST)?;
    let ShareOffsets { topics: read_topics, starts, lags } =
        view::share_offsets(source, group.coordinator, &group.name)?;

    let mut offsets = GroupOffsets::new();
    for partition in partitions.into_iter().filter(|(topic, _)| read_topics.contains(topic)) {
        // Kafka reports no start offset before the first acknowledgement, or if it cannot read the group's state. The
        // group may have begun at any offset, even with `share.auto.offset.reset=latest`, so every record counts.
        let start = starts.get(&partition).copied().unwrap_or(0);

        // Kafka stores an advanced start offset only with the next acknowledgement.
        let offset = if lags.get(&partition) == Some(&0) { start.max(ends.of(&partition)?) } else { start };
        offsets.insert(partition, offset);
    }
    Ok(offsets)
}
