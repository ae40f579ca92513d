use std::collections::BTreeMap;
use std::time::Duration;

use super::ask::Record;
use super::*;
use crate::base::{AppendId, Instant, Now, Token, WallMs};
use crate::config::TransactionSettings;

const ID: &str = "payments";
const TIMEOUT_MS: i32 = 60_000;

/// A coordinator with a simulated log and clock, and the effects that it has emitted.
struct World {
    coordinator: Coordinator,
    log: Vec<Record>,
    now_ms: i64,
    asked: u64,
    answers: BTreeMap<u64, Answer>,
    appends: Vec<(AppendId, Vec<Record>)>,
    endings: Vec<Ending>,
    fresh: i64,
    /// If set, appends stay pending until `complete_append` is called.
    is_held: bool,
}

impl World {
    fn new() -> World {
        World::of(Vec::new(), 1_000_000, 100)
    }

    /// Loads a coordinator from an existing log.
    fn of(log: Vec<Record>, now_ms: i64, new_producer_id: i64) -> World {
        let mut coordinator = Coordinator::new(TransactionSettings::default(), 2);
        for (key, value) in &log {
            assert_eq!(coordinator.replay(key, value.as_deref()), Ok(Replayed::Applied));
        }
        let mut harness = World {
            coordinator,
            log,
            now_ms,
            asked: 0,
            answers: BTreeMap::new(),
            appends: Vec::new(),
            endings: Vec::new(),
            fresh: new_producer_id,
            is_held: false,
        };
        harness.step(Coordinator::loaded);
        harness
    }

    fn now(&self) -> Now {
        Now { mono: Instant(self.now_ms as u64 * 1_000_000), wall: WallMs(self.now_ms) }
    }

    fn step(&mut self, action: impl FnOnce(&mut Coordinator, Now, &mut Vec<Effect>)) {
        let (now, mut out) = (self.now(), Vec::new());
        action(&mut self.coordinator, now, &mut out);
        for effect in out {
            match effect {
                Effect::Answer(Token(id), response) => {
                    assert!(self.answers.insert(id, response).is_none(), "duplicate response");
                }
                Effect::Append(id, records) => self.appends.push((id, records)),
                Effect::End(markers) => self.endings.push(markers),
            }
        }
        if !self.is_held {
            self.let_go(Ok(()));
        }
        self.coordinator.check();
    }

    /// Completes the oldest pending append with `result`. The later ones then succeed, unless appends are held.
    fn let_go(&mut self, result: Result<(), TransactionError>) {
        if self.appends.is_empty() {
            return;
        }
        let (id, records) = self.appends.remove(0);
        if result.is_ok() {
            self.log.extend(records);
        }
        self.step(|coordinator, now, out| coordinator.appended(now, id, result, out));
    }

    fn ask_of(&mut self, transactional_id: &str, operation: What) -> u64 {
        self.asked += 1;
        let (token, request) =
            (self.asked, Ask { transactional_id: transactional_id.to_owned(), what: operation });
        self.step(|coordinator, now, out| coordinator.ask(now, Token(token), request, out));
        token
    }

    fn ask(&mut self, operation: What) -> u64 {
        self.ask_of(ID, operation)
    }

    fn answer(&mut self, token: u64) -> Answer {
        self.answers.remove(&token).expect("the request has completed")
    }

    fn begin(&mut self, expected: Option<Producer>) -> Answer {
        let operation =
            |new_producer_id| What::Begin { timeout_ms: TIMEOUT_MS, known: expected, fresh: new_producer_id };
        let token = self.ask(operation(None));
        match self.answers.remove(&token) {
            Some(Err(TransactionError::NeedsProducerId)) => {
                self.fresh += 1;
                let token = self.ask(operation(Some(self.fresh)));
                self.answer(token)
            }
            Some(response) => response,
            None => {
                self.finish();
                self.answer(token)
            }
        }
    }

    fn add(&mut self, producer: Producer, partition: i32, bump_epoch: bool) -> Answer {
        let partitions = vec![("t".to_owned(), partition)];
        let token = self.ask(What::Add { producer, partitions, bumps: bump_epoch });
        self.answer(token)
    }

