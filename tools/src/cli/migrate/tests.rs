//! Seeded properties of the verification of one partition: a correct copy passes, and each alteration fails it, with
//! and without saved progress.

use std::collections::BTreeMap;

use commands::migrate::positions::GroupPosition;
use metadata::config::Cleanup;
use sim_machine::Random;

use super::checkpoint::Checkpoint;
use super::partition::{CopyFault, PartitionResult, PartitionVerifier, RemovalRules, TargetOffset};
use super::sorted::GroupCounts;
use super::test_log::{TestLog, TestRecord};

const SEEDS: u64 = 150;
const DAY: i64 = 86_400_000;
const NOW: i64 = 100 * DAY;

/// Timestamps that have expired, and that have not.
const OLD: i64 = NOW - 30 * DAY;
const RECENT: i64 = NOW - 1_000_000;

/// A partition and its copy.
struct Migrated {
    source: TestLog,
    target: TestLog,
    cleanup: Cleanup,
    now: i64,
    initial_start: Option<i64>,
    positions: Vec<GroupPosition>,
    saved: Option<Checkpoint>,
    random: Random,
    last_value: u32,
}

impl Migrated {
    fn new(seed: u64, cleanup: Cleanup) -> Migrated {
        let (source, target, random) = (TestLog::default(), TestLog::default(), Random::new(seed));
        Migrated {
            source,
            target,
            cleanup,
            now: NOW,
            initial_start: None,
            positions: Vec::new(),
            saved: None,
            random,
            last_value: 0,
        }
    }

    /// Makes distinct records. In a compacted topic, a few keys recur.
    fn records(&mut self, count: usize, timestamp: i64) -> Vec<TestRecord> {
        let record = |_| {
            self.last_value += 1;
            TestRecord { timestamp, key: self.random.index(40) as u8, value: Some(self.last_value) }
        };
        (0..count).map(record).collect()
    }

    fn some_records(&mut self, timestamp: i64) -> Vec<TestRecord> {
        let count = 10 + self.random.index(100);
        self.records(count, timestamp)
    }

    fn produce(&mut self, records: &[TestRecord]) {
        self.source.append(records, &mut self.random);
    }

    fn copy(&mut self, records: &[TestRecord]) {
        self.target.append(records, &mut self.random);
    }

    /// Copies as a MirrorMaker that restarts from earlier offsets.
    fn copy_with_repeats(&mut self, records: &[TestRecord]) {
        let mut from = 0;
        for _ in 0..self.random.index(4) {
            let to = from + self.random.index(records.len() - from);
            self.copy(&records[from..to]);
            from = self.random.index(to + 1);
        }
        self.copy(&records[from..]);
    }

    fn produce_and_copy(&mut self, timestamp: i64) -> Vec<TestRecord> {
        let records = self.some_records(timestamp);
        self.produce(&records);
        self.copy(&records);
        records
    }

    /// Verifies from the saved progress, and saves the new one.
    fn verify(&mut self) -> PartitionResult {
        let retention_ms = self.cleanup.deletes().then_some(7 * DAY);
        let rules = RemovalRules {
            cleanup: self.cleanup,
            retention_ms,
            delete_retention_ms: DAY,
            initial_start: self.initial_start,
        };
        let temp_dir = std::env::temp_dir();
        self.source.read_from.take();
        self.target.read_from.take();

        let verifier =
            PartitionVerifier::new((&self.source, &self.target), rules, self.now, &temp_dir).unwrap();
        let result = verifier.run(&self.positions, self.saved.as_ref()).unwrap();
        self.saved.clone_from(&result.records.checkpoint);
        result
    }

    fn passes(&mut self) -> bool {
        let records = self.verify().records;
        records.fault.is_none() && records.counts.missing == 0
    }
}

