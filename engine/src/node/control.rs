//! This broker's metadata quorum state: its voter or observer, the locks that serialize changes, and pending requests.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use uuid::Uuid;

use crate::base::{Instant, NodeId, Signal, VoterId};
use crate::io::Runtime;
use crate::metadata::{AppendError, Position, ReplicaKey};
use crate::node::cluster::log_report::LogReports;
use crate::node::cluster::metadata_response::SharedSnapshot;
use crate::node::cluster::raft_inbox::RaftInbox;
use crate::node::cluster::rollback_evidence::RollbackEvidence;
use crate::node::cluster::rpc_message::{ProposalResult, QuorumDescription, RpcMessage};
use crate::node::turns::local_lock::LocalLock;
use crate::quorum::{CommittedMetadata, ElectionGate, ProposalOutcome, QuorumMember, QuorumStatus, Voter};

/// The reason that a metadata change failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ControlError {
    /// The append to the metadata log failed.
    #[error("metadata change failed: {0}")]
    Log(#[from] AppendError),
    /// The broker runs in read-only mode.
    #[error("metadata change failed: this broker runs with server.read_only=true")]
    ReadOnly,
    /// The data directory is lost. The reason has already been logged.
    #[error("metadata change failed: {0}")]
    DirectoryLost(String),
    /// There is no active controller, usually because a majority of the voters is unreachable.
    #[error(
        "metadata change failed: the metadata quorum has no leader; start a majority of the voters, or see `ringlog \
         cluster recover` if they are permanently lost"
    )]
    NoLeader,
    /// Every attempt conflicted with a concurrent change.
    #[error("metadata change failed: every attempt conflicted with a concurrent change; try again")]
    Conflict,
    /// The active controller was lost while the change was in flight, so its outcome is unknown.
    #[error(
        "the outcome of the metadata change is unknown: the active controller changed or did not respond"
    )]
    InDoubt,
    /// The request's timeout expired first.
    #[error(
        "the metadata quorum did not commit the change in time, but may still do so: check that most voters are running"
    )]
    TimedOut,
    /// The active controller failed to write the change, and has logged the cause.
    #[error("metadata change failed: the active controller, broker {}, could not write it; check its log", .0.0)]
    ControllerWriteFailed(NodeId),
    /// The change needs a newer metadata version, which the given broker may not support.
    #[error("metadata change failed: it needs a newer metadata version, and broker {} is offline or too old to read it; start or upgrade that broker", .0.0)]
    UnsupportedByBroker(NodeId),
}

/// The response to a fetch of committed metadata.
#[derive(Clone, PartialEq, Debug)]
pub(in crate::node) struct FetchedMetadata {
    /// The active controller, as known to the responding broker.
    pub(in crate::node) leader: Option<NodeId>,
    /// The voters, as known to the responding broker.
    pub(in crate::node) voters: Vec<NodeId>,
    pub(in crate::node) committed: CommittedMetadata,
}

/// The last metadata fetch that this broker received from an observer.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct ObserverProgress {
    /// The observer has all entries up to this index.
    pub(in crate::node) end: u64,
    pub(in crate::node) at: Instant,
}

/// A broker's latest report to the active controller on whether it can become a voter.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct VoterCandidacy {
    /// The incarnation that sent the report.
    pub(in crate::node) incarnation: Uuid,
    /// Whether the broker's settings allow it to become a voter.
    pub(in crate::node) may_vote: bool,
    /// The broker has all entries up to this index.
    pub(in crate::node) end: u64,
    pub(in crate::node) at: Instant,
}

/// A slot for the response to one request to another broker.
#[derive(Default)]
pub(in crate::node) struct PendingResponse {
    pub(in crate::node) message: RefCell<Option<RpcMessage>>,
    pub(in crate::node) received: Signal,
}

