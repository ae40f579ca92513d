//! Tests of transaction tracking, and of rolling the producer state back to an earlier offset.

use std::collections::BTreeMap;

use base::record::{BatchHeader, EndMarker, HEADER_BYTES};
use base::{LeaderEpoch, Offset, WallMs};
use proptest::prelude::*;

use super::{ProducerEntry, ProducerError, ProducerTable, SequenceVerdict};
use crate::log::fixture::Batch;
use crate::log::index::AbortedTxn;

const ABORT: bool = false;
const COMMIT: bool = true;

/// A log entry: a batch header, with the marker if it is a control batch.
type Entry = (BatchHeader, Option<EndMarker>);

fn data(producer: i64, producer_epoch: i16, sequence: i32, base: i64) -> Entry {
    let transactional = true;
    let batch = Batch { base, producer, producer_epoch, sequence, transactional, ..Batch::default() };
    (batch.header(), None)
}

fn marker(producer: i64, epoch: i16, committed: bool, base: i64) -> Entry {
    let end = EndMarker { committed, coordinator_epoch: 4 };
    let batch = end.batch(producer, epoch, WallMs(2_000 + base));
    let mut header = *BatchHeader::peek(&batch).expect("a batch");
    header.stamp(Offset(base), LeaderEpoch(0));
    assert_eq!(EndMarker::read(&header, &batch[HEADER_BYTES..]), Some(end));
    (header, Some(end))
}

fn of(log: &[Entry]) -> ProducerTable {
    let mut table = ProducerTable::new();
    log.iter().for_each(|(header, end)| table.apply_with(header, *end));
    table
}

fn aborted(producer: i64, first: i64, last: i64, last_stable: i64) -> AbortedTxn {
    AbortedTxn { producer, first: Offset(first), last: Offset(last), last_stable: Offset(last_stable) }
}

#[test]
fn first_unstable_offset_advances_with_the_high_watermark() {
    let log = [
        data(1, 0, 0, 10),
        data(2, 0, 0, 11),
        data(1, 0, 1, 12),
        marker(1, 0, ABORT, 13),
        data(3, 0, 0, 14),
        marker(3, 0, COMMIT, 15),
    ];
    let mut table = of(&log);
    let mut undecided = |high_watermark| table.settle(Offset(high_watermark), Offset(0)).map(|first| first.0);
    assert_eq!(undecided(13), Some(10), "its marker is not shown");
    assert_eq!(undecided(14), Some(11));
    assert_eq!(undecided(16), Some(11), "the second one is open");
    assert_eq!(table.aborted_from(Offset(0)).collect::<Vec<_>>(), [aborted(1, 10, 13, 11)]);
    table.apply_with(&marker(2, 0, ABORT, 16).0, marker(2, 0, ABORT, 16).1);
    assert_eq!(table.settle(Offset(17), Offset(0)), None);
    table.unsettle();
    assert_eq!(table.settle(Offset(14), Offset(0)), Some(Offset(11)), "nobody knows how far others are");
}

#[test]
fn a_rebuilt_table_keeps_only_the_open_transactions_that_the_log_ends() {
    let mut rebuilt = of(&[data(1, 0, 0, 0), data(2, 0, 0, 1), data(3, 0, 0, 2)]);
    let later = of(&[data(2, 0, 0, 1), data(3, 0, 0, 2), marker(2, 0, COMMIT, 3)]);
    rebuilt.reconcile_transactions(&later, Offset(3));
    assert_eq!((rebuilt.open_len(), rebuilt.settle(Offset(3), Offset(3))), (2, Some(Offset(1))));
}

#[test]
fn a_table_of_idle_producers_with_markers_can_be_decoded() {
    let (later, mut rebuilt) = (of(&[data(1, 0, 0, 0), marker(1, 1, COMMIT, 1)]), ProducerTable::new());
    rebuilt.keep_idle(&later, Offset(2));
    rebuilt.reconcile_transactions(&later, Offset(2));
    let mut bytes = Vec::new();
    rebuilt.encode(&mut bytes);
    let (decoded, _) = ProducerTable::decode(&bytes).expect("the table is consistent");
    assert_eq!(decoded.get(1).map(|entry| entry.epoch), Some(1));
}

#[test]
fn markers_are_fenced_by_producer_and_coordinator_epoch_as_in_kafka() {
    let table = of(&[data(1, 3, 0, 0), marker(1, 3, COMMIT, 1), data(1, 3, 1, 2)]);
    let check = |epoch, coordinator_epoch, version| {
        let end = EndMarker { committed: true, coordinator_epoch };
        let (header, _) = marker(1, epoch, COMMIT, 9);
        table.check_marker(&header, end, version)
    };
    let invalid = |got| Err(ProducerError::InvalidEpoch { producer: 1, current: 3, got });
    assert_eq!(check(3, 4, 0), Ok(()));
    assert_eq!(check(2, 4, 0), invalid(2));
    assert_eq!(check(3, 4, 2), invalid(3), "the next transaction is open already");
    assert_eq!(check(4, 4, 2), Ok(()));
    assert_eq!(check(4, 3, 2), Err(ProducerError::CoordinatorFenced { producer: 1, current: 4, got: 3 }));
    let ended = of(&[data(1, 3, 0, 0), marker(1, 4, COMMIT, 1)]);
    let (header, end) = marker(1, 4, COMMIT, 2);
    assert_eq!(ended.check_marker(&header, end.expect("a marker"), 2), Ok(()), "it is sent once more");
}

