//! An admin client that reassigns partitions, changes their replication factor and sometimes cancels a reassignment.

use std::ops::RangeInclusive;
use std::time::Duration;

use base::{CoreId, NodeId};
use metadata::config::MAINTENANCE;
use sim_machine::network::Net;
use sim_machine::random::Random;
use wire::alter_partition_reassignments::{Partition as Asked, Request, Response, Topic};
use wire::describe_configs::RESOURCE_BROKER;
use wire::{ErrorCode, Message, Reader, elect_leaders, incremental_alter_configs as alter};

use super::brokers::{Brokers, id};
use super::ledger::Partition;
use crate::run::topic::CheckResult;

/// One in this many requests cancels the ongoing reassignment.
const TAKEN_BACK: usize = 6;

/// The `timeout_ms` of admin requests. It is shorter than the client's own timeout, so that the broker does not retry
/// a request that the client has abandoned.
const ADMIN_TIMEOUT_MS: i32 = 2_500;

/// The longest time between cutting a link and the first election, ms.
const DIVERGENCE_MS_MAX: u64 = 200;

/// The longest pause between two elections in one partition, ms.
const ELECTION_PAUSE_MS_MAX: u64 = 700;

/// Moves a partition to a number of replicas within `counts`, chosen from the first `counts.end()` brokers.
pub(super) async fn reassign(
    brokers: &Brokers,
    counts: RangeInclusive<usize>,
    partition: &Partition,
    random: &mut Random,
) -> CheckResult {
    let (least, count) = counts.into_inner();
    let mut nodes: Vec<i32> = (0..count).map(|broker| id(broker).0).collect();
    (1..count).for_each(|at| nodes.swap(at, random.index(at + 1)));
    nodes.truncate(least + random.index(count - least + 1));
    let replicas = (random.index(TAKEN_BACK) > 0).then_some(nodes);
    assign(brokers, random.index(brokers.count), (&partition.topic, partition.index), replicas, random).await
}

/// Moves a partition's leadership to the next replica, up to three times in a row.
pub(super) async fn rotate_leader(
    brokers: &Brokers,
    partition: &Partition,
    random: &mut Random,
) -> CheckResult {
    for _ in 0..random.within(1..4) {
        elect_next(brokers, random.index(brokers.count), partition, random).await?;
    }
    Ok(())
}

/// Has each broker move its replica of `partition` to a random core, and one replica of any topic, which may be internal.
pub(super) async fn move_to_cores(
    brokers: &Brokers,
    partition: &Partition,
    random: &mut Random,
) -> CheckResult {
    const PAUSE_MS_MAX: u64 = 100;
    for broker in 0..brokers.count {
        brokers.world.sleep(Duration::from_millis(random.within(0..PAUSE_MS_MAX))).await;
        let Some(core) = brokers.first_core(broker) else {
            continue;
        };
        let keys: Vec<_> =
            core.catalog().image().topics().flat_map(|topic| topic.keyed()).map(|(key, _)| key).collect();
        let other = keys.get(random.index(keys.len().max(1))).copied();
        for key in brokers.partition(partition).map(|(key, _)| key).into_iter().chain(other) {
            let to = CoreId(random.index(core.node.cores.into()) as u16);
            brokers.trace(|| format!("moving {key} to core {} on machine {broker}", to.0));
            core.mover.move_partition(key, to);
        }
    }
    Ok(())
}

/// Puts a partition's leader in maintenance mode for a while. If the request that ends the mode is lost, the mode
/// stays on, and the cluster must stay available regardless.
pub(super) async fn maintain_leader(
    brokers: &Brokers,
    partition: &Partition,
    random: &mut Random,
) -> CheckResult {
    const PAUSE_MS_MAX: u64 = 2_000;
    let Some(leader) = brokers.partition(partition).and_then(|(_, state)| state.leader) else {
        return Ok(());
    };
    for value in ["true", "false"] {
        brokers.world.sleep(Duration::from_millis(random.within(0..PAUSE_MS_MAX))).await;
        set_maintenance(brokers, leader, value, random).await;
    }
    Ok(())
}

/// Makes one attempt to change a broker's maintenance mode.
pub(super) async fn set_maintenance(brokers: &Brokers, broker: NodeId, value: &str, random: &mut Random) {
    const VERSION: i16 = 1;
    let resource_name = &broker.0.to_string();
    brokers.trace(|| format!("broker {resource_name}: {MAINTENANCE}={value}"));

    let configs = vec![alter::AlterableConfig {
        name: MAINTENANCE,
        config_operation: alter::OPERATION_SET,
        value: Some(value),
    }];
    let resource = alter::Resource { resource_type: RESOURCE_BROKER, resource_name, configs };
    let request = alter::Request { resources: vec![resource], validate_only: false };
    brokers.request(random.index(brokers.count), (VERSION, &request), random).await;
}

