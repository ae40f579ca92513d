//! Classifies the replicas of a log directory with missing files, so that brokers can compare them before recovery.

use std::collections::{BTreeMap, BTreeSet};

use base::io::{Disk, DiskResult, FileName};
use base::{PartitionKey, TopicId};

use super::check::DirectoryCheck;
use crate::shard::startup::recovery::error::{LossPolicy, RecoveryError};
use crate::shard::write::checkpoint::newest::read_checkpoints;

/// Lists the partitions that have no complete replica on any broker, one topic ID and index per line. The metadata
/// cannot record that while those brokers do not start.
const ONLY_COPIES_FILE: &str = "only-copies";

const FILE_BYTES_MAX: usize = 64 << 20;

/// The condition of a log directory's replicas before recovery.
#[derive(Default, Debug)]
pub struct ReplicaSurvey {
    /// The replicas with all their files.
    pub intact: Vec<PartitionKey>,
    /// The replicas that restoring the files would complete now, but no longer after recovery.
    pub at_risk: Vec<PartitionKey>,
}

/// Checks the `hosted` replicas of a cluster member. Changes nothing.
///
/// # Errors
/// Fails on a disk error or a newer file format.
pub async fn survey_replicas<D: Disk>(
    disk: &D,
    hosted: &[PartitionKey],
) -> Result<ReplicaSurvey, RecoveryError> {
    let mut checkpoints = read_checkpoints(disk, LossPolicy::Replicate).await?;
    let check = DirectoryCheck::run(disk, &mut checkpoints).await?;
    let (incomplete, _) = check
        .incomplete_replicas(disk, &checkpoints, hosted, &BTreeMap::new(), LossPolicy::Replicate)
        .await?;
    let states =
        checkpoints.values().flat_map(|newest| &newest.checkpoint).flat_map(|stored| &stored.partitions);
    let quarantined: BTreeSet<_> = states.filter(|state| state.quarantined).map(|state| state.key).collect();
    let is_corrupt = checkpoints.values().any(|newest| newest.loss.is_some());
    let mut survey = ReplicaSurvey::default();
    for &key in hosted.iter().filter(|key| !quarantined.contains(key)) {
        if check.is_at_risk(&incomplete, key) {
            survey.at_risk.push(key);
        } else if !is_corrupt && !incomplete.contains_key(&key) {
            survey.intact.push(key);
        }
    }
    Ok(survey)
}

/// Durably replaces the list of partitions that salvage must treat as only copies.
///
/// # Errors
/// Returns any disk error.
pub async fn record_only_copies<D: Disk>(disk: &D, keys: &BTreeSet<PartitionKey>) -> DiskResult<()> {
    if stored_only_copies(disk).await? == *keys {
        return Ok(());
    }
    let file = FileName::new(ONLY_COPIES_FILE);
    let lines = keys.iter().flat_map(|key| format!("{} {}\n", key.topic.0, key.index).into_bytes());
    disk.replace(&file, lines.collect()).await?;
    if keys.is_empty() { disk.remove(&file).await } else { Ok(()) }
}

pub(in crate::shard) async fn stored_only_copies<D: Disk>(disk: &D) -> DiskResult<BTreeSet<PartitionKey>> {
    let bytes = disk.read_small(&FileName::new(ONLY_COPIES_FILE), FILE_BYTES_MAX).await?.unwrap_or_default();
    let parse = |line: &str| {
        let (topic, index) = line.split_once(' ')?;
        Some(PartitionKey { topic: TopicId(topic.parse().ok()?), index: index.parse().ok()? })
    };
    Ok(String::from_utf8_lossy(&bytes).lines().filter_map(parse).collect())
}