    fn end(&mut self, producer: Producer, committed: bool, bump_epoch: bool) -> Answer {
        let operation =
            |new_producer_id| What::End { producer, committed, bumps: bump_epoch, fresh: new_producer_id };
        let token = self.ask(operation(None));
        match self.answer(token) {
            Err(TransactionError::NeedsProducerId) => {
                self.fresh += 1;
                let token = self.ask(operation(Some(self.fresh)));
                self.answer(token)
            }
            response => response,
        }
    }

    /// Reports all pending markers as written, and returns them.
    fn finish(&mut self) -> Vec<Ending> {
        let pending_markers = std::mem::take(&mut self.endings);
        for Ending { transactional_id, producer, .. } in pending_markers.clone() {
            self.step(|coordinator, now, out| coordinator.ended(now, &transactional_id, producer, out));
        }
        pending_markers
    }

    fn pass(&mut self, time: Duration) {
        self.now_ms += time.as_millis() as i64;
        self.step(Coordinator::tick);
    }

    fn state(&self) -> State {
        self.coordinator.describe(ID).expect("the id exists").state
    }

    fn restarted(self) -> World {
        World::of(self.log, self.now_ms, self.fresh)
    }
}

fn next(producer: Producer) -> Producer {
    Producer { epoch: producer.epoch + 1, ..producer }
}

#[test]
fn next_transaction_waits_for_all_markers() {
    let mut harness = World::new();
    let producer = harness.begin(None).expect("the id is unused");
    assert_eq!((producer, harness.state()), (Producer { id: 101, epoch: 0 }, State::Empty));
    assert_eq!(harness.end(producer, true, false), Err(TransactionError::InvalidTxnState));
    assert_eq!(harness.add(producer, 3, false), Ok(producer));
    assert_eq!(harness.add(producer, 1, false), Ok(producer));
    assert_eq!(harness.end(producer, true, false), Ok(producer));
    assert_eq!(harness.state(), State::PrepareCommit);
    let partitions = vec![("t".to_owned(), 5)];
    let queued = harness.ask(What::Add { producer, partitions, bumps: false });
    assert!(!harness.answers.contains_key(&queued));
    let expected = Ending {
        transactional_id: ID.to_owned(),
        producer,
        committed: true,
        version: 0,
        partitions: vec![("t".to_owned(), 1), ("t".to_owned(), 3)],
    };
    assert_eq!(harness.finish(), [expected]);
    assert_eq!((harness.answer(queued), harness.state()), (Ok(producer), State::Ongoing));
    assert_eq!(harness.coordinator.describe(ID).unwrap().partitions.len(), 1);
}

#[test]
fn each_end_gives_a_newer_client_another_epoch_and_a_repeated_question_the_same_answer() {
    let mut harness = World::new();
    let first = harness.begin(None).unwrap();
    harness.add(first, 0, true).unwrap();
    let second = harness.end(first, true, true).unwrap();
    assert_eq!(second, next(first));
    assert_eq!(harness.finish()[0].producer, second, "the marker fences delayed writes");
    assert_eq!(harness.end(first, true, true), Ok(second), "retry after a lost response");
    assert_eq!(harness.end(first, false, true), Err(TransactionError::InvalidTxnState));
    assert_eq!(harness.add(first, 0, true), Err(TransactionError::ProducerFenced));
    // A producer aborts without an open transaction to get a new epoch after an error.
    assert_eq!(harness.end(second, true, true), Err(TransactionError::InvalidTxnState));
    assert_eq!(harness.end(second, false, true), Ok(next(second)));
    assert!(harness.finish()[0].partitions.is_empty());
    assert_eq!(harness.state(), State::CompleteAbort);
}

