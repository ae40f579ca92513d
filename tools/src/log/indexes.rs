//! Parses index files and checks their entries against a segment's batches.

use std::collections::BTreeMap;

use base::Offset;
use storage::log::index::{Entry, OffsetEntry, TimeEntry};

/// The positions, offsets and timestamps of the batches found while scanning a segment.
#[derive(Default)]
pub(super) struct ScannedBatches {
    /// Maps each batch's position to its last offset.
    by_position: BTreeMap<u64, Offset>,
    /// Maps each batch's last offset to its maximum timestamp.
    by_last_offset: BTreeMap<Offset, i64>,
}

impl ScannedBatches {
    pub(super) fn note(&mut self, position: u64, last: Offset, max_timestamp: i64) {
        self.by_position.insert(position, last);
        self.by_last_offset.insert(last, max_timestamp);
    }

    /// Checks an offset index, and returns the byte position and description of the first error.
    pub(super) fn check_offsets(&self, base: Offset, bytes: &[u8]) -> Option<(u64, String)> {
        if !bytes.len().is_multiple_of(OffsetEntry::BYTES) {
            return Some((bytes.len() as u64, "the file ends inside an entry".to_owned()));
        }
        let mut previous: Option<OffsetEntry> = None;
        for (i, entry) in entries::<OffsetEntry>(bytes).enumerate() {
            let at = (i * OffsetEntry::BYTES) as u64;
            if previous.is_some_and(|p| entry.relative <= p.relative || entry.position <= p.position) {
                return Some((at, "index entries are not in ascending order".to_owned()));
            }
            previous = Some(entry);
            let offset = entry.offset(base);
            match self.by_position.get(&u64::from(entry.position)) {
                Some(&last) if last == offset => {}
                Some(last) => {
                    let position = entry.position;
                    let what = format!(
                        "offset {offset} at position {position}: the batch there has last offset {last}"
                    );
                    return Some((at, what));
                }
                None => {
                    return Some((
                        at,
                        format!("offset {offset} at position {}: no batch starts there", entry.position),
                    ));
                }
            }
        }
        None
    }

    /// Checks a time index, and returns the byte position and description of the first error.
    pub(super) fn check_times(&self, base: Offset, bytes: &[u8]) -> Option<(u64, String)> {
        if !bytes.len().is_multiple_of(TimeEntry::BYTES) {
            return Some((bytes.len() as u64, "the file ends inside an entry".to_owned()));
        }
        let mut previous: Option<TimeEntry> = None;
        for (i, entry) in entries::<TimeEntry>(bytes).enumerate() {
            let at = (i * TimeEntry::BYTES) as u64;
            if previous.is_some_and(|p| entry.timestamp <= p.timestamp || entry.relative < p.relative) {
                return Some((at, "index entries are not in ascending order".to_owned()));
            }
            previous = Some(entry);
            let offset = entry.offset(base);
            match self.by_last_offset.get(&offset) {
                Some(&max) if max == entry.timestamp => {}
                Some(max) => {
                    let what = format!(
                        "timestamp {} at offset {offset}: the batch has max timestamp {max}",
                        entry.timestamp
                    );
                    return Some((at, what));
                }
                None => {
                    return Some((
                        at,
                        format!("timestamp {} at offset {offset}: no batch ends there", entry.timestamp),
                    ));
                }
            }
        }
        None
    }
}

/// Parses the entries of an index file, ignoring an incomplete last entry.
pub(super) fn entries<E: Entry>(bytes: &[u8]) -> impl Iterator<Item = E> {
    bytes.chunks_exact(E::BYTES).map(E::read)
}
