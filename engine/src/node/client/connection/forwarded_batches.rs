//! Tracks the idempotent batches that this core has forwarded, and whose results it does not know yet.
//!
//! A partition accepts any sequence number from an unknown producer. If it rejects a producer's first batch and appends
//! the second, the retry can never succeed. The connection fails the second batch once it has seen the rejection, but
//! it may have forwarded both by then. Such a batch is therefore marked, and only a partition that knows the producer
//! appends it. The partition's core need not remember the rejection, which it cannot do before the partition is open.

use std::cell::RefCell;
use std::collections::hash_map::Entry;
use std::rc::Rc;

use rustc_hash::FxHashMap;

use super::sequence_gaps::{BatchSequence, SequencePosition};

/// Holds no more than the requests in flight, so it needs no limit of its own.
#[derive(Default)]
pub(crate) struct ForwardedBatches {
    /// The number of batches that end at each position. A retry can overlap the original from an older connection.
    ends: RefCell<FxHashMap<SequencePosition, u32>>,
}

impl ForwardedBatches {
    /// Tracks `batch` until the result is dropped.
    pub(crate) fn track(self: &Rc<Self>, batch: BatchSequence) -> ForwardedBatch {
        *self.ends.borrow_mut().entry(batch.end()).or_default() += 1;
        ForwardedBatch { batches: self.clone(), sequence: batch }
    }

    /// Returns whether the producer's batch before `batch` is tracked.
    #[inline]
    pub(crate) fn has_predecessor(&self, batch: BatchSequence) -> bool {
        let ends = self.ends.borrow();
        !ends.is_empty() && ends.contains_key(&batch.start())
    }
}

/// An idempotent batch that another core may still reject.
pub(crate) struct ForwardedBatch {
    batches: Rc<ForwardedBatches>,
    pub(crate) sequence: BatchSequence,
}

impl Drop for ForwardedBatch {
    fn drop(&mut self) {
        if let Entry::Occupied(mut count) = self.batches.ends.borrow_mut().entry(self.sequence.end()) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}
