//! The replicas of a broker that starts on another directory than before, or on an older copy of it.
//!
//! The right to lead belongs to the directory that holds the log. An empty directory may be a replacement, or the mount
//! point of a disk that will return, and the two look the same. Its replicas therefore stop being candidates for
//! leader, even where no other candidate is left. Such a partition records an [`AbsentReplica`], and stays offline until
//! that directory returns or an unclean election accepts the loss.

use base::{Bug, NodeId, PartitionKey, planted};
use metadata::{
    AbsentReplica, Image, METADATA_DIRECTORY, MetadataProgress, MetadataRecord, PartitionState,
    RECOVERY_LEVEL, ReplicaKey,
};

use super::eligible::{demote, exclude};
use super::membership::{PARTITIONS_AT_ONCE, next_state, state_after_restart};
use super::successors::Successors;
use super::version::{has_elr, metadata_version};

/// An absent replica more than doubles the bytes that a replica takes in a partition change.
const BATCH_PARTITIONS_MAX: usize = PARTITIONS_AT_ONCE / 4;

/// The metadata directory of a starting broker, compared with that broker's previous registration.
#[derive(Clone, Copy, Debug)]
pub struct StartingDirectory {
    /// The broker and the directory ID.
    pub own: ReplicaKey,
    /// Whether it is an older copy of the registered directory.
    pub is_rolled_back: bool,
    /// The metadata index that the registered incarnation is known to have stored, or 0.
    pub reported_index: u64,
}

/// The next batch of records that withdraw the replicas that `start` lacks. All must be committed before the broker
/// registers its directories or its session.
#[must_use]
pub fn absent_replica_records(
    image: &Image,
    start: StartingDirectory,
    is_reachable: impl Fn(NodeId) -> bool,
) -> Vec<MetadataRecord> {
    let node = start.own.node;
    let Some(before) = image.session(node) else { return Vec::new() };
    let is_replaced = before.directory != start.own.directory && !planted(Bug::IgnoreReplacedDisk);
    // Releases without an ELR do not record their starts, so a directory that they used looks rolled back.
    let is_rolled_back = start.is_rolled_back && has_elr(image);
    if !is_replaced && !is_rolled_back {
        return Vec::new();
    }
    let is_absent = |old: &PartitionState| {
        if is_replaced {
            // The metadata names other directories by ID, so their replicas are offline if they are missing.
            old.directory_on(node, &[]) == METADATA_DIRECTORY || old.has_uncommitted_directory(node)
        } else {
            // Where there are other replicas, the election compares the older log with theirs.
            old.replication_factor() == 1
        }
    };
    let last_run = MetadataProgress { node, incarnation: before.incarnation, index: start.reported_index };
    let can_record = metadata_version(image) >= RECOVERY_LEVEL.into();
    let mut successors = Successors::default();
    let absent = image
        .topics()
        .flat_map(|topic| topic.keyed())
        .filter(|(_, old)| (old.is_eligible(node) || old.last_known_elr.contains(&node)) && is_absent(old));
    let changes = absent.map(|(key, old)| {
        let mut state = state_after_restart(image, (key.topic, old), node, &is_reachable, &mut successors);
        exclude(&mut state, node);
        state.forget_absent(node);
        if can_record && state.leader.is_none() {
            let was_eligible = old.is_eligible(node);
            state.absent.push(AbsentReplica { directory: before.directory, last_run, was_eligible });
        }
        MetadataRecord::PartitionChanged { key, state }
    });
    changes.take(BATCH_PARTITIONS_MAX).collect()
}

/// The next batch of records that make a registered broker's absent replicas candidates again, if `has_returned`.
/// `may_lack` has the same meaning as in [`register_records`](super::register_records).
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
        // An election follows, which checks that the replica can report its log.
        let mut state = next_state(old, isr, None);
        state.forget_absent(node);
        if !returned.was_eligible || may_lack(key) {
            demote(image, &mut state, node);
        }
        Some(MetadataRecord::PartitionChanged { key, state })
    });
    changes.take(BATCH_PARTITIONS_MAX).collect()
}
