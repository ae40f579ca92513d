//! This node's part in the metadata quorum: the voter or observer, whose turn it is to change the cluster, and what became of changes.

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

/// Why a change was not made.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ControlError {
    /// The metadata log did not take it.
    #[error("the change was not made: {0}")]
    Log(#[from] AppendError),
    /// The broker was started to be read only.
    #[error("the change was not made: this broker runs with server.read_only=true")]
    ReadOnly,
    /// The data directory is not there any more, which the log has said.
    #[error("the change was not made: {0}")]
    Lost(String),
    /// Most voters are out of reach.
    #[error(
        "the change was not made: the metadata quorum has no leader now, which takes more than half of its brokers; if \
         they are lost for good, see `ringlog cluster recover`"
    )]
    NoLeader,
    /// Others were first each time, for as long as it was tried.
    #[error("the change was not made: other changes of the cluster came first each time; try again")]
    Overtaken,
    /// The quorum's leader was lost on the way.
    #[error("the change may have been made or not: the metadata quorum changed its leader meanwhile")]
    InDoubt,
    /// The request's timeout expired first.
    #[error(
        "the metadata quorum did not commit the change in time, but may still do so: check that most voters are running"
    )]
    TimedOut,
    /// The broker that leads the quorum could not write it; its log says why.
    #[error("the change was not made: broker {} could not write it", .0.0)]
    Refused(NodeId),
    /// It is the first of its kind, and this broker may not be able to read it.
    #[error("the change was not made: it is the first of its kind, and broker {} is away or too old to read it", .0.0)]
    Older(NodeId),
}

/// What somebody tells an observer.
#[derive(Clone, PartialEq, Debug)]
pub(in crate::node) struct News {
    /// Who leads the quorum, as far as that one knows.
    pub(in crate::node) leader: Option<NodeId>,
    /// All that vote, as far as that one knows.
    pub(in crate::node) voters: Vec<NodeId>,
    pub(in crate::node) committed: Committed,
}

/// An observer, as those know it that it asks.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct Asked {
    /// It has everything up to this index.
    pub(in crate::node) end: u64,
    pub(in crate::node) at: Instant,
}

/// What a broker says of itself to the quorum's leader.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct Stands {
    /// In which life.
    pub(in crate::node) incarnation: Uuid,
    /// Whether it may be given a vote.
    pub(in crate::node) may_vote: bool,
    /// It has everything up to this index.
    pub(in crate::node) end: u64,
    pub(in crate::node) at: Instant,
}

/// What another broker answers to one question.
#[derive(Default)]
pub(in crate::node) struct Answered {
    pub(in crate::node) word: RefCell<Option<Word>>,
    pub(in crate::node) came: Signal,
}

