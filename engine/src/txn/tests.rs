use std::collections::BTreeMap;
use std::time::Duration;

use super::ask::Record;
use super::*;
use crate::base::{AppendId, Instant, Now, Token, WallMs};
use crate::config::TransactionSettings;

const ID: &str = "payments";
const TIMEOUT_MS: i32 = 60_000;

/// A coordinator, its log, and who waits for it.
struct World {
    coordinator: Coordinator,
    log: Vec<Record>,
    now_ms: i64,
    asked: u64,
    answers: BTreeMap<u64, Answer>,
    appends: Vec<(AppendId, Vec<Record>)>,
    endings: Vec<Ending>,
    fresh: i64,
    /// Appends wait until they are let go.
    is_held: bool,
}

impl World {
    fn new() -> World {
        World::of(Vec::new(), 1_000_000, 100)
    }

    /// What the next start finds in a log.
    fn of(log: Vec<Record>, now_ms: i64, fresh: i64) -> World {
        let mut coordinator = Coordinator::new(TransactionSettings::default(), 2);
        for (key, value) in &log {
            assert_eq!(coordinator.replay(key, value.as_deref()), Ok(Replayed::Applied));
        }
        let mut world = World {
            coordinator,
            log,
            now_ms,
            asked: 0,
            answers: BTreeMap::new(),
            appends: Vec::new(),
            endings: Vec::new(),
            fresh,
            is_held: false,
        };
        world.step(Coordinator::loaded);
        world
    }

    fn now(&self) -> Now {
        Now { mono: Instant(self.now_ms as u64 * 1_000_000), wall: WallMs(self.now_ms) }
    }

    fn step(&mut self, decide: impl FnOnce(&mut Coordinator, Now, &mut Vec<Effect>)) {
        let (now, mut out) = (self.now(), Vec::new());
        decide(&mut self.coordinator, now, &mut out);
        for effect in out {
            match effect {
                Effect::Answer(Token(id), answer) => {
                    assert!(self.answers.insert(id, answer).is_none(), "answered twice");
                }
                Effect::Append(id, records) => self.appends.push((id, records)),
                Effect::End(ending) => self.endings.push(ending),
            }
        }
        if !self.is_held {
            self.let_go(Ok(()));
        }
        self.coordinator.check();
    }

    /// What became of the first append that waits, and of all behind it unless they are held.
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

    fn ask_of(&mut self, transactional_id: &str, what: What) -> u64 {
        self.asked += 1;
        let (token, ask) = (self.asked, Ask { transactional_id: transactional_id.to_owned(), what });
        self.step(|coordinator, now, out| coordinator.ask(now, Token(token), ask, out));
        token
    }

    fn ask(&mut self, what: What) -> u64 {
        self.ask_of(ID, what)
    }

    fn answer(&mut self, token: u64) -> Answer {
        self.answers.remove(&token).expect("an answer by now")
    }

    fn begin(&mut self, known: Option<Producer>) -> Answer {
        let what = |fresh| What::Begin { timeout_ms: TIMEOUT_MS, known, fresh };
        let token = self.ask(what(None));
        match self.answers.remove(&token) {
            Some(Err(TransactionError::NeedsProducerId)) => {
                self.fresh += 1;
                let token = self.ask(what(Some(self.fresh)));
                self.answer(token)
            }
            Some(answer) => answer,
            None => {
                self.finish();
                self.answer(token)
            }
        }
    }

    fn add(&mut self, producer: Producer, partition: i32, bumps: bool) -> Answer {
        let partitions = vec![("t".to_owned(), partition)];
        let token = self.ask(What::Add { producer, partitions, bumps });
        self.answer(token)
    }

    fn end(&mut self, producer: Producer, committed: bool, bumps: bool) -> Answer {
        let what = |fresh| What::End { producer, committed, bumps, fresh };
        let token = self.ask(what(None));
        match self.answer(token) {
            Err(TransactionError::NeedsProducerId) => {
                self.fresh += 1;
                let token = self.ask(what(Some(self.fresh)));
                self.answer(token)
            }
            answer => answer,
        }
    }

