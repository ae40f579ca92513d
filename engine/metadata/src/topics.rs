//! The topics of a metadata image. They are indexed so that an update costs time proportional to the size of the
//! change, and so that the controller finds pending work without scanning every partition.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use base::{CoreId, NodeId, PartitionKey, SharedMap, TopicId};
use uuid::Uuid;

use super::directories::METADATA_DIRECTORY;
use super::partition_state::PartitionState;

/// A partition's state in the cluster metadata.
pub type Partition = PartitionState;

/// A topic in the cluster metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topic {
    /// The topic ID. A topic that is recreated under the same name gets a new ID.
    pub id: TopicId,
    /// The topic name.
    pub name: String,
    /// The partitions, in index order.
    pub partitions: Vec<Partition>,
    /// The topic's config overrides, which were validated when they were set.
    pub configs: BTreeMap<String, String>,
    /// The number of partitions that are being reassigned or are not led by their preferred leader (see
    /// [`is_unsettled`]).
    unsettled: usize,
}

impl Topic {
    /// Iterates over the partitions and their keys.
    pub fn keyed(&self) -> impl Iterator<Item = (PartitionKey, &Partition)> {
        (0i32..).zip(&self.partitions).map(|(index, p)| (PartitionKey { topic: self.id, index }, p))
    }
}

/// Returns whether the partition is being reassigned or is not led by its preferred leader.
fn is_unsettled(partition: &Partition) -> bool {
    partition.reassignment.is_some() || partition.leader != partition.replicas.first().copied()
}

/// Normalizes a topic name for collision checks. Names that differ only in `.` and `_` would share metric names.
#[must_use]
pub fn folded(name: &str) -> String {
    name.replace('.', "_")
}

/// The leader and replica counts of one broker.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BrokerPartitionCounts {
    /// The number of partitions that the broker leads.
    pub leads: usize,
    /// The number of partitions for which the broker is the preferred leader.
    pub prefers: usize,
    /// The number of the broker's replicas for each partition core number. A core number may exceed the broker's core
    /// count.
    pub replicas: BTreeMap<CoreId, usize>,
    /// The number of the broker's replicas for each log directory, preferred leader and core number.
    pub by_leader: BTreeMap<(Uuid, NodeId, CoreId), usize>,
    /// The number of the broker's replicas in each log directory other than the metadata directory.
    pub directories: BTreeMap<Uuid, usize>,
    /// The number of the broker's replicas whose actual log directory is not yet committed to the metadata.
    pub uncommitted_directories: usize,
}

impl BrokerPartitionCounts {
    /// The number of replicas in a log directory.
    #[must_use]
    pub fn in_directory(&self, directory: Uuid) -> usize {
        if directory == METADATA_DIRECTORY {
            return self.replicas.values().sum::<usize>() - self.directories.values().sum::<usize>();
        }
        self.directories.get(&directory).copied().unwrap_or(0)
    }
}

/// A set of topics, sorted by name.
type Names = Arc<BTreeMap<Arc<str>, TopicId>>;

/// All topics of an image. Callers must validate a change before they apply it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Topics {
    by_id: SharedMap<TopicId, Arc<Topic>>,
    all: Names,
    /// The topics with at least one partition that is being reassigned or is not led by its preferred leader.
    unsettled: Names,
    /// Topic IDs by [`folded`] name, in which `.` is replaced with `_`.
    by_spelling: SharedMap<String, TopicId>,
    /// The leader and replica counts of each broker that has replicas.
    shares: BTreeMap<NodeId, Arc<BrokerPartitionCounts>>,
}

