//! Replicas of a partition move to other brokers, become more or fewer, while clients work (KIP-455).
//!
//! | a partition of brokers 1 and 2 shall be on 2 and 3 | replicas | in sync | leader |
//! |---|---|---|---|
//! | it begins | 2, 3, 1 | 2, 1 | 1 |
//! | 3 has caught up, as its leader says | 2, 3, 1 | 2, 3, 1 | 1 |
//! | one record ends it | 2, 3 | 2, 3 | 2 |
//! | or it is taken back before | 1, 2 | 1, 2 | 1 |
//!
//! It ends once all new replicas are in sync, with every broker of the new list that is there, and with `min.insync.replicas` of
//! them at least. Until then the old replicas keep what they have.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{
    Context, Decision, PARTITIONS_PER_CORE_MAX, PARTITIONS_PER_REQUEST_MAX, Refused, Why, is_cordoned,
};
use crate::base::{Bug, CoreId, LeaderEpoch, NodeId, PartitionKey, planted};
use crate::config::topic;
use crate::metadata::{Image, MetadataRecord, PartitionState, Reassignment, Topic};

/// A partition that shall have other replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reassign {
    /// Its topic's name, shared: one request may name a long one many times.
    pub topic: Arc<str>,
    /// Its index.
    pub index: i32,
    /// The brokers that shall have it, the preferred leader first; `None` to take back what is under way.
    pub replicas: Option<Vec<NodeId>>,
}

/// Decides on other replicas, each partition by itself. `may_resize` says whether one may get more or fewer than it has.
#[must_use]
pub fn reassign(cx: Context<'_>, requests: &[Reassign], may_resize: bool) -> Decision<()> {
    let mut asked: BTreeMap<PartitionKey, usize> = BTreeMap::new();
    for (_, key, _) in requests.iter().filter_map(|request| find(cx.image, request).ok()) {
        *asked.entry(key).or_default() += 1;
    }
    let mut held = None;
    let mut records = Vec::new();
    let replies = requests.iter().map(|request| {
        let (topic, key, old) = find(cx.image, request)?;
        if asked[&key] > 1 {
            return Err(Refused::new(Why::InvalidRequest, "the partition is named twice in this request"));
        }
        let new = match &request.replicas {
            None => take_back(cx.image, old)?,
            Some(wanted) => {
                check(cx.image, old, wanted, may_resize)?;
                let held = held.get_or_insert_with(|| Held::of(cx.image));
                begin(cx.image, old, wanted, held)?
            }
        };
        let Some(new) = new else { return Ok(()) };
        if records.len() >= PARTITIONS_PER_REQUEST_MAX {
            let message = format!("more than {PARTITIONS_PER_REQUEST_MAX} partitions in one request");
            return Err(Refused::new(Why::PolicyViolation, message));
        }
        // Where nothing has to be copied it is done at once.
        let new = ended(cx.image, &new, in_sync_min(cx, topic)).unwrap_or(new);
        let state = PartitionState { partition_epoch: old.partition_epoch + 1, ..new };
        records.push(MetadataRecord::PartitionChanged { key, state });
        Ok(())
    });
    let replies = replies.collect();
    Decision { records, replies }
}

