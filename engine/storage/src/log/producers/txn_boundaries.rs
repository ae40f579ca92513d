//! Producer table updates for transactions, which begin with a data batch and end with a marker.

use std::borrow::Cow;
use std::collections::VecDeque;

use base::Offset;
use base::record::{BatchHeader, EndMarker};

use super::entry::ProducerEntry;
use super::error::ProducerError;
use super::marker::{CompletedTxn, MarkerMetadata};
use super::table::ProducerTable;
use super::transactions::Transactions;
use crate::log::index::AbortedTxn;

/// The epoch of a previously unknown producer.
const NO_EPOCH: i16 = -1;

impl ProducerTable {
    /// Validates a marker that a coordinator sent under the given `transaction.version`.
    ///
    /// From version 2, ending a transaction bumps the producer epoch. A marker without a bump is therefore late, and
    /// must not end the transaction that is open now.
    ///
    /// # Errors
    /// [`ProducerError::InvalidEpoch`] or [`ProducerError::CoordinatorFenced`] if the marker must be rejected.
    pub fn check_marker(
        &self,
        header: &BatchHeader,
        end: EndMarker,
        transaction_version: i8,
    ) -> Result<(), ProducerError> {
        let (producer, got) = (header.producer_id(), header.producer_epoch());
        let Some(entry) = self.get(producer) else { return Ok(()) };
        let raises = transaction_version >= 2 && entry.txn_first_offset.is_some();
        if got < entry.epoch || raises && got == entry.epoch {
            return Err(ProducerError::InvalidEpoch { producer, current: entry.epoch, got });
        }
        if end.coordinator_epoch < entry.coordinator_epoch {
            let (current, got) = (entry.coordinator_epoch, end.coordinator_epoch);
            return Err(ProducerError::CoordinatorFenced { producer, current, got });
        }
        Ok(())
    }

    /// Like [`ProducerTable::apply`], but also handles markers. `end` is the marker in the batch, if there is one.
    #[inline]
    pub fn apply_with(&mut self, header: &BatchHeader, end: Option<EndMarker>) {
        match end {
            Some(end) if header.producer_id() >= 0 => self.end(header, end),
            _ => self.apply(header),
        }
    }

    /// Starts a transaction at this batch, unless the producer already has one open.
    pub(super) fn begin(&mut self, producer: i64, header: &BatchHeader) {
        // A batch that compaction has emptied starts no transaction, because its transaction has already ended.
        if header.record_count() == 0 {
            return;
        }
        let (epoch, first) = (header.producer_epoch(), header.base_offset());
        let entry = self.entries.load(producer, || ProducerEntry::new(epoch));
        if entry.txn_first_offset.is_some() || entry.last_marker() > Some(first) {
            return;
        }
        (entry.epoch, entry.txn_first_offset) = (epoch, Some(first));
        entry.last_timestamp = header.max_timestamp();
        self.transactions.get_or_insert_default().begin(first);
    }

    fn end(&mut self, header: &BatchHeader, end: EndMarker) {
        let (producer, offset) = (header.producer_id(), header.base_offset());
        let entry = self.entries.load(producer, || ProducerEntry::new(NO_EPOCH));
        if entry.last_marker() >= Some(offset) {
            return;
        }
        let (first, before) = (entry.txn_first_offset, entry.before_marker());
        let memo =
            MarkerMetadata { offset, epoch: header.producer_epoch(), timestamp: header.max_timestamp() };
        entry.end(memo, end.coordinator_epoch);
        // Before transaction version 2, sequence numbers continue after a marker. An unknown producer may have
        // batches in this epoch that this replica never received, or whose state has expired.
        entry.is_forgotten |= before.epoch == NO_EPOCH;
        let (committed, last_stable) = (end.committed, offset);
        let ended = CompletedTxn { producer, first, marker: offset, committed, last_stable, before };
        self.transactions.get_or_insert_default().end(ended);
        self.limit_stored_size();
    }

