//! Broker registration and fencing, and the leader and ISR changes that follow from them.
//!
//! - When a broker is fenced, it leaves the ISR and a reachable ISR member takes over as leader. If there is none, the
//!   broker stays in the ISR, because it has every acknowledged record, and the partitions it led become leaderless.
//! - When a broker shuts down, the same applies, but replicas that lack its `acks=1` records cannot take over.
//! - When a broker restarts, it leaves the ISR if another member is available. Otherwise it stays, and the partition
//!   becomes leaderless. If it may have lost records, it also moves from the ISR or ELR to the last known ELR.
//! - When a broker returns with another data directory, `absent` withdraws its replicas before it registers.
//! - When a broker registers, it leads the partitions of which it is the only replica.
//! - When a broker's disk is slow or it is in maintenance mode, leadership moves to a healthy ISR member, if there is one.
//! - When a preferred leader is back in the ISR and has been stable for a while, it regains leadership gradually.
//!
//! While a partition has a leader, no ISR member has restarted since its log was last checked, so any of them can take
//! over at once. A leaderless partition gives no such guarantee, and gets its leader from `longest_log` or `unclean`.
//!
//! Every leader change bumps the leader epoch, so no epoch spans a restart of its leader. Any prefix of the returned
//! records is valid on its own. Large changes come in batches: commit each batch and call again until none is left.

use base::io::Address;
use base::{Bug, LeaderEpoch, NodeId, PartitionKey, TopicId, planted};
use metadata::{Broker, BrokerSession, Image, MetadataRecord, PartitionState};
use uuid::Uuid;

use super::drains::DrainReports;
use super::eligible::demote;
use super::has_replicas;
use super::maintenance::is_in_maintenance;
use super::migration::version_record;
use super::successors::Successors;

/// The maximum number of partition changes per batch. A batch must fit in one metadata append of 4 MiB, and each
/// change takes up to 72 bytes plus 36 per replica.
pub const PARTITIONS_AT_ONCE: usize = 10_000;

/// The registration of one incarnation of a broker, that is, one run of its process.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerRegistration {
    /// The cluster ID to record if the metadata has none yet.
    pub cluster: Uuid,
    /// The broker ID.
    pub node: NodeId,
    /// The broker's rack and client endpoints.
    pub broker: Broker,
    /// The session that identifies this incarnation and its data directory.
    pub session: BrokerSession,
    /// The address for inter-broker connections.
    pub address: Address,
    /// Whether the previous incarnation shut down uncleanly, so that relaxed topics may have lost unflushed records.
    /// The caller of [`register_records`] determines which partitions are affected.
    pub unclean: bool,
}

/// The next batch of records needed to register a broker incarnation, or none once it is registered. `may_lack` returns
/// whether the broker may have lost records of a partition even though it kept its data directory.
///
/// A dedicated controller gets no records while replicas are assigned to its ID.
#[must_use]
pub fn register_records(
    image: &Image,
    registration: &BrokerRegistration,
    may_lack: impl Fn(PartitionKey) -> bool,
    is_reachable: impl Fn(NodeId) -> bool,
) -> Vec<MetadataRecord> {
    let BrokerRegistration { cluster, node, broker, session, address, .. } = registration;
    let is_known = image.broker(*node) == Some(broker) && image.address(*node) == Some(address);
    match image.session(*node) {
        Some(current) if current == session && is_known => return Vec::new(),
        _ if broker.is_dedicated_controller() && has_replicas(image, *node) => return Vec::new(),
        Some(before) if before.incarnation != session.incarnation => {
            let ended = fence_previous_incarnation(image, *node, before, may_lack, is_reachable);
            if !ended.is_empty() {
                return ended;
            }
        }
        _ => {}
    }
    let mut records = Vec::new();
    if image.cluster().is_none() {
        records.push(MetadataRecord::ClusterCreated { cluster: *cluster });
        records.push(version_record());
    }
    if image.broker(*node) != Some(broker) {
        records.push(MetadataRecord::BrokerRegistered { node: *node, broker: broker.clone() });
    }
    if image.address(*node) != Some(address) {
        records.push(MetadataRecord::BrokerAddress { node: *node, address: address.clone() });
    }
    let is_trusted = |old: &PartitionState| old.replicas.len() == 1 || planted(Bug::TrustRestartedReplica);
    let waits = |old: &PartitionState| {
        old.leader.is_none()
            && old.isr.contains(node)
            && is_trusted(old)
            && !image.is_directory_offline(*node, old)
    };
    let led = partitions(image).filter(|(_, old)| waits(old)).take(PARTITIONS_AT_ONCE);
    records.extend(led.map(|(key, old)| change_record(key, old, old.isr.clone(), Some(*node))));
    // End every batch with the session of the new incarnation. Otherwise the next call would assume that the previous
    // incarnation leads these partitions.
    let is_fenced = session.is_fenced || records.len() >= PARTITIONS_AT_ONCE;
    records.push(MetadataRecord::BrokerSession {
        node: *node,
        session: BrokerSession { is_fenced, ..*session },
    });
    records
}