    /// Each transaction that is to end does, everywhere.
    fn finish(&mut self) -> Vec<Ending> {
        let endings = std::mem::take(&mut self.endings);
        for Ending { transactional_id, producer, .. } in endings.clone() {
            self.step(|coordinator, now, out| coordinator.ended(now, &transactional_id, producer, out));
        }
        endings
    }

    fn pass(&mut self, time: Duration) {
        self.now_ms += time.as_millis() as i64;
        self.step(Coordinator::tick);
    }

    fn state(&self) -> State {
        self.coordinator.describe(ID).expect("it is known").state
    }

    fn restarted(self) -> World {
        World::of(self.log, self.now_ms, self.fresh)
    }
}

fn next(producer: Producer) -> Producer {
    Producer { epoch: producer.epoch + 1, ..producer }
}

#[test]
fn a_transaction_is_ended_in_each_partition_before_the_next_one_begins() {
    let mut world = World::new();
    let producer = world.begin(None).expect("nobody has the id");
    assert_eq!((producer, world.state()), (Producer { id: 101, epoch: 0 }, State::Empty));
    assert_eq!(world.end(producer, true, false), Err(TransactionError::InvalidTxnState));
    assert_eq!(world.add(producer, 3, false), Ok(producer));
    assert_eq!(world.add(producer, 1, false), Ok(producer));
    assert_eq!(world.end(producer, true, false), Ok(producer));
    assert_eq!(world.state(), State::PrepareCommit);
    let partitions = vec![("t".to_owned(), 5)];
    let waits = world.ask(What::Add { producer, partitions, bumps: false });
    assert!(!world.answers.contains_key(&waits));
    let expected = Ending {
        transactional_id: ID.to_owned(),
        producer,
        committed: true,
        version: 0,
        partitions: vec![("t".to_owned(), 1), ("t".to_owned(), 3)],
    };
    assert_eq!(world.finish(), [expected]);
    assert_eq!((world.answer(waits), world.state()), (Ok(producer), State::Ongoing));
    assert_eq!(world.coordinator.describe(ID).unwrap().partitions.len(), 1);
}

#[test]
fn each_end_gives_a_newer_client_another_epoch_and_a_repeated_question_the_same_answer() {
    let mut world = World::new();
    let first = world.begin(None).unwrap();
    world.add(first, 0, true).unwrap();
    let second = world.end(first, true, true).unwrap();
    assert_eq!(second, next(first));
    assert_eq!(world.finish()[0].producer, second, "the marker fences what comes late");
    assert_eq!(world.end(first, true, true), Ok(second), "it has not heard the answer");
    assert_eq!(world.end(first, false, true), Err(TransactionError::InvalidTxnState));
    assert_eq!(world.add(first, 0, true), Err(TransactionError::ProducerFenced));
    // To abort nothing is how a producer that failed gets its next epoch.
    assert_eq!(world.end(second, true, true), Err(TransactionError::InvalidTxnState));
    assert_eq!(world.end(second, false, true), Ok(next(second)));
    assert!(world.finish()[0].partitions.is_empty());
    assert_eq!(world.state(), State::CompleteAbort);
}

#[test]
fn who_begins_aborts_what_is_open_and_fences_who_had_it() {
    let mut world = World::new();
    let old = world.begin(None).unwrap();
    world.add(old, 0, false).unwrap();
    let new = world.begin(None).unwrap();
    assert_eq!((new.id, new.epoch), (old.id, old.epoch + 2));
    assert_eq!(world.add(old, 1, false), Err(TransactionError::ProducerFenced));
    assert_eq!(world.end(old, true, false), Err(TransactionError::ProducerFenced));
    assert_eq!(world.begin(Some(old)), Err(TransactionError::ProducerFenced));
    world.add(new, 0, false).unwrap();
    assert_eq!(world.begin(Some(old)), Err(TransactionError::ProducerFenced));
    assert_eq!(world.state(), State::Ongoing, "nobody aborts what a newer one has open");
}

