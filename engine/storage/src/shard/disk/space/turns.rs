//! Lets the shards of a nearly full file system use its free space one at a time.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The queue of shards that each need all of the disk's free space to copy deferred records to their segments.
#[derive(Debug, Default)]
pub(in crate::shard) struct SpaceTurns(Mutex<BTreeSet<u64>>);

/// A position in the queue, which is given up on drop.
pub(in crate::shard) struct SpaceTurn<'a> {
    turns: &'a SpaceTurns,
    number: u64,
}

impl SpaceTurns {
    /// Joins the end of the queue.
    pub(in crate::shard) fn enqueue(&self) -> SpaceTurn<'_> {
        let mut queue = self.queue();
        let number = queue.last().map_or(0, |last| last + 1);
        queue.insert(number);
        SpaceTurn { turns: self, number }
    }

    fn queue(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SpaceTurn<'_> {
    /// Whether this shard is first in the queue, and may therefore use the free space.
    pub(in crate::shard) fn is_current(&self) -> bool {
        self.turns.queue().first() == Some(&self.number)
    }
}

impl Drop for SpaceTurn<'_> {
    fn drop(&mut self) {
        self.turns.queue().remove(&self.number);
    }
}
