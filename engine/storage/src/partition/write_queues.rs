//! Tracks which of the segment writer's queues contain a partition, so that the partition is not queued twice.

/// A partition's membership of the segment writer's queues.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WriteQueueMembership {
    is_dirty: bool,
    is_due: bool,
}

impl WriteQueueMembership {
    /// Marks the partition as being in the queue of partitions with unwritten batches. Returns true if the caller
    /// must add it to that queue.
    #[inline]
    #[must_use]
    pub(crate) fn join_dirty(&mut self) -> bool {
        !std::mem::replace(&mut self.is_dirty, true)
    }

    /// Marks the partition as being in the queue of partitions to write as soon as a worker is free. Returns true if
    /// the caller must add it to that queue.
    #[inline]
    #[must_use]
    pub(crate) fn join_due(&mut self) -> bool {
        !std::mem::replace(&mut self.is_due, true)
    }

    /// Records that a worker took the partition from one of the two urgent queues, `write_due` or `forced`. The
    /// partition keeps its place in the dirty queue. Returns false if it was not due, because a forced write has
    /// already served its entry in `write_due`.
    pub(crate) fn leave_due(&mut self) -> bool {
        std::mem::take(&mut self.is_due)
    }

    /// Records that the partition was taken from the dirty queue.
    pub(crate) fn leave_dirty(&mut self) {
        self.is_dirty = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_is_in_each_queue_at_most_once() {
        let mut queues = WriteQueueMembership::default();
        assert!(queues.join_dirty() && queues.join_due());
        assert!(!queues.join_dirty() && !queues.join_due());
        assert!(queues.leave_due() && !queues.leave_due());
        assert!(!queues.join_dirty() && queues.join_due());
        queues.leave_dirty();
        assert!(queues.join_dirty() && !queues.join_due());
    }
}
