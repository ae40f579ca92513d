//! The size of a producer table, in memory and when stored, and the limits on it.
//!
//! A truncation or a move writes a partition's whole state into one journal frame, which limits its stored size. A
//! leader admits only as many producers as fit at their largest size, because a producer's entry can be larger on
//! another replica.

use super::entry::{ProducerEntry, STORED_ENTRY_BYTES_MAX};
use super::table::ProducerTable;

/// The number of producers from which a leader refuses new ones.
const PRODUCERS_MAX: usize = 350_000;

/// The stored size above which a replica drops its oldest producers, and the size that it keeps. It keeps more producers
/// than a leader admits, so the leader had to expire the dropped ones before it admitted the others.
pub(crate) const STORED_BYTES_MAX: usize = 62 << 20;
const KEPT_BYTES: usize = (PRODUCERS_MAX + 1) * STORED_ENTRY_BYTES_MAX;

const _: () = assert!(KEPT_BYTES < STORED_BYTES_MAX);

/// The number of producers that are evicted at once, so that an eviction does not stall the shard.
pub(crate) const EVICTION_STEP: usize = 1024;

/// The size of one or more producer tables.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct ProducerTally {
    pub(crate) producers: usize,
    pub(crate) memory_bytes: usize,
    /// An upper bound on the size in a checkpoint.
    pub(crate) stored_bytes: usize,
    /// Resident producers without an open transaction.
    pub(crate) evictable: usize,
    pub(crate) open_transactions: usize,
}

impl ProducerTally {
    #[inline]
    pub(crate) fn of(table: &ProducerTable) -> ProducerTally {
        ProducerTally {
            producers: table.len(),
            memory_bytes: table.entries.memory_bytes(),
            stored_bytes: table.entries.stored_bytes(),
            evictable: table.entries.resident_len().saturating_sub(table.open_len()),
            open_transactions: table.open_len(),
        }
    }

    /// Updates a total for a table whose size has changed from `before` to `after`.
    pub(crate) fn replace(&mut self, before: ProducerTally, after: ProducerTally) {
        let replace = |total: &mut usize, before, after| *total = total.saturating_sub(before) + after;
        replace(&mut self.producers, before.producers, after.producers);
        replace(&mut self.memory_bytes, before.memory_bytes, after.memory_bytes);
        replace(&mut self.stored_bytes, before.stored_bytes, after.stored_bytes);
        replace(&mut self.evictable, before.evictable, after.evictable);
        replace(&mut self.open_transactions, before.open_transactions, after.open_transactions);
    }
}

impl ProducerTable {
    /// Returns whether a producer is known and not evicted, so that its next batch needs no more memory.
    #[inline]
    pub(crate) fn is_resident(&self, producer: i64) -> bool {
        self.entries.is_resident(producer)
    }

    /// Evicts up to [`EVICTION_STEP`] producers, and returns their number. This changes no response to any batch.
    pub(crate) fn evict(&mut self) -> usize {
        if ProducerTally::of(self).evictable == 0 { 0 } else { self.entries.evict(EVICTION_STEP) }
    }

    /// Returns whether a leader must refuse a producer. A marker is never refused, so it does not admit its producer.
    #[inline]
    pub(crate) fn is_full_for(&self, producer: i64) -> bool {
        self.len() >= PRODUCERS_MAX && self.get(producer).is_none_or(|entry| entry.batches.is_empty())
    }

    /// Returns the number of producers as a percentage of the number from which a leader refuses new ones.
    pub(crate) fn stored_percent(&self) -> u64 {
        (self.len() * 100 / PRODUCERS_MAX) as u64
    }

    /// Bounds a table that is being rebuilt from a log, and therefore does not count against the shard's budget yet.
    pub(crate) fn limit_replay(&mut self) {
        if ProducerTally::of(self).evictable >= EVICTION_STEP {
            self.evict();
        }
    }

    /// Returns the number of producers that were dropped for lack of capacity since the last call.
    pub(crate) fn take_dropped(&mut self) -> u64 {
        std::mem::take(&mut self.dropped)
    }