#[test]
fn a_copy_passes_despite_other_batches_codecs_repeats_and_retention() {
    for seed in 0..SEEDS * 3 {
        let mut m = Migrated::new(seed, Cleanup::Delete);
        let (old, aborted, recent) = (m.some_records(OLD), m.records(3, RECENT), m.some_records(RECENT));

        // Equal records make it ambiguous where the shorter log begins.
        let mut records = [&old[..], &recent[..]].concat();
        for _ in 0..m.random.index(40) {
            let at = m.random.index(old.len() - 3);
            records[at + 1 + m.random.index(3)] = records[at];
        }
        m.produce(&records[..old.len()]);
        m.source.append_aborted(&aborted);
        m.produce(&recent);
        m.copy_with_repeats(&records);

        let deleted = m.random.index(old.len());
        match seed % 3 {
            0 => m.source.start = m.source.offsets[deleted],
            1 => m.target.start = m.target.offsets[deleted],
            _ => {}
        }
        assert!(m.passes(), "seed {seed}");
        assert!(m.passes() && m.saved.is_some(), "seed {seed}, from its checkpoint");
    }
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Alteration {
    RemoveFirst,
    RemoveMiddle,
    RemoveLast,
    Swap,
    ChangeKey,
    ChangeValue,
    ChangeTimestamp,
    ForeignFirst,
    ForeignMiddle,
    ForeignLast,
}

impl Alteration {
    const ALL: [Alteration; 10] = [
        Alteration::RemoveFirst,
        Alteration::RemoveMiddle,
        Alteration::RemoveLast,
        Alteration::Swap,
        Alteration::ChangeKey,
        Alteration::ChangeValue,
        Alteration::ChangeTimestamp,
        Alteration::ForeignFirst,
        Alteration::ForeignMiddle,
        Alteration::ForeignLast,
    ];

    fn apply(self, records: &[TestRecord], random: &mut Random) -> Vec<TestRecord> {
        let (mut copy, at) = (records.to_vec(), 1 + random.index(records.len() - 2));
        let foreign = TestRecord { key: u8::MAX, value: Some(u32::MAX), ..records[at] };
        match self {
            Alteration::RemoveFirst => drop(copy.drain(..at)),
            Alteration::RemoveMiddle => drop(copy.remove(at)),
            Alteration::RemoveLast => copy.truncate(at),
            Alteration::Swap => copy.swap(at, at + 1),
            Alteration::ChangeKey => copy[at].key = u8::MAX,
            Alteration::ChangeValue => copy[at].value = None,
            Alteration::ChangeTimestamp => copy[at].timestamp += 1,
            Alteration::ForeignFirst => copy.insert(0, foreign),
            Alteration::ForeignMiddle => copy.insert(at, foreign),
            Alteration::ForeignLast => copy.push(foreign),
        }
        copy
    }
}

#[test]
fn each_alteration_fails_whatever_the_age_of_the_records() {
    for (seed, alteration) in
        (0..SEEDS / 3).flat_map(|seed| Alteration::ALL.map(|alteration| (seed, alteration)))
    {
        let mut m = Migrated::new(seed, Cleanup::Delete);
        let follows_verified = seed % 2 == 0;
        if follows_verified {
            m.produce_and_copy(OLD);
            assert!(m.passes());
        }

        let timestamp = if m.random.coin() { OLD } else { RECENT };
        let records = m.some_records(timestamp);
        let altered = alteration.apply(&records, &mut m.random);
        m.produce(&records);
        m.copy(&altered);

        assert!(!m.passes(), "seed {seed}, {alteration:?}");
        assert!(!m.passes(), "seed {seed}, {alteration:?}, repeated");
    }
}

#[test]
fn a_compacted_copy_passes_exactly_if_it_has_the_latest_record_of_each_key_and_no_foreign_one() {
    let latest = |records: &[TestRecord]| {
        let mut by_key: BTreeMap<u8, TestRecord> =
            records.iter().map(|record| (record.key, *record)).collect();
        by_key.retain(|_, record| record.value.is_some());
        by_key
    };

    let mut verdicts = [0, 0];
    for (seed, alteration) in
        (0..SEEDS / 3).flat_map(|seed| Alteration::ALL.map(|alteration| (seed, alteration)))
    {
        let mut m = Migrated::new(seed, Cleanup::Compact);
        let verified = m.produce_and_copy(RECENT);
        assert!(seed % 2 == 0 || m.passes());

        let mut records = m.some_records(RECENT);
        records.iter_mut().step_by(7).for_each(|record| record.value = None);
        let altered = alteration.apply(&records, &mut m.random);
        m.produce(&records);
        m.copy_with_repeats(&altered);

        let is_same = altered.iter().all(|record| records.contains(record))
            && latest(&[&verified[..], &records].concat()) == latest(&[verified, altered].concat());
        assert_eq!(m.passes(), is_same, "seed {seed}, {alteration:?}");
        verdicts[usize::from(is_same)] += 1;
    }
    assert!(verdicts.iter().all(|count| *count > SEEDS / 3), "{verdicts:?}");
}

#[test]
fn aborted_records_on_the_target_fail_in_any_position() {
    for (seed, cleanup) in (0..SEEDS).flat_map(|seed| [(seed, Cleanup::Delete), (seed, Cleanup::Compact)]) {
        let mut m = Migrated::new(seed, cleanup);
        let before = m.produce_and_copy(RECENT);
        if seed % 3 == 0 && cleanup == Cleanup::Delete {
            m.source.start = m.source.end;
        }

        let aborted = m.records(1 + before.len() % 5, RECENT);
        m.source.append_aborted(&aborted);
        m.copy(&aborted);
        if seed % 2 == 0 {
            m.produce_and_copy(RECENT);
        }

        let fault = m.verify().records.fault;
        assert!(fault.is_some(), "seed {seed}, {cleanup:?}");
        assert!(seed % 3 == 0 || matches!(fault, Some(CopyFault::Foreign(_))), "seed {seed}: {fault:?}");
    }
}

#[test]
fn a_second_correct_copy_does_not_hide_the_aborted_records_of_the_first() {
    let mut m = Migrated::new(1, Cleanup::Delete);
    m.produce_and_copy(OLD);
    m.source.start = m.source.end;

    let (before, aborted) = (m.produce_and_copy(RECENT), m.records(3, RECENT));
    m.source.append_aborted(&aborted);
    m.copy(&aborted);
    let after = m.produce_and_copy(RECENT);
    m.copy(&[before, after].concat());
    assert!(!m.passes());
}

#[test]
fn retention_explains_only_the_first_keys_of_a_compacted_topic() {
    for (removed, is_trimmed_source, passes) in
        [(0, false, true), (5, false, false), (0, true, true), (5, true, false)]
    {
        let mut m = Migrated::new(1, Cleanup::CompactAndDelete);
        let records: Vec<_> = (0..10).map(|key| TestRecord { timestamp: OLD, key, value: Some(1) }).collect();
        m.source.append_singly(&records);
        m.target.append_singly(&records);

        let shorter = if is_trimmed_source { &mut m.source } else { &mut m.target };
        shorter.start = 1;
        shorter.remove(removed);
        assert_eq!(m.passes(), passes, "offset {removed} removed, on the source: {is_trimmed_source}");
    }
}

/// Makes two logs in which each letter is an expired record with a key of its own. An underscore is a deleted record.
fn lettered(cleanup: Cleanup, source: &str, target: &str) -> Migrated {
    let mut m = Migrated::new(1, cleanup);
    for (log, letters) in [(&mut m.source, source), (&mut m.target, target)] {
        let records = letters.bytes().map(|key| TestRecord { timestamp: OLD, key, value: Some(0) });
        log.append_singly(&records.collect::<Vec<_>>());
        log.start = letters.bytes().take_while(|letter| *letter == b'_').count() as i64;
    }
    m
}

#[test]
fn retention_explains_no_more_records_than_it_has_deleted_since_the_copy_began() {
    for (source, target, initial_start, passes) in [
        ("__cd", "abcd", Some(0), true),
        ("__cd", "ababcd", Some(0), true),
        ("__cd", "_bcabcd", Some(0), true),
        ("__cd", "abcd", Some(1), false),
        ("__cd", "xcd", Some(2), false),
        ("__cd", "abcd", None, true),
        ("__cd", "xabcd", None, false),
        ("__cd", "abcxcd", None, false),
        ("__", "abab", None, true),
        ("__", "abx", None, false),
        ("abcd", "__cd", None, true),
        ("abcd", "_cd", None, false),
        ("abcd", "cd", None, false),
        ("ab", "__", None, true),
        ("ab", "", None, false),
    ] {
        for cleanup in [Cleanup::Delete, Cleanup::CompactAndDelete] {
            let mut m = Migrated { initial_start, ..lettered(cleanup, source, target) };
            assert_eq!(m.passes(), passes, "{source} / {target} from {initial_start:?}, {cleanup:?}");
        }
    }
}

#[test]
fn an_outdated_value_on_the_target_needs_a_record_that_the_source_has_compacted() {
    let record = |value| TestRecord { timestamp: RECENT, key: 1, value: Some(value) };
    for is_compacted in [false, true] {
        let mut m = Migrated::new(1, Cleanup::Compact);
        m.source.append_singly(&[record(1), record(3)]);
        m.target.append_singly(&[record(2), record(3)]);
        if is_compacted {
            m.source.remove(0);
        }
        assert_eq!(m.passes(), is_compacted);
    }
}

#[test]
fn a_later_run_reads_only_the_tail_although_the_copy_lagged() {
    for (seed, cleanup) in (0..SEEDS).flat_map(|seed| [(seed, Cleanup::Delete), (seed, Cleanup::Compact)]) {
        let mut m = Migrated::new(seed, cleanup);
        m.positions =
            vec![GroupPosition { group: "idle".to_owned(), target: Some(0), ..GroupPosition::default() }];
        m.produce_and_copy(RECENT);

        let (mut uncopied, mut ends) = (Vec::new(), [0, 0]);
        for round in 0..3 {
            // The marker is the latest record of its key, so it bounds the tail of a compacted log.
            let marker = [TestRecord { timestamp: RECENT, key: 100 + round, value: Some(0) }];
            m.copy(&uncopied);
            let next_ends = [m.source.end, m.target.end];
            m.produce(&marker);
            m.copy(&marker);
            uncopied = m.records(5, RECENT);
            m.produce(&uncopied);

            let result = m.verify();
            assert!(
                result.records.counts.missing > 0 && result.records.is_resumed == (round > 0),
                "seed {seed}"
            );
            assert!(
                m.source.read_from.get() >= Some(ends[0]) && m.target.read_from.get() >= Some(ends[1]),
                "seed {seed}"
            );
            ends = next_ends;
        }

        m.copy(&uncopied);
        let result = m.verify();
        assert!(result.records.is_resumed && result.records.counts.missing == 0, "seed {seed}, {cleanup:?}");
        assert_eq!(result.groups[0].counts, GroupCounts::default(), "seed {seed}, {cleanup:?}");
    }
}

#[test]
fn progress_is_discarded_if_either_log_was_truncated_or_the_target_lost_its_start() {
    for (seed, cleanup) in (0..SEEDS).flat_map(|seed| [(seed, Cleanup::Delete), (seed, Cleanup::Compact)]) {
        let mut m = Migrated::new(seed, cleanup);
        let records: Vec<_> =
            (0..30).map(|key| TestRecord { timestamp: RECENT, key, value: Some(1) }).collect();
        m.source.append_singly(&records);
        m.target.append_singly(&records);
        assert!(m.passes());

        // The log ends with the same record at the same offset as before.
        let at = 1 + m.random.index(records.len() - 2);
        let mut rewritten = records[at..].to_vec();
        rewritten[0].value = Some(2);
        if seed % 3 == 0 {
            m.target.start = at as i64;
        } else {
            let log = if seed % 3 == 1 { &mut m.source } else { &mut m.target };
            log.truncate(at as i64);
            log.append_singly(&rewritten);
        }
        assert!(!m.passes(), "seed {seed}, {cleanup:?}");
    }
}

#[test]
fn progress_survives_retention_on_both_clusters() {
    for seed in 0..SEEDS {
        let mut m = Migrated::new(seed, Cleanup::Delete);
        let old = m.produce_and_copy(OLD);
        m.produce_and_copy(RECENT);
        assert!(m.passes());

        m.source.start = m.source.offsets[m.random.index(old.len())];
        m.target.start = m.target.offsets[m.random.index(old.len())];
        m.produce_and_copy(RECENT);
        let records = m.verify().records;
        assert!(records.is_resumed && records.counts.missing == 0, "seed {seed}");
    }
}

#[test]
fn progress_does_not_vouch_for_a_key_whose_tombstone_was_removed_before_it_was_copied() {
    let mut m = Migrated::new(1, Cleanup::Compact);
    let record = |key, value| [TestRecord { timestamp: RECENT, key, value }];
    for log in [&mut m.source, &mut m.target] {
        log.append_singly(&[record(1, Some(1)), record(2, Some(1))].concat());
    }
    assert!(m.passes());

    m.source.append_singly(&record(1, None));
    for log in [&mut m.source, &mut m.target] {
        log.append_singly(&record(2, Some(2)));
    }
    m.source.remove(0);
    m.source.remove(2);
    m.now += DAY;
    assert_eq!(m.verify().records.fault, Some(CopyFault::Foreign(1)));
}

/// Verifies two [`lettered`] logs, and returns what a group at these offsets would experience.
fn group(source: &str, target: &str, (on_source, on_target): (i64, Option<i64>)) -> (u64, u64, TargetOffset) {
    let mut m = lettered(Cleanup::Delete, source, target);
    m.positions =
        vec![GroupPosition { group: "g".to_owned(), is_share: false, source: on_source, target: on_target }];

    let [first, resumed] = [(); 2].map(|()| m.verify().groups.remove(0));
    assert_eq!((first.counts, first.offset), (resumed.counts, resumed.offset));
    (first.counts.missed, first.counts.reread, first.offset)
}

#[test]
fn missed_and_reread_records_are_counted_exactly() {
    use TargetOffset::{Missing, Pending, Valid};

    for (source, target, position, expected) in [
        ("abc", "abc", (2, Some(2)), (0, 0, Valid)),
        ("abc", "abc", (2, Some(0)), (0, 2, Valid)),
        ("abc", "abc", (1, Some(2)), (1, 0, Valid)),
        ("abc", "abc", (2, None), (1, 2, Missing)),
        ("abc", "abc", (2, Some(9)), (1, 2, Missing)),
        ("abc", "c", (1, Some(0)), (1, 0, Valid)),
        ("abc", "aac", (0, Some(0)), (1, 1, Valid)),
        ("abc", "ababc", (1, Some(1)), (0, 2, Valid)),
        ("___", "", (3, None), (0, 0, Pending)),
        ("___", "abc", (3, None), (0, 3, Pending)),
        ("abc", "", (1, None), (2, 0, Missing)),
    ] {
        assert_eq!(group(source, target, position), expected, "{source} / {target} at {position:?}");
    }
}
