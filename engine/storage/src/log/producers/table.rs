//! The producer state table of a partition.

use std::borrow::Cow;

use base::record::BatchHeader;
use base::{Offset, WallMs};
use rustc_hash::FxHashMap;

use super::displaced::{DisplacedBatch, DisplacedBatches};
use super::entries::ProducerEntries;
use super::entry::{BatchMetadata, ProducerEntry, in_sequence, last_sequence};
use super::error::ProducerError;
use super::marker::CompletedTxn;
use super::refused::{RefusedBatches, is_later};
use super::transactions::Transactions;

/// The maximum number of open transactions per partition. Their producers cannot be evicted.
pub const OPEN_MAX: usize = 8 * 1024;

/// The result of checking a batch's sequence number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SequenceVerdict {
    /// The batch is new and can be appended.
    Append,
    /// The batch is a retry. Respond with the original offsets instead of appending it.
    Duplicate {
        /// The base offset of the original batch.
        base_offset: Offset,
        /// The last offset of the original batch. The response must wait until it is durable.
        last_offset: Offset,
        /// The original batch's maximum timestamp in milliseconds. With `LogAppendTime`, this is its append time.
        append_time: i64,
    },
}

/// The producer state of a partition. Call `check` before appending a batch, and `apply` afterwards.
///
/// The fields that every batch uses come first, so that they share cache lines.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[repr(C)]
pub struct ProducerTable {
    /// `None` if the partition has never had a transaction.
    pub(super) transactions: Option<Box<Transactions>>,
    /// The older batches that were displaced from the producers' entries.
    displaced: DisplacedBatches,
    pub(super) entries: ProducerEntries,

    /// The number of producers that were dropped for lack of capacity, and have not been reported yet.
    pub(super) dropped: u64,
    /// The rejected batches of unknown producers, whose retries must be appended before their later batches.
    pub(crate) refused: RefusedBatches,
}

impl ProducerTable {
    /// Creates an empty table.
    #[must_use]
    pub fn new() -> ProducerTable {
        ProducerTable::default()
    }

