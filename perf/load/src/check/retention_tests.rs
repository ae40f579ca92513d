//! Tests of which missing records count as expired, lost or unchecked.

use std::ops::Range;

use super::*;
use crate::stamp::{STAMP_BYTES, Stamp};

const SECOND_NS: u64 = 1_000_000_000;
const RECORDS: u64 = 300;
/// The log end offset before the run.
const START: u64 = 5_000;
const SHARE: ReaderGroup = ReaderGroup::Share { index: 0, skips_prepared: false };
const GROUPS: [ReaderGroup; 2] = [ReaderGroup::Tail { index: 0, skips_prepared: false }, SHARE];

/// Returns the cleanup settings of a topic that existed before the run. The run's records take up to 100 bytes, and
/// those of other clients up to 1,000.
fn topic(limit: (&str, u64)) -> TopicRetention {
    let configs =
        [limit, ("max.message.bytes", 1_000)].map(|(name, value)| (name.to_string(), value.to_string()));
    TopicRetention::new(&configs.into(), 100, true)
}

struct Run {
    checker: Checker,
    ledgers: Ledgers,
}

impl Run {
    /// Simulates a producer that sends one record per second. The group starts reading after `from_s` seconds and
    /// then keeps up, but never receives the records in `deleted`.
    fn new(group: ReaderGroup, limit: (&str, u64), from_s: u64, deleted: Range<u64>) -> Run {
        let (mut checker, mut ledgers) = (Checker::new(1, 1, true), Ledgers::default());
        checker.set_retention(Retention::new([(1, topic(limit))], &[START as i64]), 0);
        // Record the reads both as a regular consumer and as a share consumer. The kind of `group` decides which of
        // the two the check uses.
        let (session, queue) =
            (checker.assign(group, 0, START as i64, START as i64), checker.queue(group, 0));
        for sequence in 0..RECORDS {
            let (offset, planned_ns) = (START + sequence, sequence * SECOND_NS);
            checker.sending(0, ledgers.stream(0, 0), planned_ns);
            ledgers.stream(0, 0).next += 1;
            let now_ns = planned_ns.max(from_s * SECOND_NS);
            checker.set_time(now_ns);
            if deleted.contains(&sequence) {
                checker.skip_to(session, offset as i64 + 1);
                continue;
            }
            let mut value = [0; STAMP_BYTES];
            Stamp { run: 1, producer: 0, sequence, planned_ns }.write(&mut value);
            checker.served(session, now_ns);
            checker.record(session, &value);
            checker.advance(session, offset as i64 + 1);
            checker.deliver(queue, offset, &value);
            checker.accept(queue, &vec![(offset, offset + 1)].into(), Acceptance::Confirmed);
        }
        checker.set_end_offsets(vec![(START + RECORDS) as i64]);
        Run { checker, ledgers }
    }

    /// Returns the numbers of expired, lost and unchecked records, after serializing the checker's results and
    /// merging them as a worker's would be.
    fn counts(&self, end: ReadEnd) -> [u64; 3] {
        let stored = serde_json::to_string(&self.checker.evidence(&self.ledgers, end)).unwrap();
        let mut evidence = Evidence::default();
        evidence.merge(serde_json::from_str(&stored).unwrap());
        let found = evidence.verdict(true).total;
        [found.expired, found.lost, found.unchecked]
    }
}

#[test]
fn records_deleted_before_reaching_retention_ms_count_as_lost() {
    for group in GROUPS {
        for (deleted, expected) in [(0..240, [240, 0, 0]), (0..290, [249, 41, 0]), (0..300, [249, 51, 0])] {
            let mut run = Run::new(group, ("retention.ms", 60_000), RECORDS, deleted);
            assert_eq!(run.counts(ReadEnd::CaughtUp), expected, "{group:?}");
            assert!(run.ledgers.stream(0, 0).send_times.len() <= 64);
        }
        let late = Run::new(group, ("retention.ms", 60_000), RECORDS + 60, 0..RECORDS);
        assert_eq!(late.counts(ReadEnd::CaughtUp), [RECORDS, 0, 0]);
    }
}

#[test]
fn retention_bytes_explains_missing_records_only_if_the_log_grew_enough() {
    for group in GROUPS {
        for (foreign, expected) in [(0, [0, 50, 0]), (10, [0, 50, 0]), (1_000, [50, 0, 0])] {
            let mut run = Run::new(group, ("retention.bytes", 1_000_000), RECORDS, 0..50);
            run.checker.set_end_offsets(vec![(START + RECORDS + foreign) as i64]);
            assert_eq!(run.counts(ReadEnd::CaughtUp), expected, "{group:?} {foreign}");
        }
    }
}

#[test]
fn retention_bytes_explains_missing_records_only_if_the_group_lagged_that_far() {
    for group in GROUPS {
        for (from_s, deleted, expected) in
            [(0, 150..155, [0, 5, 0]), (0, 295..300, [0, 5, 0]), (104, 0..5, [5, 0, 0])]
        {
            let run = Run::new(group, ("retention.bytes", 10_000), from_s, deleted);
            assert_eq!(run.counts(ReadEnd::CaughtUp), expected, "{group:?} {from_s}");
        }
    }
}

#[test]
fn stalled_share_group_reports_lost_records_only_if_the_leader_responds() {
    let mut run = Run::new(SHARE, ("retention.ms", 604_800_000), 0, 290..300);
    assert_eq!(run.counts(ReadEnd::Stalled), [0, 0, 10]);
    let queue = run.checker.queue(SHARE, 0);
    run.checker.queue_empty(queue, (RECORDS - 1) * SECOND_NS);
    assert_eq!(run.counts(ReadEnd::Stalled), [0, 10, 0]);
}

#[test]
fn partitions_map_to_topics_of_unequal_size() {
    let [a, b, c] = [1, 2, 3].map(|ms| topic(("retention.ms", ms)));
    let retention = Retention::new([(1, a), (3, b), (1, c)], &[]);
    assert_eq!([0, 1, 2, 3, 4].map(|partition| retention.of(partition)), [a, b, b, b, c]);
}
