//! Combines a group's members and offsets with the log offsets of its partitions.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use client::group::requests::{OFFSET_FETCH_BY_NAME, committed_offsets, offset_fetch_request};
use client::metadata::{NamedPartition, TopicInfo};
use client::retry::until_ready;
use client::share::offsets::{progress, progress_request};
use client::{ClientError, refused};
use load::clock::wall_ms;
use wire::{ErrorCode, describe_share_group_offsets, offset_fetch};

use super::dead_letters::{self, DeadLetterStall};
use super::membership::{self, Member, Membership, SHARE};
use crate::cluster::Cluster;
use crate::time_lag;

/// A group's state, members and offsets.
pub(super) struct GroupDescription {
    pub(super) group: String,
    pub(super) coordinator: i32,
    pub(super) address: String,
    /// Kafka's name of the state, such as `Stable`.
    pub(super) state: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub(super) kind: &'static str,
    pub(super) assignor: String,
    pub(super) members: Vec<Member>,
    pub(super) rows: Vec<PartitionProgress>,
    /// The partitions of a share group whose dead letters cannot be written.
    pub(super) stalls: Vec<DeadLetterStall>,
}

/// A group's progress in a partition for which it has a committed offset or an assignment.
pub(super) struct PartitionProgress {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// The committed offset, or a share group's start offset.
    pub(super) committed: Option<i64>,
    pub(super) start: Option<i64>,
    pub(super) end: Option<i64>,
    pub(super) lag: Option<i64>,
    /// The age of the oldest unconsumed record.
    pub(super) lag_seconds: Option<f64>,
    /// The indexes of the assigned members. Only a share group can have several.
    pub(super) members: Vec<usize>,
}

impl GroupDescription {
    /// Returns the total lag of the partitions whose lag is known, or `None` if it is unknown for all of them.
    pub(super) fn lag(&self) -> Option<i64> {
        let known: Vec<i64> = self.rows.iter().filter_map(|row| row.lag).collect();
        (self.rows.is_empty() || !known.is_empty()).then(|| known.iter().sum())
    }

    /// Returns the highest lag in seconds of any partition.
    pub(super) fn lag_seconds(&self) -> Option<f64> {
        self.rows.iter().filter_map(|row| row.lag_seconds).reduce(f64::max)
    }
}

/// Describes a group of any type, with its lag.
pub(super) fn view(cluster: &mut Cluster, group: &str) -> Result<GroupDescription, ClientError> {
    let coordinator = cluster.coordinator(group)?;
    let Membership { kind, state, assignor, mut members } =
        membership::fetch(cluster, coordinator, group)?
            .ok_or_else(|| refused(format!("describe group {group}"), ErrorCode::GroupIdNotFound, None))?;
    let (offsets, share_lags) = if kind == SHARE {
        let ShareOffsets { starts, lags, .. } = share_offsets(cluster, coordinator, group)?;
        (starts, lags)
    } else {
        (committed(cluster, coordinator, group)?, BTreeMap::new())
    };
    let assigned = members.iter().flat_map(|member| member.parts.keys());
    let names: BTreeSet<String> = assigned.chain(offsets.keys().map(|(topic, _)| topic)).cloned().collect();
    let topics = if names.is_empty() { Vec::new() } else { cluster.topics(Some(&Vec::from_iter(names)))? };
    remove_missing_inputs(&mut members, &topics);
    let rows = rows(cluster, &topics, &members, &offsets, &share_lags)?;

    let mut stalls = Vec::new();
    if kind == SHARE {
        // A waiting dead letter counts as lag. A leader that has not reported its end offset is unreachable.
        let lagging = rows.iter().filter(|row| row.end.is_some() && row.lag != Some(0));
        let lagging = lagging.map(|row| (row.topic.as_str(), row.partition)).collect();
        stalls = dead_letters::stalls(cluster, group, &topics, &lagging)?;
    }

    let address = cluster.address(coordinator).to_owned();
    Ok(GroupDescription {
        group: group.to_owned(),
        coordinator,
        address,
        state,
        kind,
        assignor,
        members,
        rows,
        stalls,
    })
}

/// Removes nonexistent partitions from the streams members' assignments. A subtopology has one task per partition of
/// its largest input topic, so some tasks have no partition in the smaller topics.
fn remove_missing_inputs(members: &mut [Member], topics: &[TopicInfo]) {
    for member in members.iter_mut().filter(|member| member.tasks.is_some()) {
        for topic in topics {
            if let Some(partitions) = member.parts.get_mut(&topic.name) {
                partitions.retain(|&index| (index as usize) < topic.partitions.len());
            }
        }
    }
}

