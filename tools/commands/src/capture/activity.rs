//! Tracks the activity that `ringlog bench capture` observes: write rates derived from end offsets, and the records
//! that remain to be sampled.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;

use text::printable::printable;

use super::sample::Sample;

/// Everything that a capture has observed.
#[derive(Default)]
pub(super) struct Observation {
    pub(super) seconds: f64,
    pub(super) bytes_read: u64,
    pub(super) topics: BTreeMap<String, TopicActivity>,
    pub(super) groups: Vec<ActiveGroup>,
    /// Offsets per second in the busiest polling interval.
    pub(super) peak_rate: f64,
    pub(super) problems: Notes,
}

/// A group that consumed captured topics.
pub(super) struct ActiveGroup {
    /// `classic`, `consumer`, `share` or `streams`.
    pub(super) kind: &'static str,
    /// The members that own partitions of captured topics, and at least 1.
    pub(super) members: usize,
    pub(super) topics: BTreeSet<String>,
}

/// Notes for the capture's report, each with the topics or brokers that it applies to.
#[derive(Default)]
pub(super) struct Notes(BTreeMap<String, BTreeSet<String>>);

impl Notes {
    pub(super) fn add(&mut self, statement: impl Into<String>, subject: impl Into<String>) {
        self.0.entry(statement.into()).or_default().insert(subject.into());
    }

    /// Returns one line per note, escaped so that it is safe in a terminal and in a comment of the workload file.
    pub(super) fn lines(&self) -> Vec<String> {
        const SUBJECTS_SHOWN: usize = 5;
        let line = |(statement, subjects): (&String, &BTreeSet<String>)| {
            let shown: Vec<&str> = subjects.iter().take(SUBJECTS_SHOWN).map(String::as_str).collect();
            let more = match subjects.len() - shown.len() {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            printable(&format!("{statement}: {}{more}.", shown.join(", ")))
        };
        self.0.iter().map(line).collect()
    }
}

/// The end offsets seen in one partition.
#[derive(Clone, Debug)]
pub(super) struct PartitionActivity {
    pub(super) first_end: i64,
    /// The offsets written since the topic was last sampled.
    unsampled: Range<i64>,
    written: f64,
    seen_s: Range<f64>,
}

impl PartitionActivity {
    /// Returns the seconds between the first and the last observation of the partition's end offset.
    pub(super) fn observed_s(&self) -> f64 {
        self.seen_s.end - self.seen_s.start
    }

    fn pending(&self) -> f64 {
        (self.unsampled.end - self.unsampled.start) as f64
    }
}

/// The offsets of one partition from which a sample is taken.
#[derive(Debug, PartialEq)]
pub(super) struct SampleRange {
    pub(super) partition: i32,
    pub(super) offsets: Range<i64>,
    /// The number of the topic's new offsets that this sample represents.
    pub(super) represents: f64,
}

impl SampleRange {
    /// Divides the range into windows of at most `offsets_max` offsets, and picks one pseudo-randomly. Returns the
    /// window and the weight of each of its offsets. The range must not be empty.
    ///
    /// The window is chosen before it is read. If it ended wherever a fetch reaches its byte limit, a record's size
    /// would affect its weight.
    pub(super) fn window(&self, offsets_max: u64) -> (Range<i64>, f64) {
        let length = self.offsets.end.abs_diff(self.offsets.start);
        let windows = length.div_ceil(offsets_max.max(1));
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((self.partition, &self.offsets));
        let start = |index: u64| {
            self.offsets.start + (u128::from(index) * u128::from(length) / u128::from(windows)) as i64
        };
        let index = hash % windows;
        (start(index)..start(index + 1), windows as f64 * self.represents / length as f64)
    }
}

/// The observations of one topic.
#[derive(Default)]
pub(super) struct TopicActivity {
    pub(super) partition_count: usize,
    pub(super) replicas: usize,
    /// The activity of each partition. A partition is omitted if its end offset was never available.
    pub(super) partitions: BTreeMap<i32, PartitionActivity>,
    pub(super) sample: Sample,
    pub(super) times_sampled: u32,
    /// Whether the broker denied access to the topic. Fetches are then not retried, because each denial appears in
    /// the cluster's audit log.
    pub(super) is_denied: bool,
}

impl TopicActivity {
    /// Records a partition's end offset. Returns the offsets written per second since the partition's previous end
    /// offset was recorded.
    pub(super) fn observe(&mut self, partition: i32, end: i64, at_s: f64) -> f64 {
        let first =
            PartitionActivity { first_end: end, unsampled: end..end, written: 0.0, seen_s: at_s..at_s };
        let seen = self.partitions.entry(partition).or_insert(first);
        // The end offset decreases if the log is truncated or the topic is recreated. Count that as no writes.
        let written = (end - seen.unsampled.end).max(0) as f64;
        let interval_s = at_s - std::mem::replace(&mut seen.seen_s.end, at_s);
        seen.written += written;
        seen.unsampled = seen.unsampled.start.min(end)..end;
        if written > 0.0 { written / interval_s } else { 0.0 }
    }