/// The voter or observer, and who waits for it.
pub struct Control<R: Runtime> {
    member: RefCell<Option<Member<R::Disk>>>,
    /// All voters; none while this broker is an observer.
    voters: RefCell<Vec<ReplicaKey>>,
    /// Who spoke as which voter: it may have a vote of which this one has not heard yet.
    heard: RefCell<BTreeMap<NodeId, VoterId>>,
    free: Signal,
    /// Of a voter, as of the last change.
    status: RefCell<Option<QuorumStatus>>,
    /// Of an observer: who leads the quorum, and who votes, as it was told last.
    pub(super) led_by: Cell<Option<NodeId>>,
    pub(super) told_voters: RefCell<Vec<NodeId>>,
    /// Of an observer: its last question, and the answer.
    pub(super) told: RefCell<(u64, Option<News>)>,
    /// Who follows the quorum without a vote, and asked here.
    pub(super) observers: RefCell<BTreeMap<NodeId, Asked>>,
    /// For those of them that lack more than the entries that are kept.
    pub(super) snapshot: SharedSnapshot,
    /// Whether each broker would vote, as it says to the quorum's leader.
    pub(super) standing: RefCell<BTreeMap<NodeId, Stands>>,
    pub(super) producer_ids: Cell<(i64, i64)>,
    /// Changes of this broker are decided one after the other.
    pub(super) turns: Alone,
    /// Client requests queue here before `turns`, and leave the queue when they time out.
    pub(super) request_turns: Alone,
    /// The index up to which every core of this broker knows the metadata.
    pub(super) known: Cell<u64>,
    /// More is known, or something became of a change.
    pub(super) news: Signal,
    /// Changes that this voter proposed and somebody waits for.
    pub(super) planned: RefCell<BTreeMap<Position, Option<Outcome>>>,
    /// Changes that the quorum's leader was asked for.
    pub(super) asked: RefCell<BTreeMap<u64, Option<Verdict>>>,
    /// What the quorum's leader was asked to describe.
    pub(super) described: RefCell<BTreeMap<u64, Option<Described>>>,
    /// Other brokers were asked how far their replicas go.
    pub(super) log_reports: RefCell<BTreeMap<u64, Option<LogReports>>>,
    /// Other brokers were asked about transactions.
    pub(super) asked_about_transactions: RefCell<BTreeMap<u64, Rc<Answered>>>,
    /// The number of the last question to another broker; see `start_peers` for the first.
    pub(super) questions: Cell<u64>,
    /// Restricts elections until this broker has registered.
    pub(super) election_gate: RefCell<ElectionGate>,
    pub(super) rollback: RollbackEvidence,
    /// What other voters said.
    pub(super) hearing: Hearing,
    /// When a broker last said that it can write nothing, and in which life.
    pub(super) ailing: RefCell<BTreeMap<NodeId, (Instant, Uuid)>>,
    /// When each broker last reported a full disk.
    pub(super) full_disks: RefCell<BTreeMap<NodeId, Instant>>,
    /// A broker that was too late with a change, and goes before the next one of this broker.
    pub(super) owed: Cell<Option<NodeId>>,
    /// Since when more is committed than this broker can act on, for it cannot write that down.
    pub(super) behind: Cell<Option<Instant>>,
    /// This broker stops, and wants to be fenced.
    pub(super) leaves: Cell<bool>,
}

impl<R: Runtime> Control<R> {
    /// Takes over an open voter or observer.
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

    /// The metadata quorum as this voter sees it, and all voters, without waiting for a change that is on its way; `None` and none
    /// of an observer.
    pub(super) fn quorum(&self) -> (Option<QuorumStatus>, Vec<ReplicaKey>) {
        (self.status.borrow().clone(), self.voters.borrow().clone())
    }

    /// The brokers that vote, as far as this one knows.
    pub(super) fn voting(&self) -> Vec<NodeId> {
        match self.votes() {
            true => {
                // One whose disk was exchanged is there twice for a moment.
                let nodes: BTreeSet<NodeId> = self.voters.borrow().iter().map(|key| key.node).collect();
                nodes.into_iter().collect()
            }
            false => self.told_voters.borrow().clone(),
        }
    }

    /// The broker that leads the quorum, as far as this one knows.
    pub(super) fn leader(&self) -> Option<NodeId> {
        match &*self.status.borrow() {
            Some(status) => status.leader.and_then(|leader| self.node_of(leader)),
            None => self.led_by.get(),
        }
    }

    /// The broker of a voter.
    pub(super) fn node_of(&self, voter: VoterId) -> Option<NodeId> {
        let known = self.voters.borrow().iter().find(|key| key.voter() == voter).map(|key| key.node);
        known.or_else(|| self.heard.borrow().iter().find(|(_, id)| **id == voter).map(|(node, _)| *node))
    }

    /// A broker speaks as this voter.
    pub(super) fn note_heard(&self, node: NodeId, voter: VoterId) {
        self.heard.borrow_mut().insert(node, voter);
    }

    /// Looks at it, once nobody has it.
    pub(super) async fn look<T>(&self, look: impl FnOnce(&Member<R::Disk>) -> T) -> T {
        loop {
            let wait = self.free.wait();
            if let Some(member) = &*self.member.borrow() {
                return look(member);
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

    /// Takes note of what became of this voter's proposals.
    pub(super) fn note_outcomes(&self, voter: &mut Voter<R::Disk>) {
        for (position, outcome) in voter.take_outcomes() {
            if let Some(waits) = self.planned.borrow_mut().get_mut(&position) {
                *waits = Some(outcome);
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