#[test]
fn a_producer_goes_on_after_an_error_with_another_epoch() {
    let mut world = World::new();
    let first = world.begin(None).unwrap();
    let second = world.begin(Some(first)).unwrap();
    assert_eq!(second, next(first));
    assert_eq!(world.begin(Some(first)), Ok(second), "it has not heard the answer");
    assert_eq!(world.begin(None), Ok(next(second)));
    assert_eq!(world.begin(Some(second)), Err(TransactionError::ProducerFenced));
    assert_eq!(world.begin(Some(Producer { id: 7, epoch: 0 })), Err(TransactionError::ProducerFenced));
}

#[test]
fn a_transaction_that_takes_too_long_is_aborted() {
    let mut world = World::new();
    let producer = world.begin(None).unwrap();
    world.add(producer, 0, false).unwrap();
    world.pass(Duration::from_secs(59));
    assert_eq!(world.state(), State::Ongoing);
    // What a restart takes counts, as far as the clock tells.
    let mut world = world.restarted();
    world.pass(Duration::from_secs(2));
    assert_eq!(world.state(), State::PrepareAbort);
    let ending = world.finish().pop().unwrap();
    assert!(!ending.committed && ending.producer == next(producer));
    assert_eq!(world.end(producer, true, false), Err(TransactionError::ProducerFenced));
}

#[test]
fn who_waits_for_a_partition_that_has_no_leader_is_sent_away_in_time() {
    let mut world = World::new();
    let producer = world.begin(None).unwrap();
    world.add(producer, 0, false).unwrap();
    world.end(producer, true, false).unwrap();
    let token = world.ask(What::Begin { timeout_ms: TIMEOUT_MS, known: None, fresh: None });
    world.pass(Duration::from_millis(900));
    assert!(world.answers.is_empty());
    world.pass(Duration::from_millis(200));
    assert_eq!(world.answer(token), Err(TransactionError::ConcurrentTransactions));
    world.finish();
    assert_eq!(world.begin(None), Ok(next(producer)));
}

#[test]
fn the_last_epoch_is_followed_by_another_producer_id() {
    for bumps in [false, true] {
        let mut world = World::new();
        let first = world.begin(None).unwrap();
        let last = Producer { epoch: i16::MAX - 1, ..first };
        let known = world.coordinator.describe(ID).unwrap().clone();
        let at_last = Transaction { producer_epoch: last.epoch, ..known };
        world.log.push(super::stored::record(ID, Some(&at_last)));
        let mut world = world.restarted();
        world.add(last, 0, bumps).unwrap();
        let after = world.end(last, true, bumps).unwrap();
        let ending = world.finish().pop().unwrap();
        assert_eq!(ending.producer.id, first.id, "its partitions know the old one");
        if bumps {
            assert_eq!((after.epoch, ending.producer.epoch), (0, i16::MAX));
            assert_ne!(after.id, first.id);
            assert_eq!(world.end(last, true, true), Ok(after), "it has not heard the answer");
        } else {
            assert_eq!(after, last);
            let renamed = world.begin(Some(last)).unwrap();
            assert!(renamed.id != first.id && renamed.epoch == 0);
            assert_eq!(world.begin(Some(last)), Ok(renamed), "it has not heard the answer");
        }
    }
}

/// A coordinator that loads a transaction with one partition in this state and epoch.
fn loaded_at(state: State, epoch: i16) -> (World, Producer) {
    let mut world = World::new();
    let first = world.begin(None).unwrap();
    world.add(first, 0, true).unwrap();
    let known = world.coordinator.describe(ID).unwrap().clone();
    world.log.push(super::stored::record(ID, Some(&Transaction { producer_epoch: epoch, state, ..known })));
    (world.restarted(), Producer { epoch, ..first })
}

