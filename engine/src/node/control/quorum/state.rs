//! This broker's metadata quorum state: its voter or observer, and the locks that serialize changes.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use base::io::{Disk, Runtime};
use base::{Instant, NodeId, Signal, VoterId};
use cluster::quorum::{
    CommittedMetadata, ElectionGate, ProposalOutcome, QuorumMember, QuorumStatus, RaftMessage, Voter,
};
use metadata::{Image, Position, ReplicaKey};
use uuid::Uuid;

use super::keep_alive::KeepAlive;
use super::publisher::MetadataPublisher;
use super::raft_inbox::RaftInbox;
use super::replica_progress::ReplicaProgress;
use super::rollback_evidence::RollbackEvidence;
use super::turns::ProposalTurns;
use crate::node::context::core_context::CoreContext;
use crate::node::context::peers::metadata_response::SharedSnapshot;
use crate::node::context::peers::queues::PeerRpc;
use crate::node::context::process::Node;
use crate::node::context::sync::local_lock::LocalLock;

/// The response to a fetch of committed metadata.
#[derive(Clone, PartialEq, Debug)]
pub(in crate::node) struct FetchedMetadata {
    /// The active controller, as known to the responding broker.
    pub(in crate::node) leader: Option<NodeId>,
    /// The voters, as known to the responding broker.
    pub(in crate::node) voters: Vec<NodeId>,
    pub(in crate::node) committed: CommittedMetadata,
}

/// This broker's quorum voter or observer, and the operations that wait for it. It lives on core 0.
pub(in crate::node) struct MetadataQuorum<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) disk: R::Disk,
    pub(super) peers: Rc<PeerRpc<R>>,
    pub(super) publisher: Rc<MetadataPublisher>,
    member: RefCell<Option<QuorumMember<R::Disk>>>,
    /// The voter set. It is empty while this broker is an observer.
    voters: RefCell<Vec<ReplicaKey>>,
    /// The Raft voter id that each broker has used in its messages. This also identifies voters that the local
    /// metadata log does not list yet.
    voter_ids_seen: RefCell<BTreeMap<NodeId, VoterId>>,
    member_taken_at: Cell<Instant>,
    /// The durable metadata when the member was last available.
    pub(super) durable_image: RefCell<Option<Image>>,
    member_released: Signal,
    /// The voter's status after its last step, or `None` on an observer.
    status: RefCell<Option<QuorumStatus>>,
    /// On an observer: the active controller, according to the last fetch response.
    pub(super) reported_leader: Cell<Option<NodeId>>,
    pub(super) reported_voters: RefCell<Vec<NodeId>>,
    /// The observers that fetch from this broker.
    pub(super) observers: RefCell<BTreeMap<NodeId, ReplicaProgress>>,
    /// The voters that have responded to this broker as their leader.
    pub(super) followers: RefCell<BTreeMap<VoterId, ReplicaProgress>>,
    /// The cached metadata snapshot for observers that need entries that the log no longer retains.
    pub(super) snapshot: SharedSnapshot,
    pub(super) producer_ids: Cell<(i64, i64)>,
    /// Serializes the metadata changes that this broker initiates.
    pub(super) change_lock: LocalLock,
    /// Changes that clients request acquire this lock before `change_lock`. They stop waiting for it when their
    /// request times out.
    pub(super) client_change_lock: LocalLock,
    /// The metadata index that every core of this broker has applied.
    pub(super) applied_index: Cell<u64>,
    /// Notified when the quorum state changes, metadata is applied or a response arrives.
    pub(super) changed: Signal,
    /// This voter's pending proposals, by log position.
    pub(super) local_proposals: RefCell<BTreeMap<Position, Option<ProposalOutcome>>>,
    /// Restricts elections until this broker has registered.
    pub(super) election_gate: RefCell<ElectionGate>,
    pub(super) rollback: RollbackEvidence,
    /// The metadata that a cluster's only dedicated controller found at startup. It is cleared once it has been
    /// compared with the metadata of the brokers.
    pub(super) unconfirmed: RefCell<Option<Image>>,
    /// Raft messages that the voter has not processed yet.
    pub(super) raft_inbox: RaftInbox,
    pub(in crate::node) keep_alive: KeepAlive,
    /// The latest epoch whose active controller has been logged.
    pub(super) logged_epoch: Cell<u64>,
    /// On the active controller: the order in which competing proposals are accepted.
    pub(super) turns: RefCell<ProposalTurns>,
    /// Since when this broker has been unable to persist, and therefore to apply, committed metadata.
    pub(super) stalled_since: Cell<Option<Instant>>,
}

