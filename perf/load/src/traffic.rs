//! Draws the partitions, batch lengths and record sizes of a producer whose topic has a profile.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use base::record::Codec;
use rustc_hash::FxHashMap;

use super::batch_template::Filler;
use super::plan::Plan;
use super::profile::TopicProfile;
use super::random::{EvenSequence, Random};

/// In a closed loop, a producer may exceed its share of the records by this factor. Without a margin, producers would
/// take turns instead of filling their connections.
const SHARE_MARGIN: f64 = 1.01;

/// Tables shared by the producers of one topic on one thread.
#[derive(Debug)]
struct TopicTables {
    profile: TopicProfile,
    filler: Option<Filler>,
    /// The running sum of the partition weights.
    cumulative_weights: Vec<f64>,
}

impl TopicTables {
    fn new(profile: &TopicProfile, plan: &Plan) -> TopicTables {
        // Generate enough payload for a full batch, because a batch that waits for its connection can grow beyond
        // `batch-records`.
        let filler = |share| Filler::distinct(&profile.sizes, None, plan.batch_bytes, share, plan.seed);
        let sums = profile.partition_weights.iter().scan(0.0, |sum, weight| {
            *sum += weight;
            Some(*sum)
        });
        TopicTables {
            profile: profile.clone(),
            filler: profile.random_share.map(filler),
            cumulative_weights: sums.collect(),
        }
    }

    fn partition_at(&self, position: f64) -> usize {
        let partition = match self.cumulative_weights.last() {
            Some(total) => self.cumulative_weights.partition_point(|sum| *sum <= position * total),
            None => (position * self.profile.partitions as f64) as usize,
        };
        partition.min(self.profile.partitions - 1)
    }
}

/// Traffic state shared by all producers of one thread.
#[derive(Debug, Default)]
pub(super) struct ThreadTraffic {
    topics: RefCell<FxHashMap<usize, Rc<TopicTables>>>,
    /// The sum of the rate shares of the thread's producers. `records` is the total number of records that they have
    /// written.
    rate_share: Cell<f64>,
    records: Cell<u64>,
}

/// One producer's state for drawing partitions, batch lengths and record sizes from its topic's profile.
#[derive(Debug)]
pub(super) struct Traffic {
    thread: Rc<ThreadTraffic>,
    topic: Rc<TopicTables>,
    first_partition: usize,
    /// The producer's fraction of the run's record rate.
    pub(super) rate_share: f64,
    records: u64,
    /// The partition of the next record, as an index across all topics.
    pub(super) partition: usize,
    /// The target number of records for the current batch. `batch_filled` counts the records that the batch has so
    /// far.
    batch_records: usize,
    batch_filled: usize,
    /// The number of complete batches in the current burst.
    burst_filled: usize,
    partition_positions: EvenSequence,
    batch_positions: EvenSequence,
    /// With random sizes, the byte rate would depend on how many rare large records a run happens to draw.
    size_positions: EvenSequence,
}

impl Traffic {
    /// Creates the state for one producer. Returns `None` in a run without topic profiles.
    pub(super) fn new(
        producer: usize,
        plan: &Plan,
        thread: &Rc<ThreadTraffic>,
        random: &mut Random,
    ) -> Option<Traffic> {
        let profiles = plan.profiles.as_ref()?;
        let (topic, rate_share) = (profiles.topic_of(producer), profiles.rate_share(producer));
        thread.rate_share.set(thread.rate_share.get() + rate_share);
        let tables = || Rc::new(TopicTables::new(&profiles.topics()[topic], plan));
        let mut traffic = Traffic {
            thread: Rc::clone(thread),
            topic: Rc::clone(thread.topics.borrow_mut().entry(topic).or_insert_with(tables)),
            first_partition: profiles.partitions_of(producer).start,
            rate_share,
            records: 0,
            partition: 0,
            batch_records: 0,
            burst_filled: 0,
            batch_filled: 0,
            partition_positions: EvenSequence::root_two(random.next_u64()),
            batch_positions: EvenSequence::golden(random.next_u64()),
            size_positions: EvenSequence::root_three(random.next_u64()),
        };
        traffic.draw_batch();
        Some(traffic)
    }

