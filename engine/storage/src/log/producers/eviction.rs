//! Removes producers from a table before they expire, to free memory.

use base::Offset;

use super::entry::ProducerEntry;
use super::evictable::{Evictable, last_offset};
use super::table::ProducerTable;

/// The memory of one producer in one partition: its entry, its slot in the hash table, and its encoding while a
/// checkpoint is written.
pub const PRODUCER_BYTES: usize = 384;

const _: () = assert!(size_of::<ProducerEntry>() <= 256, "PRODUCER_BYTES assumes this allocation size");

impl ProducerTable {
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
        for (_, producer) in &ages[..count] {
            self.entries.remove(producer);
        }
        self.release_removed();
        self.evicted += count as u64;
        self.evicted_through = self.evicted_through.max(newest);
        count
    }

    /// Returns the offset of the newest batch or marker of any evicted producer.
    pub(crate) fn evicted_through(&self) -> Option<Offset> {
        self.evicted_through
    }
}