impl Topics {
    pub(super) fn by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.by_id.get(&id)
    }

    pub(super) fn by_name(&self, name: &str) -> Option<&Arc<Topic>> {
        self.by_id(*self.all.get(name)?)
    }

    /// Iterates in name order over the topics with a partition that is being reassigned or is not led by its
    /// preferred leader, or over all topics if `all` is set.
    pub(super) fn unsettled_or(&self, all: bool) -> impl ExactSizeIterator<Item = &Arc<Topic>> {
        if all { &self.all } else { &self.unsettled }.values().map(|id| self.known(*id))
    }

    pub(super) fn after<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<Topic>> + use<'a> {
        self.all.range::<str, _>((Bound::Excluded(name), Bound::Unbounded)).map(|(_, id)| self.known(*id))
    }

    pub(super) fn unshared<'a>(&'a self, other: Option<&'a Topics>) -> impl Iterator<Item = &'a Arc<Topic>> {
        self.by_id.unshared(other.map(|other| &other.by_id))
    }

    pub(super) fn spelled_like(&self, name: &str) -> Option<&Arc<Topic>> {
        self.by_id(*self.by_spelling.get(&folded(name))?)
    }

    pub(super) fn shares(&self) -> &BTreeMap<NodeId, Arc<BrokerPartitionCounts>> {
        &self.shares
    }

    pub(super) fn create(&mut self, id: TopicId, name: &str) {
        let (partitions, configs) = Default::default();
        self.by_id
            .insert(id, Arc::new(Topic { id, name: name.to_owned(), partitions, configs, unsettled: 0 }));
        Arc::make_mut(&mut self.all).insert(name.into(), id);
        self.by_spelling.insert(folded(name), id);
    }

    pub(super) fn delete(&mut self, id: TopicId) {
        let topic = self.by_id.remove(&id).expect("checked");
        Arc::make_mut(&mut self.all).remove(topic.name.as_str());
        self.by_spelling.remove(&folded(&topic.name));
        if topic.unsettled > 0 {
            Arc::make_mut(&mut self.unsettled).remove(topic.name.as_str());
        }
        topic.partitions.iter().for_each(|partition| self.count(partition, -1));
    }

    /// Replaces a partition's state, or appends the partition if it is new.
    pub(super) fn set(&mut self, key: PartitionKey, new: &Partition) {
        let topic = Arc::make_mut(self.by_id.get_mut(&key.topic).expect("checked"));
        let old = match topic.partitions.get_mut(key.index as usize) {
            Some(old) => Some(std::mem::replace(old, new.clone())),
            None => {
                topic.partitions.push(new.clone());
                None
            }
        };
        let was_settled = topic.unsettled == 0;
        topic.unsettled += usize::from(is_unsettled(new));
        topic.unsettled -= usize::from(old.as_ref().is_some_and(is_unsettled));
        match (was_settled, topic.unsettled == 0) {
            (true, false) => Arc::make_mut(&mut self.unsettled).insert(topic.name.as_str().into(), topic.id),
            (false, true) => Arc::make_mut(&mut self.unsettled).remove(topic.name.as_str()),
            _ => None,
        };
        self.count(new, 1);
        old.iter().for_each(|old| self.count(old, -1));
    }

    pub(super) fn configs_mut(&mut self, id: TopicId) -> &mut BTreeMap<String, String> {
        &mut Arc::make_mut(self.by_id.get_mut(&id).expect("checked")).configs
    }

    fn known(&self, id: TopicId) -> &Arc<Topic> {
        self.by_id(id).expect("names and topics agree")
    }

    /// Adds a partition to the counts of its brokers (`by` is 1), or removes it (`by` is -1).
    fn count(&mut self, partition: &Partition, by: isize) {
        let add = |count: &mut usize| {
            *count = count.checked_add_signed(by).expect("a removed entry was added earlier")
        };
        let mut change = |node: NodeId, change: &dyn Fn(&mut BrokerPartitionCounts)| {
            let share = Arc::make_mut(self.shares.entry(node).or_default());
            change(share);
            if *share == BrokerPartitionCounts::default() {
                self.shares.remove(&node);
            }
        };
        partition.leader.into_iter().for_each(|node| change(node, &|share| add(&mut share.leads)));
        for (place, &node) in partition.replicas.iter().enumerate() {
            change(node, &|share| {
                if place == 0 {
                    add(&mut share.prefers);
                }
                let (directory, core) = (partition.directory_on(node, &[]), partition.core_number(node));
                add(share.replicas.entry(core).or_default());
                if share.replicas[&core] == 0 {
                    share.replicas.remove(&core);
                }
                let group = (directory, partition.replicas[0], core);
                add(share.by_leader.entry(group).or_default());
                if share.by_leader[&group] == 0 {
                    share.by_leader.remove(&group);
                }
                if partition.has_uncommitted_directory(node) {
                    add(&mut share.uncommitted_directories);
                }
                if directory != METADATA_DIRECTORY {
                    add(share.directories.entry(directory).or_default());
                    share.directories.retain(|_, count| *count > 0);
                }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use base::LeaderEpoch;
    use proptest::prelude::*;

    use super::*;
    use crate::Reassignment;

    fn partition(leader: Option<i32>, moves: bool) -> Partition {
        let replicas = vec![NodeId(1), NodeId(2)];
        Partition {
            reassignment: moves.then(|| Reassignment { from: vec![NodeId(1)], to: replicas.clone() }),
            isr: replicas.clone(),
            replicas,
            leader: leader.map(NodeId),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: 0,
            core: CoreId(moves.into()),
            unclean_epoch: None,
            doubtful_epoch: None,
            log_start: Default::default(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            absent: Vec::new(),
            directories: Vec::new(),
            cores: Vec::new(),
        }
    }

    proptest! {
        #[test]
        fn incremental_indexes_match_a_full_scan(
            changes in prop::collection::vec((0..4u128, -1..3i32, prop::option::of(1..3i32), any::<bool>()), 0..60),
        ) {
            let mut topics = Topics::default();
            for (number, index, leader, moves) in changes {
                let (id, before) = (TopicId(Uuid::from_u128(number)), topics.clone());
                match topics.by_id(id).map(|topic| topic.partitions.len() as i32) {
                    None => topics.create(id, &format!("t.{number}")),
                    Some(_) if index < 0 => topics.delete(id),
                    Some(next) => topics.set(PartitionKey { topic: id, index: index.min(next) }, &partition(leader, moves)),
                }
                let all = || topics.unsettled_or(true);
                prop_assert!(topics.unsettled_or(false).eq(all().filter(|t| t.partitions.iter().any(is_unsettled))));
                let mut shares: BTreeMap<NodeId, BrokerPartitionCounts> = BTreeMap::new();
                for partition in all().flat_map(|topic| &topic.partitions) {
                    partition.leader.iter().for_each(|node| shares.entry(*node).or_default().leads += 1);
                    shares.entry(partition.replicas[0]).or_default().prefers += 1;
                    for node in &partition.replicas {
                        *shares.entry(*node).or_default().replicas.entry(partition.core).or_default() += 1;
                        let group = (METADATA_DIRECTORY, partition.replicas[0], partition.core);
                        *shares.entry(*node).or_default().by_leader.entry(group).or_default() += 1;
                    }
                }
                prop_assert!(topics.shares().iter().map(|(node, share)| (node, &**share)).eq(&shares));
                prop_assert_eq!(topics.spelled_like(&format!("t_{number}")), topics.by_id(id));
                prop_assert!(topics.unshared(Some(&before)).chain(before.unshared(Some(&topics))).any(|t| t.id == id));
            }
        }
    }
}
