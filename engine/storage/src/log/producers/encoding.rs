//! The checkpoint encoding of the producer table. Unlike a `.snapshot`, it includes every batch that is used to
//! detect retries.
//!
//! | Bytes | Field |
//! |---|---|
//! | 0 | Version: 1, or 2 if the log has ever had a transaction or has more than 4,096 producers |
//! | 1–4 | Number of producers |
//! | … | Per producer: ID (8), epoch (2), coordinator epoch (4), last timestamp (8), first offset of the open transaction (8), number of batches (1) |
//! | … | Per batch: epoch (2), last sequence (4), last offset (8), offset delta (4), timestamp (8) |
//!
//! Without an open transaction, the first offset is −1, or −2 if the epoch was seen from sequence 0. Version 2 adds a
//! flags byte after that offset:
//!
//! - 1: the epoch was seen from sequence 0.
//! - 2: a marker follows, as offset (8), epoch (2) and timestamp (8).
//! - 4: the epoch has batches in the log, but none is stored here.
//!
//! After the last producer, version 2 lists the completed transactions whose markers may not be on all replicas:
//!
//! | Bytes | Field |
//! |---|---|
//! | 8 | The offset from which the list is complete |
//! | 4 | Count |
//! | … | Per transaction: producer ID (8), first offset or −1 (8), marker offset (8), last stable offset (8), flags (1: committed, 2: a marker follows), then the producer's previous marker, epoch (2), coordinator epoch (4) and last timestamp (8) |
//!
//! Producers are sorted by ID, and their batches by offset. The checkpoint's own checksum covers this data.

use std::collections::VecDeque;

use base::Offset;

use super::entry::{BATCHES_KEPT, BatchMetadata, ProducerEntry};
use super::marker::{CompletedTxn, MarkerMetadata, StateBeforeMarker};
use super::table::ProducerTable;
use super::transactions::Transactions;
use crate::log::Malformed;
use crate::log::cursor::Cursor;

const VERSION: u8 = 1;
const VERSION_WITH_TRANSACTIONS: u8 = 2;
/// Version 1 is the compact form of a table without transactions, and has at most this many producers.
const PRODUCERS_IN_VERSION_1: usize = 4096;
const ENTRY_BYTES_MIN: usize = 31;
const ENDED_BYTES_MIN: usize = 47;

/// Stored instead of a transaction's first offset if no transaction is open.
const NO_TRANSACTION: i64 = -1;

/// Like `NO_TRANSACTION`, but also records that this log has the producer's current epoch from sequence number 0 on.
const NO_TRANSACTION_AND_WHOLE: i64 = -2;

/// Producer flag: this log has the producer's current epoch from sequence number 0 on.
const WHOLE: u8 = 1;
/// Producer flag: the log has batches of the producer's current epoch, but the producer state no longer lists any.
const FORGOTTEN: u8 = 4;
/// Transaction flag: the transaction was committed.
const COMMITTED: u8 = 1;
/// Producer and transaction flag: the offset, epoch and timestamp of a transaction marker follow the flags byte.
const MARKER: u8 = 2;

const WHAT: &str = "producer table";

impl ProducerTable {
    /// Returns whether the table needs encoding version 2.
    #[must_use]
    pub fn is_of_version_2(&self) -> bool {
        self.has_transactions() || self.len() > PRODUCERS_IN_VERSION_1
    }

