//! Online partition reassignment, including changes of the replication factor (KIP-455).
//!
//! For example, to move a partition from brokers 1 and 2 to brokers 2 and 3:
//!
//! | Event | Replicas | ISR | Leader |
//! |---|---|---|---|
//! | the reassignment starts | 2, 3, 1 | 2, 1 | 1 |
//! | the leader adds broker 3 to the ISR | 2, 3, 1 | 2, 3, 1 | 1 |
//! | one record completes the reassignment | 2, 3 | 2, 3 | 2 |
//! | or it is cancelled before that | 1, 2 | 1, 2 | 1 |
//!
//! A reassignment completes once the ISR contains every added replica, every live target replica, and at least
//! `min.insync.replicas` target replicas (or all, if there are fewer). Until then, the old replicas keep their data.

use std::collections::BTreeMap;
use std::sync::Arc;

use base::{Bug, CoreId, LeaderEpoch, NodeId, PartitionKey, planted};
use metadata::config::topic;
use metadata::{Image, MetadataRecord, PartitionState, Reassignment, Topic};

use super::cordon::cordoned_message;
use super::maintenance::is_in_maintenance;
use super::{
    ControllerContext, ControllerError, ControllerErrorKind, Decision, PARTITIONS_PER_CORE_MAX,
    PARTITIONS_PER_REQUEST_MAX, is_cordoned, live_brokers,
};

/// One partition of an AlterPartitionReassignments request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReassignPartition {
    /// The topic name. It is shared because a request may repeat a long name for many partitions.
    pub topic: Arc<str>,
    /// The partition index.
    pub index: i32,
    /// The target replicas, preferred leader first, or `None` to cancel the reassignment in progress.
    pub replicas: Option<Vec<NodeId>>,
}

/// Starts or cancels reassignments. Each partition succeeds or fails independently. `may_resize` allows the replication
/// factor to change.
#[must_use]
pub fn reassign(cx: ControllerContext<'_>, requests: &[ReassignPartition], may_resize: bool) -> Decision<()> {
    let mut occurrences: BTreeMap<PartitionKey, usize> = BTreeMap::new();
    for (_, key, _) in requests.iter().filter_map(|request| find(cx.image, request).ok()) {
        *occurrences.entry(key).or_default() += 1;
    }
    let mut replica_counts = None;
    let mut records = Vec::new();
    let replies = requests.iter().map(|request| {
        let (topic, key, old) = find(cx.image, request)?;
        if occurrences[&key] > 1 {
            return Err(ControllerError::new(
                ControllerErrorKind::InvalidRequest,
                "duplicate partition in the request",
            ));
        }
        let new = match &request.replicas {
            None => cancel_reassignment(cx.image, old)?,
            Some(wanted) => {
                check(cx.image, old, wanted, may_resize)?;
                let replica_counts = replica_counts.get_or_insert_with(|| ReplicaCounts::new(cx.image));
                start_reassignment(cx.image, old, wanted, replica_counts)?
            }
        };
        let Some(new) = new else { return Ok(()) };
        if records.len() >= PARTITIONS_PER_REQUEST_MAX {
            let message = format!("request exceeds {PARTITIONS_PER_REQUEST_MAX} partitions; split it up");
            return Err(ControllerError::new(ControllerErrorKind::PolicyViolation, message));
        }
        // A reassignment that needs no data to be copied completes immediately.
        let new = try_complete(cx.image, &new, min_isr(cx, topic)).unwrap_or(new);
        let state = PartitionState { partition_epoch: old.partition_epoch + 1, ..new };
        records.push(MetadataRecord::PartitionChanged { key, state });
        Ok(())
    });
    let replies = replies.collect();
    Decision { records, replies }
}

/// The records that complete the reassignments whose target replicas have caught up.
#[must_use]
pub fn complete_reassignments(cx: ControllerContext<'_>) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for topic in cx.image.unsettled_topics() {
        let mut moving = topic.keyed().filter(|(_, old)| old.reassignment.is_some()).peekable();
        if moving.peek().is_none() {
            continue;
        }
        let min_isr = min_isr(cx, topic);
        records.extend(moving.filter_map(|(key, old)| {
            let state = try_complete(cx.image, old, min_isr)?;
            let state = PartitionState { partition_epoch: old.partition_epoch + 1, ..state };
            Some(MetadataRecord::PartitionChanged { key, state })
        }));
        if records.len() > PARTITIONS_PER_REQUEST_MAX {
            records.truncate(PARTITIONS_PER_REQUEST_MAX);
            break;
        }
    }
    records
}

