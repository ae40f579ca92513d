//! Collects the planner's input: the brokers with their racks and disks, and the partitions with their sizes.

use std::collections::{BTreeMap, HashMap};

use base::NodeId;
use client::metadata::{NamedPartition, PartitionInfo};
use client::{ClientError, refused};
use cluster::controller::balance::{
    BrokerAvailability, PlannerBroker, PlannerPartition, RebalancePlan, plan, plan_decommission,
    spread_leaders, spread_replicas, usable_capacity,
};
use wire::{ApiKey, describe_log_dirs};

use crate::cluster::Cluster;
use crate::reassign::{OngoingReassignment, moves};

/// Internal topics whose replication factor adjusts automatically to the number of brokers.
const SIZED_BY_BROKERS: [&str; 2] = ["__consumer_offsets", "__transaction_state"];

/// A broker that is being decommissioned.
#[derive(Clone, Copy, Debug)]
pub(super) struct DepartingBroker {
    pub(super) node: i32,
    /// Whether to reduce the replication factor if too few brokers remain.
    pub(super) fewer_replicas: bool,
}

/// A snapshot of the cluster's brokers and partitions.
pub(super) struct ClusterSurvey {
    pub(super) members: Vec<PlannerBroker>,
    pub(super) holdings: Vec<PlannerPartition>,
    /// The partition names, in the same order as `holdings`.
    pub(super) places: Vec<NamedPartition>,
    /// The indexes in `holdings` of the partitions that have no leader.
    pub(super) leaderless: Vec<usize>,
}

impl ClusterSurvey {
    /// Plans a rebalance that first evens out the overall load of the brokers, and then each topic's replicas and
    /// preferred leaders.
    pub(super) fn plan_rebalance(&self) -> RebalancePlan {
        let (brokers, partitions, topics) = (&self.members, &self.holdings, &self.topics());
        let replicas = spread_replicas(brokers, partitions, topics, plan(brokers, partitions));
        spread_leaders(brokers, partitions, topics, replicas)
    }

    /// Plans moving all replicas off the departing broker, and evens out the preferred leaders. No other replicas
    /// move.
    pub(super) fn plan_decommission(&self) -> RebalancePlan {
        let drained = plan_decommission(&self.members, &self.holdings);
        spread_leaders(&self.members, &self.holdings, &self.topics(), drained)
    }

    fn topics(&self) -> Vec<&str> {
        self.places.iter().map(|(topic, _)| topic.as_str()).collect()
    }
}

/// The state of a broker's storage.
#[derive(Default)]
struct Disk {
    room: Option<u64>,
    is_cordoned: bool,
}

/// Queries the brokers for a snapshot of the cluster.
pub(super) fn survey(
    cluster: &mut Cluster,
    leaving: Option<DepartingBroker>,
) -> Result<ClusterSurvey, ClientError> {
    let topics = cluster.topics(None)?;
    let away = cluster.out_of_reach(&topics)?;
    let moves = moves(cluster)?;
    let mut sizes = HashMap::new();
    let mut disks = BTreeMap::new();
    for node in cluster.nodes() {
        disks.insert(node, disk(cluster, node, &mut sizes)?);
    }
    let member = |node: i32, rack: Option<String>, is_there: bool| {
        let disk = disks.get(&node);
        let standing = match leaving {
            Some(leaving) if leaving.node == node => BrokerAvailability::Leaving,
            _ if !is_there || disk.is_some_and(|disk| disk.is_cordoned) => BrokerAvailability::Unreachable,
            _ => BrokerAvailability::Active,
        };
        PlannerBroker {
            node: NodeId(node),
            rack,
            capacity: disk.and_then(|disk| disk.room),
            availability: standing,
        }
    };
    let there = cluster.members.iter().map(|(node, info)| member(*node, info.rack.clone(), true));
    let gone = away.iter().filter(|(node, _)| !cluster.members.contains_key(node));
    let gone =
        gone.map(|(node, info)| member(*node, info.as_ref().and_then(|info| info.rack.clone()), false));
    let members = there.chain(gone).collect();
    let (mut holdings, mut places, mut leaderless) = (Vec::new(), Vec::new(), Vec::new());
    for topic in topics.iter().filter(|topic| !topic.error.is_err()) {
        let follows = SIZED_BY_BROKERS.contains(&topic.name.as_str());
        for partition in &topic.partitions {
            let place = (topic.name.clone(), partition.index);
            let moving = moves.get(&place);
            if partition.leader < 0 {
                leaderless.push(places.len());
            }
            holdings.push(PlannerPartition {
                replicas: wanted(partition, moving),
                bytes: sizes.get(&place).copied().unwrap_or(0),
                is_fixed: moving.is_some() || partition.leader < 0,
                may_shrink: follows || leaving.is_some_and(|leaving| leaving.fewer_replicas),
            });
            places.push(place);
        }
    }
    Ok(ClusterSurvey { members, holdings, places, leaderless })
}

/// Returns the live brokers that accept new replicas. A broker that cannot be queried is included, which leaves the
/// decision to the controller.
pub(crate) fn uncordoned_brokers(cluster: &mut Cluster) -> Vec<i32> {
    let mut nodes = cluster.nodes();
    nodes.retain(|node| !disk(cluster, *node, &mut HashMap::new()).is_ok_and(|disk| disk.is_cordoned));
    nodes
}

/// Returns a partition's target replicas, excluding those that a reassignment is removing.
fn wanted(partition: &PartitionInfo, moving: Option<&OngoingReassignment>) -> Vec<NodeId> {
    let stays = |node: &i32| moving.is_none_or(|moves| !moves.removing.contains(node));
    partition.replicas.iter().copied().filter(stays).map(NodeId).collect()
}

/// Queries a broker's log directories and updates `sizes`. A partition's size is that of its largest replica, because
/// others may still be catching up.
fn disk(
    cluster: &mut Cluster,
    node: i32,
    sizes: &mut HashMap<NamedPartition, u64>,
) -> Result<Disk, ClientError> {
    let client = cluster.node(node)?;
    if client.versions().of(ApiKey::DescribeLogDirs).is_none() {
        return Ok(Disk::default());
    }
    let answer: describe_log_dirs::Response<'_> =
        client.call(&describe_log_dirs::Request { topics: None })?;
    if answer.error_code.is_err() {
        return Err(refused(
            format!("describe the log directories of broker {node}"),
            answer.error_code,
            None,
        ));
    }
    // A broker's capacity is the sum over its log directories. The broker counts as cordoned only if all its
    // directories are cordoned.
    let (mut rooms, mut is_cordoned) = (Some(0), !answer.results.is_empty());
    for dir in answer.results {
        let mut held = 0;
        for topic in dir.topics {
            for p in topic.partitions {
                let bytes = u64::try_from(p.partition_size).unwrap_or(0);
                held += bytes;
                let size: &mut u64 = sizes.entry((topic.name.to_string(), p.partition_index)).or_default();
                *size = bytes.max(*size);
            }
        }
        is_cordoned &= dir.is_cordoned || dir.error_code.is_err();
        let told = u64::try_from(dir.total_bytes).ok().zip(u64::try_from(dir.usable_bytes).ok());
        rooms = rooms.zip(told).map(|(sum, (total, free))| sum + usable_capacity(total, free, held));
    }
    Ok(Disk { room: rooms, is_cordoned })
}