    /// Appends the checkpoint encoding to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let none = Transactions::default();
        let transactions = self.is_of_version_2().then(|| self.transactions.as_deref().unwrap_or(&none));
        out.push(if transactions.is_some() { VERSION_WITH_TRANSACTIONS } else { VERSION });
        out.extend((self.len() as u32).to_be_bytes());
        for (producer, entry) in self.sorted() {
            out.extend(producer.to_be_bytes());
            out.extend(entry.epoch.to_be_bytes());
            out.extend(entry.coordinator_epoch.to_be_bytes());
            out.extend(entry.last_timestamp.to_be_bytes());
            let none = if entry.is_whole { NO_TRANSACTION_AND_WHOLE } else { NO_TRANSACTION };
            out.extend(entry.txn_first_offset.map_or(none, |o| o.0).to_be_bytes());
            if transactions.is_some() {
                let (whole, forgotten) = (u8::from(entry.is_whole), u8::from(entry.is_forgotten));
                encode_flags((whole * WHOLE) | (forgotten * FORGOTTEN), entry.marker, out);
            }
            out.push(entry.batches.len() as u8);
            for batch in &entry.batches {
                out.extend(batch.epoch.to_be_bytes());
                out.extend(batch.last_sequence.to_be_bytes());
                out.extend(batch.last_offset.0.to_be_bytes());
                out.extend(batch.offset_delta.to_be_bytes());
                out.extend(batch.timestamp.to_be_bytes());
            }
        }
        if let Some(transactions) = transactions {
            let (known_from, ended) = transactions.to_store();
            out.extend(known_from.0.to_be_bytes());
            out.extend((ended.len() as u32).to_be_bytes());
            ended.for_each(|ended| encode_ended(ended, out));
        }
    }

    /// Decodes the output of [`ProducerTable::encode`] from the start of `bytes`. Also returns the number of bytes
    /// consumed.
    ///
    /// # Errors
    /// If the input is truncated or inconsistent.
    pub fn decode(bytes: &[u8]) -> Result<(ProducerTable, usize), Malformed> {
        let mut from = Cursor::new(bytes);
        let malformed = from.malformed("producer table version");
        let version = from.u8(WHAT)?;
        if version != VERSION && version != VERSION_WITH_TRANSACTIONS {
            return Err(malformed);
        }
        let has_transactions = version == VERSION_WITH_TRANSACTIONS;
        let count = from.count(ENTRY_BYTES_MIN, WHAT)?;
        if count > PRODUCERS_IN_VERSION_1 && !has_transactions {
            return Err(from.malformed(WHAT));
        }
        let mut table = ProducerTable::new();
        let mut previous = -1;
        for _ in 0..count {
            let malformed = from.malformed("producer entry");
            let producer = from.i64(WHAT)?;
            if producer <= previous {
                return Err(malformed);
            }
            previous = producer;
            let entry = decode_entry(&mut from, has_transactions)?;
            table.entries.restore(producer, entry);
        }
        if has_transactions {
            let malformed = from.malformed("ended transactions");
            let known_from = Offset(from.i64(WHAT)?);
            if known_from.0 < 0 {
                return Err(malformed);
            }
            let mut ended = VecDeque::new();
            for _ in 0..from.count(ENDED_BYTES_MIN, WHAT)? {
                let malformed = from.malformed("ended transaction");
                let next = decode_ended(&mut from)?;
                let last = ended.back().map_or(known_from.plus(-1), |last: &CompletedTxn| last.marker);
                if next.marker <= last || next.marker.0 == i64::MAX {
                    return Err(malformed);
                }
                ended.push_back(next);
            }
            table.restore_transactions(known_from, ended);
        }
        Ok((table, from.at()))
    }
}

fn encode_flags(flags: u8, marker: Option<MarkerMetadata>, out: &mut Vec<u8>) {
    out.push(flags | if marker.is_some() { MARKER } else { 0 });
    if let Some(marker) = marker {
        out.extend(marker.offset.0.to_be_bytes());
        out.extend(marker.epoch.to_be_bytes());
        out.extend(marker.timestamp.to_be_bytes());
    }
}

fn decode_flags(from: &mut Cursor<'_>) -> Result<(u8, Option<MarkerMetadata>), Malformed> {
    let malformed = from.malformed("producer flags");
    let flags = from.u8(WHAT)?;
    if flags >= 2 * FORGOTTEN {
        return Err(malformed);
    }
    let marker = match flags & MARKER {
        0 => None,
        _ => Some(MarkerMetadata {
            offset: Offset(from.i64(WHAT)?),
            epoch: from.i16(WHAT)?,
            timestamp: from.i64(WHAT)?,
        }),
    };
    if marker.is_some_and(|marker| marker.offset.0 < 0) {
        return Err(malformed);
    }
    Ok((flags, marker))
}

fn encode_ended(ended: &CompletedTxn, out: &mut Vec<u8>) {
    let CompletedTxn { producer, first, marker, committed, last_stable, before } = ended;
    out.extend(producer.to_be_bytes());
    out.extend(first.map_or(NO_TRANSACTION, |first| first.0).to_be_bytes());
    out.extend(marker.0.to_be_bytes());
    out.extend(last_stable.0.to_be_bytes());
    encode_flags(if *committed { COMMITTED } else { 0 }, before.marker, out);
    out.extend(before.epoch.to_be_bytes());
    out.extend(before.coordinator_epoch.to_be_bytes());
    out.extend(before.last_timestamp.to_be_bytes());
}

