//! Numbers the partitions of a plan and divides them among its clients.

use std::ops::Range;

use super::plan::Plan;

impl Plan {
    /// Returns the total number of partitions in all topics.
    #[must_use]
    pub fn total_partitions(&self) -> usize {
        self.partition_range(0..self.topics).end
    }

    /// Returns the partition indexes of a range of topics. Partitions are numbered consecutively across all topics.
    pub(super) fn partition_range(&self, topics: Range<usize>) -> Range<usize> {
        match &self.profiles {
            Some(profiles) => profiles.partitions.range(topics),
            None => topics.start * self.partitions..topics.end.saturating_mul(self.partitions),
        }
    }

    /// Returns the number of partitions of the topic with this index.
    #[must_use]
    pub fn partition_count(&self, topic: usize) -> usize {
        self.partition_range(topic..topic + 1).len()
    }

    /// Converts a partition index across all topics to a topic index and a partition number within that topic.
    #[must_use]
    pub fn locate(&self, flat: usize) -> (usize, usize) {
        match &self.profiles {
            Some(profiles) => profiles.partitions.locate(flat),
            None => (flat / self.partitions, flat % self.partitions),
        }
    }

    /// Returns the partitions that a producer writes to, as indexes across all topics.
    #[must_use]
    pub fn producer_partitions(&self, producer: usize) -> Range<usize> {
        match &self.profiles {
            Some(profiles) => profiles.partitions_of(producer),
            None => self.partitions_of(producer, self.producers),
        }
    }

    /// The name of each topic. Its suffix is its profile's name or its index, which a single topic does not need.
    #[must_use]
    pub fn topic_names(&self) -> Vec<String> {
        let name = |index| match self.profile_name(index) {
            Some(name) => format!("{}-{name}", self.topic),
            None if self.topics == 1 => self.topic.clone(),
            None => format!("{}-{index}", self.topic),
        };
        (0..self.topics).map(name).collect()
    }

    /// Returns the partitions of these topics, as indexes across all topics.
    pub(super) fn partitions_in(&self, topics: &[usize]) -> impl Iterator<Item = usize> {
        topics.iter().flat_map(|topic| self.partition_range(*topic..topic + 1))
    }

    /// Returns the topics of client `index` out of `clients`. As in OpenMessaging Benchmark, each client has one
    /// topic. If there are fewer clients than topics, each client has several consecutive topics.
    #[must_use]
    pub fn topics_of(&self, index: usize, clients: usize) -> Range<usize> {
        if clients >= self.topics {
            index % self.topics..index % self.topics + 1
        } else {
            index * self.topics / clients..(index + 1) * self.topics / clients
        }
    }

    /// Returns the partitions of [`Plan::topics_of`], as indexes across all topics.
    #[must_use]
    pub fn partitions_of(&self, index: usize, clients: usize) -> Range<usize> {
        self.partition_range(self.topics_of(index, clients))
    }

    /// The partitions of consumer `index` out of `consumers` under manual assignment. A topic's consumers take its
    /// partitions round-robin.
    pub fn assigned_to(&self, index: usize, consumers: usize) -> impl Iterator<Item = usize> + use<> {
        let sharing = (consumers - index % self.topics).div_ceil(self.topics);
        self.partitions_of(index, consumers).skip(index / self.topics).step_by(sharing)
    }
}
