//! The state of one producer in a partition.

use base::Offset;
use base::record::BatchHeader;
use smallvec::SmallVec;

use super::marker::{CompletedTxn, MarkerMetadata, StateBeforeMarker};
use super::refused::is_later;

/// The number of batches kept per producer, which is Kafka's limit on in-flight requests of an idempotent producer.
pub const BATCHES_KEPT: usize = 5;

/// The coordinator epoch of a producer for which no marker has been written.
pub const NO_COORDINATOR_EPOCH: i32 = -1;

/// The sizes of the parts of an entry in a checkpoint.
pub(super) const STORED_ENTRY_BYTES_MIN: usize = 32;
const STORED_MARKER_BYTES: usize = 18;
const STORED_BATCH_BYTES: usize = 26;

pub(super) const STORED_ENTRY_BYTES_MAX: usize =
    STORED_ENTRY_BYTES_MIN + STORED_MARKER_BYTES + BATCHES_KEPT * STORED_BATCH_BYTES;

/// The fields of a batch that are needed to detect a retry of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchMetadata {
    /// The producer epoch.
    pub epoch: i16,
    /// The sequence number of the last record. Never negative.
    pub last_sequence: i32,
    /// The offset of the last record.
    pub last_offset: Offset,
    /// The last offset minus the first, which is also the difference of the sequence numbers. Never negative.
    pub offset_delta: i32,
    /// The maximum timestamp, in milliseconds.
    pub timestamp: i64,
}

impl BatchMetadata {
    /// Extracts the metadata of a batch whose offsets have been assigned.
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

    /// Returns the sequence number of the first record.
    #[must_use]
    pub fn first_sequence(&self) -> i32 {
        if self.last_sequence < self.offset_delta {
            i32::MAX - (self.offset_delta - self.last_sequence) + 1
        } else {
            self.last_sequence - self.offset_delta
        }
    }

    /// Returns whether sequence numbers are missing between `previous` and this batch.
    fn leaves_gap_after(&self, previous: &BatchMetadata) -> bool {
        is_later(self.first_sequence(), previous.last_sequence.wrapping_add(1))
    }

    /// Returns the offset of the first record.
    #[must_use]
    pub fn base_offset(&self) -> Offset {
        Offset(self.last_offset.0.saturating_sub(i64::from(self.offset_delta)))
    }
}

/// Returns a batch's last sequence number. Sequence numbers wrap from 2^31 − 1 to 0.
pub(super) fn last_sequence(header: &BatchHeader) -> i32 {
    let (first, delta) = (header.base_sequence(), header.last_offset_delta().max(0));
    first.checked_add(delta).unwrap_or_else(|| delta - (i32::MAX - first) - 1)
}

/// Returns whether `next` directly follows `last`, which is −1 if there is no previous batch.
pub(super) fn in_sequence(last: i32, next: i32) -> bool {
    next == last.wrapping_add(1).max(0)
}

