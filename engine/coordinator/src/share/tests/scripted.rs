//! One scenario for each rule of delivery.

use std::ops::Range;

use base::{Instant, LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use metadata::config::ShareGroupConfig;

use crate::share::AcknowledgeType::{Accept, Reject, Release, Renew};
use crate::share::{
    AcknowledgeError, AcknowledgeType, Acknowledgement, AcquireRequest, DeadLetterProducer, LockOwner,
    LogBatch, SharePartition, ShareSnapshot, UNFINISHED_RECORDS_MAX,
};

const MEMBER: LockOwner = LockOwner(1);

struct Queue {
    state: SharePartition,
    config: ShareGroupConfig,
    log: Vec<LogBatch>,
    record_limit: bool,
}

impl Queue {
    fn new(batches: i64, records_each: i64) -> Queue {
        let batch = |index: i64| LogBatch {
            offsets: Offset(index * records_each)..Offset((index + 1) * records_each),
            deliverable: true,
        };
        let state = SharePartition::load(&ShareSnapshot::default());
        Queue {
            state,
            config: ShareGroupConfig::default(),
            log: (0..batches).map(batch).collect(),
            record_limit: false,
        }
    }

    fn fetch(&mut self, records_max: usize) -> Vec<(Range<i64>, i16)> {
        let Some(read_from) = self.state.next_fetch_offset(&self.config) else { return Vec::new() };
        let request = AcquireRequest {
            owner: MEMBER,
            read_from,
            records_max,
            record_limit: self.record_limit,
            is_first: true,
            now: Instant(0),
        };
        let batches = self.log.iter().filter(|batch| batch.offsets.end > read_from).cloned();
        let acquired = self.state.acquire(&request, batches, &self.config);
        acquired
            .iter()
            .map(|range| (range.offsets.start.0..range.offsets.end.0, range.delivery_count))
            .collect()
    }

    fn ack(&mut self, offsets: Range<i64>, kind: AcknowledgeType) -> Result<(), AcknowledgeError> {
        let ack = Acknowledgement { offsets: Offset(offsets.start)..Offset(offsets.end), kind };
        self.state.acknowledge(MEMBER, &[ack], Instant(0), &self.config)
    }
}

#[test]
fn only_record_limit_mode_splits_a_batch() {
    let mut queue = Queue::new(3, 6);
    assert_eq!(queue.fetch(4), [(0..6, 1)]);
    queue.record_limit = true;
    assert_eq!(queue.fetch(4), [(6..10, 1)]);
    assert_eq!(queue.fetch(4), [(10..14, 1)]);
}

#[test]
fn the_lock_limit_counts_unfinished_records() {
    let mut queue = Queue::new(10, 1_000);
    assert_eq!(queue.fetch(usize::MAX), [(0..2_000, 1)]);
    assert_eq!(queue.state.next_fetch_offset(&queue.config), None);
    queue.ack(0..1, Release).unwrap();
    assert_eq!(queue.fetch(usize::MAX), [(0..1, 2)]);
    queue.ack(1..1_001, Accept).unwrap();
    assert_eq!(queue.fetch(usize::MAX), [(2_000..3_000, 1)], "a slow record must not stall the partition");
}

#[test]
fn a_huge_batch_is_acquired_in_parts() {
    let (mut queue, limit) = (Queue::new(1, 1_000_000), UNFINISHED_RECORDS_MAX as i64);
    assert_eq!(queue.fetch(1), [(0..limit, 1)]);
    queue.ack(0..limit, Release).unwrap();
    let mut bytes = Vec::new();
    queue.state.snapshot().encode(&mut bytes);
    assert_eq!(ShareSnapshot::decode(&bytes), Some(queue.state.snapshot()));
}

#[test]
fn only_the_record_that_crashes_its_consumer_reaches_the_delivery_limit() {
    let mut queue = Queue::new(1, 100);
    queue.config.dead_letter_topic = Some("dlq.jobs".to_owned());
    for _ in 0..200 {
        let acquired = queue.fetch(500);
        if acquired.iter().any(|(offsets, _)| offsets.contains(&37)) {
            queue.state.release_owner(MEMBER, &queue.config);
        } else {
            acquired.into_iter().for_each(|(offsets, _)| queue.ack(offsets, Accept).unwrap());
        }
    }
    let snapshot = queue.state.snapshot();
    let dead: Vec<_> = snapshot.dead_letters().map(|range| (range.offsets, range.delivery_count)).collect();
    assert_eq!(dead, [(Offset(37)..Offset(38), 5)]);
    assert_eq!(snapshot.lag(Offset(100)), 1);
}

#[test]
fn unacknowledged_records_and_truncated_offsets_are_delivered_after_a_reload() {
    let mut queue = Queue::new(1, 6);
    queue.fetch(6);
    queue.ack(1..2, Accept).unwrap();
    queue.ack(4..5, Reject).unwrap();
    let mut snapshot = queue.state.snapshot();
    assert_eq!((snapshot.lag(Offset(6)), snapshot.lag_within(Offset(3)..Offset(6))), (4, 2));
    queue.state = SharePartition::load(&snapshot);
    assert_eq!(queue.fetch(6), [(0..1, 1), (2..4, 1), (5..6, 1)]);
    snapshot.truncate(Offset(3));
    queue.state = SharePartition::load(&snapshot);
    assert_eq!(queue.fetch(6), [(0..1, 1), (2..6, 1)]);
}

#[test]
fn renewal_can_be_disabled() {
    let mut queue = Queue::new(1, 1);
    queue.config.renew_enabled = false;
    queue.fetch(1);
    assert_eq!(queue.ack(0..1, Renew), Err(AcknowledgeError::RenewDisabled));
}

#[test]
fn malformed_acknowledgements_are_refused() {
    let mut parsed = Vec::new();
    Acknowledgement::parse_into(&mut parsed, 0, 2, &[1, 1, 3]).unwrap();
    let runs: Vec<_> = parsed.iter().map(|ack| (ack.offsets.end.0, ack.kind)).collect();
    assert_eq!(runs, [(2, Accept), (3, Reject)]);
    let cases: [(i64, i64, &[i8]); 8] = [
        (2, 3, &[1]),
        (5, 4, &[1]),
        (i64::MIN, 4, &[1]),
        (3, i64::MAX, &[1]),
        (3, 3, &[]),
        (3, 5, &[1, 1]),
        (3, 3, &[5]),
        (3, 3, &[-1]),
    ];
    for (first, last, types) in cases {
        Acknowledgement::parse_into(&mut parsed, first, last, types)
            .expect_err(&format!("{first} {last} {types:?}"));
    }
}

#[test]
fn the_stored_format_is_stable_and_validated() {
    let stored = [4, 20, 4, 2, 0, 6, 2, 10, 4, 8];
    let snapshot = ShareSnapshot::decode(&stored).unwrap();
    assert_eq!(
        (snapshot.start_offset(), snapshot.end_offset(), snapshot.lag(Offset(21))),
        (Offset(10), Offset(20), 4)
    );
    assert_eq!(snapshot.dead_letters().next().unwrap().offsets, Offset(15)..Offset(16));
    for index in 0..stored.len() {
        assert_eq!(ShareSnapshot::decode(&stored[..index]), None);
        let mut negative = stored;
        negative[index] = 1;
        assert_eq!(ShareSnapshot::decode(&negative), None);
    }
}

#[test]
fn state_is_kept_only_up_to_where_the_logs_diverge() {
    let lookup = |log: &'static [(i32, i64)]| {
        move |wanted: LeaderEpoch| {
            log.iter()
                .rfind(|(epoch, _)| *epoch <= wanted.0)
                .map(|&(epoch, end)| (LeaderEpoch(epoch), Offset(end)))
        }
    };
    let (mut written, mut bytes) = (ShareSnapshot::starting_at(Offset(40)), Vec::new());
    written.record_epochs(LeaderEpoch(5), &lookup(&[(1, 10), (3, 20), (5, 50)]));
    SharePartition::load(&written).snapshot().encode(&mut bytes);
    let kept = |log| {
        let mut snapshot = ShareSnapshot::decode(&bytes).unwrap();
        snapshot.truncate_diverged(LeaderEpoch(5), &lookup(log));
        snapshot.start_offset().0
    };
    assert_eq!(kept(&[(1, 10), (3, 20), (5, 45)]), 40);
    assert_eq!(kept(&[(1, 10), (3, 20), (5, 30)]), 30);
    assert_eq!(kept(&[(1, 10), (3, 25)]), 20);
    assert_eq!(kept(&[(1, 15), (2, 60)]), 10);
    assert_eq!(kept(&[(0, 60)]), 0);
}

