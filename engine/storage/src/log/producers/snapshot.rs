//! Kafka's `.snapshot` file, which holds the producer state just before the offset in its name.
//!
//! | Bytes | Field |
//! |---|---|
//! | 0–1 | Version, 1 |
//! | 2–5 | CRC-32C from byte 6 to the end |
//! | 6–9 | Number of producers |
//! | 46 each | Producer ID (8), epoch (2), last sequence (4), last offset (8), offset delta (4), timestamp (8), coordinator epoch (4), first offset of the open transaction or −1 (8) |
//!
//! The file stores one batch per producer, so a table loaded from it detects retries only of that batch.

use std::collections::VecDeque;

use base::Offset;

use super::capacity::STORED_BYTES_MAX;
use super::entry::{BatchMetadata, ProducerEntry, STORED_ENTRY_BYTES_MIN};
use super::table::ProducerTable;
use crate::log::Malformed;
use crate::log::cursor::Cursor;

const VERSION: i16 = 1;
const ENTRIES_AT: usize = 6;
const ENTRY_BYTES: usize = 46;

/// The maximum size of a `.snapshot` file.
pub(crate) const SNAPSHOT_BYTES_MAX: usize = 96 * 1024 * 1024;

const _: () =
    assert!(ENTRIES_AT + 4 + STORED_BYTES_MAX / STORED_ENTRY_BYTES_MIN * ENTRY_BYTES <= SNAPSHOT_BYTES_MAX);

impl ProducerTable {
    /// Encodes the table as a `.snapshot` file.
    #[must_use]
    pub fn encode_snapshot(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(ENTRIES_AT + 4 + ENTRY_BYTES * self.len());
        out.extend(VERSION.to_be_bytes());
        out.extend([0; 4]);
        out.extend((self.len() as u32).to_be_bytes());
        for (producer, entry) in self.sorted() {
            let last = entry.last();
            out.extend(producer.to_be_bytes());
            out.extend(entry.epoch.to_be_bytes());
            out.extend(entry.last_sequence().to_be_bytes());
            out.extend(last.map_or(-1, |b| b.last_offset.0).to_be_bytes());
            out.extend(last.map_or(0, |b| b.offset_delta).to_be_bytes());
            out.extend(entry.last_timestamp.to_be_bytes());
            out.extend(entry.coordinator_epoch.to_be_bytes());
            out.extend(entry.txn_first_offset.map_or(-1, |o| o.0).to_be_bytes());
        }
        let crc = crc32c::crc32c(&out[ENTRIES_AT..]);
        out[2..ENTRIES_AT].copy_from_slice(&crc.to_be_bytes());
        out
    }

