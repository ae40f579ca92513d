//! The voter at work: it is given time and messages, says what it has to say, and every core learns what is committed. What brokers
//! say to each other comes in here, for observers too.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;

use super::rollback::{accepts_snapshot, handle_diverged, handle_progress};
use super::word::Word;
use crate::base::{CoreId, NodeId};
use crate::io::Runtime;
use crate::metadata::Image;
use crate::node::control::{Control, News, Stands};
use crate::node::core::Core;
use crate::node::peers::post::PeerMessage;
use crate::quorum::{Body, Member, Message, Refused, RestartedVoter, Voter, VoterError};

/// How often a voter that has others learns that time passes.
const TICK: Duration = Duration::from_millis(50);

impl<R: Runtime> Core<R> {
    /// Core 0's part of the quorum.
    pub(in crate::node) fn control(&self) -> &Control<R> {
        self.control.as_ref().expect("core 0 has the voter")
    }

    /// Does something with the voter, and lets it do what follows from that; `None` if this broker has no vote. What is committed is
    /// known to every core when this returns. Do not drop it before: nobody else would get the voter.
    pub(super) async fn with_voter<T>(
        self: &Rc<Self>,
        step: impl FnOnce(&mut Voter<R::Disk>) -> T,
    ) -> Option<(T, Result<(), VoterError>)> {
        let control = self.control();
        let mut voter = match control.take().await {
            Member::Voter(voter) => voter,
            observer => {
                control.give(observer);
                return None;
            }
        };
        let value = step(&mut voter);
        let settled = self.settle_voter(&mut voter).await;
        self.give_back(Member::Voter(voter)).await;
        Some((value, settled))
    }

    /// Lets the voter do what is to be done.
    pub(super) async fn settle_voter(&self, voter: &mut Voter<R::Disk>) -> Result<(), VoterError> {
        let control = self.control();
        let unheard = RefCell::new(Vec::new());
        let settled = voter
            .settle(|message| {
                let to = message.to;
                if !self.say(message) {
                    unheard.borrow_mut().push(to);
                }
            })
            .await;
        unheard.into_inner().into_iter().for_each(|to| voter.disconnected(to));
        let is_behind = voter.image().position() != voter.certain().position();
        control.behind.set(is_behind.then(|| control.behind.get().unwrap_or_else(|| self.monotonic())));
        control.note_outcomes(voter);
        settled
    }

    /// Gives the voter or observer to who waits for it. It is what the metadata make it by then, and every core knows those.
    pub(super) async fn give_back(self: &Rc<Self>, member: Member<R::Disk>) {
        let voted = matches!(member, Member::Voter(_));
        let (member, changed) = member.take_part(self.node.replica_key()).await;
        match (changed, voted == matches!(member, Member::Voter(_))) {
            (Err(error), _) if let Some(suppressed) = self.log_limiter.admit(self.monotonic()) => {
                tracing::error!(suppressed, %error, "this broker's part in the metadata quorum is another, and could not be written");
            }
            (Ok(()), false) if voted => tracing::info!("this broker votes on the metadata no more"),
            (Ok(()), false) => tracing::info!("this broker votes on the metadata from now on"),
            _ => {}
        }
        let image = member.certain().clone();
        self.control().give(member);
        self.publish(image).await;
    }

    fn say(&self, message: Message) -> bool {
        let to = self.control().node_of(message.to);
        to.is_some_and(|to| self.peers.send(to, Word::Quorum(message).encode()).is_ok())
    }

    /// Tells every core of this broker what the cluster looks like now.
    pub(super) async fn publish(self: &Rc<Self>, image: Image) {
        let (control, index) = (self.control(), image.position().index);
        if index <= control.known.get() {
            return;
        }
        self.follow(image.clone());
        // Beside each other: each looks at every partition that has changed, and a failover changes thousands.
        let tell = |other| {
            let image = image.clone();
            self.call(CoreId(other), move |core| async move { core.follow(image) })
        };
        join_all((1..self.node.cores).map(tell)).await;
        // A diverged log advances only when a quorum continues its history, or after a quorum recovery.
        self.node.is_diverged.store(false, Ordering::Relaxed);
        control.known.set(control.known.get().max(index));
        control.news.notify();
    }

