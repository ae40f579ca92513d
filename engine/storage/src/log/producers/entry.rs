//! One producer.

use base::Offset;
use base::record::BatchHeader;
use smallvec::SmallVec;

use super::marker::{CompletedTxn, MarkerMetadata, StateBeforeMarker};

/// Batches remembered per producer: Kafka's limit on requests in flight with idempotence.
pub const BATCHES_KEPT: usize = 5;

/// No transaction coordinator has written a marker for this producer.
pub const NO_COORDINATOR_EPOCH: i32 = -1;

/// A batch, as far as a retry must recognise it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchMetadata {
    /// The epoch it came with.
    pub epoch: i16,
    /// Its last record's sequence number, from 0.
    pub last_sequence: i32,
    /// Its last record's offset.
    pub last_offset: Offset,
    /// Last − first, of offsets and of sequence numbers alike; from 0.
    pub offset_delta: i32,
    /// Its largest timestamp, ms.
    pub timestamp: i64,
}

impl BatchMetadata {
    /// The memo of a batch that has its final offset.
    #[must_use]
    pub fn of(header: &BatchHeader) -> BatchMetadata {
        BatchMetadata {
            epoch: header.producer_epoch(),
            last_sequence: last_sequence(header),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta().max(0),
            timestamp: header.max_timestamp(),
        }
    }

    /// Its first record's sequence number.
    #[must_use]
    pub fn first_sequence(&self) -> i32 {
        if self.last_sequence < self.offset_delta {
            i32::MAX - (self.offset_delta - self.last_sequence) + 1
        } else {
            self.last_sequence - self.offset_delta
        }
    }

    /// Its first record's offset.
    #[must_use]
    pub fn base_offset(&self) -> Offset {
        Offset(self.last_offset.0.saturating_sub(i64::from(self.offset_delta)))
    }
}

/// The last sequence number of a batch: 0 follows 2^31 − 1.
pub(super) fn last_sequence(header: &BatchHeader) -> i32 {
    let (first, delta) = (header.base_sequence(), header.last_offset_delta().max(0));
    first.checked_add(delta).unwrap_or_else(|| delta - (i32::MAX - first) - 1)
}

/// Whether `next` may follow `last` (−1: nothing yet).
pub(super) fn in_sequence(last: i32, next: i32) -> bool {
    next == last.wrapping_add(1).max(0)
}

/// What is remembered of one producer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProducerEntry {
    /// Its current epoch.
    pub epoch: i16,
    /// Oldest first. Those of an older epoch recognise nothing any more; they are kept so that the
    /// state before the epoch's first batches is still known to a checkpoint.
    pub(super) batches: SmallVec<[BatchMetadata; BATCHES_KEPT]>,
    /// All of the current epoch was seen, from sequence 0 on: what is not above the last sequence is there.
    pub(super) is_whole: bool,
    /// There are batches of the current epoch, and none of them is remembered: any may be next.
    pub(super) is_forgotten: bool,
    /// The epoch of the coordinator that wrote its last marker, or [`NO_COORDINATOR_EPOCH`].
    pub coordinator_epoch: i32,
    /// When it was last heard of, in its records' time, ms.
    pub last_timestamp: i64,
    /// Where its open transaction began; `None` outside of one.
    pub txn_first_offset: Option<Offset>,
    pub(super) marker: Option<MarkerMetadata>,
}

impl ProducerEntry {
    pub(super) fn new(epoch: i16) -> ProducerEntry {
        ProducerEntry {
            epoch,
            batches: SmallVec::new(),
            is_whole: false,
            is_forgotten: false,
            coordinator_epoch: NO_COORDINATOR_EPOCH,
            last_timestamp: -1,
            txn_first_offset: None,
            marker: None,
        }
    }

    /// The offset of its last marker, as far as one is remembered.
    #[must_use]
    pub fn last_marker(&self) -> Option<Offset> {
        self.marker.map(|marker| marker.offset)
    }

    /// The batches that a retry is compared with, oldest first.
    pub fn batches(&self) -> impl DoubleEndedIterator<Item = &BatchMetadata> {
        self.batches.iter().filter(|batch| batch.epoch == self.epoch)
    }

    /// The newest batch of the current epoch.
    #[must_use]
    pub fn last(&self) -> Option<&BatchMetadata> {
        self.batches.last().filter(|batch| batch.epoch == self.epoch)
    }

    /// The last sequence number of the current epoch, −1 if it has none.
    #[must_use]
    pub fn last_sequence(&self) -> i32 {
        self.last().map_or(-1, |batch| batch.last_sequence)
    }

