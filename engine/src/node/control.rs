//! This broker's metadata quorum state: its voter or observer, the locks that serialize changes, and pending requests.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use uuid::Uuid;

use crate::base::{Instant, NodeId, Signal, VoterId};
use crate::io::Runtime;
use crate::metadata::{AppendError, Position, ReplicaKey};
use crate::node::cluster::hearing::Hearing;
use crate::node::cluster::log_report::LogReports;
use crate::node::cluster::news::SharedSnapshot;
use crate::node::cluster::rollback_evidence::RollbackEvidence;
use crate::node::cluster::word::{Described, Verdict, Word};
use crate::node::turns::alone::Alone;
use crate::quorum::{Committed, ElectionGate, Member, Outcome, QuorumStatus, Voter};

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
    Lost(String),
    /// There is no active controller, usually because a majority of the voters is unreachable.
    #[error(
        "metadata change failed: the metadata quorum has no leader; start a majority of the voters, or see `ringlog \
         cluster recover` if they are permanently lost"
    )]
    NoLeader,
    /// Every attempt conflicted with a concurrent change.
    #[error("metadata change failed: every attempt conflicted with a concurrent change; try again")]
    Overtaken,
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
    Refused(NodeId),
    /// The change needs a newer metadata version, which the given broker may not support.
    #[error("metadata change failed: it needs a newer metadata version, and broker {} is offline or too old to read it; start or upgrade that broker", .0.0)]
    Older(NodeId),
}

/// The response to a fetch of committed metadata.
#[derive(Clone, PartialEq, Debug)]
pub(in crate::node) struct News {
    /// The active controller, as known to the responding broker.
    pub(in crate::node) leader: Option<NodeId>,
    /// The voters, as known to the responding broker.
    pub(in crate::node) voters: Vec<NodeId>,
    pub(in crate::node) committed: Committed,
}

/// The last metadata fetch that this broker received from an observer.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct Asked {
    /// The observer has all entries up to this index.
    pub(in crate::node) end: u64,
    pub(in crate::node) at: Instant,
}

/// A broker's latest report to the active controller on whether it can become a voter.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct Stands {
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
pub(in crate::node) struct Answered {
    pub(in crate::node) word: RefCell<Option<Word>>,
    pub(in crate::node) came: Signal,
}

/// This broker's quorum voter or observer, and the operations that wait for it. It lives on core 0.
pub struct Control<R: Runtime> {
    member: RefCell<Option<Member<R::Disk>>>,
    /// The voter set. It is empty while this broker is an observer.
    voters: RefCell<Vec<ReplicaKey>>,
    /// The voter id that each broker used in Raft messages. It covers voters that the local log does not list yet.
    heard: RefCell<BTreeMap<NodeId, VoterId>>,
    free: Signal,
    /// The voter's status after its last step, or `None` on an observer.
    status: RefCell<Option<QuorumStatus>>,
    /// On an observer: the active controller, according to the last fetch response.
    pub(super) led_by: Cell<Option<NodeId>>,
    pub(super) told_voters: RefCell<Vec<NodeId>>,
    /// The id of the last metadata fetch, and its response once received.
    pub(super) told: RefCell<(u64, Option<News>)>,
    /// The observers that fetch from this broker.
    pub(super) observers: RefCell<BTreeMap<NodeId, Asked>>,
    /// The snapshot for observers that lag beyond the retained entries.
    pub(super) snapshot: SharedSnapshot,
    /// The voter candidacy that each broker last reported to this broker as the active controller.
    pub(super) standing: RefCell<BTreeMap<NodeId, Stands>>,
    pub(super) producer_ids: Cell<(i64, i64)>,
    /// Serializes the metadata changes that this broker decides.
    pub(super) turns: Alone,
    /// Client requests queue here before `change_lock`, and leave the queue when they time out.
    pub(super) request_turns: Alone,
    /// The metadata index that every core of this broker has applied.
    pub(super) known: Cell<u64>,
    /// Notified when the quorum state changes, metadata is applied or a response arrives.
    pub(super) news: Signal,
    /// This voter's pending proposals, by log position.
    pub(super) planned: RefCell<BTreeMap<Position, Option<Outcome>>>,
    /// Proposals forwarded to the active controller, by request id.
    pub(super) asked: RefCell<BTreeMap<u64, Option<Verdict>>>,
    /// Pending `DescribeQuorum` requests to the active controller, by request id.
    pub(super) described: RefCell<BTreeMap<u64, Option<Described>>>,
    /// Pending queries for the log ends of other brokers' replicas, by request id.
    pub(super) log_reports: RefCell<BTreeMap<u64, Option<LogReports>>>,
    /// Pending transaction requests to other brokers, by request id.
    pub(super) asked_about_transactions: RefCell<BTreeMap<u64, Rc<Answered>>>,
    /// The id of the last request to another broker. `start_peers` sets the initial value.
    pub(super) questions: Cell<u64>,
    /// Restricts elections until this broker has registered.
    pub(super) election_gate: RefCell<ElectionGate>,
    pub(super) rollback: RollbackEvidence,
    /// Raft messages that the voter has not processed yet.
    pub(super) hearing: Hearing,
    /// When each broker last reported a failed disk, and the incarnation that did.
    pub(super) ailing: RefCell<BTreeMap<NodeId, (Instant, Uuid)>>,
    /// When each broker last reported a full disk.
    pub(super) full_disks: RefCell<BTreeMap<NodeId, Instant>>,
    /// A broker whose proposal was stale. It may retry before this broker makes its next change.
    pub(super) owed: Cell<Option<NodeId>>,
    /// Since when this broker has been unable to persist, and therefore to apply, committed metadata.
    pub(super) behind: Cell<Option<Instant>>,
    /// Whether this broker is in controlled shutdown and wants to be fenced.
    pub(super) leaves: Cell<bool>,
}