    /// Returns the number of tracked producers.
    #[must_use]
    #[inline]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether no producer is tracked.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a producer's state.
    #[must_use]
    pub fn get(&self, producer: i64) -> Option<Cow<'_, ProducerEntry>> {
        self.entries.get(producer)
    }

    /// Loads what the check and the append of a producer's batch use into the CPU cache.
    #[inline]
    pub(crate) fn prefetch(&self, producer: i64) {
        self.displaced.prefetch_end();
        self.entries.prefetch(producer);
    }

    /// Returns all producers, sorted by ID.
    pub fn sorted(&self) -> impl Iterator<Item = (i64, Cow<'_, ProducerEntry>)> {
        self.entries.sorted()
    }

    /// Validates the epoch and sequence number of a client's batch, ignoring its base offset. A batch without a
    /// producer ID always passes.
    ///
    /// # Errors
    /// [`ProducerError`] if the batch must be rejected.
    pub fn check(&self, header: &BatchHeader) -> Result<SequenceVerdict, ProducerError> {
        let producer = header.producer_id();
        let (epoch, first) = (header.producer_epoch(), header.base_sequence());
        if producer < 0 {
            return Ok(SequenceVerdict::Append);
        }
        let entry = self.entries.get(producer);
        let entry = entry.as_deref();
        let accepts_any_sequence = is_sequence_unknown(entry, epoch);
        if accepts_any_sequence && self.refused.blocks(producer, epoch, first) {
            return Err(ProducerError::OutOfOrder { producer, epoch, last: -1, got: first });
        }
        let Some(entry) = entry else { return Ok(SequenceVerdict::Append) };
        if epoch == entry.epoch {
            let last = last_sequence(header);
            let same = |b: &&BatchMetadata| b.last_sequence == last && b.first_sequence() == first;
            if let Some(batch) = entry.batches().find(same) {
                return Ok(SequenceVerdict::Duplicate {
                    base_offset: batch.base_offset(),
                    last_offset: batch.last_offset,
                    append_time: batch.timestamp,
                });
            }
            // Check for a duplicate of an older batch. A smaller sequence number is not a duplicate if the sequence
            // has wrapped around to 0.
            if let Some(end) = entry.end_of_old_duplicate(first, last)
                && !is_later(first, entry.last_sequence())
            {
                return Err(ProducerError::Old { producer, epoch, got: first, end });
            }
        }
        if epoch < entry.epoch {
            return Err(ProducerError::InvalidEpoch { producer, current: entry.epoch, got: epoch });
        }
        let last = if epoch == entry.epoch { entry.last_sequence() } else { -1 };
        // Skip the sequence check if the producer's last sequence number is unknown, or if the batch has no sequence
        // number because a coordinator wrote it on the producer's behalf.
        let is_free = first < 0 || accepts_any_sequence;
        if !is_free && !in_sequence(last, first) {
            return Err(ProducerError::OutOfOrder { producer, epoch, last, got: first });
        }
        if entry.txn_first_offset.is_some() && !header.attributes().is_transactional() {
            return Err(ProducerError::NotInTransaction { producer });
        }
        Ok(SequenceVerdict::Append)
    }

    /// Returns whether the last sequence number of the batch's producer is unknown.
    #[must_use]
    pub fn accepts_any_sequence(&self, header: &BatchHeader) -> bool {
        is_sequence_unknown(self.entries.get(header.producer_id()).as_deref(), header.producer_epoch())
    }

    /// Records that a client's batch was rejected and will be retried.
    ///
    /// A producer whose last sequence number is unknown may start at any. Without this record, its next in-flight
    /// batch would be accepted first, and the retry could never be appended.
    pub fn refuse(&mut self, header: &BatchHeader) {
        let (producer, epoch) = (header.producer_id(), header.producer_epoch());
        let first = header.base_sequence();
        if producer < 0 || first < 0 || self.get(producer).is_some_and(|entry| !entry.is_forgotten) {
            return;
        }
        self.refused.insert(producer, epoch, first);
    }

    /// Updates the table for an appended batch, whose offsets must be assigned. A batch that is not newer than its
    /// producer's last batch is ignored, so replay is idempotent.
    pub fn apply(&mut self, header: &BatchHeader) {
        let (producer, attributes) = (header.producer_id(), header.attributes());
        if producer < 0 || attributes.is_control() {
            return;
        }
        if header.base_sequence() >= 0 {
            self.remember(producer, header);
        }
        if attributes.is_transactional() {
            self.begin(producer, header);
        }
        self.limit_stored_size();
    }

    fn remember(&mut self, producer: i64, header: &BatchHeader) {
        let memo = BatchMetadata::of(header);
        let entry = self.entries.load(producer, || ProducerEntry::new(memo.epoch));
        if entry.last().is_none() {
            self.refused.remove(producer);
        }
        if entry.batches.last().is_none_or(|last| last.last_offset < memo.last_offset)
            && let Some(batch) = entry.remember(memo)
        {
            self.displaced.push(DisplacedBatch { producer, batch, by: memo.last_offset });
        }
    }

    /// Removes the producers without an open transaction whose last timestamp is at least `expiration_ms` old
    /// (`producer.id.expiration.ms`). Returns how many were removed.
    pub fn expire(&mut self, now: WallMs, expiration_ms: u64) -> usize {
        let before = self.entries.len();
        self.entries.retain(|_, entry| {
            let silent = now.0.saturating_sub(entry.last_timestamp);
            entry.txn_first_offset.is_some()
                || u64::try_from(silent).is_ok_and(|ms| ms < expiration_ms)
                || silent < 0
        });
        self.release_removed();
        before - self.entries.len()
    }

    /// Drops the batch history that no checkpoint or truncation can need any more. See [`ProducerTable::settle`].
    #[inline]
    pub(crate) fn settle_batches(&mut self, high_watermark: Offset, written: Offset) {
        self.displaced.settle(high_watermark, written);
    }

    /// Drops the older batches that are remembered for removed producers. If such a producer returned, its batch
    /// history would have a gap.
    pub(super) fn release_removed(&mut self) {
        let entries = &self.entries;
        self.displaced.retain(|producer| entries.contains(producer));
    }

    /// Returns the batches that appends at or above `offset` displaced from the producers' entries, grouped by producer
    /// and oldest first.
    fn displaced_from(&self, offset: Offset) -> FxHashMap<i64, Vec<BatchMetadata>> {
        let mut batches: FxHashMap<i64, Vec<BatchMetadata>> = FxHashMap::default();
        for pushed in self.displaced.from(offset) {
            batches.entry(pushed.producer).or_default().push(pushed.batch);
        }
        batches
    }

    /// Returns the producers that may have batches below `offset`, but for which the table no longer holds any of
    /// those batches.
    #[must_use]
    pub fn lost_below(&self, offset: Offset) -> Vec<i64> {
        let displaced = self.displaced_from(offset);
        let is_lost = |producer: &i64, entry: &ProducerEntry| {
            let oldest = displaced.get(producer).map_or(entry.batches.first(), |batches| batches.first());
            oldest.is_some_and(|oldest| {
                oldest.last_offset >= offset && (oldest.epoch, oldest.first_sequence()) != (0, 0)
            })
        };
        self.entries
            .iter()
            .filter(|(producer, entry)| is_lost(producer, entry))
            .map(|(producer, _)| producer)
            .collect()
    }

    /// Restores a producer's batch history after a truncation. `read` is a table rebuilt by replaying the log, and
    /// `later` is the table from before the truncation.
    pub fn recall(&mut self, producer: i64, read: &ProducerTable, later: &ProducerTable) {
        let Some(mut entry) = read.get(producer).filter(|entry| entry.last().is_some()).map(Cow::into_owned)
        else {
            return;
        };
        // A `.snapshot` does not store whether the epoch began at sequence number 0 (`is_whole`), so take that from
        // the table before the truncation.
        entry.is_whole |=
            later.get(producer).is_some_and(|later| later.is_whole && later.epoch == entry.epoch);
        match self.get(producer).map(Cow::into_owned) {
            Some(mut ours) if ours.epoch <= entry.epoch => {
                (ours.epoch, ours.batches) = (entry.epoch, entry.batches);
                (ours.is_whole, ours.is_forgotten) = (entry.is_whole, false);
                self.restore(producer, ours);
            }
            Some(_) => {}
            // The producer is missing from the table, so it has no open transaction at the new log end. Producers
            // with an open transaction are never dropped.
            None => self.restore(producer, ProducerEntry { txn_first_offset: None, ..entry }),
        }
    }

    /// Returns the table as it was before `offset`, which is the state that a checkpoint at that offset stores.
    /// Applying the later batches to the result restores this table.
    ///
    /// If [`ProducerTable::settle`] has already dropped the history for `offset`, the result lacks the producers that
    /// [`ProducerTable::lost_below`] returns.
    #[must_use]
    pub fn snapshot_below(&self, offset: Offset) -> ProducerTable {
        // Find each producer's first transaction marker at or above `offset`. The producer state from before that
        // marker is stored with it.
        let mut undone: FxHashMap<i64, &CompletedTxn> = FxHashMap::default();
        for ended in self.transactions.iter().flat_map(|transactions| transactions.ended_from(offset)) {
            undone.entry(ended.producer).or_insert(ended);
        }
        let displaced = self.displaced_from(offset);
        let entries = self.entries.below(offset, |producer, entry| {
            let displaced = displaced.get(&producer).map_or(&[][..], Vec::as_slice);
            entry.below(offset, undone.get(&producer).copied(), displaced)
        });
        let transactions =
            self.transactions.as_ref().map(|all| Box::new(all.below(offset, entries.open_transactions())));
        ProducerTable { entries, transactions, ..ProducerTable::default() }
    }

    /// Adds or replaces an entry that comes from a `.snapshot` or from another table.
    pub(super) fn restore(&mut self, producer: i64, entry: ProducerEntry) {
        self.entries.restore(producer, entry);
        self.limit_stored_size();
    }
}

