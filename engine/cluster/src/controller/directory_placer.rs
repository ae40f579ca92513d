//! Chooses the log directory of each new replica on a broker that has several.
//!
//! A topic and its leaders are spread evenly over the usable directories, so that one busy topic loads every disk. Ties
//! go to the directory with the fewest replicas, which gradually fills a newly added disk.

use std::collections::{BTreeMap, BTreeSet};

use base::{NodeId, TopicId};
use metadata::{BrokerDirectory, DirectoryHealth, Image, METADATA_DIRECTORY, MetadataRecord};
use uuid::Uuid;

use super::is_directory_cordoned;

/// Assigns a log directory to each replica that `records` add, and drops the directory entries of removed replicas.
/// Call this on all records before proposing them. A second call changes nothing.
pub fn assign_directories(image: &Image, records: &mut [MetadataRecord]) {
    let mut placer = DirectoryPlacer::new(image);
    for record in records {
        let (MetadataRecord::PartitionCreated { key, state }
        | MetadataRecord::PartitionChanged { key, state }) = record
        else {
            continue;
        };
        state.directories.retain(|replica| state.replicas.contains(&replica.node));
        let is_added = |node: &NodeId| {
            !image.directories(*node).is_empty()
                && state.directory_entry(*node).is_none()
                && image.partition(*key).is_none_or(|old| !old.replicas.contains(node))
        };
        let added: Vec<NodeId> = state.replicas.iter().copied().filter(is_added).collect();
        for node in added {
            state.set_directory(node, placer.place(node, key.topic, state.replicas[0]), 0);
        }
    }
}

/// Chooses log directories for the new replicas of one metadata change.
pub(super) struct DirectoryPlacer<'a> {
    image: &'a Image,
    /// The topics and brokers whose existing replicas are included in `by_topic`.
    counted: BTreeSet<(TopicId, NodeId)>,
    /// For each topic, broker and directory, the number of the topic's replicas with each preferred leader.
    by_topic: BTreeMap<(TopicId, NodeId, Uuid), BTreeMap<NodeId, usize>>,
    added: BTreeMap<(NodeId, Uuid), usize>,
}

impl<'a> DirectoryPlacer<'a> {
    pub(super) fn new(image: &'a Image) -> Self {
        DirectoryPlacer { image, counted: BTreeSet::new(), by_topic: BTreeMap::new(), added: BTreeMap::new() }
    }

    /// Chooses a log directory on broker `node` for a new replica of `topic`. `leader` is the partition's
    /// preferred leader.
    pub(super) fn place(&mut self, node: NodeId, topic: TopicId, leader: NodeId) -> Uuid {
        let image = self.image;
        if self.counted.insert((topic, node)) {
            let partitions = image.topic_by_id(topic).into_iter().flat_map(|topic| &topic.partitions);
            for state in partitions.filter(|state| state.replicas.contains(&node)) {
                if let Some(directory) = image.replica_directory(node, state) {
                    self.count(node, topic, directory, state.replicas[0]);
                }
            }
        }
        let rank = |directory: &&BrokerDirectory| {
            let of_topic = self.by_topic.get(&(topic, node, directory.id));
            let added = self.added.get(&(node, directory.id)).unwrap_or(&0);
            (
                directory.is_metadata_only,
                is_directory_cordoned(image, node, &directory.path),
                directory.health,
                of_topic.map_or(0, |leaders| leaders.values().sum::<usize>()),
                of_topic.and_then(|leaders| leaders.get(&leader)).copied().unwrap_or(0),
                image.share(node).map_or(0, |share| share.in_directory(directory.id)) + added,
            )
        };
        let online = image
            .directories(node)
            .iter()
            .filter(|dir| dir.cores > 0 && dir.health != DirectoryHealth::Offline);
        let Some(directory) = online.min_by_key(rank) else { return METADATA_DIRECTORY };
        self.count(node, topic, directory, leader);
        *self.added.entry((node, directory.id)).or_default() += 1;
        directory.id
    }

    fn count(&mut self, node: NodeId, topic: TopicId, directory: &BrokerDirectory, leader: NodeId) {
        *self.by_topic.entry((topic, node, directory.id)).or_default().entry(leader).or_default() += 1;
    }
}
