use std::collections::BTreeSet;

use super::*;
use crate::random::Random;
use crate::stamp::{STAMP_BYTES, Stamp};

const RUN: u32 = 0xBEEF;
const SLICES: usize = 3;
const TAIL: ReaderGroup = ReaderGroup::Tail { index: 0, skips_prepared: false };

fn value(run: u32, producer: usize, sequence: u64) -> [u8; STAMP_BYTES] {
    let mut value = [0; STAMP_BYTES];
    Stamp { run, producer: producer as u32, sequence, planned_ns: 0 }.write(&mut value);
    value
}

#[derive(Clone, Copy, PartialEq)]
enum Entry {
    Record(usize, u64),
    Foreign,
    Control,
}

/// A simulated run with several generator threads. Thread `i` runs producer `i` and one member of the consumer group.
struct Simulation {
    random: Random,
    checkers: [Checker; SLICES],
    ledgers: [Ledgers; SLICES],
    expected: DataCheckCounts,
}

impl Simulation {
    fn run(seed: u64, faults: u64, loses_commits: bool) -> Simulation {
        let mut simulation = Simulation {
            random: Random::new(seed),
            checkers: std::array::from_fn(|_| Checker::new(RUN, SLICES, true)),
            ledgers: Default::default(),
            expected: DataCheckCounts::default(),
        };
        for partition in 0..2 {
            let (mut log, acknowledged) = simulation.produce(partition);
            (0..faults).for_each(|_| simulation.inject_fault(&mut log));
            simulation.apply_oracle(&log, &acknowledged);
            simulation.consume(partition, &log, loses_commits);
        }
        simulation
    }

    fn below(&mut self, n: usize) -> usize {
        self.random.below(n as u64) as usize
    }

    fn produce(&mut self, partition: usize) -> (Vec<Entry>, BTreeSet<(usize, u64)>) {
        let (mut log, mut acknowledged) = (Vec::new(), BTreeSet::new());
        for _ in 0..40 {
            let (producer, fate) = (self.below(SLICES), self.below(12));
            let ledger = self.ledgers[producer].stream(partition, producer);
            let sequence = ledger.next;
            ledger.next += 1;
            if fate < 2 {
                ledger.unsure.insert(sequence..sequence + 1);
            } else {
                acknowledged.insert((producer, sequence));
            }
            log.extend((fate != 0).then_some(Entry::Record(producer, sequence)));
            log.extend((fate == 2).then_some(Entry::Foreign));
            log.extend((fate == 3).then_some(Entry::Control));
        }
        (log, acknowledged)
    }

    fn inject_fault(&mut self, log: &mut Vec<Entry>) {
        let (a, b) = (self.below(log.len()), self.below(log.len()));
        match self.below(3) {
            0 => log.swap(a, b),
            1 => log.insert(a, log[b]),
            _ => _ = log.remove(a),
        }
    }

    /// Computes the expected results with an oracle that sees the whole log once and remembers every record.
    fn apply_oracle(&mut self, log: &[Entry], acknowledged: &BTreeSet<(usize, u64)>) {
        let mut seen = BTreeSet::new();
        for entry in log {
            self.expected.foreign += u64::from(*entry == Entry::Foreign);
            let Entry::Record(producer, sequence) = *entry else { continue };
            self.expected.read += 1;
            if !seen.insert((producer, sequence)) {
                self.expected.duplicate += 1;
            } else if seen.iter().any(|(p, s)| *p == producer && *s > sequence) {
                self.expected.reordered += 1;
            }
        }
        self.expected.lost += acknowledged.difference(&seen).count() as u64;
    }

