//! Preserves the metadata quorum when a broker is removed. If the quorum would have no majority without that broker,
//! the voter set is changed first.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use client::{ClientError, refused};
use uuid::Uuid;
use wire::{ApiKey, ErrorCode, add_raft_voter, describe_quorum, remove_raft_voter};

use super::execute::{LOOK_EVERY, PlanOutcome, patiently};
use crate::cluster::Cluster;

/// The name of Kafka's metadata topic, which has one partition.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The timeout of one request.
const TIMEOUT_MS: i32 = 30_000;

/// The timeout of the whole handover.
const PATIENCE: Duration = Duration::from_mins(1);

/// The time allowed for the active controller to notify the other voters that a voter change is complete. Until they
/// are notified, those voters still depend on the old voter set.
const TOLD_WITHIN: Duration = Duration::from_secs(1);

/// A voter's node ID and directory ID.
type Voter = (i32, Uuid);

/// The state of the quorum, as reported by the active controller.
struct Quorum {
    leader: i32,
    voters: Vec<Voter>,
    observers: Vec<Voter>,
}

/// Waits until the quorum has a majority without `node`, changing the voters if necessary.
pub(super) fn hand_over(cluster: &mut Cluster, node: i32, stop: &AtomicBool) -> anyhow::Result<PlanOutcome> {
    let give_up = Instant::now() + PATIENCE;
    while !stop.load(Ordering::Relaxed) {
        if cluster.first().versions().of(ApiKey::DescribeQuorum).is_none() {
            return Ok(PlanOutcome::Done);
        }
        let step = match patiently(cluster, quorum)? {
            Some(quorum) => next_step(cluster, node, &quorum),
            None => Err(refused("find the active controller", ErrorCode::LeaderNotAvailable, None)),
        };
        match step {
            Ok(true) => {
                sleep(TOLD_WITHIN);
                return Ok(PlanOutcome::Done);
            }
            // Retry until the deadline, because another voter change or a leader change may be in progress.
            Err(error) if Instant::now() > give_up => return Err(error.into()),
            _ => sleep(LOOK_EVERY),
        }
    }
    Ok(PlanOutcome::Stopped)
}

/// Takes the next step in making the quorum independent of `node`. Returns true once no step remains.
fn next_step(cluster: &mut Cluster, node: i32, quorum: &Quorum) -> Result<bool, ClientError> {
    let own = quorum.voters.iter().find(|(voter, _)| *voter == node);
    let controllers =
        cluster.dedicated_controllers()?.into_iter().filter(|(_, controller)| !controller.is_fenced);
    // List dedicated controllers first, because they are preferred as replacement voters.
    let live: Vec<i32> =
        controllers.map(|(id, _)| id).chain(cluster.nodes()).filter(|id| *id != node).collect();
    // Only reachable voters count toward the remaining majority.
    let others = quorum.voters.iter().filter(|(voter, _)| live.contains(voter));
    let (left, voters) = (others.count(), quorum.voters.len());
    match own {
        None => Ok(quorum.leader != node),
        Some(_) if left > voters / 2 => Ok(true),
        Some(own) if left > (voters - 1) / 2 => remove(cluster, *own).map(|()| false),
        Some(_) => add_another(cluster, node, quorum, &live).map(|()| false),
    }
}

fn add_another(cluster: &mut Cluster, node: i32, quorum: &Quorum, live: &[i32]) -> Result<(), ClientError> {
    let what = format!("add a metadata voter to replace broker {node}");
    let next = live.iter().find_map(|id| quorum.observers.iter().find(|(observer, _)| observer == id));
    let Some(&(voter_id, voter_directory_id)) = next else {
        return Err(refused(what, ErrorCode::BrokerNotAvailable, None));
    };
    let cluster_id = cluster.id.clone();
    let request = add_raft_voter::Request {
        cluster_id: cluster_id.as_deref(),
        timeout_ms: TIMEOUT_MS,
        voter_id,
        voter_directory_id,
        ..add_raft_voter::Request::default()
    };
    let answer: add_raft_voter::Response<'_> = cluster.first().call(&request)?;
    told(what, answer.error_code, answer.error_message)
}

fn remove(cluster: &mut Cluster, (voter_id, voter_directory_id): Voter) -> Result<(), ClientError> {
    let cluster_id = cluster.id.clone();
    let request =
        remove_raft_voter::Request { cluster_id: cluster_id.as_deref(), voter_id, voter_directory_id };
    let answer: remove_raft_voter::Response<'_> = cluster.first().call(&request)?;
    told(format!("remove metadata voter {voter_id}"), answer.error_code, answer.error_message)
}

fn told(
    what: String,
    code: ErrorCode,
    message: Option<std::borrow::Cow<'_, str>>,
) -> Result<(), ClientError> {
    if code.is_err() { Err(refused(what, code, message.map(std::borrow::Cow::into_owned))) } else { Ok(()) }
}

/// Describes the quorum through any broker that can reach the active controller. Returns `None` if none can.
fn quorum(cluster: &mut Cluster) -> Result<Option<Quorum>, ClientError> {
    let partitions = vec![describe_quorum::Partition { partition_index: 0 }];
    let topics = vec![describe_quorum::Topic { topic_name: METADATA_TOPIC, partitions }];
    let request = describe_quorum::Request { topics, ..Default::default() };
    for node in cluster.nodes() {
        let asked = cluster.node(node).and_then(|client| client.call(&request));
        let answer: describe_quorum::Response<'_> = match asked {
            Err(error) if error.is_connection() => {
                cluster.forget(node);
                continue;
            }
            answer => answer?,
        };
        let told = answer.topics.into_iter().flat_map(|topic| topic.partitions).next();
        if let Some(told) = told.filter(|told| !told.error_code.is_err()) {
            let keys = |states: Vec<describe_quorum::ReplicaState>| {
                states.into_iter().map(|state| (state.replica_id, state.replica_directory_id)).collect()
            };
            let (voters, observers) = (keys(told.current_voters), keys(told.observers));
            return Ok(Some(Quorum { leader: told.leader_id, voters, observers }));
        }
    }
    Ok(None)
}
