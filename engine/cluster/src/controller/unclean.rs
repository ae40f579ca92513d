//! Unclean leader elections, which elect an out-of-sync replica and lose the records that it lacks.
//!
//! An administrator can request one for specific partitions at any time. With `unclean.leader.election.enable`, one is
//! held automatically once the ISR has been unreachable for long enough: see [`automatic_unclean_candidates`].
//!
//! The new leader is the only ISR member. Its leader epoch is recorded as unclean, which permits followers to truncate
//! below the high watermark. A live ISR or ELR member is always preferred, followed by the most up-to-date log. An
//! out-of-sync replica is not elected if it is fenced, shutting down, or being removed by a reassignment.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use base::{Bug, LeaderEpoch, NodeId, Offset, PartitionKey, TopicId, planted};
use metadata::{Image, MetadataRecord, PartitionState};

use super::directory_placer::DirectoryPlacer;
use super::elect::find_partition;
use super::last_copy::mark_doubtful;
use super::longest_log::{has_candidates, is_leaderless};
use super::membership::next_state;
use super::{ControllerContext, ControllerError, ControllerErrorKind, Decision, PARTITIONS_PER_REQUEST_MAX};

/// The leader epoch of a log's last record, and its log end offset. A greater value means a more up-to-date log.
pub type EpochAndLogEnd = (LeaderEpoch, Offset);

/// The state of the surviving replicas that an unclean election needs in addition to the metadata.
#[derive(Clone, Copy)]
pub struct UncleanElectionInput<'a> {
    /// Whether a broker is reachable and able to write.
    pub is_available: &'a dyn Fn(NodeId) -> bool,
    /// A replica's last epoch and log end offset, or `None` if it did not report them.
    pub log_end: &'a dyn Fn(PartitionKey, NodeId) -> Option<EpochAndLogEnd>,
}

/// The result of an unclean election, used to report the possible data loss.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UncleanElectionResult {
    /// The partition.
    pub key: PartitionKey,
    /// The new leader.
    pub leader: NodeId,
    /// The new leader epoch.
    pub epoch: LeaderEpoch,
    /// The new leader's log end, if it reported one. Records beyond it are lost.
    pub log_end: Option<EpochAndLogEnd>,
    /// The ISR before the election.
    pub previous_isr: Vec<NodeId>,
}

/// A leaderless partition and the replicas that an unclean election could choose from.
pub type UncleanCandidates = (PartitionKey, Vec<NodeId>);

/// Returns the partitions that are due for an automatic unclean election, among the topics for which `allow` is true.
/// The caller collects the candidates' log end offsets and then calls [`unclean_records`].
///
/// A partition is due once `is_lost` is true for every ISR member. It must also be true for every other unavailable
/// replica, which might otherwise return with more records than the available replicas have. A replica in an offline
/// log directory counts as lost.
#[must_use]
pub fn automatic_unclean_candidates(
    image: &Image,
    allow: impl Fn(TopicId) -> bool,
    is_lost: impl Fn(NodeId) -> bool,
    is_available: impl Fn(NodeId) -> bool,
) -> Vec<UncleanCandidates> {
    let allowed = image.unled_topics().filter(|topic| allow(topic.id) || planted(Bug::ElectUnasked));
    let partitions = allowed.flat_map(|topic| topic.keyed());
    let lost = partitions.filter(|(_, old)| {
        let is_lost = |node| is_lost(node) || image.is_directory_offline(node, old);
        let may_return = |&node: &NodeId| !(is_lost(node) || image.is_live(node) && is_available(node));
        old.isr.iter().all(|&node| is_lost(node))
            && !old.replicas.iter().any(may_return)
            && !has_candidates(image, old, |node| !is_lost(node))
    });
    lost.filter_map(|(key, old)| unclean_candidates(image, key, old, &is_available))
        .take(PARTITIONS_PER_REQUEST_MAX)
        .collect()
}

/// Returns the requested partitions that have no leader, each with its reachable replicas.
#[must_use]
pub fn requested_unclean_candidates(
    image: &Image,
    requests: &[(Arc<str>, i32)],
    is_available: impl Fn(NodeId) -> bool,
) -> Vec<UncleanCandidates> {
    let found = requests.iter().filter_map(|(name, index)| find_partition(image, name, *index).ok());
    let reachable =
        |old: &PartitionState| old.replicas.iter().copied().filter(|&node| is_available(node)).collect();
    found.filter(|(_, old)| is_leaderless(image, old)).map(|(key, old)| (key, reachable(old))).collect()
}

/// The out-of-sync replicas that could lead. Returns `None` if there are none, or if the leader or a member of the ISR
/// or ELR is live.
fn unclean_candidates(
    image: &Image,
    key: PartitionKey,
    old: &PartitionState,
    is_available: impl Fn(NodeId) -> bool,
) -> Option<UncleanCandidates> {
    if old.leader.into_iter().chain(old.eligible()).any(|node| image.is_replica_online(node, old)) {
        return None;
    }
    let removing = old.removing();
    let may_lead = |node: &NodeId| {
        !removing.contains(node) && image.is_replica_online(*node, old) && is_available(*node)
    };
    let candidates: Vec<NodeId> = old.replicas.iter().copied().filter(may_lead).collect();
    (!candidates.is_empty()).then_some((key, candidates))
}