/// Returns the next batch of records that fence a restarted broker's previous incarnation. The broker also moves from
/// the ISR or ELR to the last known ELR of each partition for which `may_lack` reports possible data loss.
fn fence_previous_incarnation(
    image: &Image,
    node: NodeId,
    session: &BrokerSession,
    may_lack: impl Fn(PartitionKey) -> bool,
    is_reachable: impl Fn(NodeId) -> bool,
) -> Vec<MetadataRecord> {
    let mut successors = Successors::default();
    let moved = partitions(image).filter(|(_, old)| old.is_eligible(node)).filter_map(|(key, old)| {
        let mut state = state_after_restart(image, (key.topic, old), node, &is_reachable, &mut successors);
        if may_lack(key) {
            demote(&mut state, node);
        }
        if_changed(key, old, state)
    });
    // A broker that is already fenced can still be in an ISR, if no other member was available to lead.
    if session.is_fenced {
        moved.take(PARTITIONS_AT_ONCE).collect()
    } else {
        fencing_batch(moved, node, session)
    }
}

/// The partition's leader and ISR after `node` has restarted. That broker cannot become the leader until its log has
/// been checked.
pub(super) fn state_after_restart(
    image: &Image,
    (topic, old): (TopicId, &PartitionState),
    node: NodeId,
    is_reachable: impl Fn(NodeId) -> bool,
    successors: &mut Successors,
) -> PartitionState {
    if !old.isr.contains(&node) {
        return next_state(old, old.isr.clone(), old.leader);
    }
    let Some(next) = successor(image, (topic, old), node, is_reachable, successors) else {
        // No other ISR member can take over, so keep the restarted broker in the ISR. Removing it would make the
        // partition depend on brokers that may never return.
        return next_state(old, old.isr.clone(), None);
    };
    let isr = old.isr.iter().copied().filter(|&other| other != node).collect();
    next_state(old, isr, old.leader.filter(|&leader| leader != node).or(Some(next)))
}

/// Returns an ISR member other than `node` that can lead immediately, without an election that compares the replicas'
/// logs.
fn successor(
    image: &Image,
    (topic, old): (TopicId, &PartitionState),
    node: NodeId,
    is_reachable: impl Fn(NodeId) -> bool,
    successors: &mut Successors,
) -> Option<NodeId> {
    let is_in_sync = |other: &NodeId| old.isr.contains(other) || planted(Bug::LeadOutOfSync);
    let may_lead = |other: &NodeId| {
        *other != node && is_in_sync(other) && image.is_replica_online(*other, old) && is_reachable(*other)
    };
    if old.leader? == node {
        successors.choose(image, (topic, old), |other| may_lead(&other))
    } else {
        old.replicas.iter().copied().find(may_lead)
    }
}

fn if_changed(key: PartitionKey, old: &PartitionState, state: PartitionState) -> Option<MetadataRecord> {
    let is_same = (state.leader, &state.isr, &state.elr, &state.last_known_elr)
        == (old.leader, &old.isr, &old.elr, &old.last_known_elr);
    (!is_same).then_some(MetadataRecord::PartitionChanged { key, state })
}

