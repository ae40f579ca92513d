//! What transactions change in the table: they begin with a batch, and end with a marker.

use std::collections::VecDeque;

use base::Offset;
use base::record::{BatchHeader, EndMarker};

use super::entry::ProducerEntry;
use super::error::ProducerError;
use super::marker::{CompletedTxn, MarkerMetadata};
use super::table::ProducerTable;
use super::transactions::Transactions;
use crate::log::index::AbortedTxn;

/// Of a producer of which nothing is known.
const NO_EPOCH: i16 = -1;

impl ProducerTable {
    /// Judges a marker that a coordinator sends under this `transaction.version`. From 2 on the end of a transaction raises the
    /// producer's epoch, so one that does not comes late, and the transaction that is open now is the next.
    ///
    /// # Errors
    /// [`ProducerError::InvalidEpoch`] and [`ProducerError::CoordinatorFenced`]; the marker must not be appended.
    pub fn check_marker(
        &self,
        header: &BatchHeader,
        end: EndMarker,
        transaction_version: i8,
    ) -> Result<(), ProducerError> {
        let (producer, got) = (header.producer_id(), header.producer_epoch());
        let Some(entry) = self.entries.get(&producer) else { return Ok(()) };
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

    /// As [`ProducerTable::apply`], of a batch that ends a transaction, if it does.
    pub fn apply_with(&mut self, header: &BatchHeader, end: Option<EndMarker>) {
        match end {
            Some(end) if header.producer_id() >= 0 => self.end(header, end),
            _ => self.apply(header),
        }
    }

    /// A transaction begins with this batch, unless one is open.
    pub(super) fn begin(&mut self, producer: i64, header: &BatchHeader) {
        // What compaction left of a batch without records: its transaction has ended.
        if header.record_count() == 0 {
            return;
        }
        let (epoch, first) = (header.producer_epoch(), header.base_offset());
        if !self.entries.contains_key(&producer) {
            self.insert(producer, ProducerEntry::new(epoch));
        }
        let entry = self.entries.get_mut(&producer).expect("it was just looked for");
        if entry.txn_first_offset.is_some() || entry.last_marker() > Some(first) {
            return;
        }
        (entry.epoch, entry.txn_first_offset) = (epoch, Some(first));
        entry.last_timestamp = header.max_timestamp();
        self.transactions.get_or_insert_default().begin(first);
    }

    fn end(&mut self, header: &BatchHeader, end: EndMarker) {
        let (producer, offset) = (header.producer_id(), header.base_offset());
        if !self.entries.contains_key(&producer) {
            self.insert(producer, ProducerEntry::new(NO_EPOCH));
        }
        let entry = self.entries.get_mut(&producer).expect("it was just looked for");
        if entry.last_marker() >= Some(offset) {
            return;
        }
        let (first, before) = (entry.txn_first_offset, entry.before_marker());
        let memo =
            MarkerMetadata { offset, epoch: header.producer_epoch(), timestamp: header.max_timestamp() };
        entry.end(memo, end.coordinator_epoch);
        let (committed, last_stable) = (end.committed, offset);
        let ended = CompletedTxn { producer, first, marker: offset, committed, last_stable, before };
        self.transactions.get_or_insert_default().end(ended);
    }

    /// The log is shown below `high_watermark`, and in its segments below `written`. Gives where the first transaction begins that is
    /// open, or whose end is not shown yet.
    pub fn settle(&mut self, high_watermark: Offset, written: Offset) -> Option<Offset> {
        self.settle_batches(high_watermark, written);
        self.transactions.as_mut()?.settle(high_watermark, written)
    }

    /// Nobody knows any more how far other replicas are: [`ProducerTable::settle`] begins anew.
    pub fn unsettle(&mut self) {
        self.transactions.iter_mut().for_each(|transactions| transactions.unsettle());
    }

    /// The transactions that were aborted by markers at `offset` and above, ascending by those; all of them if `offset` is not below
    /// [`ProducerTable::ends_known_from`].
    pub fn aborted_from(&self, offset: Offset) -> impl Iterator<Item = AbortedTxn> {
        self.transactions.iter().flat_map(move |transactions| transactions.aborted_from(offset))
    }

    /// Stops reporting the aborted transactions whose marker offset `is_compacted`.
    pub(crate) fn forget_aborts(&mut self, is_compacted: impl Fn(Offset) -> bool) {
        if let Some(transactions) = &mut self.transactions {
            transactions.forget_aborts(is_compacted);
        }
    }

    /// From where on every end of a transaction is remembered.
    #[must_use]
    pub fn ends_known_from(&self) -> Offset {
        self.transactions.as_ref().map_or(Offset::ZERO, |transactions| transactions.known_from())
    }

    /// Only ends at `offset` and above are known: what a `.snapshot` there says goes on from it.
    pub fn know_ends_from(&mut self, offset: Offset) {
        self.restore_transactions(offset, VecDeque::new());
    }

    /// Takes over what another table says of its producers and their transactions. This one remembers more of their batches.
    pub fn adopt_transactions(&mut self, known: &ProducerTable) {
        self.entries.retain(|producer, _| known.entries.contains_key(producer));
        for (&producer, theirs) in &known.entries {
            match self.entries.get_mut(&producer) {
                Some(ours) => ours.adopt(theirs),
                None => self.insert(producer, theirs.clone()),
            }
        }
        self.transactions.clone_from(&known.transactions);
    }

    /// As if no transaction was open.
    pub(crate) fn forget_open(&mut self) {
        self.entries.values_mut().for_each(|entry| entry.txn_first_offset = None);
        if self.transactions.is_some() {
            self.restore_transactions(self.ends_known_from(), VecDeque::new());
        }
    }

    /// Whether a marker of a producer came after the one that was its last, or from a later coordinator, as far as it is remembered.
    #[must_use]
    pub fn has_ended_since(&self, producer: i64, last: Option<Offset>, coordinator_epoch: i32) -> bool {
        let Some(entry) = self.get(producer) else { return false };
        let is_other = entry.last_marker().is_some_and(|marker| Some(marker) != last);
        is_other || entry.coordinator_epoch > coordinator_epoch
    }

    /// How many transactions are open.
    #[must_use]
    pub fn open_len(&self) -> usize {
        self.transactions.as_ref().map_or(0, |transactions| transactions.open_len())
    }

    /// Whether a batch would begin a transaction.
    #[must_use]
    pub fn begins(&self, header: &BatchHeader) -> bool {
        let attributes = header.attributes();
        let is_open = || self.get(header.producer_id()).is_some_and(|entry| entry.txn_first_offset.is_some());
        attributes.is_transactional() && !attributes.is_control() && !is_open()
    }

    /// Whether the log may hold any transaction.
    #[must_use]
    pub fn has_transactions(&self) -> bool {
        self.transactions.is_some()
    }

    /// Goes on from what is known of transactions beside the entries, which say what is open.
    pub(super) fn restore_transactions(&mut self, known_from: Offset, ended: VecDeque<CompletedTxn>) {
        let open = self.entries.values().filter_map(|entry| entry.txn_first_offset);
        self.transactions = Some(Box::new(Transactions::restored(open, known_from, ended)));
    }
}