fn is_sequence_unknown(entry: Option<&ProducerEntry>, epoch: i16) -> bool {
    entry.is_none_or(|entry| entry.is_forgotten && entry.epoch == epoch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::fixture::Batch;

    const PRODUCER: i64 = 9;

    fn batch(epoch: i16, sequence: i32, records: i32, base: i64) -> Batch {
        let producer_epoch = epoch;
        Batch { base, records, producer: PRODUCER, producer_epoch, sequence, ..Batch::default() }
    }

    /// Checks a batch, and applies it if it is to be appended.
    fn offer(table: &mut ProducerTable, batch: Batch) -> Result<SequenceVerdict, ProducerError> {
        let verdict = table.check(&batch.header())?;
        if verdict == SequenceVerdict::Append {
            table.apply(&batch.header());
        }
        Ok(verdict)
    }

    fn appended(batches: &[Batch]) -> ProducerTable {
        let mut table = ProducerTable::new();
        for &batch in batches {
            assert_eq!(offer(&mut table, batch), Ok(SequenceVerdict::Append));
        }
        table
    }

    fn duplicate(base: i64, last: i64) -> Result<SequenceVerdict, ProducerError> {
        let (base_offset, last_offset) = (Offset(base), Offset(last));
        Ok(SequenceVerdict::Duplicate { base_offset, last_offset, append_time: 1_000 })
    }

    fn out_of_order(epoch: i16, last: i32, got: i32) -> Result<SequenceVerdict, ProducerError> {
        Err(ProducerError::OutOfOrder { producer: PRODUCER, epoch, last, got })
    }

    fn old(epoch: i16, got: i32, end: i64) -> Result<SequenceVerdict, ProducerError> {
        Err(ProducerError::Old { producer: PRODUCER, epoch, got, end: Offset(end) })
    }

    #[test]
    fn batch_without_a_producer_id_is_accepted_and_not_tracked() {
        let mut table = ProducerTable::new();
        assert_eq!(offer(&mut table, Batch::default()), Ok(SequenceVerdict::Append));
        assert!(table.is_empty());
    }

    #[test]
    fn unknown_producer_may_start_at_any_sequence() {
        let mut table = appended(&[batch(3, 1_234, 2, 0)]);
        assert_eq!(offer(&mut table, batch(3, 1_236, 1, 2)), Ok(SequenceVerdict::Append));
    }

    #[test]
    fn later_batch_cannot_overtake_a_rejected_first_batch() {
        let refused = |sequences: &[i32]| {
            let mut table = ProducerTable::new();
            sequences.iter().for_each(|&sequence| table.refuse(&batch(1, sequence, 2, 0).header()));
            table
        };
        // In the second case, the sequence number wraps to 0 between the two batches.
        for (first, next) in [(0, 2), (i32::MAX - 1, 0)] {
            let mut table = refused(&[next, first]);
            assert_eq!(offer(&mut table, batch(1, next, 2, 0)), out_of_order(1, -1, next));
            assert_eq!(offer(&mut table, batch(1, first, 2, 0)), Ok(SequenceVerdict::Append));
            table.refuse(&batch(1, first, 2, 0).header());
            assert_eq!(
                offer(&mut table, batch(1, next, 2, 2)),
                Ok(SequenceVerdict::Append),
                "it is known by now"
            );
        }
        assert_eq!(
            offer(&mut refused(&[0]), batch(2, 0, 2, 0)),
            Ok(SequenceVerdict::Append),
            "the sequence restarts at zero"
        );
    }

    #[test]
    fn retry_of_an_overtaken_first_batch_is_not_reported_as_a_duplicate() {
        let mut table = appended(&[batch(1, 2, 2, 0)]);
        assert_eq!(offer(&mut table, batch(1, 0, 2, 2)), out_of_order(1, 3, 0));
    }

    #[test]
    fn sequence_gap_and_partial_overlap_are_out_of_order() {
        let mut table = appended(&[batch(0, 0, 10, 0)]);
        assert_eq!(offer(&mut table, batch(0, 11, 1, 10)), out_of_order(0, 9, 11));
        assert_eq!(offer(&mut table, batch(0, 0, 9, 10)), old(0, 0, 10), "all of it is there");
        assert_eq!(offer(&mut table, batch(0, 5, 10, 10)), out_of_order(0, 9, 5));
        assert_eq!(offer(&mut table, batch(0, 10, 1, 10)), Ok(SequenceVerdict::Append));
    }

    #[test]
    fn retry_of_any_of_the_last_five_batches_returns_the_original_offsets() {
        let mut table =
            appended(&(0..7).map(|i| batch(0, 3 * i, 3, 100 + 3 * i64::from(i))).collect::<Vec<_>>());
        for i in 2..7 {
            let first = 100 + 3 * i64::from(i);
            assert_eq!(offer(&mut table, batch(0, 3 * i, 3, 500)), duplicate(first, first + 2));
        }
        for i in 0..2 {
            assert_eq!(
                offer(&mut table, batch(0, 3 * i, 3, 500)),
                old(0, 3 * i, 106),
                "its place is forgotten"
            );
        }
    }

    /// A producer may send newer batches to a new leader before it retries a batch that the old leader never
    /// acknowledged.
    #[test]
    fn old_retry_is_a_duplicate_only_if_the_epoch_was_seen_from_sequence_zero() {
        let later = |from: i32| (from..from + 7).map(|i| batch(1, i, 1, i64::from(i))).collect::<Vec<_>>();
        let mut begun_later = appended(&later(3));
        assert_eq!(offer(&mut begun_later, batch(1, 3, 1, 50)), out_of_order(1, 9, 3));
        assert_eq!(offer(&mut begun_later, batch(1, 0, 1, 50)), out_of_order(1, 9, 0));
        let mut whole = appended(&later(0));
        assert_eq!(offer(&mut whole, batch(1, 1, 1, 50)), old(1, 1, 2));
        assert_eq!(offer(&mut whole, batch(1, 5, 3, 50)), out_of_order(1, 6, 5), "a part of it is new");
        let mut bytes = Vec::new();
        whole.encode(&mut bytes);
        let (mut restarted, _) = ProducerTable::decode(&bytes).expect("it was just written");
        assert_eq!(offer(&mut restarted, batch(1, 1, 1, 50)), old(1, 1, 2), "also after a start");
        assert_eq!(offer(&mut whole.snapshot_below(Offset(4)), batch(1, 0, 1, 50)), duplicate(0, 0));
        let mut cut = restarted.snapshot_below(Offset(4));
        assert_eq!(offer(&mut cut, batch(1, 0, 1, 50)), old(1, 0, 2));
        assert_eq!(offer(&mut cut, batch(1, 4, 1, 4)), Ok(SequenceVerdict::Append));
    }

    #[test]
    fn dropping_old_batch_history_limits_how_far_producer_state_can_roll_back() {
        let mut table = appended(&(0..300).map(|i| batch(0, i, 1, i64::from(i))).collect::<Vec<_>>());
        let first_known =
            |table: &ProducerTable| (1..300).find(|at| table.lost_below(Offset(*at)).is_empty());
        table.settle(Offset(300), Offset(0));
        assert_eq!(first_known(&table), Some(1), "a checkpoint may go back to what is written");
        table.settle(Offset(0), Offset(300));
        assert_eq!(first_known(&table), Some(168), "followers that stand still cost no more than 128");
        table.settle(Offset(250), Offset(300));
        assert_eq!(first_known(&table), Some(246));
        assert!(table.snapshot_below(Offset(245)).is_empty());
    }

    #[test]
    fn truncating_all_in_flight_batches_keeps_the_producer_state() {
        let numbered = |numbers: std::ops::Range<i32>| numbers.map(|i| batch(0, i, 1, i64::from(i)));
        let mut cut = appended(&numbered(0..12).collect::<Vec<_>>()).snapshot_below(Offset(7));
        assert_eq!(offer(&mut cut, batch(0, 12, 1, 7)), out_of_order(0, 6, 12), "it would leave a gap");
        numbered(7..20).for_each(|next| assert_eq!(offer(&mut cut, next), Ok(SequenceVerdict::Append)));
        assert_eq!(offer(&mut cut, batch(0, 8, 1, 20)), old(0, 8, 15));
    }

    #[test]
    fn sequence_numbers_wrap_to_zero() {
        let mut table =
            appended(&[batch(0, i32::MAX - 4, 3, 0), batch(0, i32::MAX - 1, 5, 3), batch(0, 3, 1, 8)]);
        assert_eq!(offer(&mut table, batch(0, i32::MAX - 1, 5, 90)), duplicate(3, 7));
        let mut edge = appended(&[batch(0, i32::MAX, 1, 0), batch(0, 0, 1, 1)]);
        assert_eq!(offer(&mut edge, batch(0, i32::MAX, 1, 90)), duplicate(0, 0));
        assert_eq!(offer(&mut edge, batch(0, 2, 1, 90)), out_of_order(0, 0, 2));
    }

    #[test]
    fn first_batch_after_a_sequence_wrap_is_not_a_duplicate() {
        let end = i64::from(i32::MAX);
        let mut table = appended(&[batch(0, 0, i32::MAX, 0), batch(0, i32::MAX, 1, end)]);
        assert_eq!(offer(&mut table, batch(0, 1, 1, end + 1)), out_of_order(0, i32::MAX, 1));
        assert_eq!(offer(&mut table, batch(0, 0, 1, end + 1)), Ok(SequenceVerdict::Append));
    }

    #[test]
    fn retry_older_than_five_batches_is_out_of_order_unless_the_epoch_began_at_sequence_zero() {
        for first in [0, 100, i32::MAX - 2] {
            let sequence = |index| first.wrapping_add(index) & i32::MAX;
            let batches: Vec<_> = (0..6).map(|index| batch(0, sequence(index), 1, index.into())).collect();
            let mut table = appended(&batches);
            assert_eq!(offer(&mut table, batches[1]), duplicate(1, 1));
            let expected = if first == 0 { old(0, 0, 1) } else { out_of_order(0, sequence(5), first) };
            assert_eq!(offer(&mut table, batches[0]), expected);
        }
    }

    #[test]
    fn new_epoch_starts_at_sequence_zero_and_fences_the_old_epoch() {
        let mut table = appended(&[batch(2, 0, 5, 0)]);
        assert_eq!(offer(&mut table, batch(3, 5, 1, 5)), out_of_order(3, -1, 5));
        assert_eq!(offer(&mut table, batch(3, 0, 5, 5)), Ok(SequenceVerdict::Append));
        let fenced = ProducerError::InvalidEpoch { producer: PRODUCER, current: 3, got: 2 };
        assert_eq!(offer(&mut table, batch(2, 0, 5, 10)), Err(fenced), "not even as a duplicate");
        assert_eq!(offer(&mut table, batch(2, 5, 1, 10)), Err(fenced));
        assert_eq!(offer(&mut table, batch(3, 0, 5, 10)), duplicate(5, 9));
        assert_eq!(offer(&mut table, batch(3, 5, 1, 10)), Ok(SequenceVerdict::Append));
    }

    #[test]
    fn replaying_applied_batches_changes_nothing() {
        let batches: Vec<_> = (0..9).map(|i| batch(i / 5, i32::from(i % 5), 1, i64::from(i))).collect();
        let table = appended(&batches);
        let mut replayed = table.clone();
        batches.iter().for_each(|b| replayed.apply(&b.header()));
        assert_eq!(replayed, table);
    }

    #[test]
    fn snapshot_plus_later_batches_restores_the_table() {
        // The producer epoch is bumped at offset 4.
        let batches: Vec<_> = (0..8).map(|i| batch(i / 4, i32::from(i % 4), 1, i64::from(i))).collect();
        let table = appended(&batches);
        for offset in 0..=8 {
            let mut snapshot = table.snapshot_below(Offset(offset));
            assert_eq!(snapshot.get(PRODUCER), appended(&batches[..offset as usize]).get(PRODUCER));
            batches[offset as usize..].iter().for_each(|b| snapshot.apply(&b.header()));
            assert_eq!(snapshot.check(&batch(1, 4, 1, 8).header()), Ok(SequenceVerdict::Append));
            assert_eq!(snapshot.check(&batches[7].header()), duplicate(7, 7));
            assert_eq!(snapshot.get(PRODUCER).map(|entry| entry.last_sequence()), Some(3));
        }
    }

    #[test]
    fn idle_producers_expire_by_record_timestamp() {
        let mut table = appended(&[batch(0, 0, 1, 0)]);
        assert_eq!(table.expire(WallMs(1_000 + 499), 500), 0);
        assert_eq!(table.expire(WallMs(0), 500), 0);
        assert_eq!(table.expire(WallMs(1_000 + 500), 500), 1);
        assert_eq!(offer(&mut table, batch(0, 77, 1, 1)), Ok(SequenceVerdict::Append));
    }

    #[test]
    fn truncation_interrupts_every_producer_that_loses_a_batch() {
        let header = |producer, sequence| Batch { producer, ..batch(0, sequence, 1, producer) }.header();
        let (mut old, mut table) = (ProducerTable::new(), ProducerTable::new());
        (0..1_000).for_each(|producer| old.apply(&header(producer, 0)));

        table.succeed(&old, Offset(0), false);

        for producer in 0..1_000 {
            assert!(table.check(&header(producer, 1)).is_err(), "producer {producer} skips a batch");
            table.refuse(&header(producer, 1));
            assert!(table.refused.take_interruption(producer), "the error is retriable");
            assert_eq!(table.check(&header(producer, 0)), Ok(SequenceVerdict::Append));
        }
    }
}
