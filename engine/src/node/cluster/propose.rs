//! A change reaches the metadata log, whichever broker leads the quorum.
//!
//! Every broker decides by itself, on the metadata that it knows, and names the last entry of it. Where the leader has a later
//! one the change is not made: whoever decided catches up, and decides again. So a decision is always made on what stands
//! right before it in the log, and no request of a client has to travel.

use std::rc::Rc;
use std::time::Duration;

use super::word::{Verdict, Word};
use crate::base::{Bug, CoreId, Instant, NodeId, planted};
use crate::io::Runtime;
use crate::metadata::{AppendError, MetadataRecord, Position};
use crate::node::control::ControlError;
use crate::node::core::Core;
use crate::quorum::{Outcome, VoterError};

/// How long a proposal waits to be committed, and its answer to come. A quorum that has lost its leader has another one within
/// a second or two.
const MADE_WITHIN: Duration = Duration::from_secs(5);

/// For so long the quorum's leader waits at most for another broker to decide again. It is a round trip and a flush away.
const OWED_FOR: Duration = Duration::from_millis(100);

/// How long a broker that votes alone waits: for as long as its disk takes, as nobody else can have decided otherwise.
const MADE_ALONE_WITHIN: Duration = Duration::from_hours(24);

/// How often a response is offered to a connection that is not open.
const RESEND_INTERVAL: Duration = Duration::from_millis(20);

/// Why a proposal was not made.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::node) enum NotMade {
    /// There are later entries, up to this index: decide again.
    Stale(u64),
    /// Nobody was asked: decide again.
    NoLeader,
    /// It is made, and this broker has not heard of it yet.
    Unheard,
    /// It is final.
    Failed(ControlError),
}

impl<R: Runtime> Core<R> {
    /// Makes a change that was decided on the metadata up to `base`. Every core of this broker knows of it when this returns. One
    /// without records only asks whether that is all there is.
    pub(in crate::node) async fn propose(
        self: &Rc<Self>,
        base: Position,
        records: Vec<MetadataRecord>,
    ) -> Result<(), NotMade> {
        let made = match self.control().leader() {
            None => return Err(NotMade::NoLeader),
            Some(leader) if leader == self.node.id => self.propose_here(base, &records).await?.index,
            Some(leader) => self.propose_to(leader, base, records).await?,
        };
        let is_known = self.until_known(made, self.patience(MADE_WITHIN)).await;
        if is_known { Ok(()) } else { Err(NotMade::Unheard) }
    }