    /// Keeps the table small enough to be stored. A replica that copies a long log meets the producers of many
    /// expiration periods between two checks for expired producers.
    #[inline]
    pub(super) fn limit_stored_size(&mut self) {
        while self.entries.stored_bytes() > STORED_BYTES_MAX {
            if self.entries.evict(EVICTION_STEP) == 0 {
                return self.drop_oldest(KEPT_BYTES);
            }
        }
    }

    /// Drops producers in the order in which their batches expire. A marker does not make a producer younger, because
    /// it leaves nothing to retry, and a leader accepts markers beyond its limit.
    #[cold]
    fn drop_oldest(&mut self, kept_bytes: usize) {
        let candidates = self.entries.iter().filter(|(_, entry)| entry.txn_first_offset.is_none());
        let written_at =
            |entry: &ProducerEntry| Some(entry.batches.last()?.timestamp.min(entry.last_timestamp));
        let mut by_age: Vec<_> = candidates.map(|(id, entry)| (written_at(&entry), id)).collect();
        by_age.sort_unstable();
        for (_, producer) in by_age {
            if self.entries.stored_bytes() <= kept_bytes {
                break;
            }
            self.entries.remove(producer);
            self.dropped += 1;
        }
        self.release_removed();
    }
}

#[cfg(test)]
mod tests {
    use base::Offset;

    use super::*;
    use crate::log::fixture::Batch;
    use crate::log::producers::marker::MarkerMetadata;
    use crate::log::producers::{BATCHES_KEPT, BatchMetadata};

    fn first_batch(producer: i64) -> Batch {
        Batch { base: producer, producer, producer_epoch: 0, sequence: 0, ..Batch::default() }
    }

    #[test]
    fn replay_keeps_every_producer_in_little_memory() {
        let (mut table, producers) = (ProducerTable::new(), 5 * EVICTION_STEP);
        for producer in 0..producers as i64 {
            table.apply(&first_batch(producer).header());
            table.limit_replay();
        }
        assert_eq!(table.len(), producers);
        let (tally, mut stored) = (ProducerTally::of(&table), Vec::new());
        assert!(tally.memory_bytes < 90 * producers, "{tally:?}");
        table.encode(&mut stored);
        assert_eq!(stored.len(), tally.stored_bytes + 17, "only the table's own fields are not counted");
    }

    #[test]
    fn leader_refuses_producers_before_a_replica_drops_the_oldest() {
        let mut largest = ProducerEntry::new(0);
        largest.batches = [BatchMetadata::of(&first_batch(0).header()); BATCHES_KEPT].into();
        largest.marker = Some(MarkerMetadata { offset: Offset(1), epoch: 0, timestamp: 0 });
        // Higher IDs are older, so that the order of the IDs cannot stand in for the age.
        let fill = |table: &mut ProducerTable, entry: &ProducerEntry, producers: usize| {
            for producer in table.len() as i64..producers as i64 {
                table.restore(producer, ProducerEntry { last_timestamp: -producer, ..entry.clone() });
            }
            (table.is_full_for(i64::MAX), table.is_full_for(0))
        };
        // A leader that has read a `.snapshot` knows only one batch of each producer.
        let (mut leader, mut smallest) = (ProducerTable::new(), largest.clone());
        smallest.batches.truncate(1);
        assert_eq!(fill(&mut leader, &smallest, PRODUCERS_MAX - 1), (false, false));
        assert_eq!(leader.stored_percent(), 99);
        assert_eq!(fill(&mut leader, &smallest, PRODUCERS_MAX), (true, false));
        leader.restore(i64::MAX, ProducerEntry { marker: largest.marker, ..ProducerEntry::new(0) });
        assert!(leader.is_full_for(i64::MAX), "a marker does not admit a producer");

        let mut table = ProducerTable::new();
        assert_eq!(fill(&mut table, &largest, PRODUCERS_MAX), (true, false));
        assert_eq!(table.take_dropped(), 0);
        fill(&mut table, &largest, STORED_BYTES_MAX.div_ceil(STORED_ENTRY_BYTES_MAX));
        let kept = KEPT_BYTES / STORED_ENTRY_BYTES_MAX;
        assert!(table.len() == kept && table.take_dropped() > 0);
        assert!(table.get(0).is_some() && table.get(kept as i64).is_none());
    }
}
