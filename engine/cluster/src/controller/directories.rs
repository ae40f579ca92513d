//! The metadata changes that follow from the state of a broker's log directories.
//!
//! - A replica in an **offline** directory is treated like one on a fenced broker. It keeps its directory, and resumes
//!   if the disk returns.
//! - A leader in a **degraded** directory hands over to a healthy ISR member, if there is one.
//! - A replica in a **removed** directory is recreated in another one, outside the ISR and ELR, once another broker leads
//!   the partition. Until then it may be the only copy, so it stays offline.

use base::{LeaderEpoch, NodeId, PartitionKey};
use metadata::{BrokerDirectory, DirectoryHealth, Image, MetadataRecord, MoveIntent, PartitionState};
use uuid::Uuid;

use super::directory_placer::DirectoryPlacer;
use super::eligible::exclude;
use super::maintenance::is_in_maintenance;
use super::membership::{PARTITIONS_AT_ONCE, change_record, next_state};
use super::successors::Successors;
use super::{ControllerError, ControllerErrorKind};

/// A broker's own view of its log directories.
#[derive(Clone, Copy)]
pub struct DirectoryReport<'a> {
    /// The broker.
    pub node: NodeId,
    /// The broker's log directories. Empty if the broker has only one.
    pub directories: &'a [BrokerDirectory],
    /// The moves between log directories that earlier runs of the broker did not complete.
    pub abandoned_moves: &'a [MoveIntent],
    /// Whether this incarnation has registered, or runs standalone.
    pub is_registered: bool,
    /// Whether a broker is reachable and able to write.
    pub is_available: &'a dyn Fn(NodeId) -> bool,
    /// Whether a broker's metadata directory is slow or full.
    pub is_degraded: &'a dyn Fn(NodeId) -> bool,
}

/// Returns the next batch of records that update the metadata to match the broker's `report`. Returns no records once
/// the metadata matches.
#[must_use]
pub fn directory_records(image: &Image, report: DirectoryReport<'_>) -> Vec<MetadataRecord> {
    let node = report.node;
    // Revert abandoned moves before registering the directories. Once a broker has registered a single directory, it
    // no longer reads the files that record its unfinished moves.
    let reverted = revert_moves(image, node, report.abandoned_moves);
    if !reverted.is_empty() {
        return reverted;
    }
    if image.directories(node) != report.directories {
        return vec![MetadataRecord::BrokerDirectories { node, directories: report.directories.to_vec() }];
    }
    let (mut placer, mut successors) = (DirectoryPlacer::new(image), Successors::default());
    let change = |(key, old): (PartitionKey, &PartitionState)| match image.directory_health(node, old) {
        DirectoryHealth::Offline if old.isr.contains(&node) => {
            take_offline(image, key, old, report, &mut successors)
        }
        _ if !report.is_registered || !image.is_live(node) => None,
        DirectoryHealth::Offline => recreate(image, key, old, report, &mut placer),
        // A partition's only replica leads again immediately. Replicated partitions instead get their leader from an
        // election that compares the logs.
        _ if old.leader.is_none() && old.replicas == [node] && old.isr == [node] => {
            Some(change_record(key, old, vec![node], Some(node)))
        }
        DirectoryHealth::Degraded if old.leader == Some(node) => {
            let is_better = |other| {
                can_take_over(image, old, report, other)
                    && image.is_replica_healthy(other, old)
                    && !(report.is_degraded)(other)
                    && !is_in_maintenance(image, other)
            };
            Some(change_record(
                key,
                old,
                old.isr.clone(),
                Some(successors.choose(image, (key.topic, old), is_better)?),
            ))
        }
        _ => None,
    };
    // This runs twice a second, so all partitions are scanned only while there is a problem.
    let has_problem = image.has_unopened_directory(node)
        || report.directories.iter().any(|directory| directory.health != DirectoryHealth::Healthy);
    let topics: Vec<_> =
        if has_problem { image.topics().collect() } else { image.unsettled_topics().collect() };
    let hosted =
        topics.into_iter().flat_map(|topic| topic.keyed()).filter(|(_, old)| old.replicas.contains(&node));
    hosted.filter_map(change).take(PARTITIONS_AT_ONCE).collect()
}