impl<R: Runtime> Control<R> {
    /// Creates the state around an opened voter or observer.
    #[must_use]
    pub fn new(member: Member<R::Disk>) -> Control<R> {
        let control = Control {
            status: RefCell::default(),
            voters: RefCell::default(),
            heard: RefCell::default(),
            standing: RefCell::default(),
            led_by: Cell::new(None),
            told_voters: RefCell::default(),
            told: RefCell::default(),
            observers: RefCell::default(),
            snapshot: SharedSnapshot::default(),
            known: Cell::new(member.certain().position().index),
            member: RefCell::default(),
            free: Signal::new(),
            producer_ids: Cell::new((0, 0)),
            turns: Alone::default(),
            request_turns: Alone::default(),
            news: Signal::new(),
            planned: RefCell::default(),
            asked: RefCell::default(),
            described: RefCell::default(),
            log_reports: RefCell::default(),
            asked_about_transactions: RefCell::default(),
            questions: Cell::new(0),
            election_gate: RefCell::default(),
            rollback: RollbackEvidence::default(),
            hearing: Hearing::default(),
            ailing: RefCell::default(),
            full_disks: RefCell::default(),
            owed: Cell::new(None),
            behind: Cell::new(None),
            leaves: Cell::new(false),
        };
        control.give(member);
        control
    }

    /// Whether this broker is a voter now.
    pub(super) fn votes(&self) -> bool {
        self.status.borrow().is_some()
    }

    /// The voter's last status and the voter set, without waiting for a step in progress. An observer returns `None`
    /// and an empty set.
    pub(super) fn quorum(&self) -> (Option<QuorumStatus>, Vec<ReplicaKey>) {
        (self.status.borrow().clone(), self.voters.borrow().clone())
    }

    /// The broker ids of the voters, as known to this broker.
    pub(super) fn voting(&self) -> Vec<NodeId> {
        match self.votes() {
            true => {
                // After a disk replacement, a broker is briefly listed with both directory ids.
                let nodes: BTreeSet<NodeId> = self.voters.borrow().iter().map(|key| key.node).collect();
                nodes.into_iter().collect()
            }
            false => self.told_voters.borrow().clone(),
        }
    }

    /// The active controller, as known to this broker.
    pub(super) fn leader(&self) -> Option<NodeId> {
        match &*self.status.borrow() {
            Some(status) => status.leader.and_then(|leader| self.node_of(leader)),
            None => self.led_by.get(),
        }
    }

    /// Maps a voter id to its broker id.
    pub(super) fn node_of(&self, voter: VoterId) -> Option<NodeId> {
        let known = self.voters.borrow().iter().find(|key| key.voter() == voter).map(|key| key.node);
        known.or_else(|| self.heard.borrow().iter().find(|(_, id)| **id == voter).map(|(node, _)| *node))
    }

    /// Records the voter id that a broker uses in its Raft messages.
    pub(super) fn note_heard(&self, node: NodeId, voter: VoterId) {
        self.heard.borrow_mut().insert(node, voter);
    }

    /// Reads the voter or observer, after waiting until no other task holds it.
    pub(super) async fn look<T>(&self, read: impl FnOnce(&Member<R::Disk>) -> T) -> T {
        loop {
            let wait = self.free.wait();
            if let Some(member) = &*self.member.borrow() {
                return read(member);
            }
            wait.await;
        }
    }

    pub(super) async fn take(&self) -> Member<R::Disk> {
        loop {
            let wait = self.free.wait();
            if let Some(member) = self.member.borrow_mut().take() {
                return member;
            }
            wait.await;
        }
    }

    /// Passes the outcomes of the voter's proposals to the tasks that wait for them.
    pub(super) fn note_outcomes(&self, voter: &mut Voter<R::Disk>) {
        for (position, outcome) in voter.take_outcomes() {
            if let Some(slot) = self.planned.borrow_mut().get_mut(&position) {
                *slot = Some(outcome);
            }
        }
    }

    pub(super) fn give(&self, member: Member<R::Disk>) {
        let (status, voters) = match &member {
            Member::Voter(voter) => (Some(voter.status()), voter.voters().to_vec()),
            Member::Observer(_) => (None, Vec::new()),
        };
        self.status.replace(status);
        self.voters.replace(voters);
        self.member.replace(Some(member));
        self.free.notify();
        self.news.notify();
    }
}
