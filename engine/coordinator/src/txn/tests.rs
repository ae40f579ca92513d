use std::collections::BTreeMap;
use std::time::Duration;

use base::{AppendId, Instant, Now, Token, WallMs};
use metadata::config::TransactionSettings;

use super::request::Record;
use super::*;

const ID: &str = "payments";
const TIMEOUT_MS: i32 = 60_000;

/// A coordinator with a simulated log and clock, and the effects that it has emitted.
struct Harness {
    coordinator: TxnCoordinator,
    log: Vec<Record>,
    now_ms: i64,
    last_token: u64,
    responses: BTreeMap<u64, TxnResponse>,
    appends: Vec<(AppendId, Vec<Record>)>,
    pending_markers: Vec<TxnMarkers>,
    new_producer_id: i64,
    /// If set, appends stay pending until `complete_append` is called.
    hold_appends: bool,
}

impl Harness {
    fn new() -> Harness {
        Harness::from_log(Vec::new(), 1_000_000, 100)
    }

    /// Loads a coordinator from an existing log.
    fn from_log(log: Vec<Record>, now_ms: i64, new_producer_id: i64) -> Harness {
        let mut coordinator = TxnCoordinator::new(TransactionSettings::default(), 2);
        for (key, value) in &log {
            assert_eq!(coordinator.replay(key, value.as_deref()), Ok(TxnReplayOutcome::Applied));
        }
        let mut harness = Harness {
            coordinator,
            log,
            now_ms,
            last_token: 0,
            responses: BTreeMap::new(),
            appends: Vec::new(),
            pending_markers: Vec::new(),
            new_producer_id,
            hold_appends: false,
        };
        harness.step(TxnCoordinator::on_loaded);
        harness
    }

    fn now(&self) -> Now {
        Now { mono: Instant(self.now_ms as u64 * 1_000_000), wall: WallMs(self.now_ms) }
    }

    fn step(&mut self, action: impl FnOnce(&mut TxnCoordinator, Now, &mut Vec<TxnEffect>)) {
        let (now, mut out) = (self.now(), Vec::new());
        action(&mut self.coordinator, now, &mut out);
        for effect in out {
            match effect {
                TxnEffect::Respond(Token(id), response) => {
                    assert!(self.responses.insert(id, response).is_none(), "duplicate response");
                }
                TxnEffect::Append(id, records) => self.appends.push((id, records)),
                TxnEffect::WriteMarkers(markers) => self.pending_markers.push(markers),
            }
        }
        if !self.hold_appends {
            self.complete_append(Ok(()));
        }
        self.coordinator.check();
    }

    /// Completes the oldest pending append with `result`. Later appends then succeed immediately, unless
    /// `hold_appends` is set.
    fn complete_append(&mut self, result: Result<(), TransactionError>) {
        if self.appends.is_empty() {
            return;
        }
        let (id, records) = self.appends.remove(0);
        if result.is_ok() {
            self.log.extend(records);
        }
        self.step(|coordinator, now, out| coordinator.on_appended(now, id, result, out));
    }

    fn submit_for(&mut self, transactional_id: &str, operation: TxnOperation) -> u64 {
        self.last_token += 1;
        let (token, request) =
            (self.last_token, TxnRequest { transactional_id: transactional_id.to_owned(), operation });
        self.step(|coordinator, now, out| coordinator.handle_request(now, Token(token), request, out));
        token
    }

    fn submit(&mut self, operation: TxnOperation) -> u64 {
        self.submit_for(ID, operation)
    }

    fn take_response(&mut self, token: u64) -> TxnResponse {
        self.responses.remove(&token).expect("the request has completed")
    }

    fn init(&mut self, expected: Option<ProducerIdAndEpoch>) -> TxnResponse {
        let operation = |new_producer_id| TxnOperation::InitProducerId {
            timeout_ms: TIMEOUT_MS,
            expected,
            new_producer_id,
        };
        let token = self.submit(operation(None));
        match self.responses.remove(&token) {
            Some(Err(TransactionError::NeedsProducerId)) => {
                self.new_producer_id += 1;
                let token = self.submit(operation(Some(self.new_producer_id)));
                self.take_response(token)
            }
            Some(response) => response,
            None => {
                self.write_markers();
                self.take_response(token)
            }
        }
    }

