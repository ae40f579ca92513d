//! The steps of a move between log directories that run on its source and destination cores.

use std::rc::Rc;

use base::io::{DiskResult, Runtime};
use base::{LeaderEpoch, PartitionKey};
use storage::shard::QuiescedPartition;

use super::state::PartitionMover;

impl<R: Runtime> PartitionMover<R> {
    /// Returns whether this core's log directory has no files of the partition, and so can receive a copy. Starts
    /// removing any leftover files.
    pub(super) async fn clear_destination(self: &Rc<Self>, key: PartitionKey) -> DiskResult<bool> {
        let has_files = self.shard.host().has_files(key).await?;
        if has_files && self.is_stray(key) {
            self.start_replica_removal(key);
        }
        Ok(!has_files && !self.is_being_removed(key) && self.is_stray(key))
    }

    /// Reserves the partition for a move between log directories. Until [`Self::end_reservation`], this core neither
    /// creates the partition nor deletes its files as leftovers.
    pub(super) fn reserve(&self, key: PartitionKey) {
        self.reserved.borrow_mut().insert(key);
    }

    /// Stops serving a replica that the metadata assigns to another log directory from `epoch` on. If a move is in
    /// progress, the replica's files are kept until the move is complete.
    pub(in crate::node) fn leave_directory(self: &Rc<Self>, key: PartitionKey, epoch: LeaderEpoch) {
        if self.reserved.borrow().contains(&key) {
            self.replicas.step_down(key, epoch);
        } else {
            self.start_replica_removal(key);
        }
    }

    /// Ends this core's part in a move between log directories. Resumes this core's copy of the replica if
    /// `is_current` is set and the replica is still assigned here. Otherwise removes the copy.
    pub(super) fn end_reservation(
        self: &Rc<Self>,
        key: PartitionKey,
        quiesced: Option<QuiescedPartition>,
        is_current: bool,
    ) {
        self.reserved.borrow_mut().remove(&key);
        self.shard.host().end_copy_out(key);
        let (catalog, node) = (self.context.catalog(), &self.context.node);
        let state = catalog.image().partition(key).filter(|state| self.is_in_this_directory(state));
        let must_remove = match state.map(|state| node.core_of(state)) {
            None => true,
            // If the replica was assigned to this core during the move but does not exist here yet, start a removal
            // too: its last step creates the replica.
            Some(owner) if owner == self.context.id => !is_current || self.shard.bounds(key).is_err(),
            // Another core of this log directory now owns the files, so they must not be removed.
            Some(_) => false,
        };
        if must_remove {
            self.start_replica_removal(key);
        }
        if let Some(quiesced) = quiesced {
            self.shard.host().release(quiesced);
        }
    }
}
