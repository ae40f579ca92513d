//! Removes producers from a table before they expire, to free memory.

use base::Offset;
use base::record::BatchHeader;

use super::entry::{ProducerEntry, last_sequence};
use super::evictable::{EVICTED_SHARE, Evictable, last_offset};
use super::first_batches::FirstBatch;
use super::table::ProducerTable;

/// The memory of one producer in one partition: its entry, its slot in the hash table, and its encoding while a
/// checkpoint is written.
pub const PRODUCER_BYTES: usize = 384;

const _: () = assert!(size_of::<ProducerEntry>() <= 256, "PRODUCER_BYTES assumes this allocation size");

/// The number of producers that a replay keeps even if the budget is smaller.
const REPLAYED_MIN: usize = 16 * 1024;

impl ProducerTable {
    /// Returns the memory of the table, in units of [`PRODUCER_BYTES`].
    pub(crate) fn charged_entries(&self) -> usize {
        self.entries.len() + self.first_batches.charged_entries()
    }

    /// Returns the number of producers that `class` selects.
    pub(crate) fn evictable(&self, class: Evictable) -> usize {
        self.entries.values().filter(|entry| class.includes(entry)).count()
    }

    /// Evicts up to `wanted` producers of `class`, least recently active first. Returns their number.
    pub(crate) fn evict(&mut self, class: Evictable, wanted: usize) -> usize {
        let candidates = self.entries.iter().filter(|(_, entry)| class.includes(entry));
        let mut ages: Vec<_> = candidates.map(|(&producer, entry)| (last_offset(entry), producer)).collect();
        let count = wanted.min(ages.len());
        let Some(last) = count.checked_sub(1) else { return 0 };
        let (_, &mut (newest, _), _) = ages.select_nth_unstable(last);
        let keeps_batches = matches!(class, Evictable::OneBatchBelow(_));
        for &(_, producer) in &ages[..count] {
            let removed = self.entries.remove(&producer);
            if keeps_batches && let Some(only) = removed.and_then(|entry| entry.batches.last().copied()) {
                let batch = FirstBatch { producer, epoch: only.epoch, last_sequence: only.last_sequence };
                self.first_batches.insert(batch, only.last_offset);
            }
        }
        self.release_removed();
        self.evicted += count as u64;
        self.evicted_through = self.evicted_through.max(newest);
        count
    }

    /// Evicts some of the least recently active producers if the table holds at least `limit`.
    pub(super) fn evict_if_full(&mut self, limit: usize) {
        // Replaying a log can open more than `OPEN_MAX` transactions, and their producers cannot be evicted. Raise
        // the limit accordingly, so that each eviction scan frees enough producers to be worth its cost.
        if self.entries.len() >= limit.max(2 * self.open_len()) {
            let wanted = self.evictable(Evictable::Any).div_ceil(EVICTED_SHARE);
            self.evict(Evictable::Any, wanted);
        }
    }

    /// Bounds a table that is being rebuilt from a log, and therefore does not count against the core's budget yet.
    /// One segment can hold the batches of millions of producers.
    pub(crate) fn limit_replay(&mut self, budget_bytes: usize) {
        self.evict_if_full((budget_bytes / PRODUCER_BYTES + 1).max(REPLAYED_MIN));
    }

    /// If `header` is a retry of an evicted producer's only batch, returns an upper bound on that batch's end offset.
    pub(super) fn end_of_evicted_batch(&self, header: &BatchHeader) -> Option<Offset> {
        let (producer, epoch) = (header.producer_id(), header.producer_epoch());
        if producer < 0 || header.base_sequence() != 0 {
            return None;
        }
        self.first_batches.end_of(FirstBatch { producer, epoch, last_sequence: last_sequence(header) })
    }

    /// Frees the memory for recognizing retries of evicted batches below `offset`.
    pub(crate) fn forget_evicted_below(&mut self, offset: Offset) {
        self.first_batches.forget_below(offset);
    }

    /// Returns the offset of the newest batch or marker of any evicted producer.
    pub(crate) fn evicted_through(&self) -> Option<Offset> {
        self.evicted_through
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::fixture::Batch;
    use crate::log::producers::{ProducerError, SequenceVerdict};

    #[test]
    fn replay_keeps_the_most_recent_producers_within_the_budget() {
        let producers = 2 * REPLAYED_MIN;
        let replay = |budget_bytes| {
            let mut table = ProducerTable::new();
            for id in 0..producers as i64 {
                let batch =
                    Batch { base: id, producer: id, producer_epoch: 0, sequence: 0, ..Batch::default() };
                table.apply(&batch.header());
                table.limit_replay(budget_bytes);
            }
            table
        };
        assert_eq!(replay(producers * PRODUCER_BYTES).len(), producers);
        let small = replay(0);
        assert!(small.len() < REPLAYED_MIN && small.get(producers as i64 - 1).is_some());
    }

    #[test]
    fn evicted_batch_is_a_duplicate_only_if_it_matches_and_is_still_in_the_log() {
        let batch =
            Batch { base: 5, records: 2, producer: 9, producer_epoch: 1, sequence: 0, ..Batch::default() };
        let mut table = ProducerTable::new();
        table.apply(&batch.header());
        assert_eq!(table.evict(Evictable::OneBatchBelow(Offset(7)), 1), 1);
        let old = Err(ProducerError::Old { producer: 9, epoch: 1, got: 0, end: Offset(7) });
        assert_eq!(table.snapshot_below(Offset(7)).check(&batch.header()), old);
        assert_eq!(table.snapshot_below(Offset(5)).check(&batch.header()), Ok(SequenceVerdict::Append));
        for other in [
            Batch { producer: 10, ..batch },
            Batch { producer_epoch: 2, ..batch },
            Batch { records: 3, ..batch },
        ] {
            assert_eq!(table.check(&other.header()), Ok(SequenceVerdict::Append));
        }
    }
}