    /// Reads one partition's log, reassigning the partition between the simulated threads at random. Commit requests
    /// and their responses may be dropped.
    fn consume(&mut self, partition: usize, log: &[Entry], loses_commits: bool) {
        let (mut committed, mut furthest) = (0, 0);
        loop {
            if loses_commits {
                committed -= self.below(4).min(committed);
            }
            let owner = self.below(SLICES);
            let (checker, mut offset) = (&mut self.checkers[owner], committed);
            let session = checker.assign(TAIL, partition, 0, offset as i64);
            while self.random.below(10) > 0 {
                let stamp = match log.get(offset) {
                    None => return,
                    Some(Entry::Record(p, sequence)) => checker.record(session, &value(RUN, *p, *sequence)),
                    Some(Entry::Foreign) => checker.record(session, b"foreign"),
                    Some(Entry::Control) => None,
                };
                self.expected.redelivered += u64::from(stamp.is_some() && offset < furthest);
                offset += 1;
                furthest = furthest.max(offset);
                checker.advance(session, offset as i64);
                let commit = self.random.below(9);
                if commit < 3 {
                    checker.commit_sent(session);
                }
                if commit < 2 {
                    committed = offset;
                }
                if commit < 1 {
                    checker.commit_acknowledged(session);
                }
            }
            checker.revoke(session);
        }
    }

    fn verdict(&self, slices: &[usize]) -> DataCheckCounts {
        let mut merged = Evidence::default();
        for slice in slices {
            let evidence = self.checkers[*slice].evidence(&self.ledgers[*slice], ReadEnd::CaughtUp);
            merged.merge(serde_json::from_str(&serde_json::to_string(&evidence).unwrap()).unwrap());
        }
        merged.verdict(slices.len() == SLICES).total
    }
}

#[test]
fn merged_results_match_a_full_log_scan_in_any_merge_order() {
    for seed in 0..300 {
        let simulation = Simulation::run(seed, seed % 6, false);
        assert_eq!(simulation.verdict(&[0, 1, 2]), simulation.expected, "seed {seed}");
        assert_eq!(simulation.verdict(&[2, 0, 1]), simulation.expected, "seed {seed}");
    }
}

#[test]
fn lost_offset_commits_neither_hide_lost_records_nor_cause_false_alarms() {
    for seed in 0..150 {
        let simulation = Simulation::run(seed, seed % 6, true);
        let (found, expected) = (simulation.verdict(&[0, 1, 2]), simulation.expected);
        assert_eq!(found.lost, expected.lost, "seed {seed}");
        assert!(found.duplicate <= expected.duplicate && (found.clean() || !expected.clean()), "seed {seed}");
    }
}

#[test]
fn a_missing_worker_leaves_records_unchecked_but_never_lost() {
    for seed in 0..300 {
        let simulation = Simulation::run(seed, 0, seed % 2 == 0);
        let found = simulation.verdict(&[0, 2]);
        assert!(found.clean() && (found.unchecked > 0 || found.read == 0), "seed {seed}: {found:?}");
    }
}

/// One producer and one consumer of one partition.
struct SingleStream {
    checker: Checker,
    ledgers: Ledgers,
    session: SessionId,
}

impl SingleStream {
    /// The producer sent ten records, the first three before the load.
    fn new(group: ReaderGroup) -> SingleStream {
        let (mut checker, mut ledgers) = (Checker::new(RUN, 1, false), Ledgers::default());
        ledgers.stream(0, 0).next = 3;
        ledgers.mark_prepared();
        ledgers.stream(0, 0).next = 10;
        let session = checker.assign(group, 0, 0, 0);
        SingleStream { checker, ledgers, session }
    }

    fn read(&mut self, sequences: impl IntoIterator<Item = u64>) {
        for sequence in sequences {
            self.checker.record(self.session, &value(RUN, 0, sequence));
            self.checker.advance(self.session, sequence as i64 + 1);
        }
    }

    fn evidence(&self, end: ReadEnd) -> Evidence {
        self.checker.evidence(&self.ledgers, end)
    }

    fn counts(&self, end: ReadEnd) -> DataCheckCounts {
        self.evidence(end).verdict(true).total
    }
}

const MINUTE_NS: u64 = 60_000_000_000;

