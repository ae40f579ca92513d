//! The model of the topic `keyed`: every record sent, the outcome of its transaction, and the records that a replica
//! must therefore serve.
//!
//! Each key belongs to one producer, so the order of sending decides which record is the key's latest. The first
//! record of a transaction has a unique key. That record survives compaction, and so reveals the outcome of a commit
//! whose response was lost.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use base::record::BatchBuilder;
use sim_machine::random::Random;

use super::fetch::{ConsumedRecord, IsolationLevel};
use super::read_back::ReplicaLog;
use crate::run::event_counts::EventCounts;
use crate::run::topic::CheckResult;

/// The number of keys that each producer repeatedly overwrites in a partition.
const REUSED_KEYS: usize = 6;

/// One in this many records with a reused key is a tombstone.
const TOMBSTONE_EVERY: usize = 3;

/// A producer and its transaction's number. A non-transactional batch is modelled as a transaction of its own.
pub(super) type Txn = (usize, u64);

/// The outcome of a transaction, as its producer knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum TxnOutcome {
    /// The producer has not sent EndTxn yet.
    #[default]
    Open,
    Committed,
    Aborted,
    /// The producer got no response to its commit. The transaction must take effect in all partitions or in none.
    Unsure,
}

#[derive(Debug)]
struct SentRecord {
    txn: Txn,
    partition: i32,
    key: String,
    is_tombstone: bool,
    /// The offset at which the record was first read.
    offset: Option<i64>,
    /// Whether the tailing consumer has received the record.
    was_tailed: bool,
}

#[derive(Debug, Default)]
struct TxnState {
    fate: TxnOutcome,
    has_records: bool,
    was_read_committed: bool,
    commits_offset: bool,
}

impl TxnState {
    fn is_committed(&self) -> bool {
        self.fate == TxnOutcome::Committed || self.was_read_committed
    }
}

/// All records and transactions of the keyed topic.
#[derive(Default)]
pub(super) struct History {
    pub(super) is_compacted: bool,
    /// Indexed by record ID.
    records: RefCell<Vec<SentRecord>>,
    transactions: RefCell<BTreeMap<Txn, TxnState>>,
}

fn value_of(id: usize) -> Vec<u8> {
    (id as u64).to_be_bytes().repeat(1 + id % 16)
}

impl History {
    pub(super) fn new(is_compacted: bool) -> History {
        History { is_compacted, ..History::default() }
    }

    /// Adds a few records to a batch that is about to be sent.
    pub(super) fn fill(
        &self,
        builder: &mut BatchBuilder,
        (txn, partition): (Txn, i32),
        timestamp: i64,
        random: &mut Random,
    ) {
        let (mut records, mut transactions) = (self.records.borrow_mut(), self.transactions.borrow_mut());
        for _ in 0..random.within(1..4) {
            let id = records.len();
            let reuses_key = std::mem::replace(&mut transactions.entry(txn).or_default().has_records, true);
            let key = match reuses_key {
                true => format!("reused-{}-{}", txn.0, random.index(REUSED_KEYS)),
                false => format!("unique-{id}"),
            };
            let is_tombstone = reuses_key && random.index(TOMBSTONE_EVERY) == 0;
            let (value, header) = ((!is_tombstone).then(|| value_of(id)), (id as u64).to_be_bytes());
            builder.push(timestamp, Some(key.as_bytes()), value.as_deref(), &[(b"id", Some(&header))]);
            records.push(SentRecord { txn, partition, key, is_tombstone, offset: None, was_tailed: false });
        }
    }

    /// Records that the transaction is about to commit a consumer offset, whose value is the transaction's number.
    pub(super) fn commit_offset(&self, txn: Txn) {
        self.transactions.borrow_mut().entry(txn).or_default().commits_offset = true;
    }

    pub(super) fn end(&self, txn: Txn, fate: TxnOutcome) {
        self.transactions.borrow_mut().entry(txn).or_default().fate = fate;
    }

    /// Checks a record that was read, and returns its ID.
    pub(super) fn observe(
        &self,
        partition: i32,
        record: &ConsumedRecord,
        isolation: IsolationLevel,
    ) -> Result<usize, String> {
        let (mut records, mut transactions) = (self.records.borrow_mut(), self.transactions.borrow_mut());
        let id = record.id.filter(|id| *id < records.len());
        let id = id.ok_or_else(|| format!("{record:?} was never sent"))?;
        let sent = &mut records[id];
        if sent.partition != partition
            || record.key.as_deref() != Some(sent.key.as_bytes())
            || record.value != (!sent.is_tombstone).then(|| value_of(id))
        {
            return Err(format!("a record was altered: {sent:?} is read as {record:?}"));
        }
        if *sent.offset.get_or_insert(record.offset) != record.offset {
            return Err(format!("a record was duplicated or moved to offset {}: {sent:?}", record.offset));
        }
        let txn = transactions.entry(sent.txn).or_default();
        if isolation == IsolationLevel::ReadCommitted {
            if matches!(txn.fate, TxnOutcome::Open | TxnOutcome::Aborted) {
                return Err(format!("an {:?} record is read as committed: {sent:?}", txn.fate));
            }
            txn.was_read_committed = true;
        }
        Ok(id)
    }