#[test]
fn who_begins_aborts_what_is_open_and_fences_who_had_it() {
    let mut harness = World::new();
    let old = harness.begin(None).unwrap();
    harness.add(old, 0, false).unwrap();
    let new = harness.begin(None).unwrap();
    assert_eq!((new.id, new.epoch), (old.id, old.epoch + 2));
    assert_eq!(harness.add(old, 1, false), Err(TransactionError::ProducerFenced));
    assert_eq!(harness.end(old, true, false), Err(TransactionError::ProducerFenced));
    assert_eq!(harness.begin(Some(old)), Err(TransactionError::ProducerFenced));
    harness.add(new, 0, false).unwrap();
    assert_eq!(harness.begin(Some(old)), Err(TransactionError::ProducerFenced));
    assert_eq!(
        harness.state(),
        State::Ongoing,
        "a fenced producer must not abort its successor's transaction"
    );
}

#[test]
fn producer_recovers_from_an_error_with_a_new_epoch() {
    let mut harness = World::new();
    let first = harness.begin(None).unwrap();
    let second = harness.begin(Some(first)).unwrap();
    assert_eq!(second, next(first));
    assert_eq!(harness.begin(Some(first)), Ok(second), "retry after a lost response");
    assert_eq!(harness.begin(None), Ok(next(second)));
    assert_eq!(harness.begin(Some(second)), Err(TransactionError::ProducerFenced));
    assert_eq!(harness.begin(Some(Producer { id: 7, epoch: 0 })), Err(TransactionError::ProducerFenced));
}

#[test]
fn a_transaction_that_takes_too_long_is_aborted() {
    let mut harness = World::new();
    let producer = harness.begin(None).unwrap();
    harness.add(producer, 0, false).unwrap();
    harness.pass(Duration::from_secs(59));
    assert_eq!(harness.state(), State::Ongoing);
    // The timeout continues across a restart, based on the wall clock.
    let mut harness = harness.restarted();
    harness.pass(Duration::from_secs(2));
    assert_eq!(harness.state(), State::PrepareAbort);
    let markers = harness.finish().pop().unwrap();
    assert!(!markers.committed && markers.producer == next(producer));
    assert_eq!(harness.end(producer, true, false), Err(TransactionError::ProducerFenced));
}

#[test]
fn queued_request_times_out_while_markers_are_pending() {
    let mut harness = World::new();
    let producer = harness.begin(None).unwrap();
    harness.add(producer, 0, false).unwrap();
    harness.end(producer, true, false).unwrap();
    let token = harness.ask(What::Begin { timeout_ms: TIMEOUT_MS, known: None, fresh: None });
    harness.pass(Duration::from_millis(900));
    assert!(harness.answers.is_empty());
    harness.pass(Duration::from_millis(200));
    assert_eq!(harness.answer(token), Err(TransactionError::ConcurrentTransactions));
    harness.finish();
    assert_eq!(harness.begin(None), Ok(next(producer)));
}

#[test]
fn epoch_exhaustion_rotates_the_producer_id() {
    for bump_epoch in [false, true] {
        let mut harness = World::new();
        let first = harness.begin(None).unwrap();
        let last = Producer { epoch: i16::MAX - 1, ..first };
        let stored = harness.coordinator.describe(ID).unwrap().clone();
        let at_last = Transaction { producer_epoch: last.epoch, ..stored };
        harness.log.push(super::stored::record(ID, Some(&at_last)));
        let mut harness = harness.restarted();
        harness.add(last, 0, bump_epoch).unwrap();
        let after = harness.end(last, true, bump_epoch).unwrap();
        let markers = harness.finish().pop().unwrap();
        assert_eq!(markers.producer.id, first.id, "markers use the old producer id");
        if bump_epoch {
            assert_eq!((after.epoch, markers.producer.epoch), (0, i16::MAX));
            assert_ne!(after.id, first.id);
            assert_eq!(harness.end(last, true, true), Ok(after), "retry after a lost response");
        } else {
            assert_eq!(after, last);
            let rotated = harness.begin(Some(last)).unwrap();
            assert!(rotated.id != first.id && rotated.epoch == 0);
            assert_eq!(harness.begin(Some(last)), Ok(rotated), "retry after a lost response");
        }
    }
}

/// A coordinator that loads a transaction with one partition in this state and epoch.
fn loaded_at(state: State, epoch: i16) -> (World, Producer) {
    let mut harness = World::new();
    let first = harness.begin(None).unwrap();
    harness.add(first, 0, true).unwrap();
    let stored = harness.coordinator.describe(ID).unwrap().clone();
    harness
        .log
        .push(super::stored::record(ID, Some(&Transaction { producer_epoch: epoch, state, ..stored })));
    (harness.restarted(), Producer { epoch, ..first })
}

