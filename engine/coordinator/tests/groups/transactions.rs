//! Tests for transactional offset commits.

use std::time::Duration;

use base::{ProducerEpoch, ProducerId, Verification};
use coordinator::budget::StateBudget;
use coordinator::group::{
    CommitOffset, Coordinator, Effect, GroupError, GroupRequest, GroupResponse, MemberRef,
    OffsetCommitRequest, Token, TransactionEnd, TxnContext,
};

use crate::harness::{GROUP, Record, at, settings};

/// An entry in the `__consumer_offsets` partition.
#[derive(Clone)]
enum Entry {
    Records(Option<ProducerId>, Vec<Record>),
    End(ProducerId, bool),
}

/// A test coordinator whose appends are durable immediately.
struct TxnOffsetHarness {
    coordinator: Coordinator,
    log: Vec<Entry>,
    answers: Vec<GroupResponse>,
}

const NOW: Duration = Duration::from_secs(1);

impl TxnOffsetHarness {
    fn of(log: Vec<Entry>) -> TxnOffsetHarness {
        let mut coordinator = Coordinator::new(settings());
        for entry in &log {
            match entry {
                Entry::End(producer, committed) => coordinator.replay_end(*producer, *committed),
                Entry::Records(producer, records) => records.iter().for_each(|(key, value)| {
                    let value = value.as_deref();
                    let replayed = match producer {
                        None => coordinator.replay(key, value),
                        Some(producer) => coordinator.replay_in_transaction(*producer, key, value),
                    };
                    replayed.expect("our own record");
                }),
            }
        }
        coordinator.loaded(at(NOW));
        TxnOffsetHarness { coordinator, log, answers: Vec::new() }
    }

    fn ask(&mut self, ask: GroupRequest) -> GroupResponse {
        let mut out = Vec::new();
        self.coordinator.ask(at(NOW), Token(0), ask, &mut out);
        while !out.is_empty() {
            let mut next = Vec::new();
            for effect in out {
                let id = match effect {
                    Effect::Answer(_, answer) => {
                        self.answers.push(answer);
                        continue;
                    }
                    Effect::Append(id, records) => {
                        self.log.push(Entry::Records(None, records));
                        id
                    }
                    Effect::AppendInTransaction(id, transaction, records) => {
                        self.log.push(Entry::Records(Some(transaction.producer), records));
                        id
                    }
                    Effect::AppendEnd(id, end) => {
                        self.log.push(Entry::End(end.producer, end.committed));
                        id
                    }
                };
                self.coordinator.appended(at(NOW), id, Ok(()), &mut next);
            }
            out = next;
        }
        self.coordinator.check();
        self.answers.pop().expect("an answer")
    }

    fn commit(&mut self, producer: Option<i64>, offset: i64) {
        let who = MemberRef { group: GROUP.to_owned(), generation: -1, ..MemberRef::default() };
        let offsets = vec![CommitOffset {
            topic: "orders".to_owned(),
            partition: 0,
            offset,
            leader_epoch: -1,
            metadata: String::new(),
        }];
        let transaction = producer.map(|id| TxnContext {
            producer: ProducerId(id),
            epoch: ProducerEpoch(0),
            verification: Verification::ByEpoch,
        });
        let ask = OffsetCommitRequest { who, knows_epochs: true, retention_ms: None, transaction, offsets };
        assert_eq!(self.ask(GroupRequest::Commit(ask)), GroupResponse::Commit(vec![Ok(())]));
    }

    fn end(&mut self, producer: i64, committed: bool) {
        let (producer, epoch) = (ProducerId(producer), ProducerEpoch(0));
        let end = TransactionEnd { producer, epoch, coordinator_epoch: 0, committed, version: 0 };
        assert_eq!(self.ask(GroupRequest::EndTransaction(end)), GroupResponse::EndTransaction(Ok(())));
    }

    /// Returns the committed offset and whether a transaction is pending on it. Asserts that a restarted coordinator
    /// agrees.
    fn offset(&self) -> (Option<i64>, bool) {
        let place = ("orders".to_owned(), 0);
        let told = |coordinator: &Coordinator| {
            let fetched = coordinator.fetch(GROUP, Some(std::slice::from_ref(&place))).remove(0);
            (fetched.committed.map(|c| c.offset), fetched.is_unstable)
        };
        let now = told(&self.coordinator);
        assert_eq!(
            told(&TxnOffsetHarness::of(self.log.clone()).coordinator),
            now,
            "the next start knows the same"
        );
        now
    }
}