    fn add(&mut self, producer: ProducerIdAndEpoch, partition: i32, bump_epoch: bool) -> TxnResponse {
        let partitions = vec![("t".to_owned(), partition)];
        let token = self.submit(TxnOperation::AddPartitions { producer, partitions, bump_epoch });
        self.take_response(token)
    }

    fn end(&mut self, producer: ProducerIdAndEpoch, committed: bool, bump_epoch: bool) -> TxnResponse {
        let operation =
            |new_producer_id| TxnOperation::EndTxn { producer, committed, bump_epoch, new_producer_id };
        let token = self.submit(operation(None));
        match self.take_response(token) {
            Err(TransactionError::NeedsProducerId) => {
                self.new_producer_id += 1;
                let token = self.submit(operation(Some(self.new_producer_id)));
                self.take_response(token)
            }
            response => response,
        }
    }

    /// Reports all pending markers as written, and returns them.
    fn write_markers(&mut self) -> Vec<TxnMarkers> {
        let pending_markers = std::mem::take(&mut self.pending_markers);
        for TxnMarkers { transactional_id, producer, .. } in pending_markers.clone() {
            self.step(|coordinator, now, out| {
                coordinator.on_markers_written(now, &transactional_id, producer, out)
            });
        }
        pending_markers
    }

    fn advance_time(&mut self, time: Duration) {
        self.now_ms += time.as_millis() as i64;
        self.step(TxnCoordinator::tick);
    }

    fn state(&self) -> TxnState {
        self.coordinator.describe(ID).expect("the id exists").state
    }

    fn restarted(self) -> Harness {
        Harness::from_log(self.log, self.now_ms, self.new_producer_id)
    }
}

fn next(producer: ProducerIdAndEpoch) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { epoch: producer.epoch + 1, ..producer }
}

#[test]
fn next_transaction_waits_for_all_markers() {
    let mut harness = Harness::new();
    let producer = harness.init(None).expect("the id is unused");
    assert_eq!((producer, harness.state()), (ProducerIdAndEpoch { id: 101, epoch: 0 }, TxnState::Empty));
    assert_eq!(harness.end(producer, true, false), Err(TransactionError::InvalidTxnState));
    assert_eq!(harness.add(producer, 3, false), Ok(producer));
    assert_eq!(harness.add(producer, 1, false), Ok(producer));
    assert_eq!(harness.end(producer, true, false), Ok(producer));
    assert_eq!(harness.state(), TxnState::PrepareCommit);
    let partitions = vec![("t".to_owned(), 5)];
    let queued = harness.submit(TxnOperation::AddPartitions { producer, partitions, bump_epoch: false });
    assert!(!harness.responses.contains_key(&queued));
    let expected = TxnMarkers {
        transactional_id: ID.to_owned(),
        producer,
        committed: true,
        version: 0,
        partitions: vec![("t".to_owned(), 1), ("t".to_owned(), 3)],
    };
    assert_eq!(harness.write_markers(), [expected]);
    assert_eq!((harness.take_response(queued), harness.state()), (Ok(producer), TxnState::Ongoing));
    assert_eq!(harness.coordinator.describe(ID).unwrap().partitions.len(), 1);
}

#[test]
fn end_txn_v2_bumps_the_producer_epoch_and_retries_are_idempotent() {
    let mut harness = Harness::new();
    let first = harness.init(None).unwrap();
    harness.add(first, 0, true).unwrap();
    let second = harness.end(first, true, true).unwrap();
    assert_eq!(second, next(first));
    assert_eq!(harness.write_markers()[0].producer, second, "the marker fences delayed writes");
    assert_eq!(harness.end(first, true, true), Ok(second), "retry after a lost response");
    assert_eq!(harness.end(first, false, true), Err(TransactionError::InvalidTxnState));
    assert_eq!(harness.add(first, 0, true), Err(TransactionError::ProducerFenced));
    // A producer aborts without an open transaction to get a new epoch after an error.
    assert_eq!(harness.end(second, true, true), Err(TransactionError::InvalidTxnState));
    assert_eq!(harness.end(second, false, true), Ok(next(second)));
    assert!(harness.write_markers()[0].partitions.is_empty());
    assert_eq!(harness.state(), TxnState::CompleteAbort);
}