/// Returns the cleanup settings of one topic that has `setting` (`NAME=VALUE`) and records of at most 100 bytes.
fn retention(setting: &str) -> Retention {
    let (name, value) = setting.split_once('=').unwrap();
    let topic = TopicRetention::new(&[(name.to_string(), value.to_string())].into(), 100, false);
    Retention::new([(1, topic)], &[0])
}

#[test]
fn deleted_records_are_lost_unless_the_topic_settings_explain_them() {
    for (setting, end, expired_and_lost) in [
        ("retention.ms=-1", ReadEnd::CaughtUp, (0, 4)),
        ("retention.ms=604800000", ReadEnd::CaughtUp, (0, 4)),
        ("retention.ms=60000", ReadEnd::CaughtUp, (3, 1)),
        ("retention.bytes=500", ReadEnd::CaughtUp, (3, 1)),
        ("retention.bytes=800", ReadEnd::CaughtUp, (2, 2)),
        ("retention.bytes=1000", ReadEnd::CaughtUp, (0, 4)),
        ("cleanup.policy=compact", ReadEnd::CaughtUp, (4, 0)),
        ("cleanup.policy=compact", ReadEnd::Stalled, (0, 4)),
    ] {
        let mut stream = SingleStream::new(TAIL);
        stream.checker.set_retention(retention(setting), 0);
        stream.checker.set_time(MINUTE_NS);
        stream.checker.skip_to(stream.session, 3);
        stream.read(4..10);
        stream.checker.served(stream.session, MINUTE_NS);
        let found = stream.counts(end);
        assert_eq!((found.expired, found.lost), expired_and_lost, "{setting}");
    }
}

#[test]
fn retention_ms_explains_missing_records_only_for_lagging_consumers() {
    let share = ReaderGroup::Share { index: 0, skips_prepared: false };
    for (lag_minutes, expired_and_lost) in [(0, (0, 1)), (5, (2, 0))] {
        let SingleStream { mut checker, ledgers, session } = SingleStream::new(TAIL);
        checker.set_retention(retention("retention.ms=300000"), 0);
        checker.expect_group(share);
        let queue = checker.queue(share, 0);
        // One record per minute. Both groups miss record 8.
        for sequence in (0..10).filter(|sequence| *sequence != 8) {
            let mut value = [0; STAMP_BYTES];
            Stamp { run: RUN, producer: 0, sequence, planned_ns: sequence * MINUTE_NS }.write(&mut value);
            checker.set_time((sequence + lag_minutes) * MINUTE_NS);
            checker.skip_to(session, sequence as i64);
            checker.record(session, &value);
            checker.advance(session, sequence as i64 + 1);
            checker.deliver(queue, sequence, &value);
            checker.accept(queue, &vec![(sequence, sequence + 1)].into(), Acceptance::Confirmed);
        }
        let found = checker.evidence(&ledgers, ReadEnd::CaughtUp).verdict(true).total;
        assert_eq!((found.expired, found.lost), expired_and_lost, "{lag_minutes}");
    }
}

#[test]
fn older_worker_result_without_retention_settings_still_counts_expired_records() {
    let mut stream = SingleStream::new(TAIL);
    stream.checker.skip_to(stream.session, 3);
    stream.read(3..10);
    let mut stored = serde_json::to_value(stream.evidence(ReadEnd::CaughtUp)).unwrap();
    stored.as_object_mut().unwrap().retain(|key, _| key != "retention" && key != "elapsed_ns");
    stored["expiry"] = "FromTheStart".into();
    assert_eq!(serde_json::from_value::<Evidence>(stored).unwrap().verdict(true).total.expired, 3);
}

#[test]
fn an_interrupted_read_finds_gaps_and_leaves_the_rest_unchecked() {
    let mut stream = SingleStream::new(ReaderGroup::ReadBack);
    stream.read([1, 3]);
    let verdict = stream.evidence(ReadEnd::Interrupted).verdict(false);
    assert_eq!((verdict.total.lost, verdict.total.unchecked, verdict.read_back_lost), (2, 6, None));
    assert_eq!(stream.evidence(ReadEnd::Stalled).verdict(true).read_back_lost, Some(8));
}