    /// Lets time pass for the voter. It ends only with its job.
    pub(super) async fn keep_time(self: Rc<Self>) {
        loop {
            self.runtime.beat(TICK).await;
            self.control().snapshot.forget_if_sent();
            let now = self.monotonic();
            if self.control().votes()
                && let Some(((), settled)) = self.with_voter(|voter| voter.tick(now)).await
            {
                self.note_failure(settled);
            }
        }
    }

    /// Takes in what other brokers say. It ends only with its job.
    pub(super) async fn hear_brokers(self: Rc<Self>) {
        loop {
            let PeerMessage { from, core, bytes, incarnation } = self.peers.receive().await;
            match Word::decode(&bytes) {
                Ok(
                    Word::Quorum(_)
                    | Word::Propose { .. }
                    | Word::Answer { .. }
                    | Word::Ails { .. }
                    | Word::DiskFull
                    | Word::Progress(_)
                    | Word::Diverged { .. }
                    | Word::Here(_)
                    | Word::Follow { .. }
                    | Word::News { .. }
                    | Word::Stands { .. }
                    | Word::Describe { .. }
                    | Word::Described { .. }
                    | Word::Reach { .. }
                    | Word::Reaches { .. }
                    | Word::LogReports { .. }
                    | Word::Confirm { .. }
                    | Word::Confirmed { .. }
                    | Word::Mark { .. }
                    | Word::Marked { .. },
                ) if self.control.is_none() => {
                    tracing::warn!(broker = from.0, core = self.id.0, "a word for core 0 came to another");
                }
                // The directory that had this broker's vote is gone, or it has not heard yet that it votes.
                Ok(Word::Quorum(_)) if !self.control().votes() => {}
                Ok(Word::Quorum(message)) => self.control().hearing.push(from, message, bytes.len()).await,
                Ok(Word::Propose { question, base, records }) => {
                    let core = self.clone();
                    self.runtime
                        .spawn(async move { core.answer_proposal(from, question, base, records).await });
                }
                Ok(Word::Answer { question, verdict }) => self.take_verdict(question, verdict),
                Ok(Word::Ails { is_slow: false }) => self.note_ailment(from, incarnation),
                Ok(Word::Ails { is_slow: true }) => self.note_slow(from),
                Ok(Word::DiskFull) => self.note_full(from),
                Ok(Word::Progress(report)) => handle_progress(&self, from, report),
                Ok(Word::Diverged { index }) => handle_diverged(&self, from, index),
                Ok(Word::Here(address)) => self.meet(from, address),
                Ok(Word::Follow { question, after }) => {
                    self.runtime.spawn(self.clone().tell_committed(from, question, after));
                }
                Ok(Word::News { question, leader, voters, committed }) => {
                    self.take_news(question, News { leader, voters, committed });
                }
                Ok(Word::Stands { may_vote, end }) => {
                    let stands = Stands { incarnation, may_vote, end, at: self.monotonic() };
                    self.control().standing.borrow_mut().insert(from, stands);
                }
                Ok(Word::Describe { question }) => {
                    if let Some(quorum) = self.described_here() {
                        // Where the way there is cut, it asks again.
                        let _ = self.peers.send(from, Word::Described { question, quorum }.encode());
                    }
                }
                Ok(Word::Described { question, quorum }) => self.take_description(question, quorum),
                Ok(Word::Reach { question, keys }) => {
                    self.runtime.spawn(self.clone().respond_with_logs(from, question, keys));
                }
                Ok(Word::Reaches { question, reaches }) => self.take_reaches(question, reaches),
                Ok(Word::LogReports { question, reports }) => self.take_log_reports(question, reports),
                Ok(Word::Confirm { question, confirm }) => {
                    self.runtime.spawn(self.clone().answer_confirm(from, question, confirm));
                }
                Ok(Word::Mark { question, marker, keys }) => {
                    self.runtime.spawn(self.clone().answer_mark(from, question, marker, keys));
                }
                Ok(word @ (Word::Confirmed { question, .. } | Word::Marked { question, .. })) => {
                    self.take_answer(question, word);
                }
                Ok(Word::Audit(events)) => self.runtime.spawn(self.clone().take_audit(events)),
                Ok(Word::Copies(copies)) => self.receive_copies((from, core), copies),
                Ok(Word::Copied(copied)) => self.take_answers((from, core), copied),
                Ok(Word::Lack(lack)) => self.runtime.spawn(self.clone().give((from, core), lack)),
                Ok(Word::VerifyLog(request)) => {
                    self.runtime.spawn(self.clone().handle_verify_log((from, core), request))
                }
                Ok(Word::LogVerified(response)) => self.handle_log_verified(from, &response),
                Ok(Word::Given(given)) => self.runtime.spawn(self.clone().put_back((from, core), given)),
                Err(error) => {
                    tracing::warn!(broker = from.0, %error, "another broker says what this version does not know")
                }
            }
        }
    }

