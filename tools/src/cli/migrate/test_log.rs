//! A log of real record batches in memory, for tests.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;

use base::record::{BatchBuilder, BatchHeader, Codec, EndMarker};
use base::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, WallMs};
use sim_machine::Random;
use wire::fetch::AbortedTransaction;

use super::batches::BatchDecoder;
use super::log::{LogEntry, PartitionLog};
use crate::cli::aborted::AbortedTransactionFilter;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct TestRecord {
    pub(super) timestamp: i64,
    pub(super) key: u8,
    /// `None` is a tombstone.
    pub(super) value: Option<u32>,
}

struct StoredBatch {
    offsets: Range<i64>,
    bytes: Vec<u8>,
    is_aborted: bool,
}

#[derive(Default)]
pub(super) struct TestLog {
    batches: Vec<StoredBatch>,
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) leader_epoch: i32,
    /// The offset of each committed record that was appended.
    pub(super) offsets: Vec<i64>,
    /// The lowest offset that was read.
    pub(super) read_from: Cell<Option<i64>>,
    decoder: RefCell<BatchDecoder>,
}

impl TestLog {
    /// Appends records in batches of random sizes and codecs, some of them in committed transactions.
    pub(super) fn append(&mut self, mut records: &[TestRecord], random: &mut Random) {
        while !records.is_empty() {
            let batch;
            (batch, records) = records.split_at(1 + random.index(records.len().min(20)));
            let codec = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd][random.index(5)];

            self.offsets.extend(self.end..self.end + batch.len() as i64);
            self.append_batch(batch, codec, (random.index(4) == 0).then_some(true));
        }
    }

    /// Appends one batch for each record, so that compaction can remove any of them.
    pub(super) fn append_singly(&mut self, records: &[TestRecord]) {
        for record in records {
            self.offsets.push(self.end);
            self.append_batch(&[*record], Codec::None, None);
        }
    }

    pub(super) fn append_aborted(&mut self, records: &[TestRecord]) {
        self.append_batch(records, Codec::None, Some(false));
    }

    /// Removes the batch at this offset, as compaction does.
    pub(super) fn remove(&mut self, offset: i64) {
        self.batches.retain(|batch| batch.offsets.start != offset);
    }

    /// Removes the batches from this offset on, and begins a new leader epoch.
    pub(super) fn truncate(&mut self, offset: i64) {
        self.batches.retain(|batch| batch.offsets.end <= offset);
        self.end = self.batches.last().map_or(0, |batch| batch.offsets.end);
        self.leader_epoch += 1;
    }

    fn append_batch(&mut self, records: &[TestRecord], codec: Codec, is_committed: Option<bool>) {
        let (mut builder, producer) = (BatchBuilder::new(codec), self.end);
        builder.set_producer(ProducerId(producer), ProducerEpoch(0), 0);
        builder.set_transactional(is_committed.is_some());
        for record in records {
            let value = record.value.map(u32::to_be_bytes);
            builder.push(record.timestamp, Some(&[record.key]), value.as_ref().map(|value| &value[..]), &[]);
        }

        self.store(builder.finish(), is_committed == Some(false));
        if let Some(committed) = is_committed {
            self.store(EndMarker { committed, coordinator_epoch: 0 }.batch(producer, 0, WallMs(0)), false);
        }
    }

    fn store(&mut self, mut bytes: Vec<u8>, is_aborted: bool) {
        let header = BatchHeader::peek_mut(&mut bytes).expect("a header");
        header.stamp(Offset(self.end), LeaderEpoch(self.leader_epoch));

        let offsets = self.end..header.next_offset().0;
        self.end = offsets.end;
        self.batches.push(StoredBatch { offsets, bytes, is_aborted });
    }
}

impl PartitionLog for TestLog {
    fn committed_range(&self) -> anyhow::Result<Range<i64>> {
        Ok(self.start..self.end)
    }

    fn read(&self, unread: &mut Range<i64>, entries: &mut VecDeque<LogEntry>) -> anyhow::Result<()> {
        assert!(self.start <= unread.start && unread.end <= self.end, "{unread:?} is out of range");
        self.read_from.update(|lowest| Some(lowest.unwrap_or(i64::MAX).min(unread.start)));

        let Some(batch) = self.batches.iter().find(|batch| batch.offsets.end > unread.start) else {
            unread.start = unread.end;
            return Ok(());
        };
        let first_offset = batch.offsets.start;
        let aborted =
            batch.is_aborted.then(|| vec![AbortedTransaction { producer_id: first_offset, first_offset }]);
        self.decoder.borrow_mut().decode(&batch.bytes, AbortedTransactionFilter::of(aborted), unread, entries)
    }
}