/// Starts a reassignment that raises one partition of an internal topic to `wanted` replicas, capped at the number of
/// available brokers. Returns `None` if no partition needs more replicas, or while another partition of the topic is
/// being reassigned.
#[must_use]
pub fn raise_replication(cx: ControllerContext<'_>, topic: &str, wanted: i16) -> Option<MetadataRecord> {
    let topic = cx.image.topic(topic)?;
    let live: Vec<NodeId> = live_brokers(cx.image).filter(|node| !is_cordoned(cx.image, *node)).collect();
    let factor = live.len().min(usize::try_from(wanted).unwrap_or(1));
    let needs_replicas =
        |state: &PartitionState| state.reassignment.is_none() && state.replicas.len() < factor;
    // A reassignment that is waiting for a fenced broker must not block the other partitions.
    let is_progressing = |state: &PartitionState| {
        state.reassignment.is_some() && state.adding().iter().all(|node| cx.image.is_live(*node))
    };
    let (key, old) = topic.keyed().find(|(_, state)| needs_replicas(state))?;
    if topic.partitions.iter().any(is_progressing) {
        return None;
    }
    let partitions = || cx.image.topics().flat_map(|topic| &topic.partitions);
    let count = |has: &dyn Fn(&PartitionState) -> bool| partitions().filter(|state| has(state)).count();
    let rack = |node: NodeId| cx.image.broker(node).and_then(|broker| broker.rack.as_ref());
    let mut replicas = old.replicas.clone();
    while replicas.len() < factor {
        let in_rack = |node: NodeId| replicas.iter().filter(|other| rack(**other) == rack(node)).count();
        let replica_counts = |node| count(&|state| state.replicas.contains(&node));
        let others = live.iter().copied().filter(|node| !replicas.contains(node));
        replicas.push(others.min_by_key(|node| (in_rack(*node), replica_counts(*node)))?);
    }
    // Spread the preferred leaders, so that the coordinators do not all stay on the cluster's first broker.
    replicas.sort_by_cached_key(|node| count(&|state| state.replicas.first() == Some(node)));
    let mut replica_counts = ReplicaCounts::new(cx.image);
    let state = start_reassignment(cx.image, old, &replicas, &mut replica_counts).ok()??;
    let state = PartitionState { partition_epoch: old.partition_epoch + 1, ..state };
    Some(MetadataRecord::PartitionChanged { key, state })
}

fn min_isr(cx: ControllerContext<'_>, topic: &Topic) -> usize {
    topic::stored(&topic.configs, cx.settings).0.min_insync_replicas.into()
}

fn find<'a>(
    image: &'a Image,
    request: &ReassignPartition,
) -> Result<(&'a Topic, PartitionKey, &'a PartitionState), ControllerError> {
    let ReassignPartition { topic: name, index, .. } = request;
    let unknown = |message| ControllerError::new(ControllerErrorKind::UnknownTopicOrPartition, message);
    let topic = image.topic(name).ok_or_else(|| unknown(format!("topic {name:.249} does not exist")))?;
    let state = usize::try_from(*index).ok().and_then(|index| topic.partitions.get(index));
    let state = state.ok_or_else(|| unknown(format!("partition {name:.249}-{index} does not exist")))?;
    Ok((topic, PartitionKey { topic: topic.id, index: *index }, state))
}

fn check(
    image: &Image,
    old: &PartitionState,
    wanted: &[NodeId],
    may_resize: bool,
) -> Result<(), ControllerError> {
    let refuse =
        |message: String| Err(ControllerError::new(ControllerErrorKind::InvalidReplicaAssignment, message));
    if wanted.is_empty() {
        return refuse("the list of replicas is empty".to_owned());
    }
    for (at, node) in wanted.iter().enumerate() {
        let Some(broker) = image.broker(*node) else {
            return refuse(format!("there is no broker {}", node.0));
        };
        if broker.is_dedicated_controller() {
            return refuse(format!("node {} is a dedicated controller and cannot host replicas", node.0));
        }
        if !old.replicas.contains(node) && is_cordoned(image, *node) {
            return refuse(cordoned_message(*node));
        }
        // This quadratic search for duplicates is bounded by the cluster size, because all earlier entries are
        // distinct, known brokers.
        if wanted[..at].contains(node) {
            return refuse(format!("duplicate broker {} in the replica list", node.0));
        }
    }
    let factor = old.replication_factor();
    if !may_resize && wanted.len() != factor {
        let message = format!(
            "the request does not allow changing the replication factor from {factor} to {}",
            wanted.len()
        );
        return Err(ControllerError::new(ControllerErrorKind::InvalidReplicationFactor, message));
    }
    Ok(())
}

/// The number of replicas on each core of each broker.
struct ReplicaCounts(BTreeMap<(NodeId, CoreId), usize>);

impl ReplicaCounts {
    fn new(image: &Image) -> ReplicaCounts {
        let mut replica_counts = BTreeMap::new();
        for (node, share) in image.shares() {
            let cores = image.session(node).map_or(1, |session| session.cores);
            for (core, count) in &share.replicas {
                *replica_counts.entry((node, CoreId(core.0 % cores))).or_default() += count;
            }
        }
        ReplicaCounts(replica_counts)
    }
}

