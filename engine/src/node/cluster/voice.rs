//! Drives the Raft voter with ticks and messages, sends its output and publishes committed metadata to every core. It
//! also dispatches all incoming inter-broker messages, on voters and observers alike.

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

/// The Raft tick interval.
const TICK: Duration = Duration::from_millis(50);

impl<R: Runtime> Core<R> {
    /// The metadata quorum state. Call it only on core 0.
    pub(in crate::node) fn control(&self) -> &Control<R> {
        self.control.as_ref().expect("quorum state is accessed only on core 0")
    }

    /// Runs `step` on the voter and performs the resulting I/O. Returns `None` if this broker is an observer. When it
    /// returns, every core has applied the committed metadata.
    ///
    /// The future is not cancel-safe: dropping it would lose the voter.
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

    /// Performs the voter's pending writes and sends, and records the outcomes of its proposals.
    pub(super) async fn settle_voter(&self, voter: &mut Voter<R::Disk>) -> Result<(), VoterError> {
        let control = self.control();
        let unreachable = RefCell::new(Vec::new());
        let settled = voter
            .settle(|message| {
                let to = message.to;
                if !self.say(message) {
                    unreachable.borrow_mut().push(to);
                }
            })
            .await;
        unreachable.into_inner().into_iter().for_each(|to| voter.disconnected(to));
        let is_stalled = voter.image().position() != voter.certain().position();
        control.behind.set(is_stalled.then(|| control.behind.get().unwrap_or_else(|| self.monotonic())));
        control.note_outcomes(voter);
        settled
    }

