//! Batches whose journal write is in flight. They may already be sent to followers, but not to consumers.

use std::collections::VecDeque;

use base::Offset;
use base::io::Slice;
use smallvec::SmallVec;

/// A batch that is not yet durable on this broker.
pub(crate) struct InFlightBatch<C> {
    pub(crate) base_offset: Offset,
    pub(crate) last_offset: Offset,
    pub(crate) bytes: u32,
    pub(crate) slices: SmallVec<[Slice<C>; 2]>,
}

/// A partition's in-flight batches. They are contiguous and start at the durable offset.
pub(crate) struct InFlightBatches<C>(VecDeque<InFlightBatch<C>>);

impl<C> InFlightBatches<C> {
    pub(crate) fn new() -> Self {
        InFlightBatches(VecDeque::new())
    }

    /// Returns the offset after the last batch, or `None` if no batch is in flight.
    pub(crate) fn end(&self) -> Option<Offset> {
        self.0.back().map(|batch| batch.last_offset.plus(1))
    }

    /// Adds a batch whose write is starting. `durable` is the log's durable offset.
    ///
    /// Earlier batches may have been submitted without being tracked. A batch that would leave a gap is ignored, and so
    /// are its successors until the ignored batch is durable.
    pub(crate) fn push(&mut self, durable: Offset, batch: InFlightBatch<C>) {
        if batch.base_offset == self.end().unwrap_or(durable) {
            self.0.push_back(batch);
        }
    }

    /// Removes the batches below `end`, the new durable offset.
    pub(crate) fn remove_below(&mut self, end: Offset) {
        while self.0.front().is_some_and(|batch| batch.last_offset < end) {
            self.0.pop_front();
        }
    }

    /// Iterates over the batches, starting with the one that contains `offset`.
    pub(crate) fn iter_from(&self, offset: Offset) -> impl Iterator<Item = &InFlightBatch<C>> {
        self.0.range(self.0.partition_point(|batch| batch.last_offset < offset)..)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(first: i64, last: i64) -> InFlightBatch<Vec<u8>> {
        InFlightBatch {
            base_offset: Offset(first),
            last_offset: Offset(last),
            bytes: 1,
            slices: SmallVec::new(),
        }
    }

    #[test]
    fn batches_stay_contiguous_until_durable() {
        let mut batches = InFlightBatches::new();
        batches.push(Offset(5), batch(7, 8));
        assert_eq!(batches.end(), None, "a batch after a gap must be ignored");
        batches.push(Offset(5), batch(5, 6));
        batches.push(Offset(5), batch(7, 9));
        assert_eq!(batches.end(), Some(Offset(10)));
        let from = |batches: &InFlightBatches<_>, at| {
            batches.iter_from(Offset(at)).map(|b| b.base_offset.0).collect::<Vec<_>>()
        };
        assert_eq!((from(&batches, 5), from(&batches, 8), from(&batches, 10)), (vec![5, 7], vec![7], vec![]));
        batches.remove_below(Offset(7));
        assert_eq!(from(&batches, 7), [7]);
        batches.remove_below(Offset(10));
        assert_eq!(batches.end(), None);
    }
}
