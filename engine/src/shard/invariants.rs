//! What always holds of a core's storage, between any two of its steps.

use super::state::{Inner, Shard, State};
use crate::io::Disk;

impl<D: Disk> Shard<D> {
    /// Looks at the core and at one of its partitions, each in its turn: a simulated machine does after every step of
    /// any task.
    ///
    /// # Panics
    /// If something does not hold.
    pub fn check(&self, turn: usize) {
        let state = self.inner.state.borrow();
        self.inner.check(&state);
        if let Some(Some(partition)) = state.partitions.get(turn % state.partitions.len().max(1)) {
            partition.check();
            assert!(
                state.segments.any_dropped || !partition.dropped,
                "the loss of {} is known",
                partition.key
            );
            assert!(state.had_flaws || !partition.is_flawed(), "a flaw of {} is known", partition.key);
        }
    }
}

impl<D: Disk> Inner<D> {
    /// What holds of the core as a whole, whatever the number of its partitions.
    pub(super) fn check(&self, state: &State<D>) {
        let (durable, next) = (self.durable.get(), state.sequence);
        assert!(durable < next, "frame {durable} is durable, and {next} is open");
        assert!(
            state.journal.flush_mark() < next,
            "frame {} is flushed, and {next} is open",
            state.journal.flush_mark()
        );
        assert!(state.by_key.len() <= state.partitions.len(), "a partition has a slot");
        assert!(state.segments.waiting() <= state.partitions.len(), "a partition stands in line once");
        assert!(!self.is_offline() || self.offline.error().is_some(), "a core that is offline knows why");
    }
}
