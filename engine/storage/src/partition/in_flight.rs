//! A leader's batches that are not durable yet. They may already be sent to followers, but not to consumers.

use std::collections::VecDeque;

use base::Offset;

use crate::journal::{BatchStorage, Lane};

/// The location of a batch in a journal frame that is open or being written.
#[derive(Clone, Copy)]
pub(crate) struct InFlightBatch {
    /// The offset after the batch's last record.
    pub(crate) end: Offset,
    pub(crate) lane: Lane,
    pub(crate) sequence: u64,
    /// The batch's byte position in its segment.
    pub(crate) position: u32,
    /// The batch's byte position in the frame.
    pub(crate) start: u32,
    pub(crate) bytes: u32,
    pub(crate) stored: BatchStorage,
}

/// A partition's contiguous in-flight batches. Those that it appended before it became the leader are not listed.
pub(crate) struct InFlightBatches {
    start: Offset,
    end: Offset,
    batches: VecDeque<InFlightBatch>,
}

impl InFlightBatches {
    pub(crate) fn new() -> Self {
        InFlightBatches { start: Offset::ZERO, end: Offset::ZERO, batches: VecDeque::new() }
    }

    /// Returns the offset up to which a log that is `durable` up to that offset can be read without a gap.
    #[inline]
    pub(crate) fn readable_end(&self, durable: Offset) -> Offset {
        if self.start == durable && !self.batches.is_empty() { self.end } else { durable }
    }

    #[inline]
    pub(crate) fn push(&mut self, base_offset: Offset, batch: InFlightBatch) {
        if self.batches.is_empty() || base_offset != self.end {
            self.batches.clear();
            self.start = base_offset;
        }

        self.end = batch.end;
        self.batches.push_back(batch);
    }

    /// Records that the batch from `base_offset` to `end` is durable.
    #[inline]
    pub(crate) fn remove(&mut self, base_offset: Offset, end: Offset) {
        if base_offset == self.start && self.batches.pop_front().is_some() {
            self.start = end;
        }
    }

    /// Iterates over the batches, starting with the one that contains `offset`. Yields nothing if none does.
    #[inline]
    pub(crate) fn iter_from(&self, offset: Offset) -> impl Iterator<Item = &InFlightBatch> {
        let is_listed = offset >= self.start;
        self.batches.range(self.batches.partition_point(|batch| !is_listed || batch.end <= offset)..)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(batches: &mut InFlightBatches, base_offset: i64, end: i64) {
        let (end, lane, stored) = (Offset(end), Lane::Durable, BatchStorage::Frame);
        let batch = InFlightBatch { end, lane, sequence: 1, position: 0, start: 0, bytes: 1, stored };
        batches.push(Offset(base_offset), batch);
    }

    fn ends_from(batches: &InFlightBatches, offset: i64) -> Vec<i64> {
        batches.iter_from(Offset(offset)).map(|batch| batch.end.0).collect()
    }

    #[test]
    fn batches_after_an_unlisted_one_are_readable_once_it_is_durable() {
        let mut batches = InFlightBatches::new();
        push(&mut batches, 1, 3);
        push(&mut batches, 5, 7);
        push(&mut batches, 7, 10);
        assert_eq!(batches.readable_end(Offset(1)), Offset(1));
        assert_eq!([3, 5, 8, 10].map(|at| ends_from(&batches, at)), [vec![], vec![7, 10], vec![10], vec![]]);

        batches.remove(Offset(1), Offset(3));
        batches.remove(Offset(3), Offset(5));
        assert_eq!(batches.readable_end(Offset(5)), Offset(10));

        batches.remove(Offset(5), Offset(7));
        assert_eq!(ends_from(&batches, 7), [10]);
        batches.remove(Offset(7), Offset(10));
        assert_eq!(batches.readable_end(Offset(7)), Offset(7), "the log was truncated");
    }
}