/// The changes that end those moves whose new replicas are in sync.
#[must_use]
pub fn finish_moves(cx: Context<'_>) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for topic in cx.image.unsettled_topics() {
        let mut moving = topic.keyed().filter(|(_, old)| old.reassignment.is_some()).peekable();
        if moving.peek().is_none() {
            continue;
        }
        let in_sync_min = in_sync_min(cx, topic);
        records.extend(moving.filter_map(|(key, old)| {
            let state = ended(cx.image, old, in_sync_min)?;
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

/// The change that gives one partition of an internal topic the replicas that it lacks: `wanted`, or as many as there are brokers.
/// None while another one of it is on its way.
#[must_use]
pub fn raise_replication(cx: Context<'_>, topic: &str, wanted: i16) -> Option<MetadataRecord> {
    let topic = cx.image.topic(topic)?;
    let is_free = |node: &NodeId| cx.image.is_live(*node) && !is_cordoned(cx.image, *node);
    let live: Vec<NodeId> = cx.image.brokers().map(|(node, _)| node).filter(is_free).collect();
    let factor = live.len().min(usize::try_from(wanted).unwrap_or(1));
    let lacks = |state: &PartitionState| state.reassignment.is_none() && state.replicas.len() < factor;
    // One that waits for a broker that is gone again holds up no other.
    let goes_on = |state: &PartitionState| {
        state.reassignment.is_some() && state.adding().iter().all(|node| cx.image.is_live(*node))
    };
    let (key, old) = topic.keyed().find(|(_, state)| lacks(state))?;
    if topic.partitions.iter().any(goes_on) {
        return None;
    }
    let partitions = || cx.image.topics().flat_map(|topic| &topic.partitions);
    let count = |has: &dyn Fn(&PartitionState) -> bool| partitions().filter(|state| has(state)).count();
    let rack = |node: NodeId| cx.image.broker(node).and_then(|broker| broker.rack.as_ref());
    let mut replicas = old.replicas.clone();
    while replicas.len() < factor {
        let in_rack = |node: NodeId| replicas.iter().filter(|other| rack(**other) == rack(node)).count();
        let held = |node| count(&|state| state.replicas.contains(&node));
        let others = live.iter().copied().filter(|node| !replicas.contains(node));
        replicas.push(others.min_by_key(|node| (in_rack(*node), held(*node)))?);
    }
    // Its coordinators shall not all stay with the broker that was there first.
    replicas.sort_by_cached_key(|node| count(&|state| state.replicas.first() == Some(node)));
    let mut held = Held::of(cx.image);
    let state = begin(cx.image, old, &replicas, &mut held).ok()??;
    let state = PartitionState { partition_epoch: old.partition_epoch + 1, ..state };
    Some(MetadataRecord::PartitionChanged { key, state })
}

fn in_sync_min(cx: Context<'_>, topic: &Topic) -> usize {
    topic::stored(&topic.configs, cx.settings).0.min_insync_replicas.into()
}

fn find<'a>(
    image: &'a Image,
    request: &Reassign,
) -> Result<(&'a Topic, PartitionKey, &'a PartitionState), Refused> {
    let Reassign { topic: name, index, .. } = request;
    let unknown = |message| Refused::new(Why::UnknownTopicOrPartition, message);
    let topic = image.topic(name).ok_or_else(|| unknown(format!("there is no topic {name:.249}")))?;
    let state = usize::try_from(*index).ok().and_then(|index| topic.partitions.get(index));
    let state = state.ok_or_else(|| unknown(format!("there is no partition {index} of {name:.249}")))?;
    Ok((topic, PartitionKey { topic: topic.id, index: *index }, state))
}

fn check(image: &Image, old: &PartitionState, wanted: &[NodeId], may_resize: bool) -> Result<(), Refused> {
    let refuse = |message: String| Err(Refused::new(Why::InvalidReplicaAssignment, message));
    if wanted.is_empty() {
        return refuse("the list of replicas is empty".to_owned());
    }
    for (at, node) in wanted.iter().enumerate() {
        if image.broker(*node).is_none() {
            return refuse(format!("there is no broker {}", node.0));
        }
        // Each is a broker that exists, and once: the list is no longer than those are many.
        if wanted[..at].contains(node) {
            return refuse(format!("broker {} is named twice", node.0));
        }
    }
    let factor = old.replication_factor();
    if !may_resize && wanted.len() != factor {
        let message = format!("{} replicas wanted, {factor} are there", wanted.len());
        return Err(Refused::new(Why::InvalidReplicationFactor, message));
    }
    Ok(())
}

/// Replicas of each core of each broker.
struct Held(BTreeMap<(NodeId, CoreId), usize>);

impl Held {
    fn of(image: &Image) -> Held {
        let mut held = BTreeMap::new();
        for (node, share) in image.shares() {
            let cores = image.session(node).map_or(1, |session| session.cores);
            for (core, count) in &share.replicas {
                *held.entry((node, CoreId(core.0 % cores))).or_default() += count;
            }
        }
        Held(held)
    }
}

/// The partition once its replicas are on their way; `None` if there is nothing to do.
fn begin(
    image: &Image,
    old: &PartitionState,
    wanted: &[NodeId],
    held: &mut Held,
) -> Result<Option<PartitionState>, Refused> {
    let from = old.reassignment.as_ref().map_or(&old.replicas, |r| &r.from);
    if old.reassignment.is_none() && wanted == from {
        return Ok(None);
    }
    let leaving = from.iter().filter(|node| !wanted.contains(node));
    let replicas: Vec<NodeId> = wanted.iter().chain(leaving).copied().collect();
    for node in replicas.iter().filter(|node| !old.replicas.contains(node)) {
        let core = image.core_on(*node, old);
        let count = held.0.entry((*node, core)).or_default();
        if *count >= PARTITIONS_PER_CORE_MAX {
            let message = format!("core {} of broker {} has {count} partitions", core.0, node.0);
            return Err(Refused::new(Why::PolicyViolation, message));
        }
        *count += 1;
    }
    let is_move = wanted.len() != from.len() || !wanted.iter().all(|node| from.contains(node));
    let reassignment = is_move.then(|| Reassignment { from: from.clone(), to: wanted.to_vec() });
    settled(image, old, replicas, reassignment).map(Some)
}

fn take_back(image: &Image, old: &PartitionState) -> Result<Option<PartitionState>, Refused> {
    let Some(Reassignment { from, .. }) = &old.reassignment else {
        return Err(Refused::new(Why::NoReassignmentInProgress, "no move is under way"));
    };
    settled(image, old, from.clone(), None).map(Some)
}

/// The partition with these replicas: those of them that were in sync are, and one of these leads.
fn settled(
    image: &Image,
    old: &PartitionState,
    replicas: Vec<NodeId>,
    reassignment: Option<Reassignment>,
) -> Result<PartitionState, Refused> {
    let is_trusted = |node: &NodeId| planted(Bug::AddInSync) && !old.replicas.contains(node);
    let isr: Vec<NodeId> =
        replicas.iter().copied().filter(|node| old.isr.contains(node) || is_trusted(node)).collect();
    let isr = if planted(Bug::KeepRemovedInSync) { old.isr.clone() } else { isr };
    if isr.is_empty() {
        let message = "only replicas that would go now have all that was acknowledged";
        return Err(Refused::new(Why::InvalidReplicaAssignment, message));
    }
    // A leaderless partition needs an election that compares logs.
    let may_lead = |node: &NodeId| old.leader.is_some() && image.is_live(*node);
    let leader = old.leader.filter(|leader| isr.contains(leader) || planted(Bug::LeadRemoved));
    let leader = leader.or_else(|| isr.iter().copied().find(may_lead));
    // Whoever is added may have been here before. A leader that knew it as in sync then, and still says so, has no say any more.
    let is_new = leader != old.leader || !replicas.iter().all(|node| old.replicas.contains(node));
    let leader_epoch = LeaderEpoch(old.leader_epoch.0 + i32::from(is_new));
    Ok(PartitionState { replicas, isr, leader, leader_epoch, reassignment, ..old.clone() })
}

/// The partition with the replicas that it shall have, if those may go that it shall not have.
fn ended(image: &Image, old: &PartitionState, in_sync_min: usize) -> Option<PartitionState> {
    let Reassignment { from, to } = old.reassignment.as_ref()?;
    if planted(Bug::EndMoveTooSoon) {
        let old = PartitionState { isr: to.clone(), ..old.clone() };
        return settled(image, &old, to.clone(), None).ok();
    }
    let is_in_sync = |node: &NodeId| old.isr.contains(node);
    let waits_for = |node: &&NodeId| !from.contains(node) || image.is_live(**node);
    let in_sync = to.iter().filter(|node| is_in_sync(node)).count();
    if !to.iter().filter(waits_for).all(is_in_sync) || in_sync < in_sync_min.min(to.len()) {
        return None;
    }
    // With nobody there to lead, the old replicas stay.
    settled(image, old, to.clone(), None).ok().filter(|state| state.leader.is_some())
}
