//! Proposes metadata changes to the active controller, locally or over the network.
//!
//! Proposals use optimistic concurrency. Each broker decides on its own metadata, and sends the position of its last
//! entry with the records. If the controller has a later entry, it rejects the proposal, and the broker catches up and
//! decides again. Every decision is thus based on the state directly before it in the log, and client requests never
//! need forwarding.

use std::rc::Rc;
use std::time::Duration;

use super::word::{Verdict, Word};
use crate::base::{Bug, CoreId, Instant, NodeId, planted};
use crate::io::Runtime;
use crate::metadata::{AppendError, MetadataRecord, Position};
use crate::node::control::ControlError;
use crate::node::core::Core;
use crate::quorum::{Outcome, VoterError};

/// How long a proposal waits for its commit or response. A controller election takes one or two seconds.
const MADE_WITHIN: Duration = Duration::from_secs(5);

/// How long the active controller delays its own changes so that another broker can retry. A retry takes one round trip
/// and one flush.
const OWED_FOR: Duration = Duration::from_millis(100);

/// A sole voter waits as long as its disk takes, because no other broker can commit a conflicting change.
const MADE_ALONE_WITHIN: Duration = Duration::from_hours(24);

/// How often sending a response is retried while the connection is not open.
const RESEND_INTERVAL: Duration = Duration::from_millis(20);

/// The reason that a proposal did not complete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::node) enum NotMade {
    /// The log has later entries, up to this index. The caller should catch up and decide again.
    Stale(u64),
    /// No active controller accepted the proposal. The caller should decide again.
    NoLeader,
    /// The proposal is committed, but this broker has not applied it yet.
    Unheard,
    /// The proposal failed with an error that is returned to the requester.
    Failed(ControlError),
}

impl<R: Runtime> Core<R> {
    /// Commits records that were decided on the metadata at `base`. On success, every core of this broker has applied
    /// them. A proposal without records only checks that `base` is the latest position.
    pub(in crate::node) async fn propose(
        self: &Rc<Self>,
        base: Position,
        records: Vec<MetadataRecord>,
    ) -> Result<(), NotMade> {
        let index = match self.control().leader() {
            None => return Err(NotMade::NoLeader),
            Some(leader) if leader == self.node.id => self.propose_here(base, &records).await?.index,
            Some(leader) => self.propose_to(leader, base, records).await?,
        };
        let is_applied = self.until_known(index, self.patience(MADE_WITHIN)).await;
        if is_applied { Ok(()) } else { Err(NotMade::Unheard) }
    }

    /// Waits until every core has applied the metadata up to `index`. Returns `false` at the deadline.
    pub(in crate::node) async fn until_known(&self, index: u64, deadline: Instant) -> bool {
        let control = self.control();
        loop {
            let changed = control.news.wait();
            if control.known.get() >= index {
                return true;
            }
            let now = self.monotonic();
            if now >= deadline {
                return false;
            }
            self.within(deadline.since(now), changed).await;
        }
    }

    async fn propose_here(
        self: &Rc<Self>,
        base: Position,
        records: &[MetadataRecord],
    ) -> Result<Position, NotMade> {
        let control = self.control();
        let proposed = self
            .with_voter(|voter| {
                if voter.last() != base && !planted(Bug::AcceptStaleProposal) {
                    return Err(NotMade::Stale(voter.last().index));
                }
                if records.is_empty() {
                    return Ok(None);
                }
                let position = voter.propose(records).map_err(|error| match error {
                    AppendError::NotLeader => NotMade::NoLeader,
                    error => NotMade::Failed(error.into()),
                })?;
                control.planned.borrow_mut().insert(position, None);
                Ok(Some(position))
            })
            .await;
        let Some((proposed, settled)) = proposed else { return Err(NotMade::NoLeader) };
        let Some(position) = proposed? else { return Ok(base) };
        // Other voters may commit the entry even if the local write failed.
        let is_sole_voter = control.quorum().1.len() == 1;
        let outcome = match settled {
            Err(_) if is_sole_voter => None,
            _ => self.until_decided(position).await,
        };
        control.planned.borrow_mut().remove(&position);
        self.note_failure(settled.clone());
        match (outcome, settled) {
            (_, Err(VoterError::Write(error))) if is_sole_voter => Err(NotMade::Failed(error.into())),
            (Some(Outcome::Made), _) => Ok(position),
            (Some(Outcome::Void), _) => Err(NotMade::NoLeader),
            _ => Err(NotMade::Failed(ControlError::InDoubt)),
        }
    }

    /// The deadline for a change that starts now. `limit` applies unless this broker is the sole voter.
    pub(in crate::node) fn patience(&self, limit: Duration) -> Instant {
        let is_sole_voter = self.control().quorum().1.len() == 1;
        self.monotonic().after(if is_sole_voter { MADE_ALONE_WITHIN } else { limit })
    }

