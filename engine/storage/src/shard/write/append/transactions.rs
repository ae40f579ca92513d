//! The partition side of transactions: verification, markers and open transactions (KIP-98).
//!
//! Transactional batches are appended like any others. The caller first checks with the transaction coordinator, and
//! passes a [`Verification`] so that the append can detect a marker written since that check (KIP-890).

use base::io::Disk;
use base::record::{BatchHeader, EndMarker};
use base::{Now, Offset, PartitionKey, Verification};

use super::frame::TxnCheck;
use super::outcome::{AppendError, Appended};
use super::state::Appender;
use crate::log::producers::{ProducerEntry, SequenceVerdict};
use crate::shard::disk::space::admission::AppendPurpose;

/// A transaction marker: the control batch that commits or aborts a transaction in one partition (KIP-98).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Marker {
    /// The producer ID. Must not be negative.
    pub producer_id: i64,
    /// The producer's epoch from this marker on. Must not be negative.
    pub producer_epoch: i16,
    /// The leader epoch of the coordinator's partition. Must not be negative.
    pub coordinator_epoch: i32,
    /// True for a commit, false for an abort.
    pub committed: bool,
    /// The `transaction.version` under which the coordinator ended the transaction, or 0 for an administrative abort.
    /// From version 2, every marker bumps the producer epoch, so a marker without an epoch bump is stale (KIP-890,
    /// KIP-1228).
    pub transaction_version: i8,
}

/// A transaction that is open in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OpenTransaction {
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// The offset of the transaction's first record in this partition.
    pub first_offset: Offset,
}

impl<D: Disk> Appender<D> {
    /// Returns a [`Verification`] if the batch would open a transaction here, or continue one from an older epoch. The
    /// caller must then confirm with the coordinator that the partition is in the transaction, and pass the value to
    /// [`Appender::append_verified`]. `None` means that the batch can be appended directly.
    #[must_use]
    pub fn verification(&self, key: PartitionKey, header: &BatchHeader) -> Option<Verification> {
        if !header.attributes().is_transactional() {
            return None;
        }
        let table = self.table.borrow();
        let producers = table.by_key(key)?.producers();
        let entry = producers.get(header.producer_id());
        let is_open = entry
            .as_ref()
            .is_some_and(|entry| entry.txn_first_offset.is_some() && entry.epoch == header.producer_epoch());
        // Duplicate and invalid batches are never appended, so they need no verification.
        let is_new = producers.check(header) == Ok(SequenceVerdict::Append);
        let last_marker = entry.as_deref().and_then(ProducerEntry::last_marker);
        (!is_open && is_new).then_some(marker_only_verification(last_marker))
    }

    /// Like [`Appender::append`], for a transactional batch that the coordinator has verified.
    ///
    /// # Errors
    /// See [`AppendError`]. [`AppendError::Producer`] holds `Unverified` if the transaction may have
    /// ended since verification began.
    pub fn append_verified(
        &self,
        now: Now,
        key: PartitionKey,
        batch: &[u8],
        verification: Verification,
    ) -> Result<Appended, AppendError> {
        self.append_with_txn_check(AppendPurpose::Produce, TxnCheck::Verified(verification), now, key, batch)
    }

    /// Appends a transactional offset commit for the group coordinator. It always needs verification, even if the
    /// transaction is already open in this partition.
    ///
    /// # Errors
    /// See [`Appender::append_verified`].
    pub fn append_offsets(
        &self,
        now: Now,
        key: PartitionKey,
        batch: &[u8],
        verification: Verification,
    ) -> Result<Appended, AppendError> {
        self.append_with_txn_check(AppendPurpose::Commit, TxnCheck::Verified(verification), now, key, batch)
    }

    /// Captures a producer's last marker, so that a later append can detect whether its transaction has ended. Call it
    /// before asking the transaction coordinator. Returns `None` if the shard does not host the partition.
    #[must_use]
    pub fn verification_of(&self, key: PartitionKey, producer_id: i64) -> Option<Verification> {
        let table = self.table.borrow();
        let entry = table.by_key(key)?.producers().get(producer_id);
        Some(marker_only_verification(entry.as_deref().and_then(ProducerEntry::last_marker)))
    }

    /// Appends a transaction marker. It is written even if the producer has no open transaction here, so that the
    /// partition learns the producer's epoch.
    ///
    /// # Errors
    /// See [`AppendError`]. [`AppendError::Producer`] holds `InvalidEpoch` if a newer producer epoch has written here
    /// or the marker's transaction has already ended, and `CoordinatorFenced` if a newer coordinator has written here.
    pub fn end_transaction(
        &self,
        now: Now,
        key: PartitionKey,
        marker: Marker,
    ) -> Result<Appended, AppendError> {
        let end = EndMarker { committed: marker.committed, coordinator_epoch: marker.coordinator_epoch };
        let batch = end.batch(marker.producer_id, marker.producer_epoch, now.wall);
        self.append_with_txn_check(
            AppendPurpose::Transaction,
            TxnCheck::Marker(marker.transaction_version),
            now,
            key,
            &batch,
        )
    }

    /// The producer's open transaction in this partition, if any.
    #[must_use]
    pub fn open_transaction(&self, key: PartitionKey, producer_id: i64) -> Option<OpenTransaction> {
        let table = self.table.borrow();
        let entry = table.by_key(key)?.producers().get(producer_id)?;
        Some(OpenTransaction { producer_epoch: entry.epoch, first_offset: entry.txn_first_offset? })
    }

    /// The last stable offset (LSO), below which every transaction has ended. It never exceeds the high watermark.
    #[must_use]
    pub fn last_stable_offset(&self, key: PartitionKey) -> Option<Offset> {
        Some(self.table.borrow().by_key(key)?.offsets().last_stable())
    }
}

/// Returns a verification that checks only the producer's last marker. It does not check the coordinator epoch, which
/// is not known yet.
fn marker_only_verification(marker: Option<Offset>) -> Verification {
    Verification::After { marker, coordinator_epoch: i32::MAX }
}