#[test]
fn dead_letters_keep_their_sequence_numbers_unless_their_records_are_truncated() {
    let mut queue = Queue::new(1, 10);
    queue.config.dead_letter_topic = Some("dlq.jobs".into());
    queue.fetch(10);
    queue.ack(2..4, Reject).unwrap();
    queue.ack(6..9, Reject).unwrap();
    let producer = DeadLetterProducer { id: ProducerId(7), epoch: ProducerEpoch(3), partition: 1 };
    queue.state.begin_round(producer);
    queue.ack(4..6, Reject).unwrap();
    queue.state.archive(Offset(2)..Offset(4));

    let mut bytes = Vec::new();
    queue.state.snapshot().encode(&mut bytes);
    let mut snapshot = ShareSnapshot::decode(&bytes).unwrap();
    snapshot.truncate(Offset(8));
    queue.state = SharePartition::load(&snapshot);
    queue.fetch(10);
    queue.ack(8..10, Reject).unwrap();
    let (stored, sequence, pending) = queue.state.rest_of_round().unwrap();
    assert_eq!((stored, sequence, pending.len()), (producer, 2, 1));
    assert_eq!(pending[0].offsets, Offset(6)..Offset(8));
    queue.state.archive(Offset(6)..Offset(8));
    assert_eq!(queue.state.snapshot().round, None);
}