#[test]
fn marker_with_an_epoch_bump_fences_late_batches() {
    let table = of(&[data(1, 0, 0, 0), marker(1, 1, ABORT, 1)]);
    let late = table.check(&data(1, 0, 1, 0).0);
    assert_eq!(late, Err(ProducerError::InvalidEpoch { producer: 1, current: 1, got: 0 }));
    assert_eq!(table.check(&data(1, 1, 0, 0).0), Ok(SequenceVerdict::Append));
    assert!(matches!(table.check(&data(1, 1, 1, 0).0), Err(ProducerError::OutOfOrder { last: -1, .. })));
    // In the older transaction protocol, the epoch is not bumped and sequence numbers continue.
    let table = of(&[data(1, 0, 0, 0), marker(1, 0, ABORT, 1)]);
    assert_eq!(table.check(&data(1, 0, 1, 0).0), Ok(SequenceVerdict::Append));
    let has_ended_since = |last, coordinator| table.has_ended_since(1, last, coordinator);
    assert!(has_ended_since(None, i32::MAX) && !has_ended_since(Some(Offset(1)), i32::MAX));
}

#[test]
fn non_transactional_batch_is_rejected_during_a_transaction() {
    let table = of(&[data(1, 0, 0, 0)]);
    let alone = Batch { producer: 1, producer_epoch: 0, sequence: 1, ..Batch::default() };
    assert_eq!(table.check(&alone.header()), Err(ProducerError::NotInTransaction { producer: 1 }));
    assert_eq!(table.check(&data(1, 0, 1, 0).0), Ok(SequenceVerdict::Append));
    // The group coordinator writes transactional offset commits without sequence numbers.
    assert_eq!(table.check(&data(1, 0, -1, 0).0), Ok(SequenceVerdict::Append));
}

#[test]
fn producer_with_an_open_transaction_never_expires() {
    let mut table = of(&[data(1, 0, 0, 0), data(2, 0, 0, 1), marker(2, 0, COMMIT, 2)]);
    assert_eq!(table.expire(WallMs(i64::MAX), 1), 1);
    assert!(table.get(1).is_some() && table.get(2).is_none());
}

/// A producer's epoch, last sequence, coordinator epoch, open transaction's first offset, and last marker offset.
type Told = (i16, i32, i32, Option<Offset>, Option<Offset>);

/// Returns the state of each producer that a checkpoint must preserve.
fn told(table: &ProducerTable) -> BTreeMap<i64, Told> {
    let of = |entry: &ProducerEntry| {
        let (epoch, sequence) = (entry.epoch, entry.last_sequence());
        (epoch, sequence, entry.coordinator_epoch, entry.txn_first_offset, entry.last_marker())
    };
    table.sorted().map(|(producer, entry)| (producer, of(&entry))).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(300) })]

    /// Rolling back to any offset must give the state of a log that ends there, and replaying the rest must restore
    /// the table. Evictions must make no difference.
    #[test]
    fn snapshot_below_matches_replaying_the_log_prefix(steps in prop::collection::vec((0..3i64, 0..6u8), 1..40), evictions: u64) {
        let mut log: Vec<Entry> = Vec::new();
        let mut next: BTreeMap<i64, (i16, i32)> = BTreeMap::new();
        for (base, (producer, what)) in (0..).zip(steps) {
            let (epoch, sequence) = next.entry(producer).or_default();
            log.push(match what {
                0..3 => {
                    *sequence += 1;
                    data(producer, *epoch, *sequence - 1, base)
                }
                3 => marker(producer, *epoch, COMMIT, base),
                _ => {
                    (*epoch, *sequence) = (*epoch + 1, 0);
                    marker(producer, *epoch, what == 4, base)
                }
            });
        }
        let mut table = ProducerTable::new();
        for (index, (header, end)) in log.iter().enumerate() {
            table.apply_with(header, *end);
            if evictions & (1 << index) != 0 {
                table.evict();
            }
        }
        prop_assert_eq!(&table, &of(&log));
        for at in 0..=log.len() {
            let (before, after) = log.split_at(at);
            let mut was = table.snapshot_below(Offset(at as i64));
            prop_assert_eq!(&was, &of(&log).snapshot_below(Offset(at as i64)));
            prop_assert_eq!(told(&was), told(&of(before)), "at {}", at);
            let undecided = |table: &ProducerTable| table.clone().settle(Offset(at as i64), Offset(0));
            prop_assert_eq!(undecided(&was), undecided(&of(before)));
            let mut bytes = Vec::new();
            was.encode(&mut bytes);
            let (read, used) = ProducerTable::decode(&bytes).expect("it was just written");
            prop_assert_eq!(used, bytes.len());
            prop_assert_eq!(told(&read), told(&was));
            prop_assert_eq!(undecided(&read), undecided(&was));
            after.iter().for_each(|(header, end)| was.apply_with(header, *end));
            prop_assert_eq!(told(&was), told(&table));
            let aborted = |table: &ProducerTable| table.aborted_from(Offset(0)).collect::<Vec<_>>();
            prop_assert_eq!(aborted(&was), aborted(&table));
        }
    }
}
