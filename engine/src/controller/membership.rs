//! Brokers come and go: a life of a broker begins, and is fenced where it is out of reach or stops.
//!
//! | when | what happens to a partition |
//! |---|---|
//! | a broker is fenced | one of the in-sync replicas that are there leads, and it is in sync no more; where none is there it stays in sync, for it has all that was acknowledged, and nobody leads |
//! | a broker restarts | it leaves the ISR if another member is available; otherwise it stays, and the partition becomes leaderless |
//! | a broker restarts and may have lost records | it also moves from the ISR or ELR to the last known ELR |
//! | a broker comes back with another data directory | it is in sync with nothing: what only it had is lost, and such a partition has no leader before an unclean election. One that has no other replica begins anew, empty |
//! | a broker registers | it leads the partitions of which it is the only replica |
//! | the disk of a broker is slow | another in-sync replica leads, where one is well |
//! | a preferred leader, the first of the replicas, is in sync again and has been there for a while | it leads, a few partitions at a time |
//!
//! While a partition has a leader, no ISR member has restarted since its log was last checked, so any of them can take over at
//! once. A leaderless partition gives no such guarantee, and gets its leader from `longest_log` or `unclean`.
//!
//! Each change of a leader is a new leader epoch: none outlives a process. Any first part of the records is as valid as all,
//! and where there are many, the caller asks again until there are none.

use uuid::Uuid;

use super::eligible::{demote, exclude};
use crate::base::{Bug, LeaderEpoch, NodeId, PartitionKey, planted};
use crate::io::Address;
use crate::metadata::{Broker, BrokerSession, Image, MetadataRecord, PartitionState};

/// Partitions that one change moves: about 100 bytes each, and an append of the metadata log holds 4 MiB.
pub(super) const PARTITIONS_AT_ONCE: usize = 20_000;

/// A broker in one life of its process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Life {
    /// Its cluster, should it be the first to say so.
    pub cluster: Uuid,
    /// Its id.
    pub node: NodeId,
    /// Where clients find it.
    pub broker: Broker,
    /// The life.
    pub session: BrokerSession,
    /// Where it takes connections of others.
    pub address: Address,
    /// Its last life did not stop cleanly: records of topics that do not flush each may be gone. Whoever asks for
    /// [`register_records`] knows which those are.
    pub unclean: bool,
}

/// The next changes until this life has begun; none once it has. `may_lack` says of which partitions this broker may have lost
/// something since its last life, on the same disk.
#[must_use]
pub fn register_records(
    image: &Image,
    life: &Life,
    may_lack: impl Fn(PartitionKey) -> bool,
    is_there: impl Fn(NodeId) -> bool,
) -> Vec<MetadataRecord> {
    let Life { cluster, node, broker, session, address, .. } = life;
    let is_known = image.broker(*node) == Some(broker) && image.address(*node) == Some(address);
    match image.session(*node) {
        Some(now) if now == session && is_known => return Vec::new(),
        Some(before) if before.incarnation != session.incarnation => {
            let is_exchanged = before.directory != session.directory && !planted(Bug::IgnoreReplacedDisk);
            let ended = end_life(image, *node, before, |key| is_exchanged || may_lack(key), is_there);
            if !ended.is_empty() {
                return ended;
            }
            if is_exchanged {
                return forget_disk(image, *node, session);
            }
        }
        _ => {}
    }
    let mut records = Vec::new();
    if image.cluster().is_none() {
        records.push(MetadataRecord::ClusterCreated { cluster: *cluster });
    }
    if image.broker(*node) != Some(broker) {
        records.push(MetadataRecord::BrokerRegistered { node: *node, broker: broker.clone() });
    }
    if image.address(*node) != Some(address) {
        records.push(MetadataRecord::BrokerAddress { node: *node, address: address.clone() });
    }
    let is_trusted = |old: &PartitionState| old.replicas.len() == 1 || planted(Bug::TrustRestartedReplica);
    let waits = |old: &PartitionState| old.leader.is_none() && old.isr.contains(node) && is_trusted(old);
    let led = partitions(image).filter(|(_, old)| waits(old)).take(PARTITIONS_AT_ONCE);
    records.extend(led.map(|(key, old)| changed(key, old, old.isr.clone(), Some(*node))));
    if records.len() < PARTITIONS_AT_ONCE {
        records.push(MetadataRecord::BrokerSession { node: *node, session: *session });
    }
    records
}

