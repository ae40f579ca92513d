//! Decides which partitions have so many pending rolls that their producers must wait.
//!
//! An append never fails for this reason, because that would also block the other partitions of a core's mailbox or of a
//! replication stream. Callers instead wait before they pass on the partition's next batch.

use base::PartitionKey;
use base::io::Disk;

use super::state::{BufferState, WriteBuffer};
use crate::partition::assignment::Role;
use crate::partition::hosted::Partition;
use crate::shard::context::table::state::Partitions;

/// A leader's producers wait at this many pending rolls. A checkpoint and a recovery must complete them all.
const LEADER_ROLLS_MAX: usize = 2;

/// A follower's limit is higher, because waiting there delays the responses of a whole replication stream.
const FOLLOWER_ROLLS_MAX: usize = 8;

impl<D: Disk> WriteBuffer<D> {
    /// Whether the partition's next batch should wait for [`Self::until_rolled`].
    #[inline]
    #[must_use]
    pub fn must_wait_for_rolls(&self, key: PartitionKey) -> bool {
        let is_candidate = self.state.borrow().held_for_rolls.contains(&key);
        is_candidate && self.confirm_hold(key)
    }

    #[cold]
    fn confirm_hold(&self, key: PartitionKey) -> bool {
        let mut state = self.state.borrow_mut();
        let is_held = !self.health.is_stopping()
            && !self.health.is_offline()
            && self.table.borrow().by_key(key).is_some_and(|partition| state.has_too_many_rolls(partition));

        if !is_held {
            state.held_for_rolls.remove(&key);
        }
        is_held
    }

    /// Waits until the partition has few pending rolls, or can make no progress with them.
    pub async fn until_rolled(&self, key: PartitionKey) {
        loop {
            // Each roll is followed by a segment write, which notifies this signal. So does every tick.
            let wait = self.env.signals.capacity_freed.wait();
            if !self.must_wait_for_rolls(key) {
                return;
            }
            wait.await;
        }
    }

    /// Records an append. It `starts_segment` if it is the first batch of one.
    #[inline]
    pub(in crate::shard) fn check_rolls(&self, partition: &Partition<D>, starts_segment: bool) {
        let mut state = self.state.borrow_mut();
        if (starts_segment || state.copies.is_filling_up()) && state.has_too_many_rolls(partition) {
            state.held_for_rolls.insert(partition.key());
        }
    }

    /// Schedules the batches that have waited for a roll.
    pub(in crate::shard) fn on_rolled(&self, table: &mut Partitions<D>, slot: u32) {
        let mut state = self.state.borrow_mut();
        if let Some(partition) =
            table.partition(slot).filter(|partition| !state.has_too_many_rolls(partition))
        {
            state.held_for_rolls.remove(&partition.key());
        }
        state.mark_write_due(table, slot);
    }
}

impl BufferState {
    fn has_too_many_rolls<D: Disk>(&self, partition: &Partition<D>) -> bool {
        let rolls_max = match partition.role() {
            Role::Follower => FOLLOWER_ROLLS_MAX,
            _ if self.copies.is_filling_up() => 1,
            _ => LEADER_ROLLS_MAX,
        };
        partition.pending_rolls() >= rolls_max && !partition.health().is_offline()
    }
}
