//! The second pass of a compaction round, which decides batch by batch which records are kept.
//!
//! | Record | Kept |
//! |---|---|
//! | At or above the offset map's end | Always, because this round does not cover it |
//! | With a key and a value | Unless a later record has the same key |
//! | Tombstone | Unless a later record has the same key, or its batch's delete horizon has passed |
//! | Without a key | Never |
//! | In an aborted transaction | Never |
//! | Control record | While a batch of its transaction remains, or its delete horizon has not passed |
//!
//! A batch that loses all its records is removed. It is kept as an empty batch instead if it is the last data batch
//! of a known producer, the last batch of the round, or at an epoch boundary of a replicated log.
//!
//! The first round that sees a tombstone, or a marker whose transaction is gone, sets the batch's delete horizon to
//! `delete.retention.ms` from now. A later round removes the record (KIP-534).

use base::Offset;
use base::record::{
    BatchHeader, Deflater, Inflater, Records, Retained, RetainedRecord, crc_matches, empty_batch,
};
use metadata::config::{BATCH_BYTES_MAX, INFLATED_BYTES_MAX};

use super::map::KeyHash;
use super::map_builder::inflated_bytes;
use super::round::Round;
use super::transactions::{Aborted, Transactions};

/// The outcome of compacting one batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BatchRetention {
    /// The batch is kept unchanged.
    Kept,
    /// The batch lost some of its records, or got a delete horizon.
    Rewritten,
    /// The batch is kept without its records.
    Emptied,
    /// The batch is removed.
    Dropped,
}

/// Statistics of a compaction round.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RoundStats {
    /// Bytes of batches read.
    pub bytes_in: u64,
    /// Bytes of batches kept.
    pub bytes_out: u64,
    /// The number of records removed.
    pub records_dropped: u64,
    /// The number of batches rewritten, emptied or removed.
    pub batches_changed: u64,
    /// The number of batches kept unchanged because their records could not be decoded.
    pub batches_unreadable: u64,
    /// All tombstones and transaction markers that expired in this round are below this offset.
    pub expired_end: Offset,
}

/// Decides which records of a log compaction keeps. It must be given the log's batches in order, starting with the
/// first.
#[derive(Debug)]
pub struct RecordFilter<'a> {
    round: &'a Round,
    transactions: Transactions,
    inflater: Inflater,
    work: FilterScratch,
}

/// Reusable buffers and running statistics of a `RecordFilter`.
#[derive(Debug, Default)]
struct FilterScratch {
    found: Vec<CandidateRecord>,
    records: Vec<RetainedRecord>,
    scratch: Vec<u8>,
    deflater: Deflater,
    tally: RoundStats,
    /// Bytes produced by decompression.
    inflated: u64,
}

/// A record of the current batch.
#[derive(Clone, Copy, Debug)]
struct CandidateRecord {
    place: RetainedRecord,
    offset: Offset,
    key: Option<KeyHash>,
    is_tombstone: bool,
}

