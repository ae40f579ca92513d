//! Unclean elections: where no replica that is in sync can lead, one that is not does, and what only others had is lost.
//!
//! | asked for by | when | which partitions |
//! |---|---|---|
//! | `unclean.leader.election.enable` of their topic | whoever is in sync has been away for long enough, see [`uncleanly`] | all |
//! | an administrator | at once | those that are named |
//!
//! The new leader is in sync alone, under an epoch of its own that stays in the metadata: so its followers know that their logs may be cut
//! below what readers have seen. A member of the ISR or ELR always goes first, then the one whose log goes furthest. Who is fenced, stops,
//! or is to give the partition up never leads.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::elect::find;
use super::longest_log::{has_candidates, is_leaderless};
use super::membership::{changed, next_state};
use super::{Context, Decision, PARTITIONS_PER_REQUEST_MAX, Refused, Why};
use crate::base::{Bug, LeaderEpoch, NodeId, Offset, PartitionKey, TopicId, planted};
use crate::metadata::{Image, MetadataRecord, PartitionState};

/// How far a log goes: the epoch of its last record, and its end. Of two the greater one has more of what was acknowledged last.
pub type Reach = (LeaderEpoch, Offset);

/// What is known of brokers beside the metadata.
#[derive(Clone, Copy)]
pub struct Survivors<'a> {
    /// Whether a broker can be reached and can write.
    pub is_there: &'a dyn Fn(NodeId) -> bool,
    /// How far a replica goes; `None` if it did not say.
    pub reach: &'a dyn Fn(PartitionKey, NodeId) -> Option<Reach>,
}

/// A replica leads that was not in sync.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Loss {
    /// The partition.
    pub key: PartitionKey,
    /// The new leader.
    pub leader: NodeId,
    /// Its epoch.
    pub epoch: LeaderEpoch,
    /// How far its log goes, if it said so: what was behind that is lost.
    pub reach: Option<Reach>,
    /// Who had everything.
    pub in_sync: Vec<NodeId>,
}

/// A partition that no replica in sync can lead, and those that could though they are not.
pub type Unled = (PartitionKey, Vec<NodeId>);

/// What [`unclean_records`] may be asked for without an administrator: partitions of topics that `allow` it, once each replica that is in
/// sync is `lost`, and each other one that is not there: it could have more than those that are. Whoever asks learns from these how far
/// they go.
#[must_use]
pub fn uncleanly(
    image: &Image,
    allow: impl Fn(TopicId) -> bool,
    is_lost: impl Fn(NodeId) -> bool,
    is_there: impl Fn(NodeId) -> bool,
) -> Vec<Unled> {
    let allowed = image.unled_topics().filter(|topic| allow(topic.id) || planted(Bug::ElectUnasked));
    let partitions = allowed.flat_map(|topic| topic.keyed());
    let may_come = |&node: &NodeId| !(is_lost(node) || image.is_live(node) && is_there(node));
    let lost = partitions
        .filter(|(_, old)| old.isr.iter().all(|&node| is_lost(node)) && !old.replicas.iter().any(may_come))
        .filter(|(_, old)| !has_candidates(old, |node| !is_lost(node)));
    lost.filter_map(|(key, old)| unled(image, key, old, &is_there)).take(PARTITIONS_PER_REQUEST_MAX).collect()
}

/// The leaderless partitions among those that an administrator names, each with its reachable replicas.
#[must_use]
pub fn unled_of(image: &Image, asked: &[(Arc<str>, i32)], is_there: impl Fn(NodeId) -> bool) -> Vec<Unled> {
    let found = asked.iter().filter_map(|(name, index)| find(image, name, *index).ok());
    let reachable =
        |old: &PartitionState| old.replicas.iter().copied().filter(|&node| is_there(node)).collect();
    found.filter(|(_, old)| is_leaderless(image, old)).map(|(key, old)| (key, reachable(old))).collect()
}

/// `None` while somebody leads it, or a replica in sync is there to do so, or nobody at all.
fn unled(
    image: &Image,
    key: PartitionKey,
    old: &PartitionState,
    is_there: impl Fn(NodeId) -> bool,
) -> Option<Unled> {
    if old.leader.into_iter().chain(old.eligible()).any(|node| image.is_live(node)) {
        return None;
    }
    let removing = old.removing();
    let may_lead = |node: &NodeId| !removing.contains(node) && image.is_live(*node) && is_there(*node);
    let others: Vec<NodeId> = old.replicas.iter().copied().filter(may_lead).collect();
    (!others.is_empty()).then_some((key, others))
}

/// The changes by which replicas lead that are not in sync, of those of these partitions that still need it; and what is lost by that.
#[must_use]
pub fn unclean_records(
    image: &Image,
    keys: &[PartitionKey],
    survivors: Survivors<'_>,
) -> (Vec<MetadataRecord>, Vec<Loss>) {
    keys.iter().filter_map(|&key| elect(image, key, image.partition(key)?, survivors)).unzip()
}

/// Decides on partitions that an administrator names, by topic and index, each by itself.
#[must_use]
pub fn elect_unclean(
    cx: Context<'_>,
    requests: &[(Arc<str>, i32)],
    survivors: Survivors<'_>,
) -> (Decision<()>, Vec<Loss>) {
    let (mut records, mut losses, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
    let replies = requests.iter().map(|(name, index)| {
        let (key, old) = find(cx.image, name, *index)?;
        let is_led = old.leader.is_some_and(|leader| cx.image.is_live(leader));
        if is_led || !seen.insert(key) {
            return Err(Refused::new(Why::ElectionNotNeeded, "it has its leader"));
        }
        if records.len() >= PARTITIONS_PER_REQUEST_MAX {
            let message = format!("more than {PARTITIONS_PER_REQUEST_MAX} partitions in one request");
            return Err(Refused::new(Why::PolicyViolation, message));
        }
        let eligible = old.eligible().filter(|&node| cx.image.is_live(node));
        if let Some(leader) = eligible.min_by_key(|&node| Reverse((survivors.reach)(key, node))) {
            records.push(changed(key, old, vec![leader], Some(leader)));
            return Ok(());
        }
        let Some((record, loss)) = elect(cx.image, key, old, survivors) else {
            return Err(Refused::new(
                Why::EligibleLeadersNotAvailable,
                "no replica of it is there that could lead",
            ));
        };
        records.push(record);
        losses.push(loss);
        Ok(())
    });
    let replies = replies.collect();
    (Decision { records, replies }, losses)
}

/// The replica that goes furthest leads, and is in sync alone; the first of those that go as far.
fn elect(
    image: &Image,
    key: PartitionKey,
    old: &PartitionState,
    Survivors { is_there, reach }: Survivors<'_>,
) -> Option<(MetadataRecord, Loss)> {
    let (_, others) = unled(image, key, old, is_there)?;
    let reaches = others.into_iter().map(|node| (reach(key, node), node));
    let (reach, leader) = reaches.reduce(|best, next| if next.0 > best.0 { next } else { best })?;
    let mut state = next_state(old, vec![leader], Some(leader));
    let epoch = state.leader_epoch;
    if !planted(Bug::ForgetUnclean) {
        state.mark_unclean();
    }
    let loss = Loss { key, leader, epoch, reach, in_sync: old.isr.clone() };
    Some((MetadataRecord::PartitionChanged { key, state }, loss))
}
