//! The topics of a run, and the flat partition index that the generator uses for all of them.
//!
//! Partitions are numbered consecutively, topic by topic.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use uuid::Uuid;

/// Numbers the partitions, or the producers, of several topics consecutively. Holds the first number of each topic,
/// followed by the total count.
#[derive(Clone, Debug)]
pub(super) struct Layout(Arc<[usize]>);

impl Layout {
    pub(super) fn new(counts: impl Iterator<Item = usize>) -> Layout {
        let ends = counts.scan(0, |end, count| {
            *end = count.saturating_add(*end);
            Some(*end)
        });
        Layout(std::iter::once(0).chain(ends).collect())
    }

    pub(super) fn total(&self) -> usize {
        self.0[self.0.len() - 1]
    }

    pub(super) fn range(&self, topics: Range<usize>) -> Range<usize> {
        self.0[topics.start]..self.0[topics.end]
    }

    /// Converts a number that runs across all topics to a topic index and an index within that topic.
    pub(super) fn locate(&self, flat: usize) -> (usize, usize) {
        let topic = self.0.partition_point(|start| *start <= flat) - 1;
        (topic, flat - self.0[topic])
    }
}

/// Maps between *flat* partition indexes, which run across all topics, and the topic names and IDs on the wire.
/// Clones share the tables.
#[derive(Clone, Debug)]
pub struct Topics {
    names: Arc<[String]>,
    ids: Arc<[Uuid]>,
    by_name: Arc<HashMap<String, usize>>,
    by_id: Arc<HashMap<Uuid, usize>>,
    layout: Layout,
}

impl Topics {
    /// Builds the table from names and IDs. Brokers without topic IDs report the nil ID.
    #[must_use]
    pub fn new(topics: Vec<(String, Uuid)>, partitions_per_topic: usize) -> Topics {
        Topics::with_counts(topics, |_| partitions_per_topic)
    }

    /// Like [`Topics::new`], with a partition count for each topic index.
    pub(super) fn with_counts(topics: Vec<(String, Uuid)>, count: impl Fn(usize) -> usize) -> Topics {
        let layout = Layout::new((0..topics.len()).map(count));
        let (names, ids): (Vec<String>, Vec<Uuid>) = topics.into_iter().unzip();
        Topics {
            by_name: Arc::new(names.iter().cloned().zip(0..).collect()),
            by_id: Arc::new(ids.iter().copied().zip(0..).filter(|(id, _)| !id.is_nil()).collect()),
            names: names.into(),
            ids: ids.into(),
            layout,
        }
    }

    /// The number of topics.
    #[must_use]
    pub fn count(&self) -> usize {
        self.names.len()
    }

    /// The partition count of a topic.
    #[must_use]
    pub fn partition_count(&self, topic: usize) -> usize {
        self.layout.range(topic..topic + 1).len()
    }

    /// The number of partitions in all topics together.
    #[must_use]
    pub fn partitions(&self) -> usize {
        self.layout.total()
    }

    /// All names, in index order.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// The name of a topic.
    #[must_use]
    pub fn name(&self, topic: usize) -> &str {
        &self.names[topic]
    }

    /// The ID of a topic.
    #[must_use]
    pub fn id(&self, topic: usize) -> Uuid {
        self.ids[topic]
    }

    /// Converts a partition index across all topics to a topic index and a partition number within that topic.
    #[must_use]
    pub fn locate(&self, flat: usize) -> (usize, i32) {
        let (topic, partition) = self.layout.locate(flat);
        (topic, partition as i32)
    }

    /// Finds a topic in a response, which has either its name or its ID, depending on the API version.
    #[must_use]
    pub fn find(&self, name: &str, id: Uuid) -> Option<usize> {
        if name.is_empty() { self.by_id.get(&id) } else { self.by_name.get(name) }.copied()
    }

    /// Returns the index across all topics of a topic's partition, or `None` if the partition is out of range.
    #[must_use]
    pub fn flat(&self, topic: usize, partition: i32) -> Option<usize> {
        self.layout.range(topic..topic + 1).nth(usize::try_from(partition).ok()?)
    }

    /// Groups items by topic for a request, in ascending topic order. Items of one topic keep their order.
    pub fn group<X, P>(
        &self,
        items: impl IntoIterator<Item = (usize, X)>,
        mut entry: impl FnMut(i32, X) -> P,
    ) -> Vec<(usize, Vec<P>)> {
        let mut groups: Vec<(usize, Vec<P>)> = Vec::new();
        for (flat, item) in items {
            let (topic, partition) = self.locate(flat);
            match groups.binary_search_by_key(&topic, |(topic, _)| *topic) {
                Ok(at) => groups[at].1.push(entry(partition, item)),
                Err(at) => groups.insert(at, (topic, vec![entry(partition, item)])),
            }
        }
        groups
    }
}

/// The run's topics and their leaders at one point in time.
#[derive(Clone, Debug)]
pub struct TopicsView {
    /// Names, IDs and partition count.
    pub topics: Topics,
    /// The node ID of each partition's leader, or -1 if it has none. Partitions are indexed across all topics.
    pub leaders: Vec<i32>,
    /// The leader epoch of each partition.
    pub leader_epochs: Vec<i32>,
    /// Each broker's `host:port`, by node ID.
    pub nodes: HashMap<i32, String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topics() -> Topics {
        Topics::new((0..3).map(|n| format!("t-{n}")).zip((0..).map(Uuid::from_u128)).collect(), 4)
    }

    #[test]
    fn response_topics_map_to_partition_indexes_by_name_or_id() {
        let topics = topics();
        assert_eq!(topics.find("t-2", Uuid::nil()), Some(2));
        assert_eq!(topics.find("", Uuid::from_u128(1)), Some(1));
        assert_eq!(topics.find("", Uuid::nil()), None);
        assert_eq!([3, 4, -1].map(|partition| topics.flat(2, partition)), [Some(11), None, None]);
    }

    #[test]
    fn a_request_lists_each_topic_once() {
        let groups = topics().group([9, 1, 8].map(|flat| (flat, ())), |partition, ()| partition);
        assert_eq!(groups, [(0, vec![1]), (2, vec![1, 0])]);
    }
}
