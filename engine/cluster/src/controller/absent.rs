//! Handles the replicas of a broker that starts with a different data directory than before, or with an older copy of
//! its directory.
//!
//! A replica may lead only from the directory that holds its log. An empty directory may be a replacement, or the
//! mount point of a disk that will return, and the two look the same. The broker's replicas therefore stop being
//! candidates for leader, even if a partition has no other candidate. Such a partition records an [`AbsentReplica`],
//! and stays offline until the original directory returns or an unclean election accepts the loss.

use base::{Bug, NodeId, PartitionKey, planted};
use metadata::{
    AbsentReplica, Image, METADATA_DIRECTORY, MetadataProgress, MetadataRecord, PartitionState, ReplicaKey,
};

use super::eligible::{demote, exclude};
use super::membership::{PARTITIONS_AT_ONCE, next_state, state_after_restart};
use super::successors::Successors;

/// The maximum number of partition changes per batch. It is lower than usual, because recording an [`AbsentReplica`]
/// more than doubles the bytes that the replica takes in a change.
const BATCH_PARTITIONS_MAX: usize = PARTITIONS_AT_ONCE / 4;

/// The metadata directory of a starting broker, compared with that broker's previous registration.
#[derive(Clone, Copy, Debug)]
pub struct StartingDirectory {
    /// The broker and the directory ID.
    pub own: ReplicaKey,
    /// Whether the directory is an older copy of the registered one, such as a restored backup.
    pub is_rolled_back: bool,
    /// The highest metadata index that the broker is known to have stored during its registered run, or 0.
    pub reported_index: u64,
}

/// Returns the next batch of records for a broker that starts with a replaced or rolled-back directory. The records
/// remove the affected replicas from the ISR, the ELR and the last known ELR. All batches must be committed before
/// the broker registers its directories or its session.
#[must_use]
pub fn absent_replica_records(
    image: &Image,
    start: StartingDirectory,
    is_reachable: impl Fn(NodeId) -> bool,
) -> Vec<MetadataRecord> {
    let node = start.own.node;
    let Some(before) = image.session(node) else { return Vec::new() };
    let is_replaced = before.directory != start.own.directory && !planted(Bug::IgnoreReplacedDisk);
    if !is_replaced && !start.is_rolled_back {
        return Vec::new();
    }
    let is_absent = |old: &PartitionState| {
        if is_replaced {
            // Replicas that are committed to other log directories are not affected. The metadata records those
            // directories by ID, so a missing directory already takes its replicas offline.
            old.directory_on(node, &[]) == METADATA_DIRECTORY || old.has_uncommitted_directory(node)
        } else {
            // Only partitions with a single replica are affected. For the others, the election compares the
            // rolled-back log with the logs of the other replicas.
            old.replication_factor() == 1
        }
    };
    let last_run = MetadataProgress { node, incarnation: before.incarnation, index: start.reported_index };
    let mut successors = Successors::default();
    let absent = image
        .topics()
        .flat_map(|topic| topic.keyed())
        .filter(|(_, old)| (old.is_eligible(node) || old.last_known_elr.contains(&node)) && is_absent(old));
    let changes = absent.map(|(key, old)| {
        let mut state = state_after_restart(image, (key.topic, old), node, &is_reachable, &mut successors);
        exclude(&mut state, node);
        state.forget_absent(node);
        if state.leader.is_none() {
            let was_eligible = old.is_eligible(node);
            state.absent.push(AbsentReplica { directory: before.directory, last_run, was_eligible });
        }
        MetadataRecord::PartitionChanged { key, state }
    });
    changes.take(BATCH_PARTITIONS_MAX).collect()
}

/// Returns the next batch of records that make replicas candidates for leader again, after their broker has returned
/// with its original directory. `has_returned` selects those replicas. `may_lack` has the same meaning as in
/// [`register_records`](super::register_records).
#[must_use]
pub fn returned_replica_records(
    image: &Image,
    has_returned: impl Fn(PartitionKey, &AbsentReplica) -> bool,
    may_lack: impl Fn(PartitionKey) -> bool,
) -> Vec<MetadataRecord> {
    let changes = image.unsettled_topics().flat_map(|topic| topic.keyed()).filter_map(|(key, old)| {
        let returned = old.absent.iter().find(|replica| has_returned(key, replica))?;
        let node = returned.last_run.node;
        let isr = old.isr.iter().copied().filter(|other| *other != node).chain([node]).collect();
        // Leave the partition without a leader. The election that follows checks that the replica can report its log.
        let mut state = next_state(old, isr, None);
        state.forget_absent(node);
        if !returned.was_eligible || may_lack(key) {
            demote(&mut state, node);
        }
        Some(MetadataRecord::PartitionChanged { key, state })
    });
    changes.take(BATCH_PARTITIONS_MAX).collect()
}