#[test]
fn a_timeout_at_the_last_epoch_rotates_the_producer_id() {
    for (epoch, aborts) in [(i16::MAX - 1, true), (i16::MAX - 1, false), (i16::MAX, true), (i16::MAX, false)]
    {
        let (mut harness, old) = loaded_at(State::Ongoing, epoch);
        harness.pass(Duration::from_millis(TIMEOUT_MS as u64));
        let retired = Producer { epoch: i16::MAX, ..old };
        assert_eq!(harness.finish()[0].producer, retired);
        assert_eq!(harness.end(old, true, true), Err(TransactionError::InvalidTxnState));
        assert_eq!(harness.add(retired, 0, true), Err(TransactionError::ProducerFenced));
        let mut recover = || if aborts { harness.end(old, false, true) } else { harness.begin(Some(old)) };
        let new = recover().unwrap();
        assert!(new.id != old.id && new.epoch == 0, "{new:?}");
        assert_eq!(recover(), Ok(new), "a retry");
        assert_eq!(harness.restarted().add(new, 0, true), Ok(new));
    }
}

#[test]
fn transactions_stored_with_an_overflowed_epoch_still_end() {
    for (state, epoch) in [(State::Ongoing, i16::MAX), (State::PrepareCommit, i16::MIN)] {
        let (mut harness, old) = loaded_at(state, epoch);
        if state == State::Ongoing {
            assert_eq!(harness.end(old, true, true).map(|new| new.epoch), Ok(0));
        }
        let markers = harness.finish().remove(0);
        assert_eq!((markers.producer.epoch, markers.committed, markers.version), (i16::MAX, true, 0));
        let new = harness.begin(None).unwrap();
        assert!(new.id != old.id && new.epoch >= 0, "{new:?}");
    }
}

/// An isolated broker cannot know what a newer coordinator has decided.
#[test]
fn who_can_write_nothing_down_neither_refuses_nor_confirms() {
    let mut harness = World::new();
    let producer = harness.begin(None).expect("the id is unused");
    assert_eq!(harness.add(producer, 0, false), Ok(producer));
    assert_eq!(harness.end(producer, true, false), Ok(producer));
    harness.finish();
    harness.is_held = true;
    let end = |producer, committed| What::End { producer, committed, bumps: false, fresh: None };
    let (retry, other) = (end(producer, true), end(next(producer), true));
    for (operation, expected) in [(retry, Ok(producer)), (other, Err(TransactionError::ProducerFenced))] {
        let token = harness.ask(operation.clone());
        assert!(harness.answers.is_empty(), "responded before the append completed");
        harness.let_go(Err(TransactionError::NotCoordinator));
        assert_eq!(harness.answer(token), Err(TransactionError::NotCoordinator));
        let token = harness.ask(operation);
        harness.let_go(Ok(()));
        assert_eq!(harness.answer(token), expected);
    }
}

#[test]
fn failed_append_leaves_the_state_unchanged() {
    let mut harness = World::new();
    harness.is_held = true;
    let operation = What::Begin { timeout_ms: TIMEOUT_MS, known: None, fresh: Some(5) };
    let first = harness.ask(operation.clone());
    let second = harness.ask(operation);
    harness.let_go(Err(TransactionError::NotCoordinator));
    assert_eq!(harness.answer(first), Err(TransactionError::NotCoordinator));
    harness.let_go(Ok(()));
    assert_eq!(harness.answer(second), Ok(Producer { id: 5, epoch: 0 }));
}

