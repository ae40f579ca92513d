//! Plans the replica assignment when the replication factor of an existing topic changes.

use std::collections::BTreeMap;

use client::metadata::{NamedPartition, PartitionInfo, TopicInfo};

/// The target replicas of each partition.
pub(super) type Plan = BTreeMap<NamedPartition, Vec<i32>>;

/// Plans `factor` replicas for each partition of `topics`. New replicas go to the brokers that host the fewest
/// replicas, counted over all topics in `there`. Replicas are removed only if a partition has too many, starting with
/// those that are out of sync.
///
/// # Errors
/// If there are too few `nodes`, which are the brokers that accept new replicas.
pub(super) fn plan(
    nodes: &[i32],
    there: &[TopicInfo],
    topics: &[TopicInfo],
    factor: usize,
) -> anyhow::Result<Plan> {
    let mut held: BTreeMap<i32, usize> = nodes.iter().map(|node| (*node, 0)).collect();
    for node in there.iter().flat_map(|topic| &topic.partitions).flat_map(|p| &p.replicas) {
        *held.entry(*node).or_default() += 1;
    }
    let mut plan = Plan::new();
    for topic in topics {
        for partition in topic.partitions.iter().filter(|p| p.replicas.len() != factor) {
            let mut replicas = kept(partition, factor);
            while replicas.len() < factor {
                let free = nodes.iter().filter(|node| !replicas.contains(node));
                let Some(&next) = free.min_by_key(|node| held[node]) else {
                    anyhow::bail!(
                        "replication factor {factor} exceeds the number of available brokers ({})",
                        replicas.len()
                    );
                };
                *held.entry(next).or_default() += 1;
                replicas.push(next);
            }
            plan.insert((topic.name.clone(), partition.index), replicas);
        }
    }
    Ok(plan)
}

/// Returns up to `factor` replicas to keep, in their original order. The leader and in-sync replicas are preferred.
fn kept(partition: &PartitionInfo, factor: usize) -> Vec<i32> {
    let mut by_worth = partition.replicas.clone();
    by_worth.sort_by_key(|node| (*node != partition.leader, !partition.isr.contains(node)));
    by_worth.truncate(factor);
    partition.replicas.iter().copied().filter(|node| by_worth.contains(node)).collect()
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;
    use wire::ErrorCode;

    use super::*;

    fn topic(partitions: &[(i32, &[i32], &[i32])]) -> TopicInfo {
        let one = |(index, (leader, replicas, isr)): (i32, &(i32, &[i32], &[i32]))| PartitionInfo {
            index,
            leader: *leader,
            epoch: 0,
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
        };
        let partitions = (0..).zip(partitions).map(one).collect();
        TopicInfo { name: "t".to_owned(), id: Uuid::nil(), error: ErrorCode::None, partitions }
    }

    #[test]
    fn new_replicas_go_to_the_brokers_with_the_fewest_replicas() {
        let topics = [topic(&[(1, &[1], &[1]), (1, &[1], &[1]), (2, &[2, 3], &[2, 3])])];
        let plan = plan(&[1, 2, 3, 4], &topics, &topics, 2).unwrap();
        let replicas: Vec<_> = plan.into_values().collect();
        assert_eq!(replicas, [vec![1, 4], vec![1, 2]], "the third has two already");
        assert!(super::plan(&[1, 2], &topics, &topics, 3).is_err());
    }

    #[test]
    fn out_of_sync_replicas_are_removed_first_and_the_leader_is_kept() {
        let topics = [topic(&[(3, &[1, 2, 3], &[2, 3])])];
        let replicas = |factor| plan(&[1, 2, 3], &topics, &topics, factor).unwrap().into_values().next();
        assert_eq!((replicas(2), replicas(1), replicas(3)), (Some(vec![2, 3]), Some(vec![3]), None));
    }
}