    /// Advances the table to `high_watermark` and to `written`, the end of the data in segments, dropping history
    /// that is no longer needed.
    ///
    /// Returns the first offset of the earliest transaction that is open, or whose marker is not below the high
    /// watermark yet.
    #[inline]
    pub fn settle(&mut self, high_watermark: Offset, written: Offset) -> Option<Offset> {
        self.settle_batches(high_watermark, written);
        self.transactions.as_mut()?.settle(high_watermark, written)
    }

    /// Treats the markers of all completed transactions as not yet replicated. Call this when the progress of the
    /// other replicas is no longer known. [`ProducerTable::settle`] reverses it as the high watermark advances.
    pub fn unsettle(&mut self) {
        self.transactions.iter_mut().for_each(|transactions| transactions.unsettle());
    }

    /// Returns the aborted transactions whose marker is at or above `offset`, in marker order. The result is complete
    /// only if `offset` is at least [`ProducerTable::ends_known_from`].
    pub fn aborted_from(&self, offset: Offset) -> impl Iterator<Item = AbortedTxn> {
        self.transactions.iter().flat_map(move |transactions| transactions.aborted_from(offset))
    }

    /// Stops reporting the aborted transactions for whose marker offset `is_compacted` returns true.
    pub(crate) fn forget_aborts(&mut self, is_compacted: impl Fn(Offset) -> bool) {
        if let Some(transactions) = &mut self.transactions {
            transactions.forget_aborts(is_compacted);
        }
    }

    /// Returns the offset from which all completed transactions are in memory.
    #[must_use]
    pub fn ends_known_from(&self) -> Offset {
        self.transactions.as_ref().map_or(Offset::ZERO, |transactions| transactions.known_from())
    }

    /// Resets the history of completed transactions to start at `offset`, for a table loaded from the `.snapshot` at
    /// that offset.
    pub fn know_ends_from(&mut self, offset: Offset) {
        self.restore_transactions(offset, VecDeque::new());
    }

    /// Replaces the producers and their transaction state with those of `known`, but keeps this table's longer batch
    /// history.
    pub fn adopt_transactions(&mut self, known: &ProducerTable) {
        self.entries.retain(|producer, _| known.entries.contains(producer));
        for (producer, theirs) in known.entries.iter() {
            let mut entry = self.get(producer).map_or_else(|| ProducerEntry::clone(&theirs), Cow::into_owned);
            entry.adopt(&theirs);
            self.restore(producer, entry);
        }
        self.transactions.clone_from(&known.transactions);
    }

    /// Returns each producer's last batches below `offset`, without any transaction state. A producer is missing if its
    /// later batches have displaced them, and those batches then restore its state.
    pub(crate) fn last_batches_below(&self, offset: Offset) -> ProducerTable {
        let (below, mut table) = (self.snapshot_below(offset), ProducerTable::new());
        for (producer, entry) in below.sorted() {
            let Some(last) = entry.batches.last().filter(|_| !entry.is_forgotten) else { continue };
            let kept = ProducerEntry {
                batches: entry.batches.clone(),
                is_whole: entry.is_whole && entry.epoch == last.epoch,
                last_timestamp: entry.last_timestamp,
                ..ProducerEntry::new(last.epoch)
            };
            table.restore(producer, kept);
        }
        table
    }

    /// Returns the state at `offset` for a replica that will apply all later batches, without replaying the log.
    /// `aborted_later` lists the transactions that were open at `offset` and have been aborted since.
    ///
    /// The result may lack an open transaction whose commit marker is below the high watermark, which hides no record.
    pub(crate) fn rolled_back(&self, offset: Offset, aborted_later: &[AbortedTxn]) -> ProducerTable {
        let mut table = self.snapshot_below(offset);
        let Some(transactions) = table.transactions.clone() else { return table };
        table.forget_markers_from(offset);
        for aborted in aborted_later {
            let unknown = || ProducerEntry { is_forgotten: true, ..ProducerEntry::new(0) };
            let entry = table.get(aborted.producer).map_or_else(unknown, Cow::into_owned);
            table.restore(aborted.producer, ProducerEntry { txn_first_offset: Some(aborted.first), ..entry });
        }
        let (known_from, ended) = transactions.to_store();
        table.restore_transactions(known_from, ended.copied().collect());
        table
    }

