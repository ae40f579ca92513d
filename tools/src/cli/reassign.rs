//! Replicas on their way to other brokers: which there are, and how they are set on it or taken back.

use std::collections::{BTreeMap, HashMap};

use client::metadata::NamedPartition;
use client::{ClientError, refused};
use wire::{ApiKey, ErrorCode, alter_partition_reassignments as alter, list_partition_reassignments as list};

use super::cluster::Cluster;

/// How long the cluster may take, ms.
const TIMEOUT_MS: i32 = 30_000;

/// Replicas on their way: those that come, and those that go.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct OngoingReassignment {
    pub(super) adding: Vec<i32>,
    pub(super) removing: Vec<i32>,
}

/// The replicas that partitions shall have; `None` takes back what is on its way.
pub(super) type ReassignmentTargets = BTreeMap<NamedPartition, Option<Vec<i32>>>;

/// What is on its way; nothing from brokers that do not know the question.
pub(super) fn moves(
    cluster: &mut Cluster,
) -> Result<HashMap<NamedPartition, OngoingReassignment>, ClientError> {
    if cluster.first().versions().of(ApiKey::ListPartitionReassignments).is_none() {
        return Ok(HashMap::new());
    }
    let answer: list::Response<'_> = cluster.first().call(&list::Request::default())?;
    if answer.error_code.is_err() {
        let detail = answer.error_message.map(std::borrow::Cow::into_owned);
        return Err(refused("list partition reassignments", answer.error_code, detail));
    }
    let mut found = HashMap::new();
    for topic in answer.topics {
        for p in topic.partitions {
            let moves = OngoingReassignment { adding: p.adding_replicas, removing: p.removing_replicas };
            found.insert((topic.name.to_string(), p.partition_index), moves);
        }
    }
    Ok(found)
}

/// Sets replicas on their way, or takes them back. Partitions that were deleted meanwhile, and moves that have ended, need nothing.
///
/// # Errors
/// The first partition that the cluster refuses to move.
pub(super) fn reassign(cluster: &mut Cluster, wanted: &ReassignmentTargets) -> Result<(), ClientError> {
    let mut topics: BTreeMap<&str, Vec<alter::Partition>> = BTreeMap::new();
    for ((topic, index), replicas) in wanted {
        let partition = alter::Partition { partition_index: *index, replicas: replicas.clone() };
        topics.entry(topic).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(name, partitions)| alter::Topic { name, partitions });
    let request =
        alter::Request { timeout_ms: TIMEOUT_MS, topics: topics.collect(), ..alter::Request::default() };
    let answer: alter::Response<'_> = cluster.first().call(&request)?;
    if answer.error_code.is_err() {
        return Err(refused("reassign partitions", answer.error_code, None));
    }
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
