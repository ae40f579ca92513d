//! The measurements of named groups and named topics, in a form that can be merged without losing precision.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::check::SequenceSet;
use super::interval::{Counts, LatencyKind, LatencySet, interval_length};
use super::plan::Plan;

/// A count over time. The first entry covers the time before the measurement, and each other entry one step of it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct CountSeries(Vec<i64>);

impl CountSeries {
    fn add(&mut self, step: usize, count: i64) {
        self.0.resize(self.0.len().max(step + 1), 0);
        self.0[step] = self.0[step].saturating_add(count);
    }

    fn merge(&mut self, other: &CountSeries) {
        other.0.iter().enumerate().for_each(|(step, count)| self.add(step, *count));
    }

    fn at(&self, step: usize) -> i64 {
        self.0.get(step).copied().unwrap_or(0)
    }
}

/// The measurements of one named group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct NamedGroupStats {
    /// The records that the group read.
    pub counts: Counts,
    /// The end-to-end latency, up to the time at which a member begins to process the record.
    pub latency: LatencySet,
    /// The samples in `latency` that were calculated, because their records were read ahead of their turn.
    pub calculated_samples: u64,
    /// Rebalances, counted once for each member that they paused.
    pub rebalance_pauses: u64,
    /// The number of times that a member restarted.
    pub restarts: u64,
    /// The nanoseconds of the measurement in which a rebalance paused any member.
    paused: SequenceSet,
    /// The group's progress in records, by topic key.
    consumed: BTreeMap<usize, CountSeries>,
}

impl NamedGroupStats {
    /// The time in which a rebalance paused at least one member.
    #[must_use]
    pub fn rebalance_time(&self) -> Duration {
        Duration::from_nanos(self.paused.count())
    }
}

/// The measurements of one named topic, or of all unnamed topics together.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct NamedTopicStats {
    /// The records that were acknowledged.
    pub counts: Counts,
    /// The produce response time, and the end-to-end latency over all groups that read the topic.
    pub latency: LatencySet,
    acknowledged: CountSeries,
}

/// The measurements of named groups by their index, and of topics by their key. A named topic's key is its position
/// among the named topics. The unnamed topics share the next key.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct NamedStats {
    /// One entry for each named group.
    pub groups: Vec<NamedGroupStats>,
    /// One entry for each topic key.
    pub topics: Vec<NamedTopicStats>,
    /// The progress of the unnamed groups together, by topic key.
    unnamed_consumed: BTreeMap<usize, CountSeries>,
}

impl NamedStats {
    /// Adds the measurements of another thread or worker of the same run.
    pub(super) fn add(&mut self, other: &NamedStats) {
        let merge = |sum: &mut BTreeMap<usize, CountSeries>, more: &BTreeMap<usize, CountSeries>| {
            more.iter().for_each(|(key, series)| sum.entry(*key).or_default().merge(series));
        };
        merge(&mut self.unnamed_consumed, &other.unnamed_consumed);

        self.groups.resize_with(self.groups.len().max(other.groups.len()), Default::default);
        for (sum, group) in self.groups.iter_mut().zip(&other.groups) {
            sum.counts.add(&group.counts);
            sum.latency.add(&group.latency);
            sum.calculated_samples += group.calculated_samples;
            sum.rebalance_pauses += group.rebalance_pauses;
            sum.restarts += group.restarts;
            sum.paused.add(&group.paused);
            merge(&mut sum.consumed, &group.consumed);
        }

        self.topics.resize_with(self.topics.len().max(other.topics.len()), Default::default);
        for (sum, topic) in self.topics.iter_mut().zip(&other.topics) {
            sum.counts.add(&topic.counts);
            sum.latency.add(&topic.latency);
            sum.acknowledged.merge(&topic.acknowledged);
        }
    }

