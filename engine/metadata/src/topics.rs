//! The topics of an image, kept so that a change costs what it changes, and whoever looks for work finds it without looking at
//! every partition.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use base::{CoreId, NodeId, PartitionKey, SharedMap, TopicId};
use uuid::Uuid;

use super::directories::METADATA_DIRECTORY;
use super::partition_state::PartitionState;

/// A partition, as metadata knows it.
pub type Partition = PartitionState;

/// A topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topic {
    /// Its identity: another one for each incarnation of a name.
    pub id: TopicId,
    /// Its name.
    pub name: String,
    /// Its partitions, by index.
    pub partitions: Vec<Partition>,
    /// Its overrides, checked when they were set.
    pub configs: BTreeMap<String, String>,
    /// How many of its partitions are [unsettled](is_unsettled).
    unsettled: usize,
}

impl Topic {
    /// Its partitions with their keys.
    pub fn keyed(&self) -> impl Iterator<Item = (PartitionKey, &Partition)> {
        (0i32..).zip(&self.partitions).map(|(index, p)| (PartitionKey { topic: self.id, index }, p))
    }
}

/// Whether its replicas are on their way, or its preferred leader does not lead it.
fn is_unsettled(partition: &Partition) -> bool {
    partition.reassignment.is_some() || partition.leader != partition.replicas.first().copied()
}

/// Names with one spelling here would share metrics: `.` and `_` count as the same.
#[must_use]
pub fn folded(name: &str) -> String {
    name.replace('.', "_")
}

/// What one broker has of all partitions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BrokerPartitionCounts {
    /// Partitions that it leads.
    pub leads: usize,
    /// Partitions that it is the preferred leader of.
    pub prefers: usize,
    /// Its replicas, by the core that their partitions name, which it may not have.
    pub replicas: BTreeMap<CoreId, usize>,
    /// Its replicas in each log directory other than the metadata directory.
    pub directories: BTreeMap<Uuid, usize>,
    /// Its replicas whose directory has yet to be committed.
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

/// Some of the topics, in the order of their names.
type Names = Arc<BTreeMap<Arc<str>, TopicId>>;

/// All topics. Whoever changes them has checked that the change fits.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Topics {
    by_id: SharedMap<TopicId, Arc<Topic>>,
    all: Names,
    /// Those with an unsettled partition.
    unsettled: Names,
    /// By their [`folded`] names.
    by_spelling: SharedMap<String, TopicId>,
    /// Of each broker that has anything.
    shares: BTreeMap<NodeId, Arc<BrokerPartitionCounts>>,
}

impl Topics {
    pub(super) fn by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.by_id.get(&id)
    }

    pub(super) fn by_name(&self, name: &str) -> Option<&Arc<Topic>> {
        self.by_id(*self.all.get(name)?)
    }

    /// Those with an unsettled partition, or `all`, by name.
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

    /// A partition is another one, or the topic's next.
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

    /// A partition comes into the shares of its brokers, or goes.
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
                add(share.replicas.entry(partition.core).or_default());
                if share.replicas[&partition.core] == 0 {
                    share.replicas.remove(&partition.core);
                }
                if partition.has_uncommitted_directory(node) {
                    add(&mut share.uncommitted_directories);
                }
                let directory = partition.directory_on(node, &[]);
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
        }
    }

    proptest! {
        #[test]
        fn what_is_kept_up_is_what_a_look_at_every_partition_finds(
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
                    }
                }
                prop_assert!(topics.shares().iter().map(|(node, share)| (node, &**share)).eq(&shares));
                prop_assert_eq!(topics.spelled_like(&format!("t_{number}")), topics.by_id(id));
                prop_assert!(topics.unshared(Some(&before)).chain(before.unshared(Some(&topics))).any(|t| t.id == id));
            }
        }
    }
}
