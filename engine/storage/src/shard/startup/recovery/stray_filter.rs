//! Compares the replicas that a log directory stores with those that the metadata assigns to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::io::Disk;
use base::{CoreId, LeaderEpoch, PartitionKey, TopicId};
use metadata::Image;
use rustc_hash::FxHashSet;

use super::error::{LossPolicy, RecoveryError};
use crate::partition::assignment::HostedPartition;
use crate::partition::stored::PartitionState;
use crate::shard::write::checkpoint::newest::{NewestCheckpoint, read_checkpoints};

/// Recognizes stray replicas, which a log directory stores although the metadata does not assign them to it. The
/// default filter treats every unassigned partition as deleted.
#[derive(Clone, Default)]
pub struct StrayFilter(Option<Arc<Assignment>>);

struct Assignment {
    image: Image,
    hosted: FxHashSet<PartitionKey>,
    deleted: FxHashSet<TopicId>,
}

impl StrayFilter {
    /// Creates a filter that treats a partition as a stray unless it is `hosted` in the directory or its topic is
    /// known to be `deleted`.
    #[must_use]
    pub fn new(image: &Image, hosted: &[HostedPartition], deleted: &[TopicId]) -> StrayFilter {
        StrayFilter(Some(Arc::new(Assignment {
            image: image.clone(),
            hosted: hosted.iter().map(|partition| partition.key).collect(),
            deleted: deleted.iter().copied().collect(),
        })))
    }

    /// Returns the metadata image if the partition is a stray, meaning that it is neither assigned to this directory
    /// nor deleted.
    pub(super) fn image_if_stray(&self, key: PartitionKey) -> Option<&Image> {
        let known = self.0.as_deref()?;
        (!known.hosted.contains(&key) && !known.deleted.contains(&key.topic)).then_some(&known.image)
    }

    /// Whether any checkpoint lists a stray replica. The latest records of such a replica can be in the journal of
    /// any core.
    pub(super) fn matches_any(&self, checkpoints: &BTreeMap<CoreId, NewestCheckpoint>) -> bool {
        states(checkpoints).any(|state| self.image_if_stray(state.key).is_some())
    }
}

fn states(checkpoints: &BTreeMap<CoreId, NewestCheckpoint>) -> impl Iterator<Item = &PartitionState> {
    checkpoints.values().flat_map(|newest| &newest.checkpoint).flat_map(|checkpoint| &checkpoint.partitions)
}

/// The latest leader epoch of each partition in a log directory's checkpoints.
pub async fn checkpointed_epochs<D: Disk>(
    disk: &D,
) -> Result<BTreeMap<PartitionKey, LeaderEpoch>, RecoveryError> {
    let checkpoints = read_checkpoints(disk, LossPolicy::Refuse).await?;
    Ok(states(&checkpoints).map(|state| (state.key, state.epochs.latest().unwrap_or_default())).collect())
}

/// The partitions that have deferred ranges in a log directory's checkpoints, each with the core that stores them.
pub async fn checkpointed_backlog_cores<D: Disk>(
    disk: &D,
) -> Result<BTreeMap<PartitionKey, CoreId>, RecoveryError> {
    let mut found = Vec::new();
    for (core, newest) in read_checkpoints(disk, LossPolicy::Refuse).await? {
        let states = newest.checkpoint.iter().flat_map(|checkpoint| &checkpoint.partitions);
        found.extend(
            states
                .filter(|state| {
                    !state.deferred.is_empty() && state.generation != PartitionState::SUPERSEDED_GENERATION
                })
                .map(|state| (state.generation, state.key, core)),
        );
    }
    // After a move, two cores may list a partition. The later generation replaces the earlier one.
    found.sort_unstable();
    Ok(found.into_iter().map(|(_, key, core)| (key, core)).collect())
}