/// The next batch of records needed to fence a broker incarnation. Returns none if it is already fenced or a different
/// incarnation has registered.
#[must_use]
pub fn fence_records(
    image: &Image,
    node: NodeId,
    incarnation: Uuid,
    is_reachable: impl Fn(NodeId) -> bool,
) -> Vec<MetadataRecord> {
    shutdown_records(image, node, incarnation, is_reachable, &DrainReports::default())
}

/// Like [`fence_records`], for a broker that has drained its partitions. Where no reachable ISR member has all
/// acknowledged records, the replicas that lack them stop being eligible, so that no later election loses the records.
/// So do the members of any ELR that lack them, because there may be no quorum left when their leader stops.
#[must_use]
pub fn shutdown_records(
    image: &Image,
    node: NodeId,
    incarnation: Uuid,
    is_reachable: impl Fn(NodeId) -> bool,
    reports: &DrainReports,
) -> Vec<MetadataRecord> {
    let Some(session) = image.session(node).filter(|s| s.incarnation == incarnation && !s.is_fenced) else {
        return Vec::new();
    };

    let mut successors = Successors::default();
    let moved = partitions(image).filter_map(|(key, old)| {
        let leads = old.leader == Some(node);
        let lacking = reports.lacking(key, old).unwrap_or_default();
        let may_lead = |other| is_reachable(other) && !(leads && lacking.contains(&other));
        let next = successor(image, (key.topic, old), node, may_lead, &mut successors);
        assert_ne!(next, Some(node), "{key}: a fenced broker succeeds itself");

        let stays = next.is_none();
        let isr: Vec<NodeId> = old.isr.iter().copied().filter(|&other| stays || other != node).collect();
        if !leads && isr == old.isr && !old.elr.iter().any(|other| lacking.contains(other)) {
            return None;
        }

        let mut state = next_state(old, isr, if leads { next } else { old.leader });
        for other in lacking {
            if leads && stays || state.elr.contains(other) {
                demote(&mut state, *other);
            }
        }
        Some(MetadataRecord::PartitionChanged { key, state })
    });
    fencing_batch(moved, node, session)
}

/// The next batch of records that leave partitions without a leader, if `node` stopped as their leader without a drain.
/// Commit them before it registers again, so that an election compares the logs instead of taking any running follower.
#[must_use]
pub fn undrained_leader_records(
    image: &Image,
    node: NodeId,
    is_undrained: impl Fn(PartitionKey, LeaderEpoch) -> bool,
) -> Vec<MetadataRecord> {
    let undrained = partitions(image)
        .filter(|(key, old)| old.leader == Some(node) && is_undrained(*key, old.leader_epoch));
    undrained
        .map(|(key, old)| change_record(key, old, old.isr.clone(), None))
        .take(PARTITIONS_AT_ONCE)
        .collect()
}

/// Whether `records` is the last batch from [`fence_records`]. The caller must stop after that batch. Another call
/// would fence the broker again if it has reconnected and registered the same incarnation in the meantime.
#[must_use]
pub fn completes_fencing(records: &[MetadataRecord]) -> bool {
    matches!(records.last(), None | Some(MetadataRecord::BrokerSession { .. }))
}

/// Returns the records for the partitions that broker `leader` cannot write to. Each record makes a reachable ISR
/// member the leader, and removes `leader` from the ISR. Partitions without such a member are unchanged.
#[must_use]
pub fn unwritable_leader_records(
    image: &Image,
    leader: NodeId,
    unwritable: &[PartitionKey],
    is_reachable: impl Fn(NodeId) -> bool,
) -> Vec<MetadataRecord> {
    let mut successors = Successors::default();
    let changes = unwritable.iter().filter_map(|&key| {
        let old = image.partition(key).filter(|old| old.leader == Some(leader))?;
        let isr: Vec<NodeId> = old.isr.iter().copied().filter(|&node| node != leader).collect();
        let may_lead =
            |node: &NodeId| isr.contains(node) && image.is_replica_online(*node, old) && is_reachable(*node);
        let next = successors.choose(image, (key.topic, old), |node| may_lead(&node))?;
        Some(change_record(key, old, isr, Some(next)))
    });
    changes.take(PARTITIONS_AT_ONCE).collect()
}

