//! The spread of leaders and followers over cores, at creation and after rebalancing.

use base::{CoreId, PartitionKey};
use metadata::{METADATA_DIRECTORY, PartitionState};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::membership::registration;
use super::*;

fn skew(counts: &[usize]) -> usize {
    counts.iter().max().unwrap() - counts.iter().min().unwrap()
}

impl Cluster {
    fn with_sizes(sizes: &[u16]) -> Cluster {
        let mut cluster = Cluster::new(&[("node.id", "1")]);
        (1..).zip(sizes).for_each(|(node, cores)| cluster.resize(node, *cores));
        cluster
    }

    fn resize(&mut self, node: i32, cores: u16) {
        let mut registration = registration(node, 1);
        registration.session.cores = cores;
        if self.image.session(NodeId(node)).is_none() {
            self.register(&registration, false);
        }
        self.apply(&[MetadataRecord::BrokerSession { node: NodeId(node), session: registration.session }]);
        self.cores = self.image.session(NodeId(1)).unwrap().cores;
    }

    fn sizes(&self) -> Vec<(NodeId, u16)> {
        self.image.sessions().map(|(node, session)| (node, session.cores)).collect()
    }

    fn create_spread(&mut self, partitions: i32, replicas: usize) -> TopicId {
        let request = topic_request(&format!("t{}", self.ids), partitions);
        self.create_one(CreateTopic { replication_factor: replicas as i16, ..request }).unwrap().id
    }

    fn replace(&mut self, key: PartitionKey, state: PartitionState) {
        let state = PartitionState { partition_epoch: self.state(key).partition_epoch + 1, ..state };
        self.apply(&[MetadataRecord::PartitionChanged { key, state }]);
    }

    /// Carries out one plan of a broker, and returns the number of moves.
    pub(super) fn rebalance_cores(&mut self, node: NodeId, cores: u16) -> usize {
        let mut plan = CoreRebalance::new(&self.image, node, METADATA_DIRECTORY, cores);
        self.image.topics().for_each(|topic| plan.add_topic(topic, |_| true));
        while plan.step() {}
        let moves: Vec<_> = plan.into_moves().flatten().collect();
        for &(key, number) in &moves {
            self.replace(key, with_core_number(self.state(key), node, number));
        }
        moves.len()
    }

    /// Rebalances all brokers, and returns the number of moves. Followers may move again to join their leaders.
    fn rebalance_all(&mut self) -> usize {
        let mut round =
            || self.sizes().into_iter().map(|(node, cores)| self.rebalance_cores(node, cores)).sum();
        let moves: [usize; 3] = [round(), round(), round()];
        assert_eq!(moves[2], 0, "rebalancing must end");
        moves.iter().sum()
    }

    /// The largest differences between two cores of any broker: in leaders, in followers and in all replicas.
    fn skews(&self, topic: Option<TopicId>) -> [usize; 3] {
        let mut worst = [0; 3];
        for (node, cores) in self.sizes() {
            let mut counts = [(); 3].map(|()| vec![0; cores.into()]);
            let topics = self.image.topics().filter(|other| topic.is_none_or(|id| id == other.id));
            for state in
                topics.flat_map(|topic| &topic.partitions).filter(|state| state.replicas.contains(&node))
            {
                let core = usize::from(self.image.core_on(node, state).0);
                counts[usize::from(state.replicas[0] != node)][core] += 1;
                counts[2][core] += 1;
            }
            worst = [0, 1, 2].map(|kind| worst[kind].max(skew(&counts[kind])));
        }
        worst
    }

    #[track_caller]
    fn assert_spread(&self, topic: Option<TopicId>) {
        let (skews, limits) = (self.skews(topic), if topic.is_some() { [1, 2, 1] } else { [2, 4, 3] });
        assert!((0..3).all(|kind| skews[kind] <= limits[kind]), "{skews:?} in {topic:?}");
    }

    fn followers_share_their_leaders_core(&self) -> bool {
        let mut states = self.image.topics().flat_map(|topic| &topic.partitions);
        states.all(|state| {
            state.replicas.windows(2).all(|two| state.core_number(two[0]) == state.core_number(two[1]))
        })
    }
}