    /// Returns the lag at the start of a measurement of length `wall`, and after each of its steps. It is that of a
    /// named `group`, or the mean of the unnamed groups, summed over the topics with these keys.
    #[must_use]
    pub fn lag(
        &self,
        plan: &Plan,
        group: Option<usize>,
        topic_keys: &[usize],
        wall: Duration,
    ) -> Vec<(Duration, u64)> {
        let (consumed, readers) = match group.and_then(|index| self.groups.get(index)) {
            Some(group) => (&group.consumed, 1),
            None => (&self.unnamed_consumed, plan.groups.max(1) as i64),
        };
        let step_length = interval_length(plan.duration);
        let steps = wall.as_nanos().div_ceil(step_length.as_nanos()) as usize;

        let mut backlog = 0i64;
        let mut points = Vec::new();
        for step in 0..=steps {
            for key in topic_keys {
                let written = self.topics.get(*key).map_or(0, |topic| topic.acknowledged.at(step));
                let read = consumed.get(key).map_or(0, |series| series.at(step));
                backlog = backlog.saturating_add(written.saturating_mul(readers)).saturating_sub(read);
            }
            // The backlog is negative while consumers have records whose acknowledgement is still in flight.
            points.push(((step_length * step as u32).min(wall), (backlog.max(0) / readers) as u64));
        }
        points
    }
}

impl Plan {
    /// The keys in [`NamedStats`] of the topics that the named group with this index reads.
    #[must_use]
    pub fn topic_keys(&self, group: usize) -> Vec<usize> {
        let group = &self.named_groups[group];
        let named = self.named_topics().map(|(topic, _)| self.subscribes(group, topic));
        let is_read = named.chain([group.topics.is_empty()]);
        is_read.enumerate().filter_map(|(key, is_read)| is_read.then_some(key)).collect()
    }
}

/// Collects one thread's [`NamedStats`].
#[derive(Debug)]
pub(super) struct NamedRecorder {
    pub(super) stats: NamedStats,
    /// The topic key of each partition.
    keys: Vec<u8>,
    /// Whether the run's own figures include each named group.
    in_totals: Vec<bool>,
    /// By topic key, the number of groups in the run's own figures that do not read the topic.
    non_readers: Vec<i64>,
    step_ns: u64,
    /// The lag of the groups in the run's own figures, summed: at the start of the measurement, and now.
    pub(super) start_backlog: i64,
    pub(super) backlog: i64,
    groups_in_totals: i64,
}

impl NamedRecorder {
    /// Returns `None` if the plan names no group and no topic, so that such a run pays nothing.
    pub(super) fn new(plan: &Plan) -> Option<Box<NamedRecorder>> {
        plan.row_names().next()?;

        let unnamed_key = plan.named_topics().count();
        let mut keys = vec![unnamed_key as u8; plan.total_partitions()];
        for (key, (topic, _)) in plan.named_topics().enumerate() {
            keys[plan.partition_range(topic..topic + 1)].fill(key as u8);
        }

        let in_totals: Vec<bool> = plan.named_groups.iter().map(|group| plan.is_in_totals(group)).collect();
        let mut non_readers = vec![0; unnamed_key + 1];
        for group in (0..in_totals.len()).filter(|group| in_totals[*group]) {
            let read = plan.topic_keys(group);
            (0..=unnamed_key).for_each(|key| non_readers[key] += i64::from(!read.contains(&key)));
        }

        Some(Box::new(NamedRecorder {
            stats: NamedStats {
                groups: vec![NamedGroupStats::default(); in_totals.len()],
                topics: vec![NamedTopicStats::default(); unnamed_key + 1],
                unnamed_consumed: BTreeMap::new(),
            },
            keys,
            in_totals,
            non_readers,
            step_ns: interval_length(plan.duration).as_nanos() as u64,
            start_backlog: 0,
            backlog: 0,
            groups_in_totals: plan.groups_in_totals() as i64,
        }))
    }

    /// Whether the run's own figures include this group. They include all unnamed groups.
    pub(super) fn is_in_totals(&self, group: usize) -> bool {
        self.in_totals.get(group).is_none_or(|is_included| *is_included)
    }

