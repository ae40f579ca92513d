//! Reads each group's committed offsets on both clusters.

use std::collections::{HashMap, HashSet};

use anyhow::Context;
use client::metadata::NamedPartition;

use super::clusters::Migration;
use crate::group::{self, view};
use crate::pattern::Pattern;

/// A group's committed offsets in one partition.
#[derive(Clone, Debug)]
pub struct GroupPosition {
    /// The group ID.
    pub group: String,
    /// The offset on the source.
    pub source: i64,
    /// The offset on the target, if there is one.
    pub target: Option<i64>,
}

/// Returns the positions of the source's groups in the selected topics, except for the `ignored` groups.
pub fn group_positions(
    migration: &mut Migration,
    ignored: &[Pattern],
) -> anyhow::Result<HashMap<NamedPartition, Vec<GroupPosition>>> {
    let Migration { source, target, topics } = migration;
    let selected: HashSet<&str> = topics.iter().map(|topic| topic.source.name.as_str()).collect();

    // The coordinators come from ListGroups, because FindCoordinator can create the offsets topic on the source.
    let mut groups = group::list(source, &[]).context("source")?;
    groups.retain(|group| {
        let is_copied = !group.has_type("share") && !group.name.starts_with("console-consumer-");
        is_copied && !ignored.iter().any(|pattern| pattern.takes(&group.name))
    });

    let mut positions: HashMap<NamedPartition, Vec<GroupPosition>> = HashMap::new();
    for group in groups {
        let mut offsets = view::committed(source, group.coordinator, &group.name).context("source")?;
        offsets.retain(|(topic, _), _| selected.contains(topic.as_str()));
        if offsets.is_empty() {
            continue;
        }

        let coordinator = target.coordinator(&group.name).context("target")?;
        let copied = view::committed(target, coordinator, &group.name).context("target")?;
        for (partition, offset) in offsets {
            let position = GroupPosition {
                group: group.name.clone(),
                source: offset,
                target: copied.get(&partition).copied(),
            };
            positions.entry(partition).or_default().push(position);
        }
    }
    Ok(positions)
}