    /// Ends when every core of this broker knows the metadata up to there; false if that takes too long.
    pub(in crate::node) async fn until_known(&self, index: u64, give_up: Instant) -> bool {
        let control = self.control();
        loop {
            let news = control.news.wait();
            if control.known.get() >= index {
                return true;
            }
            let now = self.monotonic();
            if now >= give_up {
                return false;
            }
            self.within(give_up.since(now), news).await;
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
        // Other voters may have the change by then, and make it.
        let is_alone = control.quorum().1.len() == 1;
        let outcome = match settled {
            Err(_) if is_alone => None,
            _ => self.until_decided(position).await,
        };
        control.planned.borrow_mut().remove(&position);
        self.note_failure(settled.clone());
        match (outcome, settled) {
            (_, Err(VoterError::Write(error))) if is_alone => Err(NotMade::Failed(error.into())),
            (Some(Outcome::Made), _) => Ok(position),
            (Some(Outcome::Void), _) => Err(NotMade::NoLeader),
            _ => Err(NotMade::Failed(ControlError::InDoubt)),
        }
    }

    /// When a change that is made now is given up, where others have to agree within `limit`.
    pub(in crate::node) fn patience(&self, limit: Duration) -> Instant {
        let alone = self.control().quorum().1.len() == 1;
        self.monotonic().after(if alone { MADE_ALONE_WITHIN } else { limit })
    }

    /// What became of a proposal of this voter; `None` if that takes too long.
    async fn until_decided(&self, position: Position) -> Option<Outcome> {
        let (control, give_up) = (self.control(), self.patience(MADE_WITHIN));
        loop {
            let news = control.news.wait();
            let outcome = control.planned.borrow().get(&position).copied().flatten();
            let now = self.monotonic();
            if outcome.is_some() || now >= give_up {
                return outcome;
            }
            self.within(give_up.since(now), news).await;
        }
    }

    /// Gives the index of the entry that makes the change; of the last one there is, where nothing is to be changed.
    async fn propose_to(
        self: &Rc<Self>,
        leader: NodeId,
        base: Position,
        records: Vec<MetadataRecord>,
    ) -> Result<u64, NotMade> {
        let control = self.control();
        let question = control.questions.get() + 1;
        control.questions.set(question);
        let word = Word::Propose { question, base, records };
        self.peers.send(leader, word.encode()).map_err(|_| NotMade::NoLeader)?;
        control.asked.borrow_mut().insert(question, None);
        let give_up = self.monotonic().after(MADE_WITHIN);
        let verdict = loop {
            let news = control.news.wait();
            let verdict = control.asked.borrow().get(&question).copied().flatten();
            let now = self.monotonic();
            // Another broker leads the quorum, and nothing comes from this one any more: who waits holds up other changes, the
            // fencing of that very broker among them.
            let is_lost = control.leader() != Some(leader) && self.peers.connection((leader, CoreId(0))) == 0;
            if verdict.is_some() || now >= give_up || is_lost {
                break verdict;
            }
            self.within(give_up.since(now), news).await;
        };
        control.asked.borrow_mut().remove(&question);
        match verdict {
            Some(Verdict::Made(index)) => Ok(index),
            Some(Verdict::Stale(index)) => Err(NotMade::Stale(index)),
            Some(Verdict::NotLeader) => Err(NotMade::NoLeader),
            Some(Verdict::Refused) => Err(NotMade::Failed(ControlError::Refused(leader))),
            Some(Verdict::InDoubt) | None => Err(NotMade::Failed(ControlError::InDoubt)),
        }
    }

    /// Another broker asks this one, which it takes for the quorum's leader, for a change.
    pub(super) async fn answer_proposal(
        self: &Rc<Self>,
        from: NodeId,
        question: u64,
        base: Position,
        records: Vec<MetadataRecord>,
    ) {
        // A broker that was fenced because it is unreachable must not register again, or evict its followers from the ISR.
        let is_reachable = self.peers.connection((from, CoreId(0))) > 0;
        let proposed =
            if is_reachable { self.propose_here(base, &records).await } else { Err(NotMade::NoLeader) };
        let verdict = match proposed {
            Ok(position) => {
                let owed = &self.control().owed;
                owed.set(owed.get().filter(|node| *node != from));
                Verdict::Made(position.index)
            }
            Err(NotMade::Stale(newest)) => {
                self.owe_turn(from);
                Verdict::Stale(newest)
            }
            Err(NotMade::NoLeader) => Verdict::NotLeader,
            Err(NotMade::Unheard | NotMade::Failed(ControlError::InDoubt)) => Verdict::InDoubt,
            Err(NotMade::Failed(error)) => {
                tracing::error!(broker = from.0, %error, "a change that another broker asked for");
                Verdict::Refused
            }
        };
        // The connection to a broker that has just started may not be open yet.
        let (response, give_up) =
            (Word::Answer { question, verdict }.encode(), self.monotonic().after(MADE_WITHIN));
        while self.peers.send(from, response.clone()).is_err() && self.monotonic() < give_up {
            self.runtime.sleep(RESEND_INTERVAL).await;
        }
    }

    /// Lets another broker be next. This one hears of each change first, and would be first each time while it has any to make.
    fn owe_turn(self: &Rc<Self>, to: NodeId) {
        if self.control().owed.get().is_some() {
            return;
        }
        self.control().owed.set(Some(to));
        let core = self.clone();
        self.runtime.spawn(async move {
            let control = core.control();
            let _turn = control.turns.enter().await;
            let give_up = core.monotonic().after(OWED_FOR);
            while control.owed.get().is_some() && core.monotonic() < give_up {
                core.within(give_up.since(core.monotonic()), control.news.wait()).await;
            }
            control.owed.set(None);
        });
    }

    pub(super) fn take_verdict(&self, question: u64, verdict: Verdict) {
        if let Some(waits) = self.control().asked.borrow_mut().get_mut(&question) {
            *waits = Some(verdict);
        }
        self.control().news.notify();
    }
}