/// Blocks the traffic from the leader to the next replica. While that replica is still in the ISR, elects each
/// replica in turn.
pub(super) async fn diverge(
    brokers: &Brokers,
    net: &Net,
    partition: &Partition,
    random: &mut Random,
) -> CheckResult {
    let replicas = succession(brokers, partition).unwrap_or_default();
    let [next, .., leader] = replicas[..] else { return Ok(()) };
    brokers.trace(|| partition.told(&format!("broker {next} is cut off from its leader {leader}")));
    let link = [leader, next].map(|node| node as usize - 1);
    let bystander = (0..brokers.count).find(|broker| !link.contains(broker)).unwrap_or(0);
    net.block(link[0], link[1], true);
    brokers.world.sleep(Duration::from_millis(random.within(0..DIVERGENCE_MS_MAX))).await;
    for _ in &replicas {
        elect_next(brokers, bystander, partition, random).await?;
    }
    net.block(link[0], link[1], false);
    Ok(())
}

/// The replicas, rotated so that the leader is last. `None` without a leader or during a reassignment.
fn succession(brokers: &Brokers, partition: &Partition) -> Option<Vec<i32>> {
    let (_, mut state) = brokers.partition(partition).filter(|(_, state)| state.reassignment.is_none())?;
    let leader = state.replicas.iter().position(|node| Some(*node) == state.leader)?;
    state.replicas.rotate_left(leader + 1);
    Some(state.replicas.iter().map(|node| node.0).collect())
}

/// Asks broker `via` to make the next replica the preferred leader and to elect it.
async fn elect_next(
    brokers: &Brokers,
    via: usize,
    partition: &Partition,
    random: &mut Random,
) -> CheckResult {
    let Some(replicas) = succession(brokers, partition) else { return Ok(()) };
    let named = (&*partition.topic, partition.index);
    assign(brokers, via, named, Some(replicas), random).await?;

    // The election is refused if the preferred replica is out of sync, so any response is acceptable.
    elect_preferred(brokers, via, named, random).await?;
    brokers.world.sleep(Duration::from_millis(random.within(0..ELECTION_PAUSE_MS_MAX))).await;
    Ok(())
}

/// Requests a preferred leader election. Returns the partition's result, or `None` without a response.
pub(super) async fn elect_preferred(
    brokers: &Brokers,
    via: usize,
    (topic, index): (&str, i32),
    random: &mut Random,
) -> Result<Option<ErrorCode>, String> {
    const VERSION: i16 = 2;
    let request = elect_leaders::Request {
        topic_partitions: Some(vec![elect_leaders::Topic { topic, partitions: vec![index] }]),
        timeout_ms: ADMIN_TIMEOUT_MS,
        ..Default::default()
    };
    let Some(body) = brokers.request(via, (VERSION, &request), random).await else { return Ok(None) };

    let response =
        elect_leaders::Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
    let result = response.replica_election_results.first().and_then(|topic| topic.partition_result.first());
    Ok(result.map(|result| result.error_code))
}

/// Starts a reassignment, or cancels the current one if `replicas` is `None`.
pub(super) async fn assign(
    brokers: &Brokers,
    via: usize,
    (name, index): (&str, i32),
    replicas: Option<Vec<i32>>,
    random: &mut Random,
) -> CheckResult {
    const VERSION: i16 = 0;
    let Some(mut connection) = brokers.connect(via, random) else { return Ok(()) };
    let asked = Asked { partition_index: index, replicas: replicas.clone() };
    let topic = Topic { name, partitions: vec![asked] };
    let request = Request { topics: vec![topic], timeout_ms: ADMIN_TIMEOUT_MS, ..Default::default() };
    let Some(body) = brokers.call(&mut connection, VERSION, &request).await else { return Ok(()) };
    connection.close();
    let response = Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
    let told = response.responses.first().and_then(|topic| topic.partitions.first());
    match told.ok_or("a move is answered without its partition")?.error_code {
        // A cancellation fails if no reassignment is in progress, or if only incomplete replicas would remain.
        ErrorCode::None | ErrorCode::NoReassignmentInProgress | ErrorCode::InvalidReplicaAssignment => Ok(()),
        error if error.is_retriable() => Ok(()),
        error => Err(format!("{replicas:?} are refused as replicas: {error:?}")),
    }
}