#[test]
fn transactional_offset_is_visible_only_after_the_transaction_commits() {
    let mut desk = TxnOffsetHarness::of(Vec::new());
    desk.commit(Some(7), 5);
    assert_eq!(desk.offset(), (None, true));
    desk.end(7, true);
    assert_eq!(desk.offset(), (Some(5), false));
    desk.commit(Some(7), 9);
    desk.end(8, true);
    assert_eq!(desk.offset(), (Some(5), true), "another producer's end is none of its business");
    desk.end(7, false);
    assert_eq!(desk.offset(), (Some(5), false));
}

#[test]
fn later_plain_commit_wins_over_an_earlier_transactional_commit() {
    let mut desk = TxnOffsetHarness::of(Vec::new());
    desk.commit(Some(7), 5);
    desk.commit(None, 6);
    assert_eq!(desk.offset(), (Some(6), true));
    desk.end(7, true);
    assert_eq!(desk.offset(), (Some(6), false));
}

#[test]
fn group_deletion_removes_pending_transactional_offsets() {
    let mut desk = TxnOffsetHarness::of(Vec::new());
    desk.commit(None, 1);
    desk.commit(Some(7), 5);
    assert_eq!(desk.ask(GroupRequest::Delete { group: GROUP.to_owned() }), GroupResponse::Delete(Ok(())));
    desk.end(7, true);
    assert_eq!(desk.offset(), (None, false));
    assert_eq!(
        desk.ask(GroupRequest::Delete { group: GROUP.to_owned() }),
        GroupResponse::Delete(Err(GroupError::GroupIdNotFound))
    );
}

#[test]
fn long_group_id_is_not_copied_for_unlimited_offsets() {
    let (mut harness, group) = (TxnOffsetHarness::of(Vec::new()), "g".repeat(16 << 10));
    let offset = CommitOffset {
        topic: "orders".to_owned(),
        partition: 0,
        offset: 1,
        leader_epoch: -1,
        metadata: String::new(),
    };
    for (count, expected) in [(1024, Ok(())), (1025, Err(GroupError::InvalidCommitOffsetSize))] {
        let who = MemberRef { group: group.clone(), generation: -1, ..MemberRef::default() };
        let offsets = vec![offset.clone(); count];
        let request =
            OffsetCommitRequest { who, knows_epochs: true, retention_ms: None, transaction: None, offsets };
        assert_eq!(harness.ask(GroupRequest::Commit(request)), GroupResponse::Commit(vec![expected; count]));
    }

    harness.log.clear();
    harness.ask(GroupRequest::DeleteOffsets { group, partitions: vec![(offset.topic, 0); 1000] });
    assert!(matches!(&harness.log[..], [Entry::Records(None, tombstones)] if tombstones.len() == 1));
}

/// Commits one offset in a transaction, and returns whether it was accepted.
fn try_commit(
    harness: &mut TxnOffsetHarness,
    group: &str,
    producer: i64,
    partition: i32,
    metadata_bytes: usize,
) -> bool {
    let who = MemberRef { group: group.to_owned(), generation: -1, ..MemberRef::default() };
    let (topic, metadata) = ("orders".to_owned(), "m".repeat(metadata_bytes));
    let offsets = vec![CommitOffset { topic, partition, offset: 1, leader_epoch: -1, metadata }];
    let (producer, epoch) = (ProducerId(producer), ProducerEpoch(0));
    let transaction = Some(TxnContext { producer, epoch, verification: Verification::ByEpoch });

    let request = OffsetCommitRequest { who, knows_epochs: true, retention_ms: None, transaction, offsets };
    harness.ask(GroupRequest::Commit(request)) == GroupResponse::Commit(vec![Ok(())])
}

#[test]
fn pending_metadata_counts_against_the_budget() {
    let (mut harness, budget) = (TxnOffsetHarness::of(Vec::new()), StateBudget::new(64 << 10));
    harness.coordinator = harness.coordinator.with_budget(budget.clone());
    assert!(try_commit(&mut harness, GROUP, 0, 0, 4000));
    harness.end(0, true);
    let before = budget.used();

    assert!((1..20).any(|producer| !try_commit(&mut harness, GROUP, producer, 0, 4000)));
    assert!((20..100).all(|producer| try_commit(&mut harness, GROUP, producer, 0, 16)));

    (1..100).for_each(|producer| harness.end(producer, false));
    assert_eq!(budget.used(), before);
}

#[test]
fn long_group_id_limits_new_partitions_but_not_known_ones() {
    let (mut harness, group) = (TxnOffsetHarness::of(Vec::new()), "g".repeat(32_000));
    let accepted = (0..3000).position(|partition| !try_commit(&mut harness, &group, 1, partition, 0));
    assert_eq!(accepted, Some(2098));
    assert!(try_commit(&mut harness, &group, 1, 0, 0), "a pending partition is not new");

    harness.end(1, true);
    assert!(try_commit(&mut harness, &group, 1, 0, 0));
    assert!(!try_commit(&mut harness, &group, 1, 2098, 0));
}