    /// Draws the next partition and batch length. In an open loop without `batch-records`, each record draws its own
    /// partition, as a keyed record does.
    pub(super) fn draw_batch(&mut self) {
        self.partition = self.first_partition + self.topic.partition_at(self.partition_positions.next());
        let records = self.topic.profile.batch_records.as_ref();
        self.batch_records = records.map_or(1, |records| records.at(self.batch_positions.next()));
        self.batch_filled = 0;
    }

    /// Counts a record, and returns whether the batch has now reached its drawn `batch-records` count.
    ///
    /// A closed loop ignores that count, fills every batch and draws a partition once per batch. If it also drew
    /// here, it would use only every n-th draw, which for some batch lengths would stay on one broker for hundreds of
    /// batches.
    pub(super) fn take_record(&mut self, is_open_loop: bool) -> bool {
        self.records += 1;
        self.thread.records.set(self.thread.records.get() + 1);
        if !is_open_loop {
            return false;
        }
        self.batch_filled += 1;
        if self.batch_filled < self.batch_records {
            return false;
        }
        self.burst_filled = (self.burst_filled + 1) % self.topic.profile.burst_batches;
        self.draw_batch();
        self.topic.profile.batch_records.is_some()
    }

    /// Whether the next record is scheduled together with the previous one.
    pub(super) fn is_within_burst(&self) -> bool {
        self.batch_filled > 0 || self.burst_filled > 0
    }

    /// Returns whether the topic's profile chooses the partitions, instead of the record key or the sticky
    /// partitioner.
    pub(super) fn chooses_partitions(&self) -> bool {
        self.topic.profile.batch_records.is_some() || !self.topic.cumulative_weights.is_empty()
    }

    /// Returns whether the producer has sent more than its share of the thread's records. This is never true for all
    /// of the thread's producers at once.
    pub(super) fn is_ahead(&self) -> bool {
        let share = self.rate_share / self.thread.rate_share.get();
        self.records as f64 > SHARE_MARGIN * share * self.thread.records.get() as f64
    }

    pub(super) fn draw_value_bytes(&mut self) -> usize {
        self.topic.profile.sizes.at(self.size_positions.next())
    }

    pub(super) fn filler(&self) -> Option<&Filler> {
        self.topic.filler.as_ref()
    }

    pub(super) fn codec(&self) -> Codec {
        self.topic.profile.codec
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::plan::Sizes;
    use crate::profile::Distribution;

    #[test]
    fn closed_loop_spreads_batches_over_partitions_for_any_batch_length() {
        let profile = TopicProfile {
            name: None,
            partitions: 3,
            weight: 1.0,
            partition_weights: Vec::new(),
            producers: 1,
            sizes: Distribution::new(Sizes { min: 100, max: 100 }, Vec::new()),
            batch_records: None,
            burst_batches: 1,
            codec: Codec::None,
            random_share: None,
        };
        let mut traffic = Traffic {
            thread: Rc::default(),
            topic: Rc::new(TopicTables { profile, filler: None, cumulative_weights: Vec::new() }),
            first_partition: 0,
            rate_share: 1.0,
            records: 0,
            partition: 0,
            batch_records: 1,
            burst_filled: 0,
            batch_filled: 0,
            partition_positions: EvenSequence::root_two(0),
            batch_positions: EvenSequence::golden(0),
            size_positions: EvenSequence::root_three(0),
        };
        for records in 1..200 {
            let partitions = [(); 8].map(|()| {
                assert!(!(0..records).any(|_| traffic.take_record(false)));
                traffic.draw_batch();
                traffic.partition
            });
            assert_eq!(BTreeSet::from(partitions).len(), 3, "batches of {records}");
        }
    }
}
