//! Compares the range-based state with a model that tracks every record separately.

use std::ops::Range;
use std::time::Duration;

use base::{Instant, Offset};
use metadata::config::ShareGroupConfig;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::share::{
    AcknowledgeType, Acknowledgement, AcquireRequest, LockOwner, LogBatch, SharePartition, ShareSnapshot,
};

const BATCHES: usize = 12;
const BATCH_RECORDS: usize = 4;
const RECORDS: usize = BATCHES * BATCH_RECORDS;

#[derive(Clone, Copy, PartialEq, Debug)]
enum State {
    Available,
    Locked(LockOwner, Instant),
    Archiving,
    Finished,
}

struct Model {
    real: SharePartition,
    config: ShareGroupConfig,
    log: Vec<LogBatch>,
    /// The state and delivery count of each offset. Offsets without a deliverable record start as finished.
    records: Vec<(State, i16)>,
    log_start: usize,
    now: Instant,
}

fn offsets(range: Range<usize>) -> Range<Offset> {
    Offset(range.start as i64)..Offset(range.end as i64)
}

fn indexes(range: &Range<Offset>) -> Range<usize> {
    range.start.0 as usize..range.end.0 as usize
}

impl Model {
    /// Creates a model with one batch per entry of `kinds`: 0 is a batch removed by compaction, 1 is an aborted
    /// batch, and higher values are deliverable batches.
    fn new(kinds: &[u8], config: ShareGroupConfig) -> Model {
        let batch = |index: usize| LogBatch {
            offsets: offsets(index * BATCH_RECORDS..(index + 1) * BATCH_RECORDS),
            deliverable: kinds[index] > 1,
        };
        let state =
            |index: usize| if kinds[index / BATCH_RECORDS] > 1 { State::Available } else { State::Finished };
        Model {
            real: SharePartition::load(&ShareSnapshot::default()),
            config,
            log: (0..BATCHES).filter(|&index| kinds[index] > 0 || index == BATCHES - 1).map(batch).collect(),
            records: (0..RECORDS).map(|index| (state(index), 0)).collect(),
            log_start: 0,
            now: Instant(0),
        }
    }

    fn holds(&self, owner: LockOwner, index: usize) -> bool {
        matches!(self.records.get(index), Some((State::Locked(holder, _), _)) if *holder == owner)
    }

    fn apply(&mut self, index: usize, owner: LockOwner, kind: AcknowledgeType) {
        let (state, count) = &mut self.records[index];
        *state = match kind {
            AcknowledgeType::Renew => State::Locked(owner, self.now.after(self.config.lock_duration)),
            AcknowledgeType::Release if *count < self.config.delivery_limit => State::Available,
            AcknowledgeType::Release | AcknowledgeType::Reject if self.config.dead_letter_topic.is_some() => {
                State::Archiving
            }
            _ => State::Finished,
        };
    }

    fn fetch(
        &mut self,
        owner: LockOwner,
        read_from: Offset,
        records_max: usize,
        record_limit: bool,
    ) -> Vec<usize> {
        let request =
            AcquireRequest { owner, read_from, records_max, record_limit, is_first: true, now: self.now };
        let batches = self.log.iter().filter(|batch| batch.offsets.end > read_from).cloned();
        let mut acquired = Vec::new();
        for range in self.real.acquire(&request, batches, &self.config) {
            for index in indexes(&range.offsets) {
                assert_eq!(
                    self.records[index],
                    (State::Available, range.delivery_count - 1),
                    "offset {index}"
                );
                self.records[index] =
                    (State::Locked(owner, self.now.after(self.config.lock_duration)), range.delivery_count);
                acquired.push(index);
            }
        }
        assert!(acquired.is_sorted());
        assert!(acquired.len() < records_max + if record_limit { 1 } else { BATCH_RECORDS });
        acquired
    }

    fn fetch_next(&mut self, owner: LockOwner, records_max: usize, record_limit: bool) -> Vec<usize> {
        let Some(read_from) = self.real.next_fetch_offset(&self.config) else { return Vec::new() };
        let first = self.records.iter().position(|record| record.0 == State::Available);
        let acquired = self.fetch(owner, read_from, records_max, record_limit);
        assert_eq!(acquired.first().copied(), first, "the oldest available record is delivered first");
        acquired
    }

    fn acknowledge(&mut self, owner: LockOwner, first: usize, types: &[i8]) {
        let mut parsed = Vec::new();
        Acknowledgement::parse_into(&mut parsed, first as i64, (first + types.len()) as i64 - 1, types)
            .unwrap();
        let relevant =
            first.max(self.log_start).max(self.real.start_offset().0 as usize)..first + types.len();
        let is_valid = relevant.clone().all(|index| self.holds(owner, index));
        assert_eq!(self.real.acknowledge(owner, &parsed, self.now, &self.config).is_ok(), is_valid);
        for index in relevant.filter(|_| is_valid) {
            self.apply(index, owner, AcknowledgeType::from_code(types[index - first]).unwrap());
        }
    }