#[test]
fn a_timeout_at_the_last_epoch_rotates_the_producer_id() {
    for (epoch, aborts) in [(i16::MAX - 1, true), (i16::MAX - 1, false), (i16::MAX, true), (i16::MAX, false)]
    {
        let (mut world, old) = loaded_at(State::Ongoing, epoch);
        world.pass(Duration::from_millis(TIMEOUT_MS as u64));
        let retired = Producer { epoch: i16::MAX, ..old };
        assert_eq!(world.finish()[0].producer, retired);
        assert_eq!(world.end(old, true, true), Err(TransactionError::InvalidTxnState));
        assert_eq!(world.add(retired, 0, true), Err(TransactionError::ProducerFenced));
        let mut recover = || if aborts { world.end(old, false, true) } else { world.begin(Some(old)) };
        let new = recover().unwrap();
        assert!(new.id != old.id && new.epoch == 0, "{new:?}");
        assert_eq!(recover(), Ok(new), "a retry");
        assert_eq!(world.restarted().add(new, 0, true), Ok(new));
    }
}

#[test]
fn transactions_stored_with_an_overflowed_epoch_still_end() {
    for (state, epoch) in [(State::Ongoing, i16::MAX), (State::PrepareCommit, i16::MIN)] {
        let (mut world, old) = loaded_at(state, epoch);
        if state == State::Ongoing {
            assert_eq!(world.end(old, true, true).map(|new| new.epoch), Ok(0));
        }
        let ending = world.finish().remove(0);
        assert_eq!((ending.producer.epoch, ending.committed, ending.version), (i16::MAX, true, 0));
        let new = world.begin(None).unwrap();
        assert!(new.id != old.id && new.epoch >= 0, "{new:?}");
    }
}

/// A broker that others do not hear any more does not know what a later coordinator has decided.
#[test]
fn who_can_write_nothing_down_neither_refuses_nor_confirms() {
    let mut world = World::new();
    let producer = world.begin(None).expect("nobody has it");
    assert_eq!(world.add(producer, 0, false), Ok(producer));
    assert_eq!(world.end(producer, true, false), Ok(producer));
    world.finish();
    world.is_held = true;
    let end = |producer, committed| What::End { producer, committed, bumps: false, fresh: None };
    let (again, other) = (end(producer, true), end(next(producer), true));
    for (what, said) in [(again, Ok(producer)), (other, Err(TransactionError::ProducerFenced))] {
        let asked = world.ask(what.clone());
        assert!(world.answers.is_empty(), "it is not certain");
        world.let_go(Err(TransactionError::NotCoordinator));
        assert_eq!(world.answer(asked), Err(TransactionError::NotCoordinator));
        let asked = world.ask(what);
        world.let_go(Ok(()));
        assert_eq!(world.answer(asked), said);
    }
}

#[test]
fn what_could_not_be_written_down_did_not_happen() {
    let mut world = World::new();
    world.is_held = true;
    let what = What::Begin { timeout_ms: TIMEOUT_MS, known: None, fresh: Some(5) };
    let first = world.ask(what.clone());
    let second = world.ask(what);
    world.let_go(Err(TransactionError::NotCoordinator));
    assert_eq!(world.answer(first), Err(TransactionError::NotCoordinator));
    world.let_go(Ok(()));
    assert_eq!(world.answer(second), Ok(Producer { id: 5, epoch: 0 }));
}

#[test]
fn an_id_that_nobody_uses_is_forgotten_and_one_with_an_open_transaction_is_not() {
    let mut world = World::new();
    let producer = world.begin(None).unwrap();
    let open = Producer { id: 9, epoch: 0 };
    let partitions = vec![("t".to_owned(), 0)];
    world.ask_of("open", What::Begin { timeout_ms: 900_000, known: None, fresh: Some(9) });
    world.ask_of("open", What::Add { producer: open, partitions, bumps: true });
    world.now_ms += 8 * 24 * 3600 * 1000;
    world.step(Coordinator::expire);
    assert_eq!(world.coordinator.list().map(|(id, _)| id).collect::<Vec<_>>(), ["open"]);
    assert_eq!(world.add(producer, 0, true), Err(TransactionError::InvalidProducerIdMapping));
    assert!(world.restarted().coordinator.describe(ID).is_none());
}