    /// The index in a [`CountSeries`] of an event at `now_ns`, or `None` after the measurement.
    fn step(&self, window: &Range<u64>, now_ns: u64) -> Option<usize> {
        match now_ns.checked_sub(window.start) {
            None => Some(0),
            Some(elapsed_ns) => (now_ns < window.end).then_some(1 + (elapsed_ns / self.step_ns) as usize),
        }
    }

    fn add_backlog(&mut self, step: Option<usize>, records: i64) {
        self.backlog += records;
        if step == Some(0) {
            self.start_backlog += records;
        }
    }

    /// Counts acknowledged records. Returns the [`Counts::lag_correction`] for the groups that will not read them.
    pub(super) fn written(
        &mut self,
        partition: usize,
        counts: &Counts,
        window: &Range<u64>,
        now_ns: u64,
    ) -> i64 {
        let key = usize::from(self.keys[partition]);
        let records = counts.records_in as i64;
        let step = self.step(window, now_ns);
        self.add_backlog(step, records * (self.groups_in_totals - self.non_readers[key]));

        let topic = &mut self.stats.topics[key];
        if let Some(step) = step {
            topic.acknowledged.add(step, records);
        }
        if window.contains(&now_ns) {
            topic.counts.add(counts);
        }
        -records * self.non_readers[key]
    }

    /// Forgets the records written so far, because no group will read them.
    pub(super) fn skip_written(&mut self) {
        self.stats.topics.iter_mut().for_each(|topic| topic.acknowledged = CountSeries::default());
        self.start_backlog = 0;
        self.backlog = 0;
    }

    /// Counts the records that a group read.
    pub(super) fn read(
        &mut self,
        group: usize,
        partition: usize,
        counts: &Counts,
        window: &Range<u64>,
        now_ns: u64,
    ) {
        let progress = counts.records_out as i64 - counts.lag_correction;
        let step = self.step(window, now_ns);
        if self.is_in_totals(group) {
            self.add_backlog(step, -progress);
        }

        let consumed = match self.stats.groups.get_mut(group) {
            Some(stats) => {
                if window.contains(&now_ns) {
                    stats.counts.add(counts);
                }
                &mut stats.consumed
            }
            None => &mut self.stats.unnamed_consumed,
        };
        if let Some(step) = step {
            consumed.entry(usize::from(self.keys[partition])).or_default().add(step, progress);
        }
    }

    pub(super) fn response_time(&mut self, partition: usize, ns: u64) {
        let topic = &mut self.stats.topics[usize::from(self.keys[partition])];
        sample(&mut topic.latency, LatencyKind::Response, ns);
    }

    pub(super) fn end_to_end(&mut self, group: usize, partition: usize, ns: u64, is_calculated: bool) {
        let topic = &mut self.stats.topics[usize::from(self.keys[partition])];
        sample(&mut topic.latency, LatencyKind::EndToEnd, ns);
        if let Some(stats) = self.stats.groups.get_mut(group) {
            sample(&mut stats.latency, LatencyKind::EndToEnd, ns);
            stats.calculated_samples += u64::from(is_calculated);
        }
    }

    /// Notes that a rebalance paused a member. Only the part of `pause` within the measurement counts.
    pub(super) fn paused(&mut self, group: usize, pause: Range<u64>, window: &Range<u64>) {
        let within = pause.start.max(window.start)..pause.end.min(window.end);
        if let Some(stats) = self.stats.groups.get_mut(group).filter(|_| !within.is_empty()) {
            stats.rebalance_pauses += 1;
            stats.paused.insert(within.start - window.start..within.end - window.start);
        }
    }

    pub(super) fn restarted(&mut self, group: usize) {
        if let Some(stats) = self.stats.groups.get_mut(group) {
            stats.restarts += 1;
        }
    }
}

fn sample(latency: &mut LatencySet, kind: LatencyKind, ns: u64) {
    latency.of_mut(kind).record(ns).expect("the histogram grows as needed");
}