/// The next changes until the last life of a broker that is here again has ended, and it is in sync with nothing that it may have
/// lost something of, as `may_lack` says.
fn end_life(
    image: &Image,
    node: NodeId,
    session: &BrokerSession,
    may_lack: impl Fn(PartitionKey) -> bool,
    is_there: impl Fn(NodeId) -> bool,
) -> Vec<MetadataRecord> {
    let moved = partitions(image).filter(|(_, old)| old.is_eligible(node)).filter_map(|(key, old)| {
        let mut state = step_aside(image, old, node, &is_there);
        if may_lack(key) {
            demote(image, &mut state, node);
        }
        if_changed(key, old, state)
    });
    // Who was fenced meanwhile may be in sync still, where nobody else was there to lead.
    if session.is_fenced { moved.take(PARTITIONS_AT_ONCE).collect() } else { fenced(moved, node, session) }
}

/// The state in which `node` cannot become the leader until its log has been checked.
fn step_aside(
    image: &Image,
    old: &PartitionState,
    node: NodeId,
    is_there: impl Fn(NodeId) -> bool,
) -> PartitionState {
    if !old.isr.contains(&node) {
        return next_state(old, old.isr.clone(), old.leader);
    }
    let Some(next) = successor(image, old, node, is_there) else {
        // Leaving the ISR would make the partition depend on brokers that may never return.
        return next_state(old, old.isr.clone(), None);
    };
    let isr = old.isr.iter().copied().filter(|&other| other != node).collect();
    next_state(old, isr, old.leader.filter(|&leader| leader != node).or(Some(next)))
}

/// An ISR member other than `node` that could take over without a comparison of logs.
fn successor(
    image: &Image,
    old: &PartitionState,
    node: NodeId,
    is_there: impl Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let is_in_sync = |other: &NodeId| old.isr.contains(other) || planted(Bug::LeadOutOfSync);
    let may_lead =
        |other: &NodeId| *other != node && is_in_sync(other) && image.is_live(*other) && is_there(*other);
    old.leader.and_then(|_| old.replicas.iter().copied().find(may_lead))
}

fn if_changed(key: PartitionKey, old: &PartitionState, state: PartitionState) -> Option<MetadataRecord> {
    let is_same = (state.leader, &state.isr, &state.elr, &state.last_known_elr)
        == (old.leader, &old.isr, &old.elr, &old.last_known_elr);
    (!is_same).then_some(MetadataRecord::PartitionChanged { key, state })
}

/// The next changes until a broker counts as a new one: it has another data directory than before, and nothing of what that had. A
/// partition that nobody else has a replica of begins anew with it.
fn forget_disk(image: &Image, node: NodeId, session: &BrokerSession) -> Vec<MetadataRecord> {
    let shared = partitions(image).filter(|(_, old)| old.replicas.len() > 1 && old.replicas.contains(&node));
    let moved = shared.filter_map(|(key, old)| {
        let mut state = next_state(old, old.isr.clone(), old.leader.filter(|&leader| leader != node));
        exclude(&mut state, node);
        if_changed(key, old, state)
    });
    fenced(moved, node, session)
}

/// The next changes until this life of a broker is fenced; none once it is, or another has begun. `is_there` says whether another
/// broker can be reached now.
#[must_use]
pub fn fence_records(
    image: &Image,
    node: NodeId,
    incarnation: Uuid,
    is_there: impl Fn(NodeId) -> bool,
) -> Vec<MetadataRecord> {
    let Some(session) = image.session(node).filter(|s| s.incarnation == incarnation && !s.is_fenced) else {
        return Vec::new();
    };
    let moved = partitions(image).filter_map(|(key, old)| {
        let next = successor(image, old, node, &is_there);
        let stays = next.is_none();
        let isr: Vec<NodeId> = old.isr.iter().copied().filter(|&other| stays || other != node).collect();
        let leader = if old.leader == Some(node) { next } else { old.leader };
        (leader != old.leader || isr != old.isr).then(|| changed(key, old, isr, leader))
    });
    fenced(moved, node, session)
}

/// Whether changes of [`fence_records`] are the last of them, once they are made. Whoever asks for more fences a broker again that is
/// there again, and has registered the same life meanwhile.
#[must_use]
pub fn ends_life(records: &[MetadataRecord]) -> bool {
    matches!(records.last(), None | Some(MetadataRecord::BrokerSession { .. }))
}