#[test]
fn init_aborts_the_open_transaction_and_fences_the_old_producer() {
    let mut harness = Harness::new();
    let old = harness.init(None).unwrap();
    harness.add(old, 0, false).unwrap();
    let new = harness.init(None).unwrap();
    assert_eq!((new.id, new.epoch), (old.id, old.epoch + 2));
    assert_eq!(harness.add(old, 1, false), Err(TransactionError::ProducerFenced));
    assert_eq!(harness.end(old, true, false), Err(TransactionError::ProducerFenced));
    assert_eq!(harness.init(Some(old)), Err(TransactionError::ProducerFenced));
    harness.add(new, 0, false).unwrap();
    assert_eq!(harness.init(Some(old)), Err(TransactionError::ProducerFenced));
    assert_eq!(
        harness.state(),
        TxnState::Ongoing,
        "a fenced producer must not abort its successor's transaction"
    );
}

#[test]
fn producer_recovers_from_an_error_with_a_new_epoch() {
    let mut harness = Harness::new();
    let first = harness.init(None).unwrap();
    let second = harness.init(Some(first)).unwrap();
    assert_eq!(second, next(first));
    assert_eq!(harness.init(Some(first)), Ok(second), "retry after a lost response");
    assert_eq!(harness.init(None), Ok(next(second)));
    assert_eq!(harness.init(Some(second)), Err(TransactionError::ProducerFenced));
    assert_eq!(
        harness.init(Some(ProducerIdAndEpoch { id: 7, epoch: 0 })),
        Err(TransactionError::ProducerFenced)
    );
}

#[test]
fn transaction_is_aborted_after_its_timeout() {
    let mut harness = Harness::new();
    let producer = harness.init(None).unwrap();
    harness.add(producer, 0, false).unwrap();
    harness.advance_time(Duration::from_secs(59));
    assert_eq!(harness.state(), TxnState::Ongoing);
    // The timeout continues across a restart, based on the wall clock.
    let mut harness = harness.restarted();
    harness.advance_time(Duration::from_secs(2));
    assert_eq!(harness.state(), TxnState::PrepareAbort);
    let markers = harness.write_markers().pop().unwrap();
    assert!(!markers.committed && markers.producer == next(producer));
    assert_eq!(harness.end(producer, true, false), Err(TransactionError::ProducerFenced));
}

#[test]
fn rejected_abort_is_retried_after_a_delay() {
    let (mut harness, _) = loaded_at(TxnState::Ongoing, 3);
    harness.hold_appends = true;

    let delays = [TIMEOUT_MS as u64, 0, 999, 1].map(|ms| {
        harness.advance_time(Duration::from_millis(ms));
        harness.complete_append(Err(TransactionError::NotCoordinator));
        harness.coordinator.next_deadline().map(|at| at.since(harness.now().mono).as_millis())
    });
    assert_eq!(delays, [1_000, 1_000, 1, 1_000].map(Some));
}

#[test]
fn queued_request_times_out_while_markers_are_pending() {
    let mut harness = Harness::new();
    let producer = harness.init(None).unwrap();
    harness.add(producer, 0, false).unwrap();
    harness.end(producer, true, false).unwrap();
    let token = harness.submit(TxnOperation::InitProducerId {
        timeout_ms: TIMEOUT_MS,
        expected: None,
        new_producer_id: None,
    });
    harness.advance_time(Duration::from_millis(900));
    assert!(harness.responses.is_empty());
    harness.advance_time(Duration::from_millis(200));
    assert_eq!(harness.take_response(token), Err(TransactionError::ConcurrentTransactions));
    harness.write_markers();
    assert_eq!(harness.init(None), Ok(next(producer)));
}

#[test]
fn an_init_that_waited_for_a_producer_id_does_not_fence_a_newer_producer() {
    let init = |new_producer_id| TxnOperation::InitProducerId {
        timeout_ms: TIMEOUT_MS,
        expected: None,
        new_producer_id,
    };
    let mut harness = Harness::new();
    let delayed = harness.submit(init(None));
    assert_eq!(harness.take_response(delayed), Err(TransactionError::NeedsProducerId));

    let producer = harness.init(None).unwrap();
    let while_idle = harness.submit(init(Some(5)));
    assert_eq!(harness.take_response(while_idle), Err(TransactionError::ConcurrentTransactions));

    harness.add(producer, 0, false).unwrap();
    let while_open = harness.submit(init(Some(6)));
    assert_eq!(harness.take_response(while_open), Err(TransactionError::ConcurrentTransactions));
    assert_eq!(harness.end(producer, true, false), Ok(producer));
}