/// Undoes unfinished moves between log directories, by assigning each replica back to the directory that has its
/// files.
fn revert_moves(image: &Image, node: NodeId, abandoned: &[MoveIntent]) -> Vec<MetadataRecord> {
    if abandoned.is_empty() && image.share(node).is_none_or(|share| share.uncommitted_directories == 0) {
        return Vec::new();
    }
    let reverted = image.topics().flat_map(|topic| topic.keyed()).filter_map(|(key, old)| {
        let source = old.directory_on(node, abandoned);
        (source != old.directory_on(node, &[]) || old.has_uncommitted_directory(node))
            .then(|| MetadataRecord::PartitionChanged { key, state: relocated(old, node, source, 0) })
    });
    reverted.take(PARTITIONS_AT_ONCE).collect()
}

/// Returns whether broker `other` can take over as leader immediately, without an election that compares the
/// replicas' logs.
fn can_take_over(image: &Image, old: &PartitionState, report: DirectoryReport<'_>, other: NodeId) -> bool {
    let is_in_sync = old.leader.is_some() && other != report.node && old.isr.contains(&other);
    is_in_sync && image.is_replica_online(other, old) && (report.is_available)(other)
}

fn take_offline(
    image: &Image,
    key: PartitionKey,
    old: &PartitionState,
    report: DirectoryReport<'_>,
    successors: &mut Successors,
) -> Option<MetadataRecord> {
    let may_lead = |other| can_take_over(image, old, report, other);
    // Keep this replica in the ISR if no other member can take over. It may be the only replica that returns with
    // every committed record.
    let stays = !old.isr.iter().copied().any(may_lead);
    let isr: Vec<NodeId> = old.isr.iter().copied().filter(|&other| stays || other != report.node).collect();
    let leader = if old.leader == Some(report.node) {
        successors.choose(image, (key.topic, old), may_lead)
    } else {
        old.leader
    };
    (leader != old.leader || isr != old.isr).then(|| change_record(key, old, isr, leader))
}

fn recreate(
    image: &Image,
    key: PartitionKey,
    old: &PartitionState,
    report: DirectoryReport<'_>,
    placer: &mut DirectoryPlacer<'_>,
) -> Option<MetadataRecord> {
    let node = report.node;
    let has_source = old.leader.is_some_and(|leader| can_take_over(image, old, report, leader));
    (has_source && image.is_directory_removed(node, old)).then(|| {
        let mut state = relocated(old, node, placer.place(node, key.topic, old.replicas[0]), 0);
        exclude(&mut state, node);
        MetadataRecord::PartitionChanged { key, state }
    })
}

/// Returns the partition state after the replica on `node` has moved to `directory`. The leader epoch is bumped, so
/// that the leader forgets the replica's progress and messages from the replica's previous core are fenced.
fn relocated(old: &PartitionState, node: NodeId, directory: Uuid, move_id: u64) -> PartitionState {
    let mut state = next_state(old, old.isr.clone(), old.leader);
    state.leader_epoch = LeaderEpoch(old.leader_epoch.0 + 1);
    state.set_directory(node, directory, move_id);
    state
}

/// The record that assigns the replica on `node` to the directory `target`, or `None` if it is already there.
///
/// # Errors
/// The replica no longer exists in the move's source directory.
pub fn move_to_directory(
    image: &Image,
    node: NodeId,
    key: PartitionKey,
    target: Uuid,
    intent: MoveIntent,
) -> Result<Option<MetadataRecord>, ControllerError> {
    match image.partition(key).filter(|old| old.replicas.contains(&node)) {
        Some(old) if old.directory_on(node, &[]) == target => Ok(None),
        Some(old) if old.directory_on(node, &[]) == intent.source => {
            Ok(Some(MetadataRecord::PartitionChanged { key, state: relocated(old, node, target, intent.id) }))
        }
        _ => Err(ControllerError::new(
            ControllerErrorKind::UnknownTopicOrPartition,
            format!("the replica of partition {key} on broker {} was deleted or reassigned", node.0),
        )),
    }
}
