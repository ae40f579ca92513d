use proptest::prelude::*;

use super::*;

fn broker(node: i32, rack: Option<&str>, standing: BrokerAvailability) -> PlannerBroker {
    PlannerBroker {
        node: NodeId(node),
        rack: rack.map(str::to_owned),
        capacity: None,
        availability: standing,
    }
}

fn partition(replicas: &[i32], bytes: u64) -> PlannerPartition {
    let replicas = replicas.iter().copied().map(NodeId).collect();
    PlannerPartition { replicas, bytes, is_fixed: false, may_shrink: false }
}

/// The placement after executing `plan`.
fn after_plan(partitions: &[PlannerPartition], plan: &RebalancePlan) -> Vec<PlannerPartition> {
    let mut partitions = partitions.to_vec();
    for planned in &plan.moves {
        partitions[planned.input_index].replicas.clone_from(&planned.replicas);
    }
    partitions
}

const GIB: u64 = 1 << 30;

#[test]
fn new_brokers_get_their_share_and_replanning_moves_nothing() {
    let brokers = [1, 2, 3].map(|node| broker(node, None, BrokerAvailability::Active));
    let partitions: Vec<PlannerPartition> = (1..=12).map(|size| partition(&[1], size * GIB)).collect();
    let first = plan(&brokers, &partitions);
    let after = after_plan(&partitions, &first);
    assert_eq!(first.after, placement_cost(&brokers, &after));
    for node in [1, 2, 3].map(NodeId) {
        let held = after.iter().filter(|partition| partition.replicas == [node]);
        let bytes: u64 = held.map(|partition| partition.bytes).sum();
        assert!((24 * GIB..=28 * GIB).contains(&bytes), "broker {} has {} GiB of 78", node.0, bytes / GIB);
    }
    let copied: u64 = first.moves.iter().map(|planned| planned.bytes).sum();
    assert!(copied <= 54 * GIB, "copied more than the new brokers' shares: {} GiB", copied / GIB);
    assert_eq!(plan(&brokers, &after).moves, []);
}

#[test]
fn preferred_leaders_are_balanced_without_copying_data() {
    let brokers = [1, 2].map(|node| broker(node, None, BrokerAvailability::Active));
    let partitions = vec![partition(&[1, 2], GIB); 4];
    let plan = plan(&brokers, &partitions);
    assert_eq!(plan.moves.iter().map(|planned| planned.bytes).sum::<u64>(), 0);
    assert_eq!(plan.moves.len(), 2, "{plan:?}");
}

#[test]
fn a_leaving_broker_is_drained_and_stuck_partitions_are_reported() {
    let brokers =
        [(1, BrokerAvailability::Leaving), (2, BrokerAvailability::Active), (3, BrokerAvailability::Active)]
            .map(|(n, s)| broker(n, None, s));
    let mut partitions =
        vec![partition(&[1], 1), partition(&[1, 2], 1), partition(&[1, 2, 3], 1), partition(&[3, 1, 2], 1)];
    partitions[3].may_shrink = true;
    let plan = plan(&brokers, &partitions);
    let after = after_plan(&partitions, &plan);
    assert_eq!((plan.stuck, plan.after.leaving), (vec![2], 1), "three replicas need three brokers");
    assert_eq!(after[3].replicas.len(), 2, "a partition that may shrink drops a replica");
    assert!(after[1].replicas.contains(&NodeId(2)) && after[1].replicas.contains(&NodeId(3)));
}

#[test]
fn leaders_are_spread_within_each_topic_although_the_totals_are_even() {
    let brokers = [1, 2, 3].map(|node| broker(node, None, BrokerAvailability::Active));
    let partitions =
        [[1, 2, 3], [2, 3, 1], [3, 1, 2]].map(|replicas| vec![partition(&replicas, GIB); 6]).concat();
    let topics = [["a"; 6], ["b"; 6], ["c"; 6]].concat();
    let spread = |partitions: &[_]| spread_leaders(&brokers, partitions, &topics, plan(&brokers, partitions));
    let after = after_plan(&partitions, &spread(&partitions));
    for topic in after.chunks(6) {
        assert_eq!(leader_counts(topic), [2, 2, 2]);
    }
    assert_eq!(spread(&after).moves, []);
}

