//! Topic profiles: the settings of a run whose topics differ in size, rate or content.

use std::ops::Range;

use base::record::Codec;

use super::plan::{Sizes, WeightedSize};
use super::topics::Layout;

/// Weighted classes of record sizes or record counts. There is at least one class.
#[derive(Clone, Debug)]
pub struct Distribution(pub Vec<WeightedSize>);

impl Distribution {
    /// The given classes, or the uniform distribution within `bounds` if there are none.
    #[must_use]
    pub fn new(bounds: Sizes, classes: Vec<WeightedSize>) -> Distribution {
        Distribution(if classes.is_empty() {
            vec![WeightedSize { sizes: bounds, weight: 1.0 }]
        } else {
            classes
        })
    }

    /// The smallest and the largest value.
    #[must_use]
    pub fn bounds(&self) -> Sizes {
        enclosing(self.0.iter().map(|class| class.sizes))
    }

    /// The mean value.
    #[must_use]
    pub fn mean(&self) -> f64 {
        self.0.iter().map(|class| class.sizes.mean() * class.weight).sum::<f64>() / self.total_weight()
    }

    fn total_weight(&self) -> f64 {
        self.0.iter().map(|class| class.weight).sum()
    }

    /// Maps a uniform `position` from 0 to 1 to a value.
    pub(super) fn at(&self, position: f64) -> usize {
        let mut remaining = position * self.total_weight();
        for &WeightedSize { sizes: Sizes { min, max }, weight } in &self.0 {
            if remaining < weight {
                return max.min(min + (remaining / weight * (max - min + 1) as f64) as usize);
            }
            remaining -= weight;
        }
        self.bounds().max
    }
}

fn enclosing(ranges: impl Iterator<Item = Sizes>) -> Sizes {
    ranges.fold(Sizes { min: usize::MAX, max: 0 }, |a, b| Sizes {
        min: a.min.min(b.min),
        max: a.max.max(b.max),
    })
}

/// The load on one topic.
#[derive(Clone, Debug)]
pub struct TopicProfile {
    /// A named topic has its own row in the report, and groups can subscribe to it.
    pub name: Option<String>,
    /// The partition count.
    pub partitions: usize,
    /// The record rate relative to the other topics; 0 for an idle topic.
    pub weight: f64,
    /// The relative record rate of each partition; empty if all are equal.
    pub partition_weights: Vec<f64>,
    /// The number of producers that write only to this topic; 0 for an idle topic.
    pub producers: usize,
    /// The sizes of values.
    pub sizes: Distribution,
    /// The number of records per batch. A batch can grow larger while it waits for a busy connection. With `None`,
    /// batches are formed by size and linger time.
    pub batch_records: Option<Distribution>,
    /// The number of batches that a producer schedules together, so that those for one broker can share a request.
    /// It is 1 without `batch_records`.
    pub burst_batches: usize,
    /// The compression codec.
    pub codec: Codec,
    /// The incompressible fraction of each value. `None` uses the plan's payload.
    pub random_share: Option<f64>,
}

/// The profiles of all topics. Partitions and producers are numbered consecutively, topic by topic.
#[derive(Debug)]
pub struct TopicProfiles {
    topics: Vec<TopicProfile>,
    pub(super) partitions: Layout,
    producers: Layout,
    total_weight: f64,
}

impl TopicProfiles {
    /// Numbers the partitions and producers of the topics.
    #[must_use]
    pub fn new(topics: Vec<TopicProfile>) -> TopicProfiles {
        TopicProfiles {
            partitions: Layout::new(topics.iter().map(|topic| topic.partitions)),
            producers: Layout::new(topics.iter().map(|topic| topic.producers)),
            total_weight: topics.iter().map(|topic| topic.weight).sum(),
            topics,
        }
    }

    /// The profiles in topic order.
    #[must_use]
    pub fn topics(&self) -> &[TopicProfile] {
        &self.topics
    }

    /// The number of producers of all topics.
    #[must_use]
    pub fn producers(&self) -> usize {
        self.producers.total()
    }

    /// Returns the smallest and the largest record value size over all topics.
    #[must_use]
    pub fn size_bounds(&self) -> Sizes {
        enclosing(self.topics.iter().map(|topic| topic.sizes.bounds()))
    }

    pub(super) fn value_bytes_mean(&self) -> f64 {
        self.topics.iter().map(|topic| topic.sizes.mean() * (topic.weight / self.total_weight)).sum()
    }

    /// Returns the mean total size of the record values in a batch, or `None` unless every active topic sets its
    /// records per batch.
    #[must_use]
    pub fn batch_bytes_mean(&self) -> Option<f64> {
        let active = self.topics.iter().filter(|topic| topic.weight > 0.0);
        let batches: Option<f64> =
            active.map(|topic| Some(topic.weight / topic.batch_records.as_ref()?.mean())).sum();
        Some(self.value_bytes_mean() * self.total_weight / batches?)
    }

    pub(super) fn topic_of(&self, producer: usize) -> usize {
        self.producers.locate(producer).0
    }

    pub(super) fn partitions_of(&self, producer: usize) -> Range<usize> {
        let topic = self.topic_of(producer);
        self.partitions.range(topic..topic + 1)
    }

    /// A producer's fraction of the total record rate.
    pub(super) fn rate_share(&self, producer: usize) -> f64 {
        let topic = &self.topics[self.topic_of(producer)];
        topic.weight / self.total_weight / topic.producers as f64
    }
}