/// This broker's quorum voter or observer, and the operations that wait for it. It lives on core 0.
pub struct QuorumControl<R: Runtime> {
    member: RefCell<Option<QuorumMember<R::Disk>>>,
    /// The voter set. It is empty while this broker is an observer.
    voters: RefCell<Vec<ReplicaKey>>,
    /// The voter id that each broker used in Raft messages. It covers voters that the local log does not list yet.
    voter_ids_seen: RefCell<BTreeMap<NodeId, VoterId>>,
    member_released: Signal,
    /// The voter's status after its last step, or `None` on an observer.
    status: RefCell<Option<QuorumStatus>>,
    /// On an observer: the active controller, according to the last fetch response.
    pub(super) reported_leader: Cell<Option<NodeId>>,
    pub(super) reported_voters: RefCell<Vec<NodeId>>,
    /// The id of the last metadata fetch, and its response once received.
    pub(super) pending_fetch: RefCell<(u64, Option<FetchedMetadata>)>,
    /// The observers that fetch from this broker.
    pub(super) observers: RefCell<BTreeMap<NodeId, ObserverProgress>>,
    /// The snapshot for observers that lag beyond the retained entries.
    pub(super) snapshot: SharedSnapshot,
    /// The voter candidacy that each broker last reported to this broker as the active controller.
    pub(super) candidacies: RefCell<BTreeMap<NodeId, VoterCandidacy>>,
    pub(super) producer_ids: Cell<(i64, i64)>,
    /// Serializes the metadata changes that this broker decides.
    pub(super) change_lock: LocalLock,
    /// Client requests queue here before `change_lock`, and leave the queue when they time out.
    pub(super) client_change_lock: LocalLock,
    /// The metadata index that every core of this broker has applied.
    pub(super) applied_index: Cell<u64>,
    /// Notified when the quorum state changes, metadata is applied or a response arrives.
    pub(super) changed: Signal,
    /// This voter's pending proposals, by log position.
    pub(super) local_proposals: RefCell<BTreeMap<Position, Option<ProposalOutcome>>>,
    /// Proposals forwarded to the active controller, by request id.
    pub(super) forwarded_proposals: RefCell<BTreeMap<u64, Option<ProposalResult>>>,
    /// Pending `DescribeQuorum` requests to the active controller, by request id.
    pub(super) pending_describes: RefCell<BTreeMap<u64, Option<QuorumDescription>>>,
    /// Pending queries for the log ends of other brokers' replicas, by request id.
    pub(super) log_reports: RefCell<BTreeMap<u64, Option<LogReports>>>,
    /// Pending transaction requests to other brokers, by request id.
    pub(super) pending_txn_requests: RefCell<BTreeMap<u64, Rc<PendingResponse>>>,
    /// The id of the last request to another broker. `start_peers` sets the initial value.
    pub(super) last_request_id: Cell<u64>,
    /// Restricts elections until this broker has registered.
    pub(super) election_gate: RefCell<ElectionGate>,
    pub(super) rollback: RollbackEvidence,
    /// Raft messages that the voter has not processed yet.
    pub(super) raft_inbox: RaftInbox,
    /// When each broker last reported a failed disk, and the incarnation that did.
    pub(super) failed_disks: RefCell<BTreeMap<NodeId, (Instant, Uuid)>>,
    /// When each broker last reported a full disk.
    pub(super) full_disks: RefCell<BTreeMap<NodeId, Instant>>,
    /// A broker whose proposal was stale. It may retry before this broker makes its next change.
    pub(super) priority_proposer: Cell<Option<NodeId>>,
    /// Since when this broker has been unable to persist, and therefore to apply, committed metadata.
    pub(super) stalled_since: Cell<Option<Instant>>,
    /// Whether this broker is in controlled shutdown and wants to be fenced.
    pub(super) is_shutting_down: Cell<bool>,
}

impl<R: Runtime> QuorumControl<R> {
    /// Creates the state around an opened voter or observer.
    #[must_use]
    pub fn new(member: QuorumMember<R::Disk>) -> QuorumControl<R> {
        let control = QuorumControl {
            status: RefCell::default(),
            voters: RefCell::default(),
            voter_ids_seen: RefCell::default(),
            candidacies: RefCell::default(),
            reported_leader: Cell::new(None),
            reported_voters: RefCell::default(),
            pending_fetch: RefCell::default(),
            observers: RefCell::default(),
            snapshot: SharedSnapshot::default(),
            applied_index: Cell::new(member.durable_image().position().index),
            member: RefCell::default(),
            member_released: Signal::new(),
            producer_ids: Cell::new((0, 0)),
            change_lock: LocalLock::default(),
            client_change_lock: LocalLock::default(),
            changed: Signal::new(),
            local_proposals: RefCell::default(),
            forwarded_proposals: RefCell::default(),
            pending_describes: RefCell::default(),
            log_reports: RefCell::default(),
            pending_txn_requests: RefCell::default(),
            last_request_id: Cell::new(0),
            election_gate: RefCell::default(),
            rollback: RollbackEvidence::default(),
            raft_inbox: RaftInbox::default(),
            failed_disks: RefCell::default(),
            full_disks: RefCell::default(),
            priority_proposer: Cell::new(None),
            stalled_since: Cell::new(None),
            is_shutting_down: Cell::new(false),
        };
        control.put_member(member);
        control
    }

    /// Whether this broker is a voter now.
    pub(super) fn is_voter(&self) -> bool {
        self.status.borrow().is_some()
    }

    /// The voter's last status and the voter set, without waiting for a step in progress. An observer returns `None`
    /// and an empty set.
    pub(super) fn quorum(&self) -> (Option<QuorumStatus>, Vec<ReplicaKey>) {
        (self.status.borrow().clone(), self.voters.borrow().clone())
    }

    /// The broker ids of the voters, as known to this broker.
    pub(super) fn voter_nodes(&self) -> Vec<NodeId> {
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
    pub(super) fn leader(&self) -> Option<NodeId> {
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

    /// Reads the voter or observer, after waiting until no other task holds it.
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
        self.status.replace(status);
        self.voters.replace(voters);
        self.member.replace(Some(member));
        self.member_released.notify();
        self.changed.notify();
    }
}