/// Takes the next batch from `moved`, which yields the partition changes for fencing `node`. The last batch ends with
/// the record that fences the broker.
fn fencing_batch(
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

/// Returns the next batch of records that move leadership from `node` to ISR members for which `may_lead` is true.
/// `node` stays in the ISR.
#[must_use]
pub fn handover_records(
    image: &Image,
    node: NodeId,
    may_lead: impl Fn(PartitionKey, NodeId) -> bool,
) -> Vec<MetadataRecord> {
    // Stop scanning once all partitions that `node` leads are found, because the active controller calls this several
    // times per second.
    let led = partitions(image).filter(|(_, old)| old.leader == Some(node)).take(image.led_by(node));
    let mut successors = Successors::default();
    let moved = led.filter_map(|(key, old)| {
        let is_candidate = |other| {
            other != node
                && old.isr.contains(&other)
                && image.is_replica_healthy(other, old)
                && may_lead(key, other)
        };
        let next = successors.choose(image, (key.topic, old), is_candidate)?;
        Some(change_record(key, old, old.isr.clone(), Some(next)))
    });
    moved.take(PARTITIONS_AT_ONCE).collect()
}

/// The next batch of records that return leadership to preferred leaders for which `is_stable` returns true. Batches
/// are small, because each leader change briefly stalls producers.
#[must_use]
pub fn preferred_leader_records(image: &Image, is_stable: impl Fn(NodeId) -> bool) -> Vec<MetadataRecord> {
    const PARTITIONS_AT_ONCE: usize = 100;
    preferred_leader_changes(image, is_stable).take(PARTITIONS_AT_ONCE).collect()
}

/// Like [`preferred_leader_records`], but in large batches, for brokers whose maintenance mode has ended.
#[must_use]
pub fn returning_leader_records(image: &Image, is_returning: impl Fn(NodeId) -> bool) -> Vec<MetadataRecord> {
    preferred_leader_changes(image, is_returning).take(PARTITIONS_AT_ONCE).collect()
}

/// Returns the changes that make each `selected` broker the leader of the partitions where it is the preferred leader
/// and is able to lead.
fn preferred_leader_changes(
    image: &Image,
    selected: impl Fn(NodeId) -> bool,
) -> impl Iterator<Item = MetadataRecord> {
    image.unsettled_topics().flat_map(|topic| topic.keyed()).filter_map(move |(key, old)| {
        let first = old.replicas.first().copied()?;
        let may_lead = old.leader? != first
            && old.isr.contains(&first)
            && image.is_replica_healthy(first, old)
            && selected(first)
            && !is_in_maintenance(image, first);
        may_lead.then(|| change_record(key, old, old.isr.clone(), Some(first)))
    })
}

fn partitions(image: &Image) -> impl Iterator<Item = (PartitionKey, &PartitionState)> {
    image.topics().flat_map(|topic| topic.keyed())
}

/// The record that sets a partition's ISR and leader.
pub(super) fn change_record(
    key: PartitionKey,
    old: &PartitionState,
    isr: Vec<NodeId>,
    leader: Option<NodeId>,
) -> MetadataRecord {
    MetadataRecord::PartitionChanged { key, state: next_state(old, isr, leader) }
}

/// Returns the partition state with the given ISR and leader, and with updated epochs. Replicas that leave the ISR
/// enter the ELR, from which [`prune_elr`](super::prune_elr) may remove them again.
pub(super) fn next_state(old: &PartitionState, isr: Vec<NodeId>, leader: Option<NodeId>) -> PartitionState {
    if let Some(elected) = leader.filter(|_| leader != old.leader) {
        assert!(
            isr.contains(&elected) || planted(Bug::LeadOutOfSync),
            "elected broker {} outside the ISR",
            elected.0
        );
    }
    let is_new = leader != old.leader && !planted(Bug::ShareLeaderEpoch);
    let leader_epoch = LeaderEpoch(old.leader_epoch.0 + i32::from(is_new));
    let partition_epoch = old.partition_epoch + 1;
    let elr = old.eligible().filter(|node| !isr.contains(node)).collect();
    PartitionState { isr, elr, leader, leader_epoch, partition_epoch, ..old.clone() }
}
