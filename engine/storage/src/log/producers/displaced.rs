//! The metadata of a producer's older batches, which no longer fit among the last five in its producer state entry.
//! It is kept while the producer state may still need to be rolled back.
//!
//! A checkpoint stores the producer state as of the end of the written segments, and a truncation restores it as of
//! an offset above the high watermark. Either point can be any number of batches in the past.

use std::collections::VecDeque;

use base::Offset;
use base::record::HEADER_BYTES;

use super::entry::BatchMetadata;

/// The maximum number of evicted batches that are remembered only so that a truncation can roll back the producer
/// state. A deeper truncation has to rebuild that state from the log.
const WRITTEN_MAX: usize = 128;

/// A batch that newer batches have evicted from the last five that the producer state keeps for its producer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct DisplacedBatch {
    pub(super) producer: i64,
    pub(super) batch: BatchMetadata,
    /// The last offset of the newer batch whose append evicted this batch.
    pub(super) by: Offset,
}

// Beyond `WRITTEN_MAX`, there is at most one `DisplacedBatch` per unwritten batch in the buffer pool. Each is smaller
// than a batch header, so the pool's size bounds their memory.
const _: () = assert!(size_of::<DisplacedBatch>() < HEADER_BYTES);

/// The batches that were evicted from the producer state, in order of eviction ([`DisplacedBatch::by`]). A producer's
/// evicted batches directly precede the batches that are still in its entry.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct DisplacedBatches {
    batches: VecDeque<DisplacedBatch>,
    /// A cached copy of the first batch's `by` offset. Every commit checks this offset, and the batch itself is
    /// usually no longer in the CPU cache.
    oldest: Option<Offset>,
}

impl DisplacedBatches {
    /// Loads the end of the queue into the CPU cache.
    #[inline]
    pub(super) fn prefetch_end(&self) {
        std::hint::black_box(self.batches.back().map(|last| last.by));
    }

    pub(super) fn push(&mut self, pushed: DisplacedBatch) {
        self.oldest.get_or_insert(pushed.by);
        self.batches.push_back(pushed);
    }

    /// Drops the batches that are no longer needed. `written` is the end offset of the data in segments.
    #[inline]
    pub(super) fn settle(&mut self, high_watermark: Offset, written: Offset) {
        while let Some(oldest) = self.oldest
            && oldest < written
            && (oldest < high_watermark || self.batches.len() > WRITTEN_MAX)
        {
            self.batches.pop_front();
            self.oldest = self.batches.front().map(|next| next.by);
        }
    }

    /// Returns the batches evicted by batches at or above `offset`, oldest first.
    pub(super) fn from(&self, offset: Offset) -> impl Iterator<Item = &DisplacedBatch> {
        self.batches.range(self.batches.partition_point(|pushed| pushed.by < offset)..)
    }

    /// Keeps only the batches of known producers, and releases unused memory.
    pub(super) fn retain(&mut self, is_known: impl Fn(i64) -> bool) {
        self.batches.retain(|pushed| is_known(pushed.producer));
        self.batches.shrink_to_fit();
        self.oldest = self.batches.front().map(|next| next.by);
    }
}
