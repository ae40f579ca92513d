//! Lists, starts and cancels partition reassignments.

use std::collections::{BTreeMap, HashMap};

use client::metadata::NamedPartition;
use client::{Client, ClientError, controller, granted, refused};
use wire::{ApiKey, ErrorCode, alter_partition_reassignments as alter, list_partition_reassignments as list};

use super::cluster::Cluster;

/// The timeout of a reassignment request. It is below the connection's, so that the broker's reason arrives.
const TIMEOUT_MS: i32 = 25_000;

/// The replicas that a reassignment in progress is adding and removing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct OngoingReassignment {
    pub(super) adding: Vec<i32>,
    pub(super) removing: Vec<i32>,
}

/// The target replicas of each partition. `None` cancels a reassignment in progress.
pub(super) type ReassignmentTargets = BTreeMap<NamedPartition, Option<Vec<i32>>>;

/// Returns the reassignments in progress. The map is empty if the broker does not support listing them.
pub(super) fn moves(
    cluster: &mut Cluster,
) -> Result<HashMap<NamedPartition, OngoingReassignment>, ClientError> {
    cluster.ask_controller(list_reassignments)
}

/// Like [`moves`], but the map is also empty if the cluster has no controller or the user may not list reassignments.
pub(super) fn moves_if_available(cluster: &mut Cluster) -> HashMap<NamedPartition, OngoingReassignment> {
    controller::request_without_waiting(cluster.first(), list_reassignments).unwrap_or_default()
}

fn list_reassignments(
    client: &mut Client,
) -> Result<HashMap<NamedPartition, OngoingReassignment>, ClientError> {
    if client.versions().of(ApiKey::ListPartitionReassignments).is_none() {
        return Ok(HashMap::new());
    }
    let answer: list::Response<'_> = client.call(&list::Request::default())?;
    granted("list partition reassignments", answer.error_code, answer.error_message)?;

    let mut found = HashMap::new();
    for topic in answer.topics {
        for p in topic.partitions {
            let moves = OngoingReassignment { adding: p.adding_replicas, removing: p.removing_replicas };
            found.insert((topic.name.to_string(), p.partition_index), moves);
        }
    }
    Ok(found)
}

/// Starts or cancels reassignments. Deleted partitions, and cancellations of reassignments that have already
/// finished, are ignored.
///
/// # Errors
/// The error of the first partition that the cluster refuses to reassign.
pub(super) fn reassign(cluster: &mut Cluster, wanted: &ReassignmentTargets) -> Result<(), ClientError> {
    let mut topics: BTreeMap<&str, Vec<alter::Partition>> = BTreeMap::new();
    for ((topic, index), replicas) in wanted {
        let partition = alter::Partition { partition_index: *index, replicas: replicas.clone() };
        topics.entry(topic).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(name, partitions)| alter::Topic { name, partitions });
    let request =
        alter::Request { timeout_ms: TIMEOUT_MS, topics: topics.collect(), ..alter::Request::default() };
    cluster.ask_controller(|client| alter_reassignments(client, &request))
}

fn alter_reassignments(client: &mut Client, request: &alter::Request<'_>) -> Result<(), ClientError> {
    let answer: alter::Response<'_> = client.call(request)?;
    granted("reassign partitions", answer.error_code, None)?;

    let is_done = |code| {
        matches!(
            code,
            ErrorCode::None | ErrorCode::UnknownTopicOrPartition | ErrorCode::NoReassignmentInProgress
        )
    };
    for topic in answer.responses {
        if let Some(p) = topic.partitions.into_iter().find(|p| !is_done(p.error_code)) {
            let detail = p.error_message.map(std::borrow::Cow::into_owned);
            let what = format!("reassign partition {}/{}", topic.name, p.partition_index);
            return Err(refused(what, p.error_code, detail));
        }
    }
    Ok(())
}