    fn release(&mut self, matches: impl Fn(LockOwner, Instant) -> bool) -> u64 {
        let mut released = 0;
        for index in 0..RECORDS {
            if let State::Locked(owner, expires) = self.records[index].0
                && matches(owner, expires)
            {
                self.apply(index, owner, AcknowledgeType::Release);
                released += 1;
            }
        }
        released
    }

    fn reload(&mut self) {
        let mut bytes = Vec::new();
        self.real.snapshot().encode(&mut bytes);
        self.real = SharePartition::load(&ShareSnapshot::decode(&bytes).unwrap());
        self.real.advance_log_start(Offset(self.log_start as i64));
        for record in self.records.iter_mut().filter(|record| matches!(record.0, State::Locked(..))) {
            *record = (State::Available, record.1 - 1);
        }
    }

    fn finish_below(&mut self, end: usize, matches: impl Fn(State) -> bool) {
        self.records[..end]
            .iter_mut()
            .filter(|record| matches(record.0))
            .for_each(|record| record.0 = State::Finished);
    }

    fn archive_below(&mut self, end: usize) {
        self.real.archive(offsets(0..end));
        self.finish_below(end, |state| state == State::Archiving);
    }

    fn step(&mut self, action: u8, owner: LockOwner, position: usize, types: &[i8]) {
        match action {
            0..=3 => drop(self.fetch_next(owner, position % 7 + 1, action < 2)),
            // Fetch from an arbitrary offset, as if the partition's state had changed while the log was being read.
            4 => drop(self.fetch(owner, Offset(position as i64), 5, false)),
            5..=8 => {
                let held: Vec<_> = (0..RECORDS).filter(|&index| self.holds(owner, index)).collect();
                self.acknowledge(
                    owner,
                    held.get(position % (held.len() + 1)).copied().unwrap_or(position),
                    types,
                );
            }
            9 => assert_eq!(
                self.real.release_owner(owner, &self.config),
                self.release(|holder, _| holder == owner)
            ),
            10 | 11 => {
                let now = self.now.after(Duration::from_secs(15));
                self.now = now;
                assert_eq!(
                    self.real.expire_locks(now, &self.config),
                    self.release(|_, expires| expires <= now)
                );
            }
            12 => {
                self.log_start = (self.log_start + position % 4).min(RECORDS);
                self.real.advance_log_start(Offset(self.log_start as i64));
                self.finish_below(self.log_start, |state| state != State::Archiving);
            }
            13 | 14 => self.archive_below(position),
            _ => self.reload(),
        }
    }

    fn check(&self) {
        let snapshot = self.real.snapshot();
        let below_end = |matches: fn(State) -> bool| -> Vec<usize> {
            (0..snapshot.end_offset().0 as usize).filter(|&index| matches(self.records[index].0)).collect()
        };
        let unfinished: Vec<_> =
            snapshot.unfinished.iter().flat_map(|range| indexes(&range.offsets)).collect();
        assert_eq!(unfinished, below_end(|state| state != State::Finished));
        assert!(unfinished.len() < self.config.locks_max + BATCH_RECORDS);
        let archiving: Vec<_> = snapshot.dead_letters().flat_map(|range| indexes(&range.offsets)).collect();
        assert_eq!(archiving, below_end(|state| state == State::Archiving));
        let expiries = self.records.iter().filter_map(|record| match record.0 {
            State::Locked(_, expires) => Some(expires),
            _ => None,
        });
        assert_eq!(self.real.next_expiry(), expiries.min());
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200,
        rng_seed: RngSeed::Fixed(932),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_record_follows_the_model_and_is_eventually_finished(
        kinds in prop::collection::vec(0..8u8, BATCHES),
        (delivery_limit, locks_max, has_topic) in (2..6i16, 4..30usize, any::<bool>()),
        steps in prop::collection::vec(
            (0..16u8, 0..3u64, 0..RECORDS, prop::collection::vec(0..5i8, 1..4)),
            0..150,
        ),
    ) {
        let dead_letter_topic = has_topic.then(|| "dlq.jobs".to_owned());
        let config = ShareGroupConfig { delivery_limit, locks_max, dead_letter_topic, ..Default::default() };
        let mut model = Model::new(&kinds, config);
        for (action, owner, position, types) in steps {
            let (version, snapshot) = (model.real.version(), model.real.snapshot());
            model.step(action, LockOwner(owner), position, &types);
            model.check();
            let is_stored = model.real.version() > version || model.real.snapshot() == snapshot;
            assert!(is_stored, "a durable change must raise the version");
        }
        model.reload();
        model.archive_below(RECORDS);
        for _ in 0..=RECORDS {
            for index in model.fetch_next(LockOwner(0), 5, false) {
                model.acknowledge(LockOwner(0), index, &[AcknowledgeType::Accept as i8]);
            }
        }
        model.check();
        assert_eq!(model.real.snapshot(), ShareSnapshot::starting_at(Offset(RECORDS as i64)));
    }
}