#[test]
fn three_equal_brokers_lead_on_every_core_and_use_the_same_core_numbers() {
    for cores in [3, 15, 63] {
        let mut cluster = Cluster::with_sizes(&[cores; 3]);
        for partitions in [50, 1000] {
            let topic = cluster.create_spread(partitions, 3);
            cluster.assert_spread(Some(topic));
        }
        assert!(cluster.followers_share_their_leaders_core());
        cluster.assert_spread(None);
    }
}

#[test]
fn leaders_on_a_third_of_the_cores_are_spread_whatever_the_topic_size() {
    for partitions in [1, 3, 15, 30, 90] {
        let mut cluster = Cluster::with_sizes(&[15; 3]);
        for first in (0..90).step_by(partitions as usize) {
            let topic = cluster.create_spread(partitions, 3);
            for key in (0..partitions).map(|index| PartitionKey { topic, index }) {
                let core = CoreId((first + key.index as u16) % 15);
                cluster.replace(key, PartitionState::new(cluster.state(key).replicas.clone(), core));
            }
        }
        assert_eq!(cluster.skews(None)[0], 6);
        cluster.rebalance_all();
        cluster.assert_spread(None);
        assert!(cluster.followers_share_their_leaders_core(), "{partitions} partitions per topic");
    }
}

#[test]
fn a_deletion_calls_for_moves_only_if_it_leaves_the_cores_uneven() {
    for (sizes, is_even) in [([50, 1000, 1000], true), ([7, 8, 7], false)] {
        let mut cluster = Cluster::with_sizes(&[15; 3]);
        let topics = sizes.map(|partitions| cluster.create_spread(partitions, 3));
        let before = cluster.image.clone();
        cluster.apply(&[MetadataRecord::TopicDeleted { id: topics[1] }]);
        let directories = std::iter::once((METADATA_DIRECTORY, 15));
        assert_eq!(is_even_after_deletions(&before, &cluster.image, NodeId(1), directories), is_even);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, rng_seed: RngSeed::Fixed(1), max_shrink_iters: 0, ..ProptestConfig::default() })]

    #[test]
    fn topics_stay_spread_through_deletions_reassignments_and_resizing(
        sizes in prop::collection::vec(prop_oneof![1..=8u16, 1..=96u16], 1..=9),
        is_uniform: bool,
        steps in prop::collection::vec((0..6, prop_oneof![1..8i32, 1..300i32], 0..1000usize, 1..=96u16), 2..10),
    ) {
        let sizes = if is_uniform { vec![sizes[0]; sizes.len()] } else { sizes };
        let mut cluster = Cluster::with_sizes(&sizes);
        let node = |number: usize| NodeId((number % sizes.len()) as i32 + 1);
        for (kind, partitions, draw, cores) in steps {
            let before = cluster.image.clone();
            let is_noticed = |after: &Image| (0..sizes.len()).any(|at| may_unbalance_cores(&before, after, node(at)));
            let replicas = (draw % 3 + 1).min(sizes.len());
            match (kind, before.topics().nth(draw % before.topics().len().max(1))) {
                (0, Some(topic)) => {
                    cluster.apply(&[MetadataRecord::TopicDeleted { id: topic.id }]);
                    prop_assert!(is_noticed(&cluster.image));
                }
                (1, Some(topic)) => {
                    for (key, old) in topic.keyed().step_by(draw % 4 + 1) {
                        let moved = PartitionState::new((draw..draw + replicas).map(node).collect(), old.core);
                        cluster.replace(key, PartitionState { cores: old.cores.clone(), ..moved });
                        prop_assert!(old.replicas[0] == node(draw) || is_noticed(&cluster.image));
                    }
                }
                (2, Some(_)) => cluster.resize(node(draw).0, cores),
                _ => {
                    let topic = cluster.create_spread(partitions, replicas);
                    cluster.assert_spread(Some(topic));
                    prop_assert!(!is_noticed(&cluster.image));
                    continue;
                }
            }
            cluster.rebalance_all();
            cluster.image.topics().for_each(|topic| cluster.assert_spread(Some(topic.id)));
            cluster.assert_spread(None);
        }
    }
}