#[test]
fn idle_ids_expire_unless_a_transaction_is_open() {
    let mut harness = World::new();
    let producer = harness.begin(None).unwrap();
    let open = Producer { id: 9, epoch: 0 };
    let partitions = vec![("t".to_owned(), 0)];
    harness.ask_of("open", What::Begin { timeout_ms: 900_000, known: None, fresh: Some(9) });
    harness.ask_of("open", What::Add { producer: open, partitions, bumps: true });
    harness.now_ms += 8 * 24 * 3600 * 1000;
    harness.step(Coordinator::expire);
    assert_eq!(harness.coordinator.list().map(|(id, _)| id).collect::<Vec<_>>(), ["open"]);
    assert_eq!(harness.add(producer, 0, true), Err(TransactionError::InvalidProducerIdMapping));
    assert!(harness.restarted().coordinator.describe(ID).is_none());
}

/// A seeded pseudo-random number generator.
struct Dice(u64);

impl Dice {
    fn below(&mut self, n: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % n
    }
}

/// Returns the state that survives a restart. As in Kafka, that excludes the last producer epoch.
fn durable(coordinator: &Coordinator) -> Vec<(String, Transaction)> {
    let stored = coordinator.list().map(|(id, t)| (id.to_owned(), t.clone()));
    stored.map(|(id, t)| (id, Transaction { last_producer_epoch: -1, ..t })).collect()
}

/// Runs random requests with and without epoch bumps, mixed with failed appends, restarts and delayed markers. Checks
/// that replay restores the state, epochs never decrease, decisions never change and every decided transaction
/// completes.
#[test]
fn whatever_happens_a_transaction_ends_once_and_as_it_was_decided() {
    for seed in 0..400 {
        let mut rng = Dice(seed);
        let mut harness = World::new();
        let mut last: BTreeMap<String, Producer> = BTreeMap::new();
        // The first outcome and partition count seen for each transactional id, producer id and epoch.
        let mut decided: BTreeMap<(String, i64, i16), (bool, usize)> = BTreeMap::new();
        for _ in 0..120 {
            harness.is_held = rng.below(3) == 0;
            let id = format!("id-{}", rng.below(2));
            let mut producer = last.get(&id).copied().unwrap_or(Producer { id: 1, epoch: 0 });
            if rng.below(8) == 0 {
                producer.epoch = (producer.epoch - 1).max(0);
            }
            harness.fresh += 1;
            let (new_producer_id, bump_epoch) = (Some(harness.fresh), rng.below(2) == 0);
            let operation = match rng.below(10) {
                0 => What::Begin { timeout_ms: TIMEOUT_MS, known: None, fresh: new_producer_id },
                1 => What::Begin { timeout_ms: TIMEOUT_MS, known: Some(producer), fresh: new_producer_id },
                2..=5 => {
                    let partitions = vec![("t".to_owned(), rng.below(3) as i32)];
                    What::Add { producer, partitions, bumps: bump_epoch }
                }
                _ => What::End {
                    producer,
                    committed: rng.below(2) == 0,
                    bumps: bump_epoch,
                    fresh: new_producer_id,
                },
            };
            harness.ask_of(&id, operation);
            match rng.below(12) {
                0 => harness.pass(Duration::from_millis(rng.below(70_000))),
                1 => harness.let_go(Err(TransactionError::NotCoordinator)),
                2 => {
                    let before = durable(&harness.coordinator);
                    harness = harness.restarted();
                    assert_eq!(
                        durable(&harness.coordinator),
                        before,
                        "seed {seed}: replay changed the state"
                    );
                }
                3..=5 => drop(harness.finish()),
                _ => {
                    harness.is_held = false;
                    harness.let_go(Ok(()));
                }
            }
            for markers in &harness.endings {
                let key = (markers.transactional_id.clone(), markers.producer.id, markers.producer.epoch);
                let now = (markers.committed, markers.partitions.len());
                // Without an epoch bump, consecutive transactions share a key. Compare only current markers with a
                // bump.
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
        harness.is_held = false;
        // A failed completion is retried after one second, and open transactions may time out meanwhile.
        for seconds in [2, 2, 2, 0] {
            while !harness.appends.is_empty() || !harness.endings.is_empty() {
                harness.let_go(Ok(()));
                harness.finish();
            }
            harness.pass(Duration::from_secs(seconds));
        }
        let is_stable = |state: State| !state.is_ending();
        assert!(
            harness.coordinator.list().all(|(_, t)| is_stable(t.state)),
            "seed {seed}: a transaction is stuck"
        );
    }
}