impl<'a> RecordFilter<'a> {
    /// Creates a filter for `round`, given the log's aborted transactions.
    #[must_use]
    pub fn new(round: &'a Round, aborted: Vec<Aborted>) -> RecordFilter<'a> {
        let transactions = Transactions::new(aborted);
        RecordFilter { round, transactions, inflater: Inflater::default(), work: FilterScratch::default() }
    }

    /// Returns the statistics so far.
    #[must_use]
    pub fn tally(&self) -> RoundStats {
        self.work.tally
    }

    /// Returns the total of bytes read, decompressed and written so far. This is the measure of work done.
    #[must_use]
    pub fn worked(&self) -> u64 {
        self.work.tally.bytes_in + self.work.inflated + self.work.tally.bytes_out
    }

    /// Compacts one batch, and appends the result to `out`.
    pub fn visit(&mut self, batch: &[u8], out: &mut Vec<u8>) -> BatchRetention {
        debug_assert!(crc_matches(batch), "the reader verified the CRC");
        let before = out.len();
        let fate = self.judge(batch, out);
        let tally = &mut self.work.tally;
        tally.bytes_in += batch.len() as u64;
        tally.bytes_out += (out.len() - before) as u64;
        tally.batches_changed += u64::from(fate != BatchRetention::Kept);
        fate
    }

    fn judge(&mut self, batch: &[u8], out: &mut Vec<u8>) -> BatchRetention {
        let RecordFilter { round, transactions, inflater, work } = self;
        let Some(header) = BatchHeader::peek(batch) else { return BatchRetention::Dropped };
        let Ok(count) = u32::try_from(header.record_count()) else { return work.keep_unreadable(batch, out) };
        if !round.before_horizon(header) {
            work.tally.expired_end = header.next_offset();
        }
        let control = header.attributes().is_control();
        // Drop aborted batches without decoding them. Even an undecodable aborted batch must be dropped, because the
        // compacted segment no longer records that it was aborted.
        let aborted = !control && transactions.on_data(header);
        let records = if aborted { Ok(&[][..]) } else { inflater.payload(batch, INFLATED_BYTES_MAX) };
        let Ok(records) = records else { return work.keep_unreadable(batch, out) };
        work.inflated += inflated_bytes(batch, records);
        let obsolete = control && transactions.on_control(header, records);
        if aborted || obsolete && !round.before_horizon(header) {
            work.tally.records_dropped += u64::from(count);
            return without_records(round, header, batch, out);
        }
        let Some(tombstones) = work.collect(round, header, records, control) else {
            return work.keep_unreadable(batch, out);
        };
        if work.records.is_empty() {
            return without_records(round, header, batch, out);
        }
        let waits = tombstones || (control && obsolete);
        let horizon = (waits && header.delete_horizon().is_none()).then(|| round.horizon());
        if work.records.len() == count as usize && horizon.is_none() {
            out.extend_from_slice(batch);
            return BatchRetention::Kept;
        }
        let retained = Retained { header, payload: records, records: &work.records, delete_horizon: horizon };
        let at = out.len();
        retained.encode(&mut work.scratch, &mut work.deflater, out);
        // Recompression or larger timestamp deltas can enlarge a batch. Keep the original rather than write a batch
        // that is too large to read.
        if out.len() - at > batch.len().max(BATCH_BYTES_MAX as usize) {
            out.truncate(at);
            out.extend_from_slice(batch);
            work.tally.records_dropped -= u64::from(count) - work.records.len() as u64;
            return BatchRetention::Kept;
        }
        BatchRetention::Rewritten
    }
}

impl FilterScratch {
    /// Collects the records to keep, and returns whether they include a tombstone within the round's range.
    ///
    /// Returns `None` if the records cannot be parsed, or if their count differs from the header's. A client that
    /// trusts the count would then see different records than the cleaner.
    fn collect(
        &mut self,
        round: &Round,
        header: &BatchHeader,
        payload: &[u8],
        control: bool,
    ) -> Option<bool> {
        self.found.clear();
        self.records.clear();
        let mut walk = Records::of(header, payload);
        let mut start = 0;
        while let Some(record) = walk.next() {
            let record = record.ok()?;
            let end = payload.len() - walk.bytes_left();
            self.found.push(CandidateRecord {
                place: RetainedRecord { start, end, timestamp: record.timestamp },
                offset: record.offset,
                key: record.key.filter(|_| !control).map(|key| round.hash(key)),
                is_tombstone: record.value.is_none(),
            });
            start = end;
        }
        if i64::from(header.record_count()) != self.found.len() as i64 {
            return None;
        }
        let mut tombstones = false;
        let horizon = round.before_horizon(header);
        for found in &self.found {
            if control || round.stays(found.key, found.offset, !found.is_tombstone || horizon) {
                tombstones |= found.is_tombstone && (control || found.offset < round.end());
                self.records.push(found.place);
            }
        }
        self.tally.records_dropped += (self.found.len() - self.records.len()) as u64;
        Some(tombstones)
    }

    fn keep_unreadable(&mut self, batch: &[u8], out: &mut Vec<u8>) -> BatchRetention {
        self.tally.batches_unreadable += 1;
        out.extend_from_slice(batch);
        BatchRetention::Kept
    }
}

/// Handles a batch that loses all its records: drops it, or keeps its header if that is still needed.
fn without_records(round: &Round, header: &BatchHeader, batch: &[u8], out: &mut Vec<u8>) -> BatchRetention {
    let needed = header.producer_id() >= 0 && round.is_last_of_producer(header)
        || header.next_offset() == round.end()
        || round.is_at_epoch_boundary(header);
    if !needed {
        return BatchRetention::Dropped;
    }
    let at = out.len();
    empty_batch(header, out);
    // If an earlier round already emptied this batch, report it as unchanged.
    if out[at..] == *batch { BatchRetention::Kept } else { BatchRetention::Emptied }
}
