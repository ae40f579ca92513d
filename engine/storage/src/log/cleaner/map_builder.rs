//! The first pass of a compaction round, which records the latest offset of each key.

use base::Offset;
use base::record::{BatchHeader, Inflater, Records};
use metadata::config::INFLATED_BYTES_MAX;

use super::map::{KeyHash, OffsetMap};
use super::transactions::{Aborted, Transactions};

/// Builds the offset map from the dirty part of a log, which has not been compacted yet.
#[derive(Debug)]
pub struct OffsetMapBuilder {
    map: OffsetMap,
    from: Offset,
    transactions: Transactions,
    inflater: Inflater,
    /// The keys of the current batch.
    noted: Vec<(KeyHash, Offset)>,
    worked: u64,
}

impl OffsetMapBuilder {
    /// Creates a builder that adds the records from offset `from` on to `map`.
    #[must_use]
    pub fn new(map: OffsetMap, from: Offset, aborted: Vec<Aborted>) -> OffsetMapBuilder {
        let transactions = Transactions::new(aborted);
        OffsetMapBuilder {
            map,
            from,
            transactions,
            inflater: Inflater::default(),
            noted: Vec::new(),
            worked: 0,
        }
    }

    /// Returns the bytes processed so far, counting both stored and decompressed bytes. This is the measure of work
    /// done.
    #[must_use]
    pub fn worked(&self) -> u64 {
        self.worked
    }

    /// Adds a batch's keys to the map. Returns false if the map fills up. The map's offset range then ends before the
    /// first record that did not fit.
    pub fn visit(&mut self, batch: &[u8]) -> bool {
        self.worked += batch.len() as u64;
        let Some(header) = BatchHeader::peek(batch) else { return true };
        if !header.attributes().is_control() && self.transactions.on_data(header) {
            self.see(header);
            return true;
        }
        // An undecodable batch contributes no keys, and is kept unchanged.
        let Ok(records) = self.inflater.payload(batch, INFLATED_BYTES_MAX) else { return true };
        self.worked += inflated_bytes(batch, records);
        self.noted.clear();
        if header.attributes().is_control() {
            self.transactions.on_control(header, records);
        } else if !collect_keys(header, records, self.from, &self.map, &mut self.noted) {
            self.noted.clear();
        }
        for (key, offset) in &self.noted {
            if self.map.is_full() {
                return false;
            }
            self.map.put(*key, *offset);
        }
        self.see(header);
        true
    }

    fn see(&mut self, header: &BatchHeader) {
        if header.last_offset() >= self.from {
            self.map.seen_to(header.next_offset());
        }
    }

    /// Marks all offsets below `end` as scanned.
    pub fn seen_to(&mut self, end: Offset) {
        self.map.seen_to(end);
    }

    /// Returns the map built so far.
    #[must_use]
    pub fn finish(self) -> OffsetMap {
        self.map
    }
}

/// Collects a batch's keys from offset `from` on. Returns false if the records cannot be parsed or their count
/// differs from the header's. Such a batch is kept unchanged, and its keys must not supersede older records.
fn collect_keys(
    header: &BatchHeader,
    payload: &[u8],
    from: Offset,
    map: &OffsetMap,
    keys: &mut Vec<(KeyHash, Offset)>,
) -> bool {
    let mut walked = 0;
    for record in Records::of(header, payload) {
        let Ok(record) = record else { return false };
        walked += 1;
        if record.offset < from || record.offset > header.last_offset() {
            continue;
        }
        keys.extend(record.key.map(|key| (map.hash(key), record.offset)));
    }
    walked == header.record_count()
}

/// Returns the size of a batch's decompressed payload, or 0 if the batch is not compressed.
pub(super) fn inflated_bytes(batch: &[u8], payload: &[u8]) -> u64 {
    let own = batch.as_ptr_range().contains(&payload.as_ptr());
    if own { 0 } else { payload.len() as u64 }
}