#[test]
fn epoch_exhaustion_rotates_the_producer_id() {
    for bump_epoch in [false, true] {
        let mut harness = Harness::new();
        let first = harness.init(None).unwrap();
        let last = ProducerIdAndEpoch { epoch: i16::MAX - 1, ..first };
        let stored = harness.coordinator.describe(ID).unwrap().clone();
        let at_last = Transaction { producer_epoch: last.epoch, ..stored };
        harness.log.push(super::stored::encode_record(ID, Some(&at_last)));
        let mut harness = harness.restarted();
        harness.add(last, 0, bump_epoch).unwrap();
        let after = harness.end(last, true, bump_epoch).unwrap();
        let markers = harness.write_markers().pop().unwrap();
        assert_eq!(markers.producer.id, first.id, "markers use the old producer id");
        if bump_epoch {
            assert_eq!((after.epoch, markers.producer.epoch), (0, i16::MAX));
            assert_ne!(after.id, first.id);
            assert_eq!(harness.end(last, true, true), Ok(after), "retry after a lost response");
        } else {
            assert_eq!(after, last);
            let rotated = harness.init(Some(last)).unwrap();
            assert!(rotated.id != first.id && rotated.epoch == 0);
            assert_eq!(harness.init(Some(last)), Ok(rotated), "retry after a lost response");
        }
    }
}

/// Returns a restarted coordinator that has loaded a one-partition transaction with the given state and producer
/// epoch, and the transaction's producer.
fn loaded_at(state: TxnState, epoch: i16) -> (Harness, ProducerIdAndEpoch) {
    let mut harness = Harness::new();
    let first = harness.init(None).unwrap();
    harness.add(first, 0, true).unwrap();
    let stored = harness.coordinator.describe(ID).unwrap().clone();
    harness.log.push(super::stored::encode_record(
        ID,
        Some(&Transaction { producer_epoch: epoch, state, ..stored }),
    ));
    (harness.restarted(), ProducerIdAndEpoch { epoch, ..first })
}

#[test]
fn a_timeout_at_the_last_epoch_rotates_the_producer_id() {
    for (epoch, aborts) in [(i16::MAX - 1, true), (i16::MAX - 1, false), (i16::MAX, true), (i16::MAX, false)]
    {
        let (mut harness, old) = loaded_at(TxnState::Ongoing, epoch);
        harness.advance_time(Duration::from_millis(TIMEOUT_MS as u64));
        let retired = ProducerIdAndEpoch { epoch: i16::MAX, ..old };
        assert_eq!(harness.write_markers()[0].producer, retired);
        assert_eq!(harness.end(old, true, true), Err(TransactionError::InvalidTxnState));
        assert_eq!(harness.add(retired, 0, true), Err(TransactionError::ProducerFenced));
        let mut recover = || if aborts { harness.end(old, false, true) } else { harness.init(Some(old)) };
        let new = recover().unwrap();
        assert!(new.id != old.id && new.epoch == 0, "{new:?}");
        assert_eq!(recover(), Ok(new), "a retry");
        assert_eq!(harness.restarted().add(new, 0, true), Ok(new));
    }
}

#[test]
fn transactions_stored_with_an_overflowed_epoch_still_end() {
    for (state, epoch) in [(TxnState::Ongoing, i16::MAX), (TxnState::PrepareCommit, i16::MIN)] {
        let (mut harness, old) = loaded_at(state, epoch);
        if state == TxnState::Ongoing {
            assert_eq!(harness.end(old, true, true).map(|new| new.epoch), Ok(0));
        }
        let markers = harness.write_markers().remove(0);
        assert_eq!((markers.producer.epoch, markers.committed, markers.version), (i16::MAX, true, 0));
        let new = harness.init(None).unwrap();
        assert!(new.id != old.id && new.epoch >= 0, "{new:?}");
    }
}

/// An isolated broker cannot know what a newer coordinator has decided, so it must not respond from its own state.
#[test]
fn coordinator_that_cannot_append_returns_not_coordinator_to_end_txn() {
    let mut harness = Harness::new();
    let producer = harness.init(None).expect("the id is unused");
    assert_eq!(harness.add(producer, 0, false), Ok(producer));
    assert_eq!(harness.end(producer, true, false), Ok(producer));
    harness.write_markers();
    harness.hold_appends = true;
    let end = |producer, committed| TxnOperation::EndTxn {
        producer,
        committed,
        bump_epoch: false,
        new_producer_id: None,
    };
    let (retry, other) = (end(producer, true), end(next(producer), true));
    for (operation, expected) in [(retry, Ok(producer)), (other, Err(TransactionError::ProducerFenced))] {
        let token = harness.submit(operation.clone());
        assert!(harness.responses.is_empty(), "responded before the append completed");
        harness.complete_append(Err(TransactionError::NotCoordinator));
        assert_eq!(harness.take_response(token), Err(TransactionError::NotCoordinator));
        let token = harness.submit(operation);
        harness.complete_append(Ok(()));
        assert_eq!(harness.take_response(token), expected);
    }
}