    /// Checks a record that the tailing consumer received.
    pub(super) fn tail(&self, partition: i32, record: &ConsumedRecord) -> CheckResult {
        let id = self.observe(partition, record, IsolationLevel::ReadCommitted)?;
        self.records.borrow_mut()[id].was_tailed = true;
        Ok(())
    }

    /// Returns whether the record belongs to a transaction that its producer has not tried to end.
    pub(super) fn is_open(&self, id: usize) -> bool {
        self.transactions.borrow()[&self.records.borrow()[id].txn].fate == TxnOutcome::Open
    }

    /// The lowest offset at which a record of the transaction was read.
    pub(super) fn first_offset(&self, txn: Txn) -> Option<i64> {
        self.records.borrow().iter().filter(|sent| sent.txn == txn).find_map(|sent| sent.offset)
    }

    /// Returns whether compaction may remove the record from a replica. It must keep only the latest committed record
    /// of each key, and only if that record is not a tombstone.
    pub(super) fn is_compactable(&self, id: usize) -> bool {
        let (records, transactions) = (self.records.borrow(), self.transactions.borrow());
        let is_committed = |sent: &SentRecord| transactions[&sent.txn].is_committed();
        let sent = &records[id];
        let is_superseded = records[id + 1..]
            .iter()
            .any(|later| later.partition == sent.partition && later.key == sent.key && is_committed(later));
        self.is_compacted && (is_superseded || sent.is_tombstone || !is_committed(sent))
    }

    /// Checks that a replica serves, in order, every committed record that compaction and DeleteRecords must keep.
    /// Also checks that the tailing consumer skipped none of those records below `tailed_to`. The records of all
    /// replicas must have been passed to `observe` first.
    pub(super) fn check_log(
        &self,
        partition: i32,
        log: &ReplicaLog,
        tailed_to: i64,
        story: &mut EventCounts,
    ) -> CheckResult {
        let (records, transactions) = (self.records.borrow(), self.transactions.borrow());
        let is_committed = |id: &usize| transactions[&records[*id].txn].is_committed();
        let (mut served, mut served_by_key, mut by_producer) =
            (BTreeSet::new(), BTreeMap::new(), BTreeMap::new());
        for id in log.range.records.iter().filter_map(|record| record.id).filter(is_committed) {
            let sent = &records[id];
            if by_producer.insert(sent.txn.0, id) >= Some(id) {
                return Err(format!("a record is out of order: {sent:?}"));
            }
            served.insert(id);
            served_by_key.insert(&sent.key, sent);
        }
        let mut later_keys = BTreeSet::new();
        for id in
            (0..records.len()).rev().filter(|id| records[*id].partition == partition).filter(is_committed)
        {
            let sent = &records[id];
            let is_latest = later_keys.insert(&sent.key);
            let is_required = !self.is_compacted || is_latest && !sent.is_tombstone;
            if is_required && !sent.was_tailed && sent.offset.is_some_and(|offset| offset < tailed_to) {
                return Err(format!("the tailing consumer skipped a committed record: {sent:?}"));
            }
            if served.contains(&id) || sent.offset.is_some_and(|offset| offset < log.log_start) {
                continue;
            }
            if is_required {
                return Err(format!("a committed record is missing: {sent:?}"));
            }
            if let Some(older) = served_by_key.get(&sent.key).filter(|older| is_latest && !older.is_tombstone)
            {
                return Err(format!("a deleted key is served: {older:?} outlived {sent:?}"));
            }
            story.compacted += 1;
            story.keys_ended += u64::from(is_latest);
        }
        Ok(())
    }

    /// Checks that the consumer offset committed by each producer comes from that producer's last committed
    /// transaction.
    pub(super) fn check_offsets(&self, offsets: &[i64]) -> CheckResult {
        let mut expected = vec![-1; offsets.len()];
        for (txn, state) in &*self.transactions.borrow() {
            if state.commits_offset && state.is_committed() {
                expected[txn.0] = txn.1 as i64;
            }
        }
        if expected != offsets {
            return Err(format!(
                "transactions committed offsets {expected:?}, but the group has {offsets:?}"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_superseded_records_tombstones_and_aborted_records_are_compactable() {
        // The partition, key, whether the record is a tombstone, its outcome, and whether it is compactable.
        let cases = [
            (0, "a", false, TxnOutcome::Committed, true),
            (0, "a", false, TxnOutcome::Committed, false),
            (0, "a", false, TxnOutcome::Aborted, true),
            (1, "a", false, TxnOutcome::Committed, false),
            (0, "b", true, TxnOutcome::Committed, true),
        ];
        for is_compacted in [false, true] {
            let history = History::new(is_compacted);
            for (id, (partition, key, is_tombstone, outcome, _)) in cases.into_iter().enumerate() {
                let (txn, key) = ((0, id as u64), key.to_owned());
                let sent = SentRecord { txn, partition, key, is_tombstone, offset: None, was_tailed: false };
                history.records.borrow_mut().push(sent);
                history.end(txn, outcome);
            }
            for (id, (.., is_compactable)) in cases.into_iter().enumerate() {
                assert_eq!(history.is_compactable(id), is_compacted && is_compactable, "record {id}");
            }
        }
    }
}