    /// Returns each partition's write rate in offsets per second, averaged over the time for which the partition was
    /// observed.
    pub(super) fn rates(&self) -> Vec<f64> {
        let active = |index| self.partitions.get(&index).filter(|seen| seen.written > 0.0);
        (0..self.partition_count as i32)
            .map(|index| active(index).map_or(0.0, |seen| seen.written / seen.observed_s()))
            .collect()
    }

    /// Offsets written since the topic was last sampled.
    pub(super) fn pending(&self) -> f64 {
        self.partitions.values().map(PartitionActivity::pending).sum()
    }

    /// Chooses at most `fetches` offset ranges to sample, which together represent all unsampled offsets. If more
    /// partitions than that have new records, each partition is chosen with a probability proportional to its traffic
    /// (systematic sampling).
    pub(super) fn take_ranges(&mut self, fetches: usize) -> Vec<SampleRange> {
        /// The step by which the sampling phase advances. Using the golden ratio selects different partitions in each
        /// round.
        const PHASE_STEP: f64 = 0.618_033_988_749_895;
        self.times_sampled += 1;
        let step = self.pending() / fetches as f64;
        let takes_all = self.partitions.values().filter(|seen| seen.pending() > 0.0).count() <= fetches;
        let mut position = (f64::from(self.times_sampled) * PHASE_STEP).fract();
        let mut ranges = Vec::new();
        for (&partition, seen) in &mut self.partitions {
            position = position.fract() + seen.pending() / step;
            let represents = if takes_all { seen.pending() } else { position.floor() * step };
            if represents > 0.0 {
                ranges.push(SampleRange { partition, offsets: seen.unsampled.clone(), represents });
            }
            seen.unsampled.start = seen.unsampled.end;
        }
        ranges
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_survive_missed_polls_and_truncation() {
        let mut topic = TopicActivity { partition_count: 3, ..TopicActivity::default() };
        for (partition, end, at_s) in
            [(0, 500, 0.0), (0, 600, 1.0), (0, 0, 2.0), (0, 100, 4.0), (1, 70, 2.0), (1, 90, 4.0)]
        {
            topic.observe(partition, end, at_s);
        }
        assert_eq!(topic.rates(), [50.0, 10.0, 0.0]);
    }

    #[test]
    fn sampled_ranges_are_weighted_by_the_traffic_that_they_represent() {
        let mut topic = TopicActivity::default();
        for partition in 0..=100 {
            topic.observe(partition, 0, 0.0);
            topic.observe(partition, if partition == 0 { 300 } else { 1 }, 1.0);
        }
        let ranges = topic.take_ranges(4);
        assert_eq!(ranges[0], SampleRange { partition: 0, offsets: 0..300, represents: 300.0 });
        assert_eq!((ranges.len(), ranges[1].represents, topic.pending()), (2, 100.0, 0.0));
    }

    #[test]
    fn windows_give_every_offset_the_same_expected_weight() {
        let mut weights = [0.0_f64; 10];
        for partition in 0..4_000 {
            let (window, weight) = SampleRange { partition, offsets: 0..10, represents: 10.0 }.window(3);
            window.for_each(|offset| weights[offset as usize] += weight / 4_000.0);
        }
        assert!(weights.iter().all(|weight| (weight - 1.0).abs() < 0.15), "{weights:?}");
    }
}