#[test]
fn failed_append_leaves_the_state_unchanged() {
    let mut harness = Harness::new();
    harness.hold_appends = true;
    let operation =
        TxnOperation::InitProducerId { timeout_ms: TIMEOUT_MS, expected: None, new_producer_id: Some(5) };
    let first = harness.submit(operation.clone());
    let second = harness.submit(operation);
    harness.complete_append(Err(TransactionError::NotCoordinator));
    assert_eq!(harness.take_response(first), Err(TransactionError::NotCoordinator));
    harness.complete_append(Ok(()));
    assert_eq!(harness.take_response(second), Ok(ProducerIdAndEpoch { id: 5, epoch: 0 }));
}

#[test]
fn idle_ids_expire_unless_a_transaction_is_open() {
    let mut harness = Harness::new();
    let producer = harness.init(None).unwrap();
    let open = ProducerIdAndEpoch { id: 9, epoch: 0 };
    let partitions = vec![("t".to_owned(), 0)];
    harness.submit_for(
        "open",
        TxnOperation::InitProducerId { timeout_ms: 900_000, expected: None, new_producer_id: Some(9) },
    );
    harness.submit_for("open", TxnOperation::AddPartitions { producer: open, partitions, bump_epoch: true });
    harness.now_ms += 8 * 24 * 3600 * 1000;
    harness.step(TxnCoordinator::expire);
    assert_eq!(harness.coordinator.list().map(|(id, _)| id).collect::<Vec<_>>(), ["open"]);
    assert_eq!(harness.add(producer, 0, true), Err(TransactionError::InvalidProducerIdMapping));
    assert!(harness.restarted().coordinator.describe(ID).is_none());
}

/// A seeded pseudo-random number generator.
struct TestRng(u64);

impl TestRng {
    fn below(&mut self, n: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % n
    }
}

/// Returns the state that survives a restart. As in Kafka, that excludes the last producer epoch.
fn durable(coordinator: &TxnCoordinator) -> Vec<(String, Transaction)> {
    let stored = coordinator.list().map(|(id, t)| (id.to_owned(), t.clone()));
    stored.map(|(id, t)| (id, Transaction { last_producer_epoch: -1, ..t })).collect()
}