    /// Releases the voter or observer to other tasks. It first switches roles if the voter set has changed, and
    /// afterwards publishes the committed metadata.
    pub(super) async fn give_back(self: &Rc<Self>, member: Member<R::Disk>) {
        let was_voter = matches!(member, Member::Voter(_));
        let (member, changed) = member.take_part(self.node.replica_key()).await;
        match (changed, was_voter == matches!(member, Member::Voter(_))) {
            (Err(error), _) if let Some(suppressed) = self.log_limiter.admit(self.monotonic()) => {
                tracing::error!(suppressed, %error, "failed to persist this broker's switch between voter and observer of the metadata quorum");
            }
            (Ok(()), false) if was_voter => {
                tracing::info!("this broker is no longer a metadata quorum voter")
            }
            (Ok(()), false) => tracing::info!("this broker is now a metadata quorum voter"),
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

    /// Applies a committed metadata image on every core of this broker.
    pub(super) async fn publish(self: &Rc<Self>, image: Image) {
        let (control, index) = (self.control(), image.position().index);
        if index <= control.known.get() {
            return;
        }
        self.follow(image.clone());
        // The cores apply it concurrently: each visits every changed partition, and a failover changes thousands.
        let apply = |other| {
            let image = image.clone();
            self.call(CoreId(other), move |core| async move { core.follow(image) })
        };
        join_all((1..self.node.cores).map(apply)).await;
        // A diverged log advances only when a quorum continues its history, or after a quorum recovery.
        self.node.is_diverged.store(false, Ordering::Relaxed);
        control.known.set(control.known.get().max(index));
        control.news.notify();
    }

    /// Ticks the voter until the task is stopped.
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

    /// Decodes and dispatches messages from other brokers until the task is stopped.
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
                    tracing::warn!(
                        broker = from.0,
                        core = self.id.0,
                        "dropped an inter-broker control message that was not sent to core 0"
                    );
                }
                // The voter's directory was replaced, or this broker has not yet learned that it is a voter.
                Ok(Word::Quorum(_)) if !self.control().votes() => {}
                Ok(Word::Quorum(message)) => self.control().hearing.push(from, message, bytes.len()).await,
                Ok(Word::Propose { question: request_id, base, records }) => {
                    let core = self.clone();
                    self.runtime
                        .spawn(async move { core.answer_proposal(from, request_id, base, records).await });
                }
                Ok(Word::Answer { question: request_id, verdict }) => self.take_verdict(request_id, verdict),
                Ok(Word::Ails { is_slow: false }) => self.note_ailment(from, incarnation),
                Ok(Word::Ails { is_slow: true }) => self.note_slow(from),
                Ok(Word::DiskFull) => self.note_full(from),
                Ok(Word::Progress(report)) => handle_progress(&self, from, report),
                Ok(Word::Diverged { index }) => handle_diverged(&self, from, index),
                Ok(Word::Here(address)) => self.meet(from, address),
                Ok(Word::Follow { question: request_id, after }) => {
                    self.runtime.spawn(self.clone().tell_committed(from, request_id, after));
                }
                Ok(Word::News { question: request_id, leader, voters, committed }) => {
                    self.take_news(request_id, News { leader, voters, committed });
                }
                Ok(Word::Stands { may_vote, end }) => {
                    let candidacy = Stands { incarnation, may_vote, end, at: self.monotonic() };
                    self.control().standing.borrow_mut().insert(from, candidacy);
                }
                Ok(Word::Describe { question: request_id }) => {
                    if let Some(quorum) = self.described_here() {
                        // The requester times out if the connection is down.
                        let _ =
                            self.peers.send(from, Word::Described { question: request_id, quorum }.encode());
                    }
                }
                Ok(Word::Described { question: request_id, quorum }) => {
                    self.take_description(request_id, quorum)
                }
                Ok(Word::Reach { question: request_id, keys }) => {
                    self.runtime.spawn(self.clone().respond_with_logs(from, request_id, keys));
                }
                Ok(Word::Reaches { question: request_id, reaches: log_ends }) => {
                    self.take_reaches(request_id, log_ends)
                }
                Ok(Word::LogReports { question: request_id, reports }) => {
                    self.take_log_reports(request_id, reports)
                }
                Ok(Word::Confirm { question: request_id, confirm: request }) => {
                    self.runtime.spawn(self.clone().answer_confirm(from, request_id, request));
                }
                Ok(Word::Mark { question: request_id, marker, keys }) => {
                    self.runtime.spawn(self.clone().answer_mark(from, request_id, marker, keys));
                }
                Ok(
                    response @ (Word::Confirmed { question: request_id, .. }
                    | Word::Marked { question: request_id, .. }),
                ) => {
                    self.take_answer(request_id, response);
                }
                Ok(Word::Audit(events)) => self.runtime.spawn(self.clone().take_audit(events)),
                Ok(Word::Copies(request)) => self.receive_copies((from, core), request),
                Ok(Word::Copied(response)) => self.take_answers((from, core), response),
                Ok(Word::Lack(request)) => self.runtime.spawn(self.clone().give((from, core), request)),
                Ok(Word::VerifyLog(request)) => {
                    self.runtime.spawn(self.clone().handle_verify_log((from, core), request))
                }
                Ok(Word::LogVerified(response)) => self.handle_log_verified(from, &response),
                Ok(Word::Given(response)) => {
                    self.runtime.spawn(self.clone().put_back((from, core), response))
                }
                Err(error) => {
                    tracing::warn!(broker = from.0, %error, "dropped an undecodable message from another broker; check that the broker versions are compatible")
                }
            }
        }
    }

    /// Feeds queued Raft messages to the voter, in order, until the task is stopped.
    pub(super) async fn hear_voters(self: Rc<Self>) {
        loop {
            let (from, message) = self.control().hearing.next().await;
            if message.to != self.node.replica_key().voter() {
                // The message is addressed to this broker's previous data directory.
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
            let Some((stepped, settled)) = self.with_voter(step).await else { continue };
            if let Err(Refused::Diverged { .. }) = stepped {
                handle_diverged(&self, from, self.control().known.get());
            } else if let Err(refused) = stepped
                && let Some(suppressed) = self.log_limiter.admit(self.monotonic())
            {
                tracing::warn!(suppressed, broker = from.0, "rejected a metadata quorum message: {refused}");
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
            tracing::error!(suppressed, %error, "metadata quorum operation failed");
        }
    }
}