/// A source of numbers that a seed decides.
struct Dice(u64);

impl Dice {
    fn below(&mut self, n: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % n
    }
}

/// What a restart forgets, as Kafka does.
fn durable(coordinator: &Coordinator) -> Vec<(String, Transaction)> {
    let known = coordinator.list().map(|(id, t)| (id.to_owned(), t.clone()));
    known.map(|(id, t)| (id, Transaction { last_producer_epoch: -1, ..t })).collect()
}

/// Producers that begin, write, commit and abort at random, of either kind; appends that fail, coordinators that die before and after
/// each of them, ends that take their time. Whatever was answered holds, and what was decided is what happens in the partitions.
#[test]
fn whatever_happens_a_transaction_ends_once_and_as_it_was_decided() {
    for seed in 0..400 {
        let mut dice = Dice(seed);
        let mut world = World::new();
        let mut last: BTreeMap<String, Producer> = BTreeMap::new();
        // What each end was said to be, by its producer: from the first record that decided it.
        let mut decided: BTreeMap<(String, i64, i16), (bool, usize)> = BTreeMap::new();
        for _ in 0..120 {
            world.is_held = dice.below(3) == 0;
            let id = format!("id-{}", dice.below(2));
            let mut producer = last.get(&id).copied().unwrap_or(Producer { id: 1, epoch: 0 });
            if dice.below(8) == 0 {
                producer.epoch = (producer.epoch - 1).max(0);
            }
            world.fresh += 1;
            let (fresh, bumps) = (Some(world.fresh), dice.below(2) == 0);
            let what = match dice.below(10) {
                0 => What::Begin { timeout_ms: TIMEOUT_MS, known: None, fresh },
                1 => What::Begin { timeout_ms: TIMEOUT_MS, known: Some(producer), fresh },
                2..=5 => {
                    let partitions = vec![("t".to_owned(), dice.below(3) as i32)];
                    What::Add { producer, partitions, bumps }
                }
                _ => What::End { producer, committed: dice.below(2) == 0, bumps, fresh },
            };
            world.ask_of(&id, what);
            match dice.below(12) {
                0 => world.pass(Duration::from_millis(dice.below(70_000))),
                1 => world.let_go(Err(TransactionError::NotCoordinator)),
                2 => {
                    let before = durable(&world.coordinator);
                    world = world.restarted();
                    assert_eq!(durable(&world.coordinator), before, "seed {seed}: a replay gives the same");
                }
                3..=5 => drop(world.finish()),
                _ => {
                    world.is_held = false;
                    world.let_go(Ok(()));
                }
            }
            for ending in &world.endings {
                let key = (ending.transactional_id.clone(), ending.producer.id, ending.producer.epoch);
                let now = (ending.committed, ending.partitions.len());
                // Where ends do not raise the epoch, the next one has the same name: only what is under way is compared.
                let is_new = world
                    .coordinator
                    .describe(&ending.transactional_id)
                    .is_none_or(|t| t.producer() != ending.producer);
                if ending.version >= 2 && !is_new {
                    assert_eq!(*decided.entry(key).or_insert(now), now, "seed {seed}: decided once");
                }
            }
            for (id, transaction) in world.coordinator.list() {
                let now = transaction.producer();
                let before = last.insert(id.to_owned(), now);
                let goes_on = before.is_none_or(|b| b.id != now.id || b.epoch <= now.epoch);
                assert!(goes_on, "seed {seed}: {id} went back from {before:?} to {now:?}");
            }
        }
        world.is_held = false;
        // An end that could not be written down is tried again after a second, and time may end what is open.
        for seconds in [2, 2, 2, 0] {
            while !world.appends.is_empty() || !world.endings.is_empty() {
                world.let_go(Ok(()));
                world.finish();
            }
            world.pass(Duration::from_secs(seconds));
        }
        let rests = |state: State| !state.is_ending();
        assert!(world.coordinator.list().all(|(_, t)| rests(t.state)), "seed {seed}: all have ended");
    }
}