/// Runs random requests with and without epoch bumps, mixed with failed appends, restarts and delayed markers. Checks
/// that replay restores the state, epochs never decrease, decisions never change and every decided transaction
/// completes.
#[test]
fn a_transaction_always_ends_once_with_the_decided_outcome() {
    for seed in 0..400 {
        let mut rng = TestRng(seed);
        let mut harness = Harness::new();
        let mut last: BTreeMap<String, ProducerIdAndEpoch> = BTreeMap::new();
        // The first outcome and partition count seen for each transactional id, producer id and epoch.
        let mut decided: BTreeMap<(String, i64, i16), (bool, usize)> = BTreeMap::new();
        for _ in 0..120 {
            harness.hold_appends = rng.below(3) == 0;
            let id = format!("id-{}", rng.below(2));
            let mut producer = last.get(&id).copied().unwrap_or(ProducerIdAndEpoch { id: 1, epoch: 0 });
            if rng.below(8) == 0 {
                producer.epoch = (producer.epoch - 1).max(0);
            }
            harness.new_producer_id += 1;
            let (new_producer_id, bump_epoch) = (Some(harness.new_producer_id), rng.below(2) == 0);
            let operation = match rng.below(10) {
                0 => TxnOperation::InitProducerId {
                    timeout_ms: TIMEOUT_MS,
                    expected: None,
                    new_producer_id: new_producer_id.filter(|_| harness.coordinator.describe(&id).is_none()),
                },
                1 => TxnOperation::InitProducerId {
                    timeout_ms: TIMEOUT_MS,
                    expected: Some(producer),
                    new_producer_id,
                },
                2..=5 => {
                    let partitions = vec![("t".to_owned(), rng.below(3) as i32)];
                    TxnOperation::AddPartitions { producer, partitions, bump_epoch }
                }
                _ => TxnOperation::EndTxn {
                    producer,
                    committed: rng.below(2) == 0,
                    bump_epoch,
                    new_producer_id,
                },
            };
            harness.submit_for(&id, operation);
            match rng.below(12) {
                0 => harness.advance_time(Duration::from_millis(rng.below(70_000))),
                1 => harness.complete_append(Err(TransactionError::NotCoordinator)),
                2 => {
                    let before = durable(&harness.coordinator);
                    harness = harness.restarted();
                    assert_eq!(
                        durable(&harness.coordinator),
                        before,
                        "seed {seed}: replay changed the state"
                    );
                }
                3..=5 => drop(harness.write_markers()),
                _ => {
                    harness.hold_appends = false;
                    harness.complete_append(Ok(()));
                }
            }
            for markers in &harness.pending_markers {
                let key = (markers.transactional_id.clone(), markers.producer.id, markers.producer.epoch);
                let now = (markers.committed, markers.partitions.len());
                // Without an epoch bump, consecutive transactions have the same key in `decided`. So compare only
                // markers that bump the epoch and belong to the current producer epoch.
                let is_new = harness
                    .coordinator
                    .describe(&markers.transactional_id)
                    .is_none_or(|t| t.producer() != markers.producer);
                if markers.version >= 2 && !is_new {
                    assert_eq!(*decided.entry(key).or_insert(now), now, "seed {seed}: decision changed");
                }
            }
            for (id, transaction) in harness.coordinator.list() {
                let now = transaction.producer();
                let before = last.insert(id.to_owned(), now);
                let is_monotonic = before.is_none_or(|b| b.id != now.id || b.epoch <= now.epoch);
                assert!(is_monotonic, "seed {seed}: {id} went back from {before:?} to {now:?}");
            }
        }
        harness.hold_appends = false;
        // A failed completion is retried after one second, and open transactions may time out meanwhile.
        for seconds in [2, 2, 2, 0] {
            while !harness.appends.is_empty() || !harness.pending_markers.is_empty() {
                harness.complete_append(Ok(()));
                harness.write_markers();
            }
            harness.advance_time(Duration::from_secs(seconds));
        }
        let is_stable = |state: TxnState| !state.is_completing();
        assert!(
            harness.coordinator.list().all(|(_, t)| is_stable(t.state)),
            "seed {seed}: a transaction is stuck"
        );
    }
}

#[test]
fn a_full_budget_refuses_large_holders_and_new_partitions_but_lets_transactions_end() {
    const REFUSED: TxnResponse = Err(TransactionError::CoordinatorNotAvailable);
    let budget = crate::budget::StateBudget::new(16 << 10);
    let mut harness = Harness::new();
    harness.coordinator = TxnCoordinator::new(TransactionSettings::default(), 2).with_budget(budget.clone());
    let producer = harness.init(None).unwrap();
    let init = |harness: &mut Harness, id: &str| {
        let init =
            TxnOperation::InitProducerId { timeout_ms: TIMEOUT_MS, expected: None, new_producer_id: Some(7) };
        let token = harness.submit_for(id, init);
        harness.take_response(token)
    };
    assert!((0..100).any(|n| init(&mut harness, &format!("sink-{n}")) == REFUSED));
    assert!(init(&mut harness, "billing-0").is_ok());

    // The holders are the same after a failover to a broker with less memory.
    let smaller = crate::budget::StateBudget::new(8 << 10);
    let mut next = Harness::from_log(harness.log.clone(), harness.now_ms, 200);
    next.coordinator = next.coordinator.with_budget(smaller.clone());
    next.step(TxnCoordinator::on_loaded);
    assert_eq!(smaller.largest_holders(1)[0].0, "sink-*");
    assert_eq!(init(&mut next, "sink-100"), REFUSED);
    assert!(init(&mut next, "audit-0").is_ok());

    let added = (0..1000).position(|partition| harness.add(producer, partition, false) == REFUSED);
    assert!(added.is_some_and(|added| added > 10), "{added:?}");
    assert!(budget.used() <= budget.limit());
    harness.end(producer, true, false).unwrap();
    harness.write_markers();
    assert_eq!(harness.add(producer, 0, false), Ok(producer));
    drop(harness);
    assert_eq!(budget.used(), 0);
}
