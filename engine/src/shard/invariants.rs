//! Invariants of a shard that hold at every await point.

use super::state::{Inner, Shard, State};
use crate::io::Disk;

impl<D: Disk> Shard<D> {
    /// Checks the shard-wide invariants and those of one partition, selected round-robin by `turn`. The simulator calls
    /// this after every task step.
    ///
    /// # Panics
    /// Panics if an invariant is violated.
    pub fn check(&self, turn: usize) {
        let state = self.inner.state.borrow();
        self.inner.check(&state);
        if let Some(Some(partition)) = state.partitions.get(turn % state.partitions.len().max(1)) {
            partition.check();
            assert!(
                state.segments.any_dropped || !partition.writes_lost,
                "{} lost data in a failed flush, but the shard-wide flag is not set",
                partition.key
            );
            assert!(
                state.had_unhealthy_partitions || !partition.is_unhealthy(),
                "{} is unhealthy, but the shard-wide flag is not set",
                partition.key
            );
        }
    }
}

impl<D: Disk> Inner<D> {
    /// Checks the shard-wide invariants, in time independent of the number of partitions.
    pub(super) fn check(&self, state: &State<D>) {
        let (durable, next) = (self.durable.get(), state.sequence);
        assert!(durable < next, "durable frame {durable} must precede open frame {next}");
        assert!(
            state.journal.flush_mark() < next,
            "flushed frame {} must precede open frame {next}",
            state.journal.flush_mark()
        );
        assert!(state.by_key.len() <= state.partitions.len(), "every partition must have a slot");
        assert!(state.segments.dirty_count() <= state.partitions.len(), "duplicate entry in the dirty queue");
        assert!(!self.is_offline() || self.offline.error().is_some(), "an offline shard must have an error");
    }
}
