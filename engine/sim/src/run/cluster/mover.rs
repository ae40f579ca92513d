//! An administrator who gives partitions other replicas, more or fewer, and takes that back now and then.

use std::ops::RangeInclusive;
use std::time::Duration;

use wire::alter_partition_reassignments::{Partition as Asked, Request, Response, Topic};
use wire::{ErrorCode, Message, Reader, elect_leaders};

use super::brokers::{Brokers, id};
use super::ledger::Partition;
use crate::random::Random;
use crate::run::topic::Finding;

/// One time in so many he takes back what is under way.
const TAKEN_BACK: usize = 6;

/// Shorter than the time that the client waits, so that the broker does not retry an abandoned request.
const ADMIN_TIMEOUT_MS: i32 = 2_500;

/// The longest pause between two elections in one partition, ms.
const ELECTION_PAUSE_MS_MAX: u64 = 1_000;

/// Moves a partition to a number of replicas within `counts`, chosen from the first `counts.end()` brokers.
pub(super) async fn reassign(
    brokers: &Brokers,
    counts: RangeInclusive<usize>,
    partition: &Partition,
    random: &mut Random,
) -> Finding {
    let (least, count) = counts.into_inner();
    let mut nodes: Vec<i32> = (0..count).map(|broker| id(broker).0).collect();
    (1..count).for_each(|at| nodes.swap(at, random.index(at + 1)));
    nodes.truncate(least + random.index(count - least + 1));
    let replicas = (random.index(TAKEN_BACK) > 0).then_some(nodes);
    assign(brokers, partition, replicas, random).await
}

/// Makes the next replica the preferred leader and elects it, up to three times in a row.
pub(super) async fn rotate_leader(brokers: &Brokers, partition: &Partition, random: &mut Random) -> Finding {
    const VERSION: i16 = 2;
    let is_forward = random.coin();
    for _ in 0..random.within(1..4) {
        let settled = brokers.partition(partition).filter(|(_, state)| state.reassignment.is_none());
        let Some((_, state)) = settled else { break };
        let mut replicas: Vec<i32> = state.replicas.iter().map(|node| node.0).collect();
        replicas.rotate_left(if is_forward { 1 } else { state.replicas.len() - 1 });
        assign(brokers, partition, Some(replicas), random).await?;
        let topic = elect_leaders::Topic { topic: &partition.topic, partitions: vec![partition.index] };
        let request = elect_leaders::Request {
            topic_partitions: Some(vec![topic]),
            timeout_ms: ADMIN_TIMEOUT_MS,
            ..Default::default()
        };
        // The election is refused if the preferred replica is out of sync, so any response is acceptable.
        brokers.request(random.index(brokers.count), (VERSION, &request), random).await;
        brokers.world.sleep(Duration::from_millis(random.within(0..ELECTION_PAUSE_MS_MAX))).await;
    }
    Ok(())
}

/// Starts a reassignment, or cancels the current one if `replicas` is `None`.
async fn assign(
    brokers: &Brokers,
    partition: &Partition,
    replicas: Option<Vec<i32>>,
    random: &mut Random,
) -> Finding {
    const VERSION: i16 = 0;
    let Some(mut connection) = brokers.connect(random.index(brokers.count), random) else { return Ok(()) };
    let asked = Asked { partition_index: partition.index, replicas: replicas.clone() };
    let topic = Topic { name: &partition.topic, partitions: vec![asked] };
    let request = Request { topics: vec![topic], timeout_ms: ADMIN_TIMEOUT_MS, ..Default::default() };
    let Some(body) = brokers.call(&mut connection, VERSION, &request).await else { return Ok(()) };
    connection.close();
    let response = Response::decode(VERSION, &mut Reader::new(&body)).map_err(|e| e.to_string())?;
    let told = response.responses.first().and_then(|topic| topic.partitions.first());
    match told.ok_or("a move is answered without its partition")?.error_code {
        // Nothing was under way, or only those would be left that lack something.
        ErrorCode::None | ErrorCode::NoReassignmentInProgress | ErrorCode::InvalidReplicaAssignment => Ok(()),
        error if error.is_retriable() => Ok(()),
        error => Err(format!("{replicas:?} are refused as replicas: {error:?}")),
    }
}