    /// Gives the voter what others say, in turn. It ends only with its job.
    pub(super) async fn hear_voters(self: Rc<Self>) {
        loop {
            let (from, message) = self.control().hearing.next().await;
            if message.to != self.node.replica_key().voter() {
                // It is for the disk that this broker had before.
                continue;
            }
            self.control().note_heard(from, message.from);
            if let Body::Snapshot { position, .. } = message.body
                && !accepts_snapshot(&self, || Some(position))
            {
                continue;
            }
            let step = |voter: &mut Voter<R::Disk>| {
                if self.passes_election_gate(voter, from, &message) { voter.step(message) } else { Ok(()) }
            };
            let Some((heard, settled)) = self.with_voter(step).await else { continue };
            if let Err(Refused::Diverged { .. }) = heard {
                handle_diverged(&self, from, self.control().known.get());
            } else if let Err(refused) = heard
                && let Some(suppressed) = self.log_limiter.admit(self.monotonic())
            {
                tracing::warn!(
                    suppressed,
                    broker = from.0,
                    "a message of the metadata quorum was not heard: {refused}"
                );
            }
            self.note_failure(settled);
        }
    }

    fn passes_election_gate(&self, voter: &mut Voter<R::Disk>, from: NodeId, message: &Message) -> bool {
        let (node, now) = (&self.node, self.monotonic());
        let registered = voter.image().session(node.id).map(|session| session.incarnation);
        // The entry that registers this incarnation follows everything that earlier ones acknowledged.
        if registered == Some(node.incarnation) || node.starts.is_first_start() {
            return true;
        }
        let is_rolled_back = self.control().rollback.is_rolled_back(&node.starts, registered);
        if is_rolled_back && let Some(suppressed) = self.log_limiter.admit(now) {
            tracing::warn!(
                suppressed,
                "the data directory lacks the state of this broker's last run: it was restored from a copy, or last used by an \
                 older release. The broker does not vote in the metadata quorum until it has compared its log with the other voters"
            );
        }
        let own = RestartedVoter { last: voter.last(), voters: voter.voter_set(), is_rolled_back };
        let mut gate = self.control().election_gate.borrow_mut();
        let is_admitted = gate.admits(from, message, &own, now);
        let is_request = matches!(message.body, Body::VoteRequest { .. });
        if (is_request || matches!(message.body, Body::Vote { .. }))
            && voter.status().leader.is_none()
            && let Some(count) =
                gate.terms_to_skip(&own, now, crc32c::crc32c(node.incarnation.as_bytes()).to_be_bytes()[0])
        {
            voter.skip_terms(count);
        }
        // Raft rejects a request with a stale term, and the candidate learns the current term from that.
        is_admitted || is_request && message.term < voter.status().term
    }

    pub(super) fn note_failure(&self, settled: Result<(), VoterError>) {
        if let Err(error) = settled
            && let Some(suppressed) = self.log_limiter.admit(self.monotonic())
        {
            tracing::error!(suppressed, %error, "this broker's part of the metadata quorum");
        }
    }
}
