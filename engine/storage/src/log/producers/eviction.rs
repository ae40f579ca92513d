//! Removes producers from a table before they expire, to free memory.

use base::Offset;
use base::record::BatchHeader;

use super::entry::{ProducerEntry, last_sequence};
use super::evictable::{Evictable, last_offset};
use super::first_batches::FirstBatch;
use super::table::ProducerTable;

/// The memory of one producer in one partition: its entry, its slot in the hash table, and its encoding while a
/// checkpoint is written.
pub const PRODUCER_BYTES: usize = 384;

const _: () = assert!(size_of::<ProducerEntry>() <= 256, "PRODUCER_BYTES assumes this allocation size");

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