/// Holds unclean elections for the partitions in `keys` that still need one. Returns the records and the results.
#[must_use]
pub fn unclean_records(
    image: &Image,
    keys: &[PartitionKey],
    survivors: UncleanElectionInput<'_>,
) -> (Vec<MetadataRecord>, Vec<UncleanElectionResult>) {
    keys.iter().filter_map(|&key| elect(image, key, image.partition(key)?, survivors)).unzip()
}

/// Holds the unclean elections that an administrator requested. Each partition succeeds or fails independently.
#[must_use]
pub fn elect_unclean(
    cx: ControllerContext<'_>,
    requests: &[(Arc<str>, i32)],
    survivors: UncleanElectionInput<'_>,
) -> (Decision<()>, Vec<UncleanElectionResult>) {
    let (mut records, mut losses, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
    let mut placer = DirectoryPlacer::new(cx.image);
    let replies = requests.iter().map(|(name, index)| {
        let (key, old) = find_partition(cx.image, name, *index)?;
        let has_leader = old.leader.is_some_and(|leader| cx.image.is_live(leader));
        if has_leader || !seen.insert(key) {
            return Err(ControllerError::new(
                ControllerErrorKind::ElectionNotNeeded,
                "the partition already has a leader",
            ));
        }
        if records.len() >= PARTITIONS_PER_REQUEST_MAX {
            let message = format!("request exceeds {PARTITIONS_PER_REQUEST_MAX} partitions; split it up");
            return Err(ControllerError::new(ControllerErrorKind::PolicyViolation, message));
        }
        let eligible = old.eligible().filter(|&node| cx.image.is_replica_online(node, old));
        if let Some(leader) = eligible.min_by_key(|&node| Reverse((survivors.log_end)(key, node))) {
            let mut state = next_state(old, vec![leader], Some(leader));
            mark_doubtful(&mut state);
            records.push(MetadataRecord::PartitionChanged { key, state });
            return Ok(());
        }
        let Some((record, loss)) =
            elect(cx.image, key, old, survivors).or_else(|| restart_empty(cx.image, key, old, &mut placer))
        else {
            return Err(ControllerError::new(
                ControllerErrorKind::EligibleLeadersNotAvailable,
                "no replica is available to lead the partition",
            ));
        };
        records.push(record);
        losses.push(loss);
        Ok(())
    });
    let replies = replies.collect();
    (Decision { records, replies }, losses)
}

/// Restarts a partition with an empty log, if the log directories of all its replicas were removed.
fn restart_empty(
    image: &Image,
    key: PartitionKey,
    old: &PartitionState,
    placer: &mut DirectoryPlacer<'_>,
) -> Option<(MetadataRecord, UncleanElectionResult)> {
    let is_gone =
        old.replicas.iter().all(|&node| image.is_live(node) && image.is_directory_removed(node, old));
    let leader = *old.replicas.first().filter(|_| is_gone)?;
    let mut state = next_state(old, vec![leader], Some(leader));
    assert!(old.leader != Some(leader), "{key}: an empty log must start a new leader epoch");
    state.set_directory(leader, placer.place(leader, key.topic, old.replicas[0]), 0);
    state.mark_unclean();
    let loss = UncleanElectionResult {
        key,
        leader,
        epoch: state.leader_epoch,
        log_end: None,
        previous_isr: old.isr.clone(),
    };
    Some((MetadataRecord::PartitionChanged { key, state }, loss))
}

/// Makes the candidate with the most up-to-date log the leader and only ISR member. Assignment order breaks ties.
fn elect(
    image: &Image,
    key: PartitionKey,
    old: &PartitionState,
    survivors: UncleanElectionInput<'_>,
) -> Option<(MetadataRecord, UncleanElectionResult)> {
    let (_, candidates) = unclean_candidates(image, key, old, survivors.is_available)?;
    let log_ends = candidates.into_iter().map(|node| ((survivors.log_end)(key, node), node));
    let (reach, leader) = log_ends.reduce(|best, next| if next.0 > best.0 { next } else { best })?;
    let mut state = next_state(old, vec![leader], Some(leader));
    let epoch = state.leader_epoch;
    assert!(!old.is_eligible(leader), "{key}: the election of an eligible replica is not unclean");
    assert!(old.leader != Some(leader), "{key}: an unclean election must start a new leader epoch");
    if !planted(Bug::ForgetUnclean) {
        state.mark_unclean();
    }
    let loss = UncleanElectionResult { key, leader, epoch, log_end: reach, previous_isr: old.isr.clone() };
    Some((MetadataRecord::PartitionChanged { key, state }, loss))
}
