//! Invariants of a shard that hold at every await point.

use base::io::Disk;

use super::components::Shard;

impl<D: Disk> Shard<D> {
    /// Checks the shard-wide invariants and those of one partition, selected round-robin by `turn`. The simulator calls
    /// this after every task step.
    ///
    /// # Panics
    /// Panics if an invariant is violated.
    pub fn check(&self, turn: usize) {
        self.check_components();
        // The reader's check scans every partition that a coordinator is loading, so it is too expensive to run from
        // `tick`.
        self.inner.reader.check();
        self.inner.backlog.check();
        let table = self.inner.table.borrow();
        if let Some(Some(partition)) = table.slots().get(turn % table.slots().len().max(1)) {
            self.inner.table.check_partition(partition);
            self.inner.writer.check_partition(partition);
            self.inner.backlog.check_partition(partition);
            self.inner.quiescer.check_partition(partition);
        }
    }

    /// Checks the shard-wide invariants whose cost is independent of the number of partitions.
    pub(super) fn check_components(&self) {
        self.inner.clock.check();
        self.inner.health.check();
        self.inner.table.check();
        self.inner.space.check();
        self.inner.buffer.check();
        self.inner.journal.check();
        self.inner.recycler.check();
        self.inner.files.check();
        self.inner.committer.check();
        self.inner.appender.check();
        self.inner.checkpointer.check();
        self.inner.cleaner.check();
        self.inner.scrubber.check();
        self.inner.copier.check();
    }
}