#[test]
fn records_are_lost_if_their_topic_stays_unknown() {
    for (unknown, lost) in [([true, true, true], 10), ([true, false, true], 0), ([true, true, false], 0)] {
        let mut stream = SingleStream::new(TAIL);
        for (is_unknown, at_ns) in unknown.into_iter().zip([0, MINUTE_NS / 2, MINUTE_NS]) {
            stream.checker.set_unknown_partitions(if is_unknown { &[0] } else { &[1] }, at_ns);
        }
        stream.checker.set_time(MINUTE_NS);

        let found = stream.counts(ReadEnd::Stalled);
        assert_eq!((found.lost, found.unchecked), (lost, 10 - lost));
    }
}

#[test]
fn records_of_an_unavailable_partition_are_unchecked_rather_than_lost() {
    for (served_ns, lost_and_unchecked) in [(0, (1, 6)), (MINUTE_NS, (7, 0))] {
        let mut stream = SingleStream::new(TAIL);
        stream.read([0, 1, 3]);
        stream.checker.served(stream.session, served_ns);
        stream.checker.set_time(MINUTE_NS);
        let found = stream.counts(ReadEnd::Stalled);
        assert_eq!((found.lost, found.unchecked), lost_and_unchecked);
    }
}

#[test]
fn records_skipped_by_a_wrong_committed_offset_are_lost() {
    let mut stream = SingleStream::new(TAIL);
    stream.read(0..4);
    stream.checker.revoke(stream.session);
    assert_eq!(stream.counts(ReadEnd::Stalled).unchecked, 6, "the partition has no owner");
    stream.session = stream.checker.assign(TAIL, 0, 0, 6);
    stream.read(6..10);
    assert_eq!(stream.counts(ReadEnd::CaughtUp).lost, 2);
}

#[test]
fn unknown_records_in_a_new_topic_are_corrupt() {
    let mut stream = SingleStream::new(TAIL);
    for unknown in [&value(1, 0, 0)[..], &value(RUN, 1, 0), b"short"] {
        assert_eq!(stream.checker.record(stream.session, unknown), None);
    }
    stream.checker.corrupt_batch(stream.session);
    assert_eq!(stream.counts(ReadEnd::CaughtUp).corrupt, 4);
}

#[test]
fn skipped_preload_records_do_not_count_as_lost() {
    let mut stream = SingleStream::new(ReaderGroup::Tail { index: 0, skips_prepared: true });
    stream.read(4..10);
    assert_eq!(stream.counts(ReadEnd::CaughtUp).lost, 1);
}

#[test]
fn a_record_that_several_groups_miss_is_lost_once() {
    let mut stream = SingleStream::new(ReaderGroup::Tail { index: 0, skips_prepared: false });
    stream.read(0..8);
    stream.session = stream.checker.assign(ReaderGroup::ReadBack, 0, 0, 0);
    stream.read(0..7);

    let verdict = stream.evidence(ReadEnd::CaughtUp).verdict(true);
    assert_eq!(verdict.total, DataCheckCounts { read: 15, lost: 3, ..DataCheckCounts::default() });
    assert_eq!(verdict.read_back_lost, Some(3));
}

#[test]
fn losses_in_the_preload_and_after_it_add_up() {
    let mut stream = SingleStream::new(ReaderGroup::Repeat(0));
    stream.read([0, 2]);
    stream.checker.rewind(stream.session);
    stream.session = stream.checker.assign(ReaderGroup::Tail { index: 0, skips_prepared: true }, 0, 0, 0);
    stream.read(3..8);
    assert_eq!(stream.counts(ReadEnd::CaughtUp).lost, 3);

    stream.session = stream.checker.assign(ReaderGroup::ReadBack, 0, 0, 0);
    stream.read([0, 2, 3, 4, 5, 6, 7]);
    assert_eq!(stream.counts(ReadEnd::CaughtUp).lost, 3);
}