    /// Decodes a `.snapshot` file. If it has more producers than a table can hold, the most recently active ones are
    /// kept.
    ///
    /// # Errors
    /// If the version, the checksum, the count or a field is invalid.
    pub fn decode_snapshot(bytes: &[u8]) -> Result<ProducerTable, Malformed> {
        const WHAT: &str = "producer snapshot";
        let mut from = Cursor::new(bytes);
        if from.i16(WHAT)? != VERSION {
            return Err(Malformed { what: "producer snapshot version", at: 0 });
        }
        if from.u32(WHAT)? != crc32c::crc32c(&bytes[ENTRIES_AT..]) {
            return Err(Malformed { what: "producer snapshot checksum", at: 2 });
        }
        let count = from.count(ENTRY_BYTES, WHAT)?;
        if from.left() != count * ENTRY_BYTES {
            return Err(from.malformed(WHAT));
        }
        let mut table = ProducerTable::new();
        for _ in 0..count {
            let malformed = from.malformed("producer snapshot entry");
            let producer = from.i64(WHAT)?;
            let mut entry = ProducerEntry::new(from.i16(WHAT)?);
            let last_sequence = from.i32(WHAT)?;
            let last_offset = Offset(from.i64(WHAT)?);
            let offset_delta = from.i32(WHAT)?;
            let timestamp = from.i64(WHAT)?;
            entry.coordinator_epoch = from.i32(WHAT)?;
            entry.txn_first_offset = Some(Offset(from.i64(WHAT)?)).filter(|o| o.0 >= 0);
            entry.last_timestamp = timestamp;
            if last_offset.0 >= 0 {
                if last_sequence < 0 || offset_delta < 0 {
                    return Err(malformed);
                }
                let epoch = entry.epoch;
                entry.remember(BatchMetadata { epoch, last_sequence, last_offset, offset_delta, timestamp });
            } else {
                entry.is_forgotten = true;
            }
            if producer < 0 || table.entries.contains(producer) {
                return Err(malformed);
            }
            table.restore(producer, entry);
        }
        if table.entries.open_transactions().next().is_some() {
            // A `.snapshot` file does not list completed transactions, so start with an empty history.
            table.restore_transactions(Offset(i64::MAX), VecDeque::new());
        }
        Ok(table)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::fixture::Batch;
    use crate::log::producers::SequenceVerdict;

    fn table() -> ProducerTable {
        let mut table = ProducerTable::new();
        for (producer, base) in [(7, 10), (3, 20), (7, 30)] {
            let sequence = base as i32;
            let batch = Batch { base, records: 4, producer, producer_epoch: 2, sequence, ..Batch::default() };
            table.apply(&batch.header());
        }
        table
    }

    #[test]
    fn snapshot_uses_kafka_format() {
        let bytes = table().encode_snapshot();
        assert_eq!(bytes.len(), 10 + 2 * 46);
        assert_eq!(bytes[..2], [0, 1]);
        assert_eq!(bytes[2..6], crc32c::crc32c(&bytes[6..]).to_be_bytes());
        assert_eq!(bytes[6..10], [0, 0, 0, 2]);
        let mut second = Vec::new();
        second.extend(7_i64.to_be_bytes());
        second.extend(2_i16.to_be_bytes());
        second.extend(33_i32.to_be_bytes());
        second.extend(33_i64.to_be_bytes());
        second.extend(3_i32.to_be_bytes());
        second.extend(1_000_i64.to_be_bytes());
        second.extend((-1_i32).to_be_bytes());
        second.extend((-1_i64).to_be_bytes());
        assert_eq!(bytes[56..], second);
    }

    #[test]
    fn snapshot_preserves_the_last_batch_of_each_producer() {
        let read = ProducerTable::decode_snapshot(&table().encode_snapshot()).expect("sound");
        assert_eq!(read.encode_snapshot(), table().encode_snapshot());
        let retry =
            Batch { records: 4, producer: 7, producer_epoch: 2, sequence: 30, ..Batch::default() }.header();
        let base_offset = Offset(30);
        let duplicate =
            SequenceVerdict::Duplicate { base_offset, last_offset: Offset(33), append_time: 1_000 };
        assert_eq!(read.check(&retry), Ok(duplicate));
        let empty = ProducerTable::new();
        assert_eq!(ProducerTable::decode_snapshot(&empty.encode_snapshot()), Ok(empty));
    }

    #[test]
    fn truncated_corrupt_or_inconsistent_snapshot_is_rejected() {
        let sound = table().encode_snapshot();
        for at in 0..sound.len() {
            assert!(ProducerTable::decode_snapshot(&sound[..at]).is_err(), "cut at {at}");
            let mut flipped = sound.clone();
            flipped[at] ^= 0x40;
            assert!(ProducerTable::decode_snapshot(&flipped).is_err(), "flipped at {at}");
        }
        // Invalid contents with a valid checksum: a huge count, a negative delta, and a duplicate producer.
        let lies: [(usize, Vec<u8>); 3] =
            [(6, vec![0xFF; 4]), (32, vec![0xFF; 4]), (56, 3_i64.to_be_bytes().to_vec())];
        for (at, lie) in lies {
            let mut lying = sound.clone();
            lying[at..at + lie.len()].copy_from_slice(&lie);
            let crc = crc32c::crc32c(&lying[6..]);
            lying[2..6].copy_from_slice(&crc.to_be_bytes());
            assert!(ProducerTable::decode_snapshot(&lying).is_err(), "a lie at {at}");
        }
    }
}