fn members_by_partition(members: &[Member]) -> BTreeMap<NamedPartition, Vec<usize>> {
    let mut assigned: BTreeMap<NamedPartition, Vec<usize>> = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        for (topic, partitions) in &member.parts {
            for partition in partitions {
                assigned.entry((topic.clone(), *partition)).or_default().push(index);
            }
        }
    }
    assigned
}

fn rows(
    cluster: &mut Cluster,
    topics: &[TopicInfo],
    members: &[Member],
    committed: &BTreeMap<NamedPartition, i64>,
    share_lags: &BTreeMap<NamedPartition, i64>,
) -> Result<Vec<PartitionProgress>, ClientError> {
    let mut assigned = members_by_partition(members);
    let list = Vec::from_iter(committed.keys().chain(assigned.keys()).cloned().collect::<BTreeSet<_>>());
    let starts = cluster.offsets(topics, &list, wire::list_offsets::EARLIEST)?;
    let ends = cluster.offsets(topics, &list, wire::list_offsets::LATEST)?;
    let mut waiting = HashMap::new();
    for place in &list {
        if let (Some(at), Some(start), Some(end)) =
            (committed.get(place), starts.known(place), ends.known(place))
            && start.max(*at) < end
        {
            waiting.insert(place.clone(), start.max(*at));
        }
    }
    let written = time_lag::written_at(cluster, topics, &waiting)?;
    let now = wall_ms();
    let row = |place: NamedPartition| {
        let (committed, end) = (committed.get(&place).copied(), ends.known(&place));
        let start = starts.known(&place);
        // Records below the log start offset can no longer be consumed.
        let from = committed.map(|committed| start.map_or(committed, |start| start.max(committed)));
        let lag = from.zip(end).map(|(from, end)| end.saturating_sub(from).max(0));
        let lag = lag.into_iter().chain(share_lags.get(&place).copied()).min();
        let lag_seconds = match lag {
            Some(0) => Some(0.0),
            Some(_) => written.get(&place).map(|at| (now - at).max(0) as f64 / 1000.0),
            None => None,
        };
        let members = assigned.remove(&place).unwrap_or_default();
        PartitionProgress {
            topic: place.0,
            partition: place.1,
            committed,
            start,
            end,
            lag,
            lag_seconds,
            members,
        }
    };
    Ok(list.into_iter().map(row).collect())
}

/// A share group's progress.
#[derive(Default)]
pub(crate) struct ShareOffsets {
    /// The topics that the group reads, including those in which it has no start offset.
    pub(crate) topics: BTreeSet<String>,
    /// The start offset of each partition that has one.
    pub(crate) starts: BTreeMap<NamedPartition, i64>,
    /// The lag of those partitions, if the broker reports it.
    pub(crate) lags: BTreeMap<NamedPartition, i64>,
}

/// Returns a share group's progress in all its topics.
pub(crate) fn share_offsets(
    cluster: &mut Cluster,
    coordinator: i32,
    group: &str,
) -> Result<ShareOffsets, ClientError> {
    let (code, offsets) = until_ready(|| {
        let response: describe_share_group_offsets::Response<'_> =
            cluster.node(coordinator)?.call(&progress_request(group))?;

        let mut offsets = ShareOffsets::default();
        let partitions = match progress(&response) {
            Ok(partitions) => partitions,
            Err(code) => return Ok((code, offsets)),
        };

        for topic in response.groups.iter().flat_map(|group| &group.topics) {
            offsets.topics.insert(topic.topic_name.to_string());
        }
        for (partition, progress) in partitions {
            if progress.lag >= 0 {
                offsets.lags.insert(partition.clone(), progress.lag);
            }
            offsets.starts.insert(partition, progress.start_offset);
        }
        Ok((ErrorCode::None, offsets))
    })?;

    if code.is_err() {
        return Err(refused(format!("fetch the offsets of share group {group}"), code, None));
    }
    Ok(offsets)
}

/// A group's committed offsets. Partitions without one are absent.
pub fn committed(
    cluster: &mut Cluster,
    coordinator: i32,
    group: &str,
) -> Result<BTreeMap<NamedPartition, i64>, ClientError> {
    let (code, found) = until_ready(|| {
        let client = cluster.node(coordinator)?;
        let response: offset_fetch::Response<'_> =
            client.call_up_to(OFFSET_FETCH_BY_NAME, &offset_fetch_request(group))?;
        let (code, offsets) = committed_offsets(&response);
        let valid = offsets.iter().filter(|o| !o.error.is_err() && o.offset >= 0);
        Ok((code, valid.map(|o| ((o.topic.to_owned(), o.partition), o.offset)).collect()))
    })?;
    // A group that does not exist simply has no committed offsets.
    if code.is_err() && code != ErrorCode::GroupIdNotFound {
        return Err(refused(format!("fetch the committed offsets of group {group}"), code, None));
    }
    Ok(found)
}
