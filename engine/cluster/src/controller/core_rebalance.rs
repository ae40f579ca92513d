//! Plans the moves that even out the cores of one log directory. Each broker plans its own moves.

use std::collections::BTreeMap;

use base::{CoreId, NodeId, PartitionKey};
use metadata::{Image, PartitionState, Topic};
use uuid::Uuid;

use super::core_load::{CoreLoad, PlacedReplica};

/// Whether the changes from `old` to `new` may call for moves between the cores of broker `node`. New topics do not,
/// because they are placed evenly. Nor do elections, because the plan counts preferred leaders.
#[must_use]
pub fn may_unbalance_cores(old: &Image, new: &Image, node: NodeId) -> bool {
    old.topics_unlike(Some(new)).any(|before| has_new_placement(before, new, node))
}

/// Whether those changes are only deletions, which left the cores too even to be worth disturbing other topics.
/// `directories` lists the broker's log directories with their core counts.
#[must_use]
pub fn is_even_after_deletions(
    old: &Image,
    new: &Image,
    node: NodeId,
    mut directories: impl Iterator<Item = (Uuid, u16)>,
) -> bool {
    old.topics_unlike(Some(new))
        .all(|before| new.topic_by_id(before.id).is_none() || !has_new_placement(before, new, node))
        && directories
            .all(|(id, cores)| cores <= 1 || CoreLoad::new(new, node, id, cores.into()).is_nearly_even(node))
}

fn has_new_placement(before: &Topic, new: &Image, node: NodeId) -> bool {
    let placement = |state: &PartitionState| {
        let leader = state.replicas.first().filter(|_| state.replicas.contains(&node))?;
        let followed = (*leader != node).then(|| (*leader, state.core_number(*leader)));
        Some((followed, state.directory_on(node, &[])))
    };
    let after = new.topic_by_id(before.id).into_iter().flat_map(|topic| &topic.partitions);
    !before.partitions.iter().map(placement).eq(after.map(placement))
}

/// A replica that the plan may move.
struct MovableReplica {
    key: PartitionKey,
    current: usize,
    /// The core of the preferred leader's replica, if that is on another broker of the same size.
    leader_core: Option<usize>,
}

/// The replicas of one topic in the log directory.
#[derive(Default)]
struct TopicReplicas {
    fixed: Vec<PlacedReplica>,
    movable: Vec<MovableReplica>,
    /// The planned core of each replica in `movable`.
    planned: Vec<PlacedReplica>,
}

/// A plan that is computed one topic at a time, so that the caller can yield in between.
pub struct CoreRebalance<'a> {
    image: &'a Image,
    node: NodeId,
    directory: Uuid,
    load: CoreLoad,
    topics: Vec<TopicReplicas>,
    next: usize,
    /// The number of consecutive topics that could not be improved.
    settled: usize,
}

impl<'a> CoreRebalance<'a> {
    /// Starts an empty plan for a log directory of broker `node`, which is served by `cores` cores.
    #[must_use]
    pub fn new(image: &'a Image, node: NodeId, directory: Uuid, cores: u16) -> Self {
        let load = CoreLoad::new(image, node, directory, cores.into());
        CoreRebalance { image, node, directory, load, topics: Vec::new(), next: 0, settled: 0 }
    }

    /// Includes the replicas of `topic` for which `may_move` returns true.
    pub fn add_topic(&mut self, topic: &Topic, may_move: impl Fn(&PartitionState) -> bool) {
        let (node, cores) = (self.node, self.load.cores());
        let size = |node| self.image.session(node).map(|session| session.cores);
        let mut replicas = TopicReplicas::default();
        for (key, state) in topic.keyed() {
            if !state.replicas.contains(&node) || state.directory_on(node, &[]) != self.directory {
                continue;
            }
            let placed = PlacedReplica::of(state, node, cores);
            if may_move(state) {
                let leader_core = (placed.leader != node && size(placed.leader) == size(node))
                    .then(|| PlacedReplica::of(state, placed.leader, cores).core);
                replicas.movable.push(MovableReplica { key, current: placed.core, leader_core });
                replicas.planned.push(placed);
            } else {
                replicas.fixed.push(placed);
            }
        }
        if !replicas.movable.is_empty() {
            self.topics.push(replicas);
        }
    }

    /// Improves the plan for one topic. Returns false once the plan is complete.
    pub fn step(&mut self) -> bool {
        let Some(topic) = self.topics.get_mut(self.next) else { return false };
        self.load.begin_topic(topic.fixed.iter().chain(&topic.planned).copied());
        if self.load.improve(&mut topic.planned) {
            self.settled = 0;
        } else {
            self.settled += 1;
            self.next = (self.next + 1) % self.topics.len();
        }
        self.settled < self.topics.len()
    }

    /// Returns the moves of each topic, as partitions with their new core numbers.
    pub fn into_moves(self) -> impl Iterator<Item = Vec<(PartitionKey, CoreId)>> {
        self.topics.into_iter().map(TopicReplicas::into_moves)
    }
}

impl TopicReplicas {
    /// Replicas with the same preferred leader can trade their planned cores without affecting the balance. A follower
    /// takes its leader's core if possible, because fewer pairs of cores exchange fewer and larger requests. Other
    /// replicas stay where they are if possible.
    fn into_moves(self) -> Vec<(PartitionKey, CoreId)> {
        let mut vacancies: BTreeMap<PlacedReplica, usize> = BTreeMap::new();
        self.planned.iter().for_each(|placed| *vacancies.entry(*placed).or_default() += 1);
        let mut waiting: Vec<_> = self.planned.iter().map(|placed| placed.leader).zip(self.movable).collect();
        let preferences: [fn(&MovableReplica) -> Option<usize>; 3] = [
            |replica| replica.leader_core.filter(|core| *core == replica.current),
            |replica| replica.leader_core,
            |replica| Some(replica.current),
        ];
        let mut moves = Vec::new();
        for preference in preferences {
            waiting.retain(|(leader, replica)| {
                let Some(core) = preference(replica) else { return true };
                let vacancy = vacancies.get_mut(&PlacedReplica { leader: *leader, core });
                let Some(count) = vacancy.filter(|count| **count > 0) else { return true };
                *count -= 1;
                moves.extend((core != replica.current).then_some((replica.key, CoreId(core as u16))));
                false
            });
        }
        waiting.sort_by_key(|(leader, _)| *leader);
        let cores = vacancies.into_iter().flat_map(|(placed, count)| std::iter::repeat_n(placed.core, count));
        moves
            .extend(waiting.iter().zip(cores).map(|((_, replica), core)| (replica.key, CoreId(core as u16))));
        moves
    }
}