/// The state of one producer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProducerEntry {
    /// The current producer epoch.
    pub epoch: i16,
    /// The producer's most recent batches, oldest first. Batches of an older epoch are not compared with retries.
    /// They are kept so that the state can be rolled back to before the current epoch for a checkpoint.
    pub(super) batches: SmallVec<[BatchMetadata; BATCHES_KEPT]>,
    /// Whether the current epoch's batches began at sequence number 0 and have no gap. If so, every sequence number up
    /// to the last is known to be in the log.
    pub(super) is_whole: bool,
    /// Whether the current epoch may have batches although this entry lists none, so that the last sequence
    /// number is unknown. Any sequence number is then accepted.
    pub(super) is_forgotten: bool,
    /// The epoch of the coordinator that wrote the producer's last marker, or [`NO_COORDINATOR_EPOCH`].
    pub coordinator_epoch: i32,
    /// The timestamp of the producer's last batch or marker, in milliseconds.
    pub last_timestamp: i64,
    /// The first offset of the producer's open transaction, if there is one.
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

    /// Returns the offset of the producer's last marker, if known.
    #[must_use]
    pub fn last_marker(&self) -> Option<Offset> {
        self.marker.map(|marker| marker.offset)
    }

    /// Returns the offset of the producer's last record or marker, if known.
    pub(super) fn last_offset(&self) -> Option<Offset> {
        self.batches.last().map(|batch| batch.last_offset).max(self.last_marker())
    }

    /// Returns whether another batch would be added to the entry instead of replacing the oldest.
    pub(crate) fn can_grow(&self) -> bool {
        self.batches.len() < BATCHES_KEPT
    }

    /// Returns the size of the entry in a checkpoint.
    pub(super) fn stored_bytes(&self) -> usize {
        STORED_ENTRY_BYTES_MIN
            + self.marker.map_or(0, |_| STORED_MARKER_BYTES)
            + self.batches.len() * STORED_BATCH_BYTES
    }

    /// Returns the current epoch's batches, which retries are compared with, oldest first.
    pub fn batches(&self) -> impl DoubleEndedIterator<Item = &BatchMetadata> {
        self.batches.iter().filter(|batch| batch.epoch == self.epoch)
    }

    /// Returns the newest batch of the current epoch.
    #[must_use]
    pub fn last(&self) -> Option<&BatchMetadata> {
        self.batches.last().filter(|batch| batch.epoch == self.epoch)
    }

    /// Returns the last sequence number of the current epoch, or −1 if there is none.
    #[must_use]
    pub fn last_sequence(&self) -> i32 {
        self.last().map_or(-1, |batch| batch.last_sequence)
    }

    /// If the sequence numbers `first..=last` were certainly appended in this epoch, returns an upper bound on their
    /// end offset. Their exact offsets may no longer be known.
    pub(super) fn end_of_old_duplicate(&self, first: i32, last: i32) -> Option<Offset> {
        // Ranges in which the sequence number wraps are not compared.
        if !self.is_whole || first < 0 || first > last || last > self.last_sequence() {
            return None;
        }
        let oldest = self.batches().next()?;
        let holder = self.batches().find(|batch| batch.last_sequence >= last)?;
        Some(if last < oldest.first_sequence() { oldest.base_offset() } else { holder.last_offset.plus(1) })
    }

    /// Adds a batch, and returns the batch that it evicted, if any.
    pub(super) fn remember(&mut self, batch: BatchMetadata) -> Option<BatchMetadata> {
        // A leader that has forgotten the producer can append a batch after a gap, which its followers then replicate.
        self.is_whole = match self.last().filter(|last| last.epoch == batch.epoch) {
            Some(last) => self.is_whole && !batch.leaves_gap_after(last),
            None => batch.first_sequence() == 0,
        };

        let oldest = (self.batches.len() == BATCHES_KEPT).then(|| self.batches.remove(0));
        self.epoch = batch.epoch;
        self.last_timestamp = batch.timestamp;
        self.is_forgotten = false;
        self.batches.push(batch);
        oldest
    }

    /// Sets `is_whole` if the entry still has all batches of the current epoch, from sequence number 0 on.
    pub(super) fn infer_seen_from_zero(&mut self) {
        let begins = self.batches().next().is_some_and(|oldest| oldest.first_sequence() == 0);
        let has_gap =
            self.batches().zip(self.batches().skip(1)).any(|(last, next)| next.leaves_gap_after(last));
        self.is_whole |= begins && !has_gap;
    }

    /// Copies the epoch and transaction state from `other`. The batches of `other` are copied only if this entry has
    /// no batches in that epoch.
    pub(super) fn adopt(&mut self, other: &ProducerEntry) {
        self.is_whole &= self.epoch == other.epoch;
        (self.epoch, self.last_timestamp) = (other.epoch, other.last_timestamp);
        (self.coordinator_epoch, self.marker) = (other.coordinator_epoch, other.marker);
        self.txn_first_offset = other.txn_first_offset;
        if self.last().is_none() {
            (self.batches, self.is_forgotten) = (other.batches.clone(), other.is_forgotten);
        }
    }

    /// Returns the fields that a transaction marker is about to change, so that the change can be rolled back.
    pub(super) fn before_marker(&self) -> StateBeforeMarker {
        StateBeforeMarker {
            epoch: self.epoch,
            coordinator_epoch: self.coordinator_epoch,
            last_timestamp: self.last_timestamp,
            marker: self.marker,
        }
    }

    /// Applies a marker, which ends the open transaction if there is one.
    pub(super) fn end(&mut self, marker: MarkerMetadata, coordinator_epoch: i32) {
        self.is_whole &= marker.epoch == self.epoch;
        self.is_forgotten &= marker.epoch == self.epoch;
        (self.epoch, self.last_timestamp) = (marker.epoch, marker.timestamp);
        (self.coordinator_epoch, self.txn_first_offset) = (coordinator_epoch, None);
        self.marker = Some(marker);
    }

    /// Returns the entry as it was before `offset`, or `None` if it did not exist then.
    ///
    /// `undone` is the producer's first transaction marker at or above `offset`. `displaced` holds the older batches
    /// that appends at or above `offset` evicted from this entry, oldest first.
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
                // If a transaction is open at `offset`, keep the entry's epoch even if the transaction's first
                // batches are no longer known. The epoch cannot change within a transaction.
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
            entry.infer_seen_from_zero();
            let is_first = |batch: &BatchMetadata| batch.epoch == entry.epoch && batch.first_sequence() == 0;
            entry.is_forgotten = entry.last().is_none() && !known().any(is_first);
        }
        Some(entry)
    }
}