/// The partition state at the start of a reassignment to `wanted`, or `None` if nothing changes.
fn start_reassignment(
    image: &Image,
    old: &PartitionState,
    wanted: &[NodeId],
    replica_counts: &mut ReplicaCounts,
) -> Result<Option<PartitionState>, ControllerError> {
    let from = old.reassignment.as_ref().map_or(&old.replicas, |r| &r.from);
    if old.reassignment.is_none() && wanted == from {
        return Ok(None);
    }
    let leaving = from.iter().filter(|node| !wanted.contains(node));
    let replicas: Vec<NodeId> = wanted.iter().chain(leaving).copied().collect();
    for node in replicas.iter().filter(|node| !old.replicas.contains(node)) {
        let core = image.core_on(*node, old);
        let count = replica_counts.0.entry((*node, core)).or_default();
        if *count >= PARTITIONS_PER_CORE_MAX {
            let message = format!("core {} of broker {} is full: it has {count} partitions", core.0, node.0);
            return Err(ControllerError::new(ControllerErrorKind::PolicyViolation, message));
        }
        *count += 1;
    }
    let is_move = wanted.len() != from.len() || !wanted.iter().all(|node| from.contains(node));
    let reassignment = is_move.then(|| Reassignment { from: from.clone(), to: wanted.to_vec() });
    with_replicas(image, old, replicas, reassignment).map(Some)
}

fn cancel_reassignment(
    image: &Image,
    old: &PartitionState,
) -> Result<Option<PartitionState>, ControllerError> {
    let Some(Reassignment { from, .. }) = &old.reassignment else {
        return Err(ControllerError::new(
            ControllerErrorKind::NoReassignmentInProgress,
            "no reassignment is in progress",
        ));
    };
    with_replicas(image, old, from.clone(), None).map(Some)
}

/// The partition state with a new replica list. Removed replicas leave the ISR, and a removed leader is replaced.
fn with_replicas(
    image: &Image,
    old: &PartitionState,
    replicas: Vec<NodeId>,
    reassignment: Option<Reassignment>,
) -> Result<PartitionState, ControllerError> {
    let is_trusted = |node: &NodeId| planted(Bug::AddInSync) && !old.replicas.contains(node);
    let isr: Vec<NodeId> =
        replicas.iter().copied().filter(|node| old.isr.contains(node) || is_trusted(node)).collect();
    let isr = if planted(Bug::KeepRemovedInSync) { old.isr.clone() } else { isr };
    if isr.is_empty() {
        let message = "the change would leave no replica in the ISR; wait for a remaining one to catch up";
        return Err(ControllerError::new(ControllerErrorKind::InvalidReplicaAssignment, message));
    }
    // Choose no leader here for a leaderless partition, because it needs an election that compares the replicas'
    // logs.
    let may_lead = |node: &NodeId| old.leader.is_some() && image.is_replica_online(*node, old);
    let leader = old.leader.filter(|leader| isr.contains(leader) || planted(Bug::LeadRemoved));
    let leader = leader
        .or_else(|| isr.iter().copied().filter(may_lead).min_by_key(|node| is_in_maintenance(image, *node)));
    // Bump the leader epoch if a replica is added, even if the leader stays. The added broker may have been in the
    // ISR before, and ISR change requests from that time must be rejected.
    let is_new = leader != old.leader || !replicas.iter().all(|node| old.replicas.contains(node));
    let leader_epoch = LeaderEpoch(old.leader_epoch.0 + i32::from(is_new));
    Ok(PartitionState { replicas, isr, leader, leader_epoch, reassignment, ..old.clone() })
}

/// The partition state after its reassignment completes, or `None` if the old replicas cannot be removed yet.
fn try_complete(image: &Image, old: &PartitionState, min_isr: usize) -> Option<PartitionState> {
    let Reassignment { from, to } = old.reassignment.as_ref()?;
    if planted(Bug::EndMoveTooSoon) {
        let old = PartitionState { isr: to.clone(), ..old.clone() };
        return with_replicas(image, &old, to.clone(), None).ok();
    }
    let is_in_sync = |node: &NodeId| old.isr.contains(node);
    let waits_for = |node: &&NodeId| !from.contains(node) || image.is_replica_online(**node, old);
    let in_sync = to.iter().filter(|node| is_in_sync(node)).count();
    if !to.iter().filter(waits_for).all(is_in_sync) || in_sync < min_isr.min(to.len()) {
        return None;
    }
    // Keep the old replicas if no target replica is available to lead.
    with_replicas(image, old, to.clone(), None).ok().filter(|state| state.leader.is_some())
}
