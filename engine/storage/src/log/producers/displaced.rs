//! Batches that later ones have pushed out of their producers' entries, for as long as those later ones may be taken back.
//!
//! A checkpoint stores the producers as of the end of the segment, and a cut leaves them as of an offset above the high watermark.
//! Either may lie any number of batches back.

use std::collections::VecDeque;

use base::Offset;
use base::record::HEADER_BYTES;

use super::entry::BatchMetadata;

/// So many are kept that only a cut can ask for. One that goes further back reads the log.
const WRITTEN_MAX: usize = 128;

/// A batch, and which one took its place.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct DisplacedBatch {
    pub(super) producer: i64,
    pub(super) batch: BatchMetadata,
    /// The last offset of the later batch.
    pub(super) by: Offset,
}

// Beyond `WRITTEN_MAX` there is one for each batch that waits in the pool for its segment: the pool's size is their limit.
const _: () = assert!(size_of::<DisplacedBatch>() < HEADER_BYTES);

/// Ascending by [`DisplacedBatch::by`]. Those of a producer go on without a gap in its entry.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct DisplacedBatches {
    batches: VecDeque<DisplacedBatch>,
    /// The first batch's `by`. Every commit checks it, and the batch itself has usually left the CPU cache.
    oldest: Option<Offset>,
}

impl DisplacedBatches {
    pub(super) fn push(&mut self, pushed: DisplacedBatch) {
        self.oldest.get_or_insert(pushed.by);
        self.batches.push_back(pushed);
    }

    /// Drops the batches that are no longer needed. `written` is the end offset of the data in segments.
    pub(super) fn settle(&mut self, high_watermark: Offset, written: Offset) {
        while let Some(oldest) = self.oldest
            && oldest < written
            && (oldest < high_watermark || self.batches.len() > WRITTEN_MAX)
        {
            self.batches.pop_front();
            self.oldest = self.batches.front().map(|next| next.by);
        }
    }

    /// Those that batches at or above `offset` pushed out, oldest first.
    pub(super) fn from(&self, offset: Offset) -> impl Iterator<Item = &DisplacedBatch> {
        self.batches.range(self.batches.partition_point(|pushed| pushed.by < offset)..)
    }

    /// Keeps those of some producers, and no more memory than they need.
    pub(super) fn retain(&mut self, is_known: impl Fn(i64) -> bool) {
        self.batches.retain(|pushed| is_known(pushed.producer));
        self.batches.shrink_to_fit();
        self.oldest = self.batches.front().map(|next| next.by);
    }
}
