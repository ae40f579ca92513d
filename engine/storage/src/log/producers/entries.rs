//! The map from producer IDs to entries, which hides from its users whether a producer has been evicted.

use std::borrow::Cow;

use base::{Bug, Offset, planted};
use rustc_hash::FxHashMap;

use super::entry::{ProducerEntry, STORED_ENTRY_BYTES_MAX};
use super::packed::PackedEntries;

/// The memory of a resident producer in one partition: its entry, its slot in the hash table, and its encoding while a
/// checkpoint is written.
pub const PRODUCER_BYTES: usize = 448;

const _: () = assert!(size_of::<ProducerEntry>() <= 256, "PRODUCER_BYTES assumes this allocation size");

/// Each producer is either resident or evicted. A producer with an open transaction is always resident.
#[derive(Clone, Debug, Default)]
pub(super) struct ProducerEntries {
    /// The entries are boxed, because up to half of a hash table's slots are empty.
    resident: FxHashMap<i64, Box<ProducerEntry>>,
    evicted: PackedEntries,
}

impl ProducerEntries {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.resident.len() + self.evicted.len()
    }

    #[inline]
    pub(super) fn resident_len(&self) -> usize {
        self.resident.len()
    }

    /// Returns the memory of the entries, including their encoding while a checkpoint is written.
    #[inline]
    pub(super) fn memory_bytes(&self) -> usize {
        self.resident.len() * PRODUCER_BYTES + self.evicted.memory_bytes() + self.evicted.stored_bytes()
    }

    /// Returns an upper bound on the size of the entries in a checkpoint, which no write of a resident producer raises.
    #[inline]
    pub(super) fn stored_bytes(&self) -> usize {
        self.resident.len() * STORED_ENTRY_BYTES_MAX + self.evicted.stored_bytes()
    }

    #[inline]
    pub(super) fn is_resident(&self, producer: i64) -> bool {
        self.resident.contains_key(&producer)
    }

    pub(super) fn contains(&self, producer: i64) -> bool {
        self.is_resident(producer) || self.evicted.contains(producer)
    }

    #[inline]
    pub(super) fn get(&self, producer: i64) -> Option<Cow<'_, ProducerEntry>> {
        match self.resident.get(&producer) {
            Some(entry) => Some(Cow::Borrowed(entry)),
            None => self.evicted.get(producer).map(Cow::Owned),
        }
    }

    /// Loads a resident producer's entry into the CPU cache.
    #[inline]
    pub(super) fn prefetch(&self, producer: i64) {
        if let Some(entry) = self.resident.get(&producer) {
            let oldest = entry.batches.first().map(|batch| batch.last_offset);
            let newest = entry.batches.last().map(|batch| batch.last_offset);
            std::hint::black_box((entry.epoch, entry.txn_first_offset, oldest, newest));
        }
    }

    /// Makes a producer resident, and returns its entry. `create` returns the entry of an unknown producer.
    pub(super) fn load(
        &mut self,
        producer: i64,
        create: impl FnOnce() -> ProducerEntry,
    ) -> &mut ProducerEntry {
        let load = || Box::new(self.evicted.remove(producer).unwrap_or_else(create));
        self.resident.entry(producer).or_insert_with(load)
    }

    /// Adds or replaces an entry that comes from a file or from another table. It starts out evicted if possible, so
    /// that restoring a table takes no more memory than the table did.
    pub(super) fn restore(&mut self, producer: i64, entry: ProducerEntry) {
        self.remove(producer);
        if entry.txn_first_offset.is_some() {
            self.resident.insert(producer, Box::new(entry));
        } else {
            self.evicted.insert(producer, &entry);
        }
    }

    pub(super) fn remove(&mut self, producer: i64) {
        if self.resident.remove(&producer).is_none() {
            self.evicted.remove(producer);
        }
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(i64, &ProducerEntry) -> bool) {
        let removed = self.iter().filter(|(producer, entry)| !keeps(*producer, entry));
        for producer in removed.map(|(producer, _)| producer).collect::<Vec<_>>() {
            self.remove(producer);
        }
        self.resident.shrink_to(2 * self.resident.len());
    }

    /// Evicts up to `wanted` producers, and returns their number.
    pub(super) fn evict(&mut self, wanted: usize) -> usize {
        let before = self.resident.len();
        for (producer, entry) in
            self.resident.extract_if(|_, entry| entry.txn_first_offset.is_none()).take(wanted)
        {
            if !planted(Bug::ForgetEvictedProducers) {
                self.evicted.insert(producer, &entry);
            }
        }
        self.resident.shrink_to(2 * self.resident.len());
        before - self.resident.len()
    }

    /// Returns all entries, in no particular order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (i64, Cow<'_, ProducerEntry>)> {
        let resident = self.resident.iter().map(|(&producer, entry)| (producer, Cow::Borrowed(&**entry)));
        resident.chain(self.evicted.iter().map(|(producer, entry)| (producer, Cow::Owned(entry))))
    }

    /// Returns all entries, sorted by producer ID.
    pub(super) fn sorted(&self) -> impl Iterator<Item = (i64, Cow<'_, ProducerEntry>)> {
        let mut resident: Vec<_> =
            self.resident.iter().map(|(&producer, entry)| (producer, &**entry)).collect();
        resident.sort_unstable_by_key(|&(producer, _)| producer);
        let (mut resident, mut evicted) = (resident.into_iter().peekable(), self.evicted.iter().peekable());
        std::iter::from_fn(move || {
            match resident.next_if(|(producer, _)| evicted.peek().is_none_or(|(other, _)| producer < other)) {
                Some((producer, entry)) => Some((producer, Cow::Borrowed(entry))),
                None => evicted.next().map(|(producer, entry)| (producer, Cow::Owned(entry))),
            }
        })
    }

    /// Returns the first offsets of the open transactions.
    pub(super) fn open_transactions(&self) -> impl Iterator<Item = Offset> {
        self.resident.values().filter_map(|entry| entry.txn_first_offset)
    }

    /// Discards the open transactions of the producers for which `keeps` returns false.
    pub(super) fn retain_transactions(&mut self, keeps: impl Fn(i64) -> bool) {
        for (&producer, entry) in &mut self.resident {
            entry.txn_first_offset.take_if(|_| !keeps(producer));
        }
    }

    /// Returns the entries as they were before `offset`. `roll_back` does that for one entry, and may be skipped for a
    /// producer that has written nothing since.
    pub(super) fn below(
        &self,
        offset: Offset,
        roll_back: impl Fn(i64, &ProducerEntry) -> Option<ProducerEntry>,
    ) -> ProducerEntries {
        let resident =
            self.resident.iter().filter_map(|(&id, entry)| Some((id, Box::new(roll_back(id, entry)?))));
        let mut below = ProducerEntries { resident: resident.collect(), evicted: self.evicted.clone() };
        if self.evicted.may_reach(offset) {
            for (producer, entry) in
                self.evicted.iter().filter(|(_, entry)| entry.last_offset() >= Some(offset))
            {
                match roll_back(producer, &entry) {
                    Some(entry) => below.restore(producer, entry),
                    None => below.remove(producer),
                }
            }
        }
        below
    }
}

impl PartialEq for ProducerEntries {
    fn eq(&self, other: &ProducerEntries) -> bool {
        self.sorted().eq(other.sorted())
    }
}

impl Eq for ProducerEntries {}