impl<R: Runtime> MetadataQuorum<R> {
    /// Creates the quorum component for an opened voter or observer.
    #[must_use]
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        disk: &R::Disk,
        peers: &Rc<PeerRpc<R>>,
        publisher: &Rc<MetadataPublisher>,
        member: QuorumMember<R::Disk>,
    ) -> Rc<Self> {
        let quorum = MetadataQuorum {
            context: context.clone(),
            disk: disk.clone(),
            peers: peers.clone(),
            publisher: publisher.clone(),
            status: RefCell::default(),
            voters: RefCell::default(),
            voter_ids_seen: RefCell::default(),
            reported_leader: Cell::new(None),
            reported_voters: RefCell::default(),
            observers: RefCell::default(),
            followers: RefCell::default(),
            snapshot: SharedSnapshot::default(),
            applied_index: Cell::new(member.durable_image().position().index),
            member: RefCell::default(),
            member_taken_at: Cell::default(),
            durable_image: RefCell::default(),
            member_released: Signal::new(),
            producer_ids: Cell::new((0, 0)),
            change_lock: LocalLock::default(),
            client_change_lock: LocalLock::default(),
            changed: Signal::new(),
            local_proposals: RefCell::default(),
            election_gate: RefCell::default(),
            rollback: RollbackEvidence::default(),
            unconfirmed: RefCell::new(unconfirmed_image(&context.node, &member)),
            raft_inbox: RaftInbox::default(),
            keep_alive: KeepAlive::default(),
            logged_epoch: Cell::new(0),
            turns: RefCell::default(),
            stalled_since: Cell::new(None),
        };
        quorum.put_member(member);
        Rc::new(quorum)
    }

    /// Asserts the invariants.
    pub(in crate::node) fn check(&self) {
        assert!(self.is_voter() || self.voters.borrow().is_empty(), "an observer keeps no voter set");
        let applied = self.context.catalog().image().position().index;
        assert!(self.applied_index.get() <= applied, "metadata counts as applied before core 0 has it");
        let (next, end) = self.producer_ids.get();
        assert!(next <= end, "producer ids were issued beyond the allocated block");
    }

    /// The metadata index that every core of this broker has applied.
    pub(in crate::node) fn applied_index(&self) -> u64 {
        self.applied_index.get()
    }

    /// Whether the wait for the metadata up to `index` is over: every core has applied it, or core 0 has and another hangs.
    pub(super) fn is_published(&self, index: u64) -> bool {
        self.applied_index.get() >= index
            || self.context.has_hung_shard() && self.context.catalog().image().position().index >= index
    }

    /// Since when this broker has been unable to persist committed metadata.
    pub(in crate::node) fn stalled_since(&self) -> Option<Instant> {
        self.stalled_since.get()
    }

    /// For how long the voter or observer has been waiting for the disk.
    pub(in crate::node) fn write_time(&self) -> Duration {
        let is_writing = self.member.borrow().is_none();
        if is_writing { self.context.monotonic().since(self.member_taken_at.get()) } else { Duration::ZERO }
    }

    /// Whether this broker is the active controller.
    pub(in crate::node) fn is_leader(&self) -> bool {
        self.leader() == Some(self.context.node.id)
    }

    /// The epoch in which this broker is the active controller, unless it is cut off from most voters.
    ///
    /// A change that depends on which brokers the controller can reach must be decided within one epoch. Its retry would
    /// otherwise be forwarded to the next controller, which may reach them all.
    pub(in crate::node) fn controller_epoch(&self) -> Option<u64> {
        let epoch = self.status.borrow().as_ref().filter(|_| self.is_leader())?.term;

        let is_connected = |node: NodeId| {
            node == self.context.node.id
                || self.peers.control_connection(node) > 0 && self.peers.control_silence(node).is_some()
        };
        let voters = self.voter_nodes();
        (2 * voters.iter().filter(|node| is_connected(**node)).count() > voters.len()).then_some(epoch)
    }

    /// Whether the data directory lacks state that the `registered` incarnation wrote.
    pub(in crate::node) fn is_rolled_back(&self, registered: Option<Uuid>) -> bool {
        self.rollback.is_rolled_back(&self.context.node.starts, registered)
    }

    /// The metadata index that an incarnation of this broker is known to have stored, or 0.
    pub(in crate::node) fn reported_index(&self, incarnation: Uuid) -> u64 {
        self.rollback.reported_index(incarnation)
    }

    /// Queues a message for the voter. Waits while the queue is full.
    pub(in crate::node) async fn enqueue_raft_message(
        &self,
        from: NodeId,
        message: RaftMessage,
        bytes: usize,
    ) {
        if let Some(response) = self.keep_alive.response(&message, self.context.monotonic()) {
            self.send_raft_message(response);
        }
        self.raft_inbox.push(from, message, bytes).await;
    }

    /// Waits until `is_done` or the deadline. The condition is evaluated after each change of the quorum state and each
    /// response to a control request.
    pub(in crate::node) async fn wait_until(&self, deadline: Instant, is_done: impl Fn() -> bool) {
        loop {
            let (changed, now) = (self.changed.wait(), self.context.monotonic());
            if is_done() || now >= deadline {
                return;
            }
            self.context.wait_at_most(deadline.since(now), changed).await;
        }
    }

    /// Makes the callers of [`Self::wait_until`] evaluate their conditions.
    pub(in crate::node) fn wake_waiters(&self) {
        self.changed.notify();
    }

    /// Returns whether this broker is currently a voter.
    pub(in crate::node) fn is_voter(&self) -> bool {
        self.status.borrow().is_some()
    }

    /// The voter's last status and the voter set, without waiting for a step in progress. An observer returns `None`
    /// and an empty set.
    pub(in crate::node) fn voter_status(&self) -> (Option<QuorumStatus>, Vec<ReplicaKey>) {
        (self.status.borrow().clone(), self.voters.borrow().clone())
    }

    /// The broker ids of the voters, as known to this broker.
    pub(in crate::node) fn voter_nodes(&self) -> Vec<NodeId> {
        match self.is_voter() {
            true => {
                // After a disk replacement, a broker is briefly listed with both directory ids.
                let nodes: BTreeSet<NodeId> = self.voters.borrow().iter().map(|key| key.node).collect();
                nodes.into_iter().collect()
            }
            false => self.reported_voters.borrow().clone(),
        }
    }

    /// The active controller, as known to this broker.
    pub(in crate::node) fn leader(&self) -> Option<NodeId> {
        match &*self.status.borrow() {
            Some(status) => status.leader.and_then(|leader| self.node_of(leader)),
            None => self.reported_leader.get(),
        }
    }

    /// Maps a voter id to its broker id.
    pub(super) fn node_of(&self, voter: VoterId) -> Option<NodeId> {
        let known = self.voters.borrow().iter().find(|key| key.voter() == voter).map(|key| key.node);
        known.or_else(|| {
            self.voter_ids_seen.borrow().iter().find(|(_, id)| **id == voter).map(|(node, _)| *node)
        })
    }

    /// Records the voter id that a broker uses in its Raft messages.
    pub(super) fn record_voter_id(&self, node: NodeId, voter: VoterId) {
        self.voter_ids_seen.borrow_mut().insert(node, voter);
    }

    /// Calls `read` with this broker's voter or observer, after waiting until no other task is using it.
    pub(super) async fn with_member<T>(&self, read: impl FnOnce(&QuorumMember<R::Disk>) -> T) -> T {
        loop {
            let wait = self.member_released.wait();
            if let Some(member) = &*self.member.borrow() {
                return read(member);
            }
            wait.await;
        }
    }

    pub(super) async fn take_member(&self) -> QuorumMember<R::Disk> {
        loop {
            let wait = self.member_released.wait();
            if let Some(member) = self.member.borrow_mut().take() {
                self.member_taken_at.set(self.context.monotonic());
                return member;
            }
            wait.await;
        }
    }

    /// Passes the outcomes of the voter's proposals to the tasks that wait for them.
    pub(super) fn record_outcomes(&self, voter: &mut Voter<R::Disk>) {
        for (position, outcome) in voter.take_outcomes() {
            if let Some(slot) = self.local_proposals.borrow_mut().get_mut(&position) {
                *slot = Some(outcome);
            }
        }
    }

    pub(super) fn put_member(&self, member: QuorumMember<R::Disk>) {
        let (status, voters) = match &member {
            QuorumMember::Voter(voter) => (Some(voter.status()), voter.voters().to_vec()),
            QuorumMember::Observer(_) => (None, Vec::new()),
        };
        self.keep_alive.record_durable(status.clone());
        let before = self.status.replace(status);
        self.voters.replace(voters);
        if let (Some(before), Some(after)) = (before, &*self.status.borrow()) {
            self.log_election(&before, after);
        }

        self.durable_image.replace(Some(member.durable_image().clone()));
        self.member.replace(Some(member));
        self.member_released.notify();
        self.changed.notify();
    }
}

/// Returns the metadata found at startup if this node is the cluster's only dedicated controller, and must therefore
/// compare it with the metadata of its brokers.
fn unconfirmed_image<D: Disk>(node: &Node, member: &QuorumMember<D>) -> Option<Image> {
    let QuorumMember::Voter(voter) = member else { return None };
    let image = voter.durable_image();
    (!node.settings.roles.is_broker() && voter.voters().len() == 1 && node.has_peers(image))
        .then(|| image.clone())
}
