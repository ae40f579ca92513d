//! The offset map, which stores the latest offset of each key for one compaction round.

use base::Offset;
use twox_hash::XxHash3_128;

/// The size of a hash table slot, which holds a key's 128-bit hash and its offset, as in Kafka.
const SLOT_BYTES: usize = 24;

/// The 128-bit hash that represents a key in the map.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyHash(u128);

/// A hash table slot: the two halves of the key's hash, then `offset - base + 1`. An all-zero slot is free.
type Slot = [u64; 3];

const _: () = assert!(size_of::<Slot>() == SLOT_BYTES);

/// A hash table from record keys to their latest offset. Its capacity is fixed at creation, and only the pages in use
/// become resident.
///
/// Keys with the same 128-bit hash are treated as equal. The hash is seeded, so that clients cannot construct
/// collisions.
#[derive(Clone, Debug)]
pub struct OffsetMap {
    slots: Vec<Slot>,
    used: usize,
    used_max: usize,
    base: Offset,
    next: Offset,
    seed: u64,
}

impl OffsetMap {
    /// Creates a map for the offsets in `base..end`. It uses at most `bytes_max` bytes, and no more slots than that
    /// range can need. `load_ppm` is the maximum load factor, in parts per million.
    #[must_use]
    pub fn new(base: Offset, end: Offset, bytes_max: u64, load_ppm: u32, seed: u64) -> OffsetMap {
        let load = u128::from(load_ppm.clamp(1, 1_000_000));
        let wanted = end.0.saturating_sub(base.0).max(1) as u128 * 1_000_000 / load + 1;
        let slots = wanted.min(u128::from((bytes_max / SLOT_BYTES as u64).max(2))) as usize;
        let used_max = ((slots as u128 * load / 1_000_000) as usize).clamp(1, slots - 1);
        OffsetMap { slots: vec![[0; 3]; slots], used: 0, used_max, base, next: base, seed }
    }

    /// Returns the number of keys in the map.
    #[must_use]
    pub fn len(&self) -> usize {
        self.used
    }

    /// Returns whether the map has no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.used == 0
    }

    /// Returns whether the map has reached its maximum load.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.used >= self.used_max
    }

    /// Returns the map's size in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        (self.slots.len() * SLOT_BYTES) as u64
    }

    /// Returns the exclusive end of the offset range that the map covers. Records from this offset on are not
    /// compacted.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.next
    }

    /// Extends the covered range to `end`, after all records below it have been scanned.
    pub fn seen_to(&mut self, end: Offset) {
        self.next = self.next.max(end);
    }

    /// Hashes a key. Hash several keys before looking them up, so that the CPU can overlap the lookups' cache misses.
    #[must_use]
    pub fn hash(&self, key: &[u8]) -> KeyHash {
        KeyHash(XxHash3_128::oneshot_with_seed(self.seed, key))
    }

    /// Records `offset` as the latest offset of `key`. Offsets must increase from call to call.
    ///
    /// # Panics
    /// If the map is full, or the offset is below its base.
    pub fn put(&mut self, key: KeyHash, offset: Offset) {
        assert!(!self.is_full() && offset >= self.base, "offset {offset} into a map from {}", self.base);
        let index = self.find(key);
        let slot = &mut self.slots[index];
        self.used += usize::from(slot[2] == 0);
        *slot = [key.0 as u64, (key.0 >> 64) as u64, (offset.0 - self.base.0) as u64 + 1];
        self.next = self.next.max(offset.plus(1));
    }

    /// Returns the latest offset of `key`, or `None` if the key is not in the map.
    #[must_use]
    pub fn get(&self, key: KeyHash) -> Option<Offset> {
        let above = self.slots[self.find(key)][2].checked_sub(1)?;
        Some(self.base.plus(above as i64))
    }

    /// Returns the index of the key's slot, or of the free slot where it would be inserted. At least one slot is
    /// always free.
    fn find(&self, key: KeyHash) -> usize {
        let (low, high) = (key.0 as u64, (key.0 >> 64) as u64);
        let mut index = ((u128::from(high) * self.slots.len() as u128) >> 64) as usize;
        loop {
            let slot = &self.slots[index];
            if slot[2] == 0 || (slot[0] == low && slot[1] == high) {
                return index;
            }
            index += 1;
            if index == self.slots.len() {
                index = 0;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: u32 = 1_000_000;

    fn put(map: &mut OffsetMap, key: &[u8], offset: Offset) {
        map.put(map.hash(key), offset);
    }

    fn get(map: &OffsetMap, key: &[u8]) -> Option<Offset> {
        map.get(map.hash(key))
    }

    #[test]
    fn get_returns_the_latest_offset_of_a_key() {
        let mut map = OffsetMap::new(Offset(10), Offset(20), 1 << 20, 900_000, 7);
        assert_eq!((get(&map, b"a"), map.end(), map.is_empty()), (None, Offset(10), true));
        put(&mut map, b"a", Offset(10));
        put(&mut map, b"", Offset(11));
        put(&mut map, b"a", Offset(15));
        assert_eq!(
            (get(&map, b"a"), get(&map, b""), get(&map, b"b")),
            (Some(Offset(15)), Some(Offset(11)), None)
        );
        assert_eq!((map.len(), map.end()), (2, Offset(16)));
        map.seen_to(Offset(20));
        map.seen_to(Offset(12));
        assert_eq!(map.end(), Offset(20));
    }

    #[test]
    fn map_is_full_at_its_load_factor_and_keeps_its_entries() {
        let mut map = OffsetMap::new(Offset(0), Offset(1 << 40), 100 * SLOT_BYTES as u64, 900_000, 1);
        assert_eq!(map.bytes(), 100 * SLOT_BYTES as u64);
        for i in 0..90_i64 {
            assert!(!map.is_full());
            put(&mut map, &i.to_be_bytes(), Offset(i));
        }
        assert!(map.is_full());
        for i in 0..90_i64 {
            assert_eq!(get(&map, &i.to_be_bytes()), Some(Offset(i)));
        }
        assert_eq!(get(&map, b"other"), None);
    }

    #[test]
    fn map_is_sized_for_its_offset_range_and_lookups_terminate() {
        assert!(OffsetMap::new(Offset(0), Offset(9), 1 << 30, 900_000, 1).bytes() <= 11 * SLOT_BYTES as u64);
        for (end, bytes, load) in [(0, 0, ALL), (1, 0, 1), (5, 48, ALL), (i64::MAX, 24, ALL)] {
            let mut map = OffsetMap::new(Offset(0), Offset(end), bytes, load, 1);
            put(&mut map, b"one", Offset(0));
            assert_eq!(get(&map, b"another"), None);
            assert!(map.bytes() <= 6 * SLOT_BYTES as u64);
        }
    }
}