    /// Where a batch ends at the latest whose last sequence number is `last`, if it is certain that it was appended under this epoch,
    /// though perhaps so long ago that its place is forgotten.
    pub(super) fn end_of_old(&self, first: i32, last: i32) -> Option<Offset> {
        // Numbers that have wrapped are not compared.
        if !self.is_whole || first < 0 || first > last || last > self.last_sequence() {
            return None;
        }
        let oldest = self.batches().next()?;
        let holder = self.batches().find(|batch| batch.last_sequence >= last)?;
        Some(if last < oldest.first_sequence() { oldest.base_offset() } else { holder.last_offset.plus(1) })
    }

    /// Gives the batch that made room for this one.
    pub(super) fn remember(&mut self, batch: BatchMetadata) -> Option<BatchMetadata> {
        if self.epoch != batch.epoch || self.last().is_none() {
            self.is_whole = batch.first_sequence() == 0;
        }
        let oldest = (self.batches.len() == BATCHES_KEPT).then(|| self.batches.remove(0));
        self.epoch = batch.epoch;
        self.last_timestamp = batch.timestamp;
        self.is_forgotten = false;
        self.batches.push(batch);
        oldest
    }

    /// Where the epoch's first batch is still remembered, all of it is known.
    pub(super) fn learn_whole(&mut self) {
        let begins = self.batches().next().is_some_and(|oldest| oldest.first_sequence() == 0);
        self.is_whole |= begins;
    }

    /// Takes over all but the batches, and those where it has none.
    pub(super) fn adopt(&mut self, other: &ProducerEntry) {
        self.is_whole &= self.epoch == other.epoch;
        (self.epoch, self.last_timestamp) = (other.epoch, other.last_timestamp);
        (self.coordinator_epoch, self.marker) = (other.coordinator_epoch, other.marker);
        self.txn_first_offset = other.txn_first_offset;
        if self.last().is_none() {
            (self.batches, self.is_forgotten) = (other.batches.clone(), other.is_forgotten);
        }
    }

    /// What a marker is about to change.
    pub(super) fn before_marker(&self) -> StateBeforeMarker {
        StateBeforeMarker {
            epoch: self.epoch,
            coordinator_epoch: self.coordinator_epoch,
            last_timestamp: self.last_timestamp,
            marker: self.marker,
        }
    }

    /// A marker ends its transaction, if one is open.
    pub(super) fn end(&mut self, marker: MarkerMetadata, coordinator_epoch: i32) {
        self.is_whole &= marker.epoch == self.epoch;
        self.is_forgotten &= marker.epoch == self.epoch;
        (self.epoch, self.last_timestamp) = (marker.epoch, marker.timestamp);
        (self.coordinator_epoch, self.txn_first_offset) = (coordinator_epoch, None);
        self.marker = Some(marker);
    }

    /// The entry as it was before everything at or above `offset`; `None` if it was not. `undone` is the first of its markers there,
    /// `displaced` are the batches that those there pushed out, oldest first.
    pub(super) fn below(
        &self,
        offset: Offset,
        undone: Option<&CompletedTxn>,
        displaced: &[BatchMetadata],
    ) -> Option<ProducerEntry> {
        let known = || displaced.iter().chain(&self.batches);
        let mut entry = self.clone();
        if let Some(CompletedTxn { first, before, .. }) = undone {
            if before.epoch < 0 {
                return None;
            }
            (entry.epoch, entry.last_timestamp) = (before.epoch, before.last_timestamp);
            (entry.coordinator_epoch, entry.marker) = (before.coordinator_epoch, before.marker);
            entry.txn_first_offset = *first;
        }
        let was_open = entry.txn_first_offset.is_some();
        entry.txn_first_offset = entry.txn_first_offset.filter(|first| *first < offset);
        let is_open = entry.txn_first_offset.is_some();
        entry.batches = known().copied().filter(|batch| batch.last_offset < offset).collect();
        let has_fewer = self.batches.last().is_some_and(|last| last.last_offset >= offset);
        let is_less = has_fewer || was_open && !is_open;
        if is_less {
            let batch = entry.batches.last().map(|last| (last.last_offset, last.epoch, last.timestamp));
            let marker = entry.marker.map(|last| (last.offset, last.epoch, last.timestamp));
            match batch.max(marker) {
                // A transaction has one epoch, also where its first batches are forgotten.
                Some((_, epoch, timestamp)) => {
                    entry.epoch = if is_open { entry.epoch } else { epoch };
                    entry.last_timestamp = timestamp;
                }
                None if is_open => {}
                None => return None,
            }
        }
        if is_less || undone.is_some() {
            entry.is_whole &= entry.epoch == self.epoch;
            entry.learn_whole();
            let is_first = |batch: &BatchMetadata| batch.epoch == entry.epoch && batch.first_sequence() == 0;
            entry.is_forgotten = entry.last().is_none() && !known().any(is_first);
        }
        Some(entry)
    }
}