/// The changes by which others lead what `leader` cannot write, of these partitions: an in-sync replica that is there, and the broker
/// is in sync no more. Where there is none, nothing changes.
#[must_use]
pub fn give_up_records(
    image: &Image,
    leader: NodeId,
    unwritable: &[PartitionKey],
    is_there: impl Fn(NodeId) -> bool,
) -> Vec<MetadataRecord> {
    let given = unwritable.iter().filter_map(|&key| {
        let old = image.partition(key).filter(|old| old.leader == Some(leader))?;
        let isr: Vec<NodeId> = old.isr.iter().copied().filter(|&node| node != leader).collect();
        let may_lead = |node: &NodeId| isr.contains(node) && image.is_live(*node) && is_there(*node);
        let next = old.replicas.iter().copied().find(may_lead)?;
        Some(changed(key, old, isr, Some(next)))
    });
    given.take(PARTITIONS_AT_ONCE).collect()
}

/// The first of these changes, and behind the last of them that the broker's life has ended.
fn fenced(
    moved: impl Iterator<Item = MetadataRecord>,
    node: NodeId,
    session: &BrokerSession,
) -> Vec<MetadataRecord> {
    let mut records: Vec<MetadataRecord> = moved.take(PARTITIONS_AT_ONCE).collect();
    if records.len() < PARTITIONS_AT_ONCE {
        let session = BrokerSession { is_fenced: true, ..*session };
        records.push(MetadataRecord::BrokerSession { node, session });
    }
    records
}

/// The next changes that give what `node` leads to others that are in sync and `may_lead`: its disk is slow.
#[must_use]
pub fn relieve_records(
    image: &Image,
    node: NodeId,
    may_lead: impl Fn(NodeId) -> bool,
) -> Vec<MetadataRecord> {
    // It is asked ten times a second for as long as the disk is slow.
    let led = partitions(image).filter(|(_, old)| old.leader == Some(node)).take(image.led_by(node));
    let moved = led.filter_map(|(key, old)| {
        let may = |other: &NodeId| *other != node && image.is_live(*other) && may_lead(*other);
        let next = old.replicas.iter().copied().filter(|other| old.isr.contains(other)).find(may)?;
        Some(changed(key, old, old.isr.clone(), Some(next)))
    });
    moved.take(PARTITIONS_AT_ONCE).collect()
}

/// The next changes that give partitions back to their preferred leaders, of those brokers that are `steady`; few at a time, for each
/// change holds up producers for a moment.
#[must_use]
pub fn prefer_records(image: &Image, steady: impl Fn(NodeId) -> bool) -> Vec<MetadataRecord> {
    const PARTITIONS_AT_ONCE: usize = 100;
    let preferred = image.unsettled_topics().flat_map(|topic| topic.keyed()).filter_map(|(key, old)| {
        let first = old.replicas.first().copied()?;
        let may_lead =
            old.leader? != first && old.isr.contains(&first) && image.is_live(first) && steady(first);
        may_lead.then(|| changed(key, old, old.isr.clone(), Some(first)))
    });
    preferred.take(PARTITIONS_AT_ONCE).collect()
}

fn partitions(image: &Image) -> impl Iterator<Item = (PartitionKey, &PartitionState)> {
    image.topics().flat_map(|topic| topic.keyed())
}

/// A partition with other in-sync replicas, and perhaps another leader.
pub(super) fn changed(
    key: PartitionKey,
    old: &PartitionState,
    isr: Vec<NodeId>,
    leader: Option<NodeId>,
) -> MetadataRecord {
    MetadataRecord::PartitionChanged { key, state: next_state(old, isr, leader) }
}

/// Its state then. Replicas that leave the ISR enter the ELR, subject to [`prune_elr`](super::prune_elr).
pub(super) fn next_state(old: &PartitionState, isr: Vec<NodeId>, leader: Option<NodeId>) -> PartitionState {
    let is_new = leader != old.leader && !planted(Bug::ShareLeaderEpoch);
    let leader_epoch = LeaderEpoch(old.leader_epoch.0 + i32::from(is_new));
    let partition_epoch = old.partition_epoch + 1;
    let elr = old.eligible().filter(|node| !isr.contains(node)).collect();
    PartitionState { isr, elr, leader, leader_epoch, partition_epoch, ..old.clone() }
}