    /// Waits for the outcome of a local proposal. Returns `None` on timeout.
    async fn until_decided(&self, position: Position) -> Option<Outcome> {
        let (control, deadline) = (self.control(), self.patience(MADE_WITHIN));
        loop {
            let changed = control.news.wait();
            let outcome = control.planned.borrow().get(&position).copied().flatten();
            let now = self.monotonic();
            if outcome.is_some() || now >= deadline {
                return outcome;
            }
            self.within(deadline.since(now), changed).await;
        }
    }

    /// Sends a proposal to the active controller. Returns the index of the committed entry, or of the last entry if
    /// there are no records.
    async fn propose_to(
        self: &Rc<Self>,
        leader: NodeId,
        base: Position,
        records: Vec<MetadataRecord>,
    ) -> Result<u64, NotMade> {
        let control = self.control();
        let request_id = control.questions.get() + 1;
        control.questions.set(request_id);
        let request = Word::Propose { question: request_id, base, records };
        self.peers.send(leader, request.encode()).map_err(|_| NotMade::NoLeader)?;
        control.asked.borrow_mut().insert(request_id, None);
        let deadline = self.monotonic().after(MADE_WITHIN);
        let verdict = loop {
            let changed = control.news.wait();
            let verdict = control.asked.borrow().get(&request_id).copied().flatten();
            let now = self.monotonic();
            // A deposed, disconnected controller will not respond. Waiting for it would block other changes, including
            // the one that fences it.
            let is_lost = control.leader() != Some(leader) && self.peers.connection((leader, CoreId(0))) == 0;
            if verdict.is_some() || now >= deadline || is_lost {
                break verdict;
            }
            self.within(deadline.since(now), changed).await;
        };
        control.asked.borrow_mut().remove(&request_id);
        match verdict {
            Some(Verdict::Made(index)) => Ok(index),
            Some(Verdict::Stale(index)) => Err(NotMade::Stale(index)),
            Some(Verdict::NotLeader) => Err(NotMade::NoLeader),
            Some(Verdict::Refused) => Err(NotMade::Failed(ControlError::Refused(leader))),
            Some(Verdict::InDoubt) | None => Err(NotMade::Failed(ControlError::InDoubt)),
        }
    }

    /// Handles a proposal from a broker that considers this broker the active controller.
    pub(super) async fn answer_proposal(
        self: &Rc<Self>,
        from: NodeId,
        request_id: u64,
        base: Position,
        records: Vec<MetadataRecord>,
    ) {
        // A broker that was fenced because it is unreachable must not register again, or evict its followers from the
        // ISR.
        let is_reachable = self.peers.connection((from, CoreId(0))) > 0;
        let proposed =
            if is_reachable { self.propose_here(base, &records).await } else { Err(NotMade::NoLeader) };
        let verdict = match proposed {
            Ok(position) => {
                let priority = &self.control().owed;
                priority.set(priority.get().filter(|node| *node != from));
                Verdict::Made(position.index)
            }
            Err(NotMade::Stale(newest)) => {
                self.owe_turn(from);
                Verdict::Stale(newest)
            }
            Err(NotMade::NoLeader) => Verdict::NotLeader,
            Err(NotMade::Unheard | NotMade::Failed(ControlError::InDoubt)) => Verdict::InDoubt,
            Err(NotMade::Failed(error)) => {
                tracing::error!(broker = from.0, %error, "failed to commit a metadata change proposed by another broker");
                Verdict::Refused
            }
        };
        // The connection to a broker that has just started may not be open yet.
        let (response, deadline) =
            (Word::Answer { question: request_id, verdict }.encode(), self.monotonic().after(MADE_WITHIN));
        while self.peers.send(from, response.clone()).is_err() && self.monotonic() < deadline {
            self.runtime.sleep(RESEND_INTERVAL).await;
        }
    }

    /// Holds back this broker's next change so that another broker can retry a stale proposal. The active controller
    /// sees every commit first, and could otherwise starve the other brokers.
    fn owe_turn(self: &Rc<Self>, to: NodeId) {
        if self.control().owed.get().is_some() {
            return;
        }
        self.control().owed.set(Some(to));
        let core = self.clone();
        self.runtime.spawn(async move {
            let control = core.control();
            let _guard = control.turns.enter().await;
            let deadline = core.monotonic().after(OWED_FOR);
            while control.owed.get().is_some() && core.monotonic() < deadline {
                core.within(deadline.since(core.monotonic()), control.news.wait()).await;
            }
            control.owed.set(None);
        });
    }

    pub(super) fn take_verdict(&self, request_id: u64, verdict: Verdict) {
        if let Some(slot) = self.control().asked.borrow_mut().get_mut(&request_id) {
            *slot = Some(verdict);
        }
        self.control().news.notify();
    }
}