#[test]
fn every_repeated_read_is_checked_and_equal_results_are_stored_once() {
    let mut stream = SingleStream::new(ReaderGroup::Repeat(0));
    for records in [3, 2, 3, 2, 3] {
        stream.read(0..records);
        stream.checker.rewind(stream.session);
    }
    stream.read([0]);
    let expected = DataCheckCounts { read: 14, lost: 1, ..DataCheckCounts::default() };
    assert_eq!(stream.counts(ReadEnd::CaughtUp), expected);
    assert_eq!(stream.evidence(ReadEnd::CaughtUp).sessions[0].passes.len(), 2);
}

#[test]
fn data_check_state_does_not_grow_with_records_or_commits() {
    let size = |records| {
        let mut stream = SingleStream::new(TAIL);
        for sequence in 0..records {
            stream.read([sequence]);
            stream.checker.commit_sent(stream.session);
            stream.checker.commit_acknowledged(stream.session);
        }
        serde_json::to_string(&stream.evidence(ReadEnd::CaughtUp)).unwrap().len()
    };
    assert_eq!(size(100), size(999));
}

/// Runs the data check for a share group and three records. Each delivery is given as (offset, sequence number,
/// acceptance result) and is recorded by a separate worker.
fn queue_verdict(deliveries: &[(u64, u64, Acceptance)], end: ReadEnd) -> DataCheckCounts {
    let group = ReaderGroup::Share { index: 0, skips_prepared: false };
    let checker = || Checker::new(RUN, 1, false);
    let (mut first, mut ledgers) = (checker(), Ledgers::default());
    first.expect_group(group);
    ledgers.stream(0, 0).next = 3;
    let mut evidence = first.evidence(&ledgers, end);
    for &(offset, sequence, acceptance) in deliveries {
        let mut checker = checker();
        let queue = checker.queue(group, 0);
        checker.deliver(queue, offset, &value(RUN, 0, sequence));
        checker.accept(queue, &vec![(offset, offset + 1)].into(), acceptance);
        let stored = serde_json::to_string(&checker.evidence(&Ledgers::default(), end)).unwrap();
        evidence.merge(serde_json::from_str(&stored).unwrap());
    }
    evidence.verdict(true).total
}

#[test]
fn a_share_group_must_accept_every_record_once() {
    use Acceptance::{Confirmed, Refused, Unknown};
    use ReadEnd::{CaughtUp, Interrupted, Stalled};
    // The deliveries of the middle record, and the expected lost, duplicate, redelivered and unchecked counts.
    for (middle, end, expected) in [
        (vec![(1, 1, Confirmed)], CaughtUp, [0, 0, 0, 0]),
        (vec![(1, 1, Refused), (1, 1, Unknown), (1, 1, Confirmed)], CaughtUp, [0, 0, 2, 0]),
        (vec![], CaughtUp, [1, 0, 0, 0]),
        (vec![], Stalled, [1, 0, 0, 0]),
        (vec![], Interrupted, [0, 0, 0, 1]),
        (vec![(1, 1, Refused)], CaughtUp, [1, 0, 0, 0]),
        (vec![(1, 1, Unknown)], CaughtUp, [0, 0, 0, 0]),
        (vec![(1, 1, Unknown)], Stalled, [0, 0, 0, 1]),
        (vec![(1, 1, Confirmed), (1, 1, Confirmed)], CaughtUp, [0, 1, 1, 0]),
        (vec![(1, 1, Confirmed), (3, 1, Confirmed)], CaughtUp, [0, 1, 0, 0]),
    ] {
        let found = queue_verdict(&[&[(2, 2, Confirmed), (0, 0, Confirmed)], &middle[..]].concat(), end);
        assert_eq!(
            [found.lost, found.duplicate, found.redelivered, found.unchecked],
            expected,
            "{middle:?} {end:?}"
        );
    }
    assert_eq!(queue_verdict(&[], Stalled).unchecked, 3, "no leader ever responded");
}