#[test]
fn a_decommission_ends_with_even_leaders() {
    let mut brokers = [1, 2, 3, 4].map(|node| broker(node, None, BrokerAvailability::Active));
    brokers[3].availability = BrokerAvailability::Leaving;
    let partitions = [[4, 1, 2], [4, 2, 1], [3, 1, 2], [3, 2, 4], [1, 3, 4], [2, 3, 4]]
        .map(|replicas| partition(&replicas, GIB));
    let drained = plan_decommission(&brokers, &partitions);
    assert_eq!(leader_counts(&after_plan(&partitions, &drained)), [1, 1, 4]);
    let spread = spread_leaders(&brokers, &partitions, &["t"; 6], drained);
    assert_eq!(leader_counts(&after_plan(&partitions, &spread)), [2, 2, 2]);
}

#[test]
fn leadership_moves_via_a_third_broker_between_brokers_that_share_no_partition() {
    let brokers = [1, 2, 3].map(|node| broker(node, None, BrokerAvailability::Active));
    let partitions = [[1, 2], [1, 2], [2, 3]].map(|replicas| partition(&replicas, GIB));
    let spread = spread_leaders(&brokers, &partitions, &["t"; 3], plan_decommission(&brokers, &partitions));
    assert_eq!(leader_counts(&after_plan(&partitions, &spread)), [1, 1, 1]);
}

#[test]
fn a_new_broker_gets_its_share_of_a_small_topic_despite_many_empty_partitions() {
    let brokers = [1, 2, 3, 4].map(|node| broker(node, None, BrokerAvailability::Active));
    let topics = [&["orders"; 12][..], &["idle"; 50]].concat();
    let spread = |partitions: &[_]| {
        let replicas = spread_replicas(&brokers, partitions, &topics, plan(&brokers, partitions));
        spread_leaders(&brokers, partitions, &topics, replicas)
    };
    for bytes in [0, 170_000, 20 << 20, GIB] {
        let replicas = |index: usize| [[1, 2, 3], [2, 3, 1], [3, 1, 2]][index % 3];
        let partitions: Vec<_> =
            (0..62).map(|index| partition(&replicas(index), if index < 12 { bytes } else { 0 })).collect();
        let after = after_plan(&partitions, &spread(&partitions));
        let held = after[..12].iter().filter(|partition| partition.replicas.contains(&NodeId(4))).count();
        assert_eq!((held, leader_counts(&after[..12])), (9, [3, 3, 3]), "{bytes} bytes per partition");
        assert_eq!(spread(&after).moves, []);
    }
}

fn leader_counts(partitions: &[PlannerPartition]) -> [usize; 3] {
    [1, 2, 3].map(|node| partitions.iter().filter(|partition| partition.replicas[0] == NodeId(node)).count())
}

#[test]
fn a_plan_respects_disk_capacity() {
    let mut brokers = [1, 2, 3].map(|node| broker(node, None, BrokerAvailability::Active));
    brokers[0].capacity = Some(10 * GIB);
    brokers[1].capacity = Some(GIB / 2);
    brokers[2].capacity = Some(100 * GIB);
    let partitions = vec![partition(&[1], GIB); 20];
    let plan = plan(&brokers, &partitions);
    let after = after_plan(&partitions, &plan);
    let held = |node| after.iter().filter(|partition| partition.replicas == [NodeId(node)]).count();
    assert_eq!((held(2), plan.after.excess_bytes), (0, 0));
    assert!(held(1) <= 10, "{}", held(1));
    assert_eq!(usable_capacity(100, 40, 30), 60);
}

#[test]
fn batches_respect_their_limits_and_include_every_move() {
    let partitions: Vec<PlannerPartition> =
        (0..200).map(|at| partition(&[1], if at < 10 { 5 * GIB } else { 1 })).collect();
    let target = |at: usize| NodeId(2 + (at % 2) as i32);
    let planned =
        |at| PartitionMove { input_index: at, replicas: vec![target(at)], bytes: partitions[at].bytes };
    let moves: Vec<PartitionMove> = (0..200).map(planned).collect();
    let steps = steps(&partitions, &moves);
    assert!(steps.iter().all(|step| !step.is_empty() && step.len() <= 50), "{}", steps.len());
    let large = steps.iter().map(|step| step.iter().filter(|planned| planned.bytes > 1).count());
    assert_eq!(large.collect::<Vec<_>>()[..5], [2; 5], "one large partition per broker and batch");
    let mut all: Vec<usize> = steps.iter().flatten().map(|planned| planned.input_index).collect();
    all.sort_unstable();
    assert_eq!(all, (0..200).collect::<Vec<_>>());
    // Broker 1 sends ten partitions of 5 GiB, plus a few bytes.
    assert_eq!(duration(&partitions, &steps, GIB), 51);
}