    /// Drops the markers that the history was too short to roll back. They would hide new transactions below them.
    pub(super) fn forget_markers_from(&mut self, offset: Offset) {
        let later = self.entries.iter().filter(|(_, entry)| entry.last_marker() >= Some(offset));
        let later: Vec<i64> = later.map(|(producer, _)| producer).collect();
        for producer in later {
            let Some(entry) = self.get(producer).map(Cow::into_owned) else { continue };
            self.restore(producer, ProducerEntry { marker: None, ..entry });
        }
    }

    /// Adds the producers of `later` that this table lacks, if they have written nothing from `offset` on and have no
    /// open transaction. Their state at `offset` is then the same as in `later`.
    pub(crate) fn keep_idle(&mut self, later: &ProducerTable, offset: Offset) {
        for (producer, entry) in later.sorted() {
            let is_idle =
                entry.txn_first_offset.is_none() && entry.last_offset().is_some_and(|last| last < offset);
            if is_idle && !self.entries.contains(producer) {
                self.restore(producer, entry.into_owned());
            }
        }
    }

    /// Makes a table that was rebuilt for `offset` agree with `later`, the state at the log end. It drops each open
    /// transaction that no marker from `offset` on will end, which a `.snapshot` can hold if the log has since been
    /// salvaged or restarted.
    pub(crate) fn reconcile_transactions(&mut self, later: &ProducerTable, offset: Offset) {
        self.entries.retain_transactions(|producer| {
            later
                .get(producer)
                .is_some_and(|later| later.txn_first_offset.is_some() || later.last_marker() >= Some(offset))
        });
        // Entries taken from `later` may have markers, which only a table with transactions can encode.
        if self.has_transactions() || later.has_transactions() {
            self.know_ends_from(offset);
        }
    }

    /// Discards all open transactions.
    pub(crate) fn forget_open(&mut self) {
        self.entries.retain_transactions(|_| false);
        if self.transactions.is_some() {
            self.restore_transactions(self.ends_known_from(), VecDeque::new());
        }
    }

    /// Returns whether the producer has a newer marker than the one at `last`, or a marker from a coordinator newer
    /// than `coordinator_epoch`. Returns false for an unknown producer.
    #[must_use]
    pub fn has_ended_since(&self, producer: i64, last: Option<Offset>, coordinator_epoch: i32) -> bool {
        let Some(entry) = self.get(producer) else { return false };
        let is_other = entry.last_marker().is_some_and(|marker| Some(marker) != last);
        is_other || entry.coordinator_epoch > coordinator_epoch
    }

    /// Returns the number of open transactions.
    #[must_use]
    #[inline]
    pub fn open_len(&self) -> usize {
        self.transactions.as_ref().map_or(0, |transactions| transactions.open_len())
    }

    /// Returns whether the batch would start a transaction.
    #[must_use]
    #[inline]
    pub fn begins(&self, header: &BatchHeader) -> bool {
        let attributes = header.attributes();
        let is_open = || self.get(header.producer_id()).is_some_and(|entry| entry.txn_first_offset.is_some());
        attributes.is_transactional() && !attributes.is_control() && !is_open()
    }

    /// Returns whether the log may contain transactions.
    #[must_use]
    #[inline]
    pub fn has_transactions(&self) -> bool {
        self.transactions.is_some()
    }

    /// Rebuilds the transaction state from a history of completed transactions. The open transactions are taken from
    /// the producer entries.
    pub(super) fn restore_transactions(&mut self, known_from: Offset, ended: VecDeque<CompletedTxn>) {
        let open = self.entries.open_transactions();
        self.transactions = Some(Box::new(Transactions::restored(open, known_from, ended)));
    }
}
