//! The results of the measurement window per broker and per partition, in a form that can be merged without losing
//! precision.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::interval::{Counts, LatencySet};
use super::topics::Topics;

/// The measurements for the partitions that one broker led.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BrokerSamples {
    /// The broker's address, as `host:port`.
    pub address: String,
    /// Records acknowledged and read.
    pub counts: Counts,
    /// The broker's latencies, except end-to-end latency, which would cost another histogram update per record.
    pub latency: LatencySet,
}

/// The response times of one partition. A histogram for each would take gigabytes at 10,000 partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PartitionSamples {
    /// The number of samples.
    pub count: u64,
    /// The sum of the samples, which can exceed 64 bits in a long run.
    pub sum_ns: f64,
    /// The largest sample.
    pub max_ns: u64,
    /// The node ID of the broker that led the partition when the slowest record was due to be sent.
    pub broker: i32,
}

impl PartitionSamples {
    pub(super) fn record(&mut self, ns: u64) {
        self.count += 1;
        self.sum_ns += ns as f64;
        self.max_ns = self.max_ns.max(ns);
    }

    pub(super) fn add(&mut self, other: &PartitionSamples) {
        self.count += other.count;
        self.sum_ns += other.sum_ns;
        if other.max_ns > self.max_ns {
            (self.max_ns, self.broker) = (other.max_ns, other.broker);
        }
    }

    /// The mean response time.
    #[must_use]
    pub fn mean_ns(&self) -> f64 {
        self.sum_ns / self.count.max(1) as f64
    }
}

/// The measurements per broker and per partition.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Breakdown {
    /// The measurements of each broker, by node ID.
    pub brokers: BTreeMap<i32, BrokerSamples>,
    /// The response times of each partition, by flat index (partitions numbered across all topics). Empty until a
    /// generator thread has finished, because the list is too large to report every second.
    pub partitions: Vec<PartitionSamples>,
    /// The name of each topic, keyed by the index of its first partition in `partitions`. It is empty whenever
    /// `partitions` is.
    topics: BTreeMap<usize, String>,
}

impl Breakdown {
    pub(super) fn broker(&mut self, id: i32) -> &mut BrokerSamples {
        self.brokers.entry(id).or_default()
    }

    /// Returns a copy without the per-partition data, for progress reports.
    pub(super) fn without_partitions(&self) -> Breakdown {
        Breakdown { brokers: self.brokers.clone(), ..Breakdown::default() }
    }

    /// Returns a complete copy with the topic names added, so that [`Breakdown::locate`] works on it.
    pub(super) fn with_topics(&self, topics: &Topics) -> Breakdown {
        let starts = (0..topics.count())
            .filter_map(|topic| Some((topics.flat(topic, 0)?, topics.name(topic).to_string())));
        Breakdown { topics: starts.collect(), ..self.clone() }
    }

    /// Converts an index into `partitions` to a topic name and a partition number within that topic.
    #[must_use]
    pub fn locate(&self, flat: usize) -> Option<(&str, usize)> {
        self.topics.range(..=flat).next_back().map(|(first, name)| (name.as_str(), flat - first))
    }

    /// Adds the measurements of another thread or worker of the same run.
    pub(super) fn add(&mut self, other: &Breakdown) {
        for (id, samples) in &other.brokers {
            let sum = self.broker(*id);
            sum.address.clone_from(&samples.address);
            sum.counts.add(&samples.counts);
            sum.latency.add(&samples.latency);
        }
        if self.topics.is_empty() {
            self.topics.clone_from(&other.topics);
        }
        self.partitions.resize_with(self.partitions.len().max(other.partitions.len()), Default::default);
        self.partitions.iter_mut().zip(&other.partitions).for_each(|(sum, samples)| sum.add(samples));
    }

    /// The partitions that have samples, by descending mean response time.
    pub fn slowest_partitions(&self) -> impl Iterator<Item = (usize, &PartitionSamples)> {
        let mut used: Vec<_> = self.partitions.iter().enumerate().filter(|(_, p)| p.count > 0).collect();
        used.sort_by(|(_, a), (_, b)| b.mean_ns().total_cmp(&a.mean_ns()));
        used.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_ranked_by_their_mean_over_all_merged_results() {
        let mut sum = Breakdown::default();
        for (broker, times) in [(1, [9, 8, 1, 0]), (2, [3, 6, 9, 0])] {
            let samples =
                |ns| PartitionSamples { count: u64::from(ns > 0), sum_ns: ns as f64, max_ns: ns, broker };
            sum.add(&Breakdown { partitions: times.map(samples).into(), ..Breakdown::default() });
        }
        let slowest = sum.slowest_partitions().map(|(index, p)| (index, p.mean_ns(), p.max_ns, p.broker));
        assert_eq!(slowest.collect::<Vec<_>>(), [(1, 7.0, 8, 1), (0, 6.0, 9, 1), (2, 5.0, 9, 2)]);
    }
}