/// Generates an unbalanced cluster with up to three racks, in which some brokers are leaving or unreachable.
fn skewed() -> impl Strategy<Value = (Vec<PlannerBroker>, Vec<PlannerPartition>)> {
    let standing = prop_oneof![8 => Just(BrokerAvailability::Active), 1 => Just(BrokerAvailability::Leaving), 1 => Just(BrokerAvailability::Unreachable)];
    let room = prop_oneof![2 => Just(None), 1 => (GIB..200 * GIB).prop_map(Some)];
    let brokers = prop::collection::vec((standing, 0..3_usize, room), 1..9);
    brokers.prop_flat_map(|brokers| {
        let broker =
            |(node, (standing, rack, room)): (i32, (BrokerAvailability, usize, Option<u64>))| PlannerBroker {
                node: NodeId(node),
                rack: [None, Some("a"), Some("b")][rack].map(str::to_owned),
                capacity: room,
                availability: standing,
            };
        let brokers: Vec<PlannerBroker> = (0..).zip(brokers).map(broker).collect();
        // Brokers with low IDs hold the most replicas, as in a cluster that has grown.
        let nodes: Vec<NodeId> = brokers.iter().map(|broker| broker.node).collect();
        let replicas = (1..=nodes.len().min(4), any::<u64>()).prop_map(move |(count, seed)| {
            let (mut left, mut seed, mut replicas) = (nodes.clone(), seed, Vec::new());
            for _ in 0..count {
                let at = (seed % left.len() as u64).min(seed / 7 % left.len() as u64);
                replicas.push(left.remove(at as usize));
                seed /= 11;
            }
            replicas
        });
        let bytes = prop_oneof![1 => Just(0), 2 => 0..GIB, 1 => 0..40 * GIB];
        let partition = (replicas, bytes, prop::bool::weighted(0.05), any::<bool>());
        let partition = partition.prop_map(|(replicas, bytes, is_fixed, may_shrink)| PlannerPartition {
            replicas,
            bytes,
            is_fixed,
            may_shrink,
        });
        (Just(brokers), prop::collection::vec(partition, 0..80))
    })
}

proptest! {
    #[test]
    fn planning_converges_never_increases_cost_and_respects_racks((brokers, mut partitions) in skewed()) {
        let mut last = placement_cost(&brokers, &partitions);
        for round in 0.. {
            let plan = plan(&brokers, &partitions);
            let after = after_plan(&partitions, &plan);
            prop_assert_eq!((plan.before, plan.after), (last, placement_cost(&brokers, &after)));
            if plan.moves.is_empty() {
                break;
            }
            prop_assert!(plan.after < last, "{:?} is no better than {last:?}", plan.after);
            prop_assert!(plan.after.leaving < last.leaving || plan.after.rack_violations <= last.rack_violations);
            for planned in &plan.moves {
                let (old, new) = (&partitions[planned.input_index], &planned.replicas);
                let standing = |node: &NodeId| brokers[node.0 as usize].availability;
                prop_assert!(!old.is_fixed);
                prop_assert!(new.iter().all(|node| old.replicas.contains(node) || standing(node) == BrokerAvailability::Active));
                let away = old.replicas.iter().filter(|node| standing(node) == BrokerAvailability::Unreachable);
                prop_assert!(away.into_iter().all(|node| new.contains(node)), "offline replicas do not move");
                let different: std::collections::BTreeSet<&NodeId> = new.iter().collect();
                prop_assert_eq!(different.len(), new.len());
                prop_assert!(new.len() == old.replicas.len() || old.may_shrink && !new.is_empty());
            }
            (last, partitions) = (plan.after, after);
            prop_assert!(round < 5, "repeated planning does not converge");
        }
    }
}