fn decode_ended(from: &mut Cursor<'_>) -> Result<CompletedTxn, Malformed> {
    let producer = from.i64(WHAT)?;
    let first = Some(Offset(from.i64(WHAT)?)).filter(|first| first.0 >= 0);
    let (marker, last_stable) = (Offset(from.i64(WHAT)?), Offset(from.i64(WHAT)?));
    let (flags, last_marker) = decode_flags(from)?;
    let committed = flags & COMMITTED != 0;
    let before = StateBeforeMarker {
        epoch: from.i16(WHAT)?,
        coordinator_epoch: from.i32(WHAT)?,
        last_timestamp: from.i64(WHAT)?,
        marker: last_marker,
    };
    Ok(CompletedTxn { producer, first, marker, committed, last_stable, before })
}

fn decode_entry(from: &mut Cursor<'_>, has_transactions: bool) -> Result<ProducerEntry, Malformed> {
    let malformed = from.malformed("producer entry");
    let mut entry = ProducerEntry::new(from.i16(WHAT)?);
    entry.coordinator_epoch = from.i32(WHAT)?;
    entry.last_timestamp = from.i64(WHAT)?;
    let transaction = from.i64(WHAT)?;
    entry.txn_first_offset = Some(Offset(transaction)).filter(|o| o.0 >= 0);
    entry.is_whole = transaction == NO_TRANSACTION_AND_WHOLE;
    if has_transactions {
        let (flags, marker) = decode_flags(from)?;
        (entry.is_whole, entry.is_forgotten) = (flags & WHOLE != 0, flags & FORGOTTEN != 0);
        entry.marker = marker;
    }
    let batches = usize::from(from.u8(WHAT)?);
    if batches > BATCHES_KEPT {
        return Err(malformed);
    }
    for _ in 0..batches {
        let batch = BatchMetadata {
            epoch: from.i16(WHAT)?,
            last_sequence: from.i32(WHAT)?,
            last_offset: Offset(from.i64(WHAT)?),
            offset_delta: from.i32(WHAT)?,
            timestamp: from.i64(WHAT)?,
        };
        let rises = entry.batches.last().is_none_or(|last| last.last_offset < batch.last_offset);
        if !rises || batch.last_sequence < 0 || batch.offset_delta < 0 || batch.last_offset.0 < 0 {
            return Err(malformed);
        }
        entry.batches.push(batch);
    }
    // Only a transaction marker can raise a producer's epoch above that of its last batch, so a mismatch in a log
    // without transactions is corruption.
    if entry.batches.last().is_some_and(|last| last.epoch != entry.epoch) && !has_transactions {
        return Err(malformed);
    }
    // Older releases did not store whether the epoch began at sequence number 0 (`is_whole`), so derive that from the
    // batches.
    entry.infer_seen_from_zero();
    Ok(entry)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::fixture::Batch;

    fn table() -> ProducerTable {
        let mut table = ProducerTable::new();
        for i in 0..9 {
            let producer = if i % 3 == 0 { 70 } else { 4 };
            let (producer_epoch, sequence) = (i as i16 / 4, i);
            let base = 10 * i64::from(i);
            let batch = Batch { base, records: 10, producer, producer_epoch, sequence, ..Batch::default() };
            table.apply(&batch.header());
        }
        table.snapshot_below(Offset(90))
    }

    #[test]
    fn encoding_preserves_every_batch() {
        let mut bytes = Vec::new();
        table().encode(&mut bytes);
        let used = bytes.len();
        bytes.push(9);
        assert_eq!(ProducerTable::decode(&bytes), Ok((table(), used)));
    }

    #[test]
    fn corrupt_encoding_is_rejected_or_decodes_to_a_consistent_table() {
        let mut sound = Vec::new();
        table().encode(&mut sound);
        for cut in 0..sound.len() {
            assert!(ProducerTable::decode(&sound[..cut]).is_err(), "cut at {cut}");
        }
        for at in 0..sound.len() {
            for bits in [0xFF, 0x80, 0x01] {
                let mut flipped = sound.clone();
                flipped[at] ^= bits;
                if let Ok((table, _)) = ProducerTable::decode(&flipped) {
                    let mut again = Vec::new();
                    table.encode(&mut again);
                    assert_eq!(ProducerTable::decode(&again), Ok((table, again.len())), "byte {at}");
                }
            }
        }
        for (at, lie) in [(0, vec![2]), (1, vec![0xFF; 4]), (35, vec![6])] {
            let mut lying = sound.clone();
            lying[at..at + lie.len()].copy_from_slice(&lie);
            assert!(ProducerTable::decode(&lying).is_err(), "a lie at {at}");
        }
    }
}
