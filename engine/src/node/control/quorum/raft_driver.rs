//! Drives the Raft voter with ticks and messages, sends its output and publishes committed metadata to every core.

use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::io::{Priority, Runtime, join_all_boxed};
use base::{Bug, CoreId, NodeId, VoterId, planted};
use cluster::quorum::{
    HEARTBEAT_INTERVAL, QuorumMember, QuorumStatus, RaftMessage, RaftMessageBody, RaftMessageError, RaftRole,
    RestartedVoter, Voter, VoterError,
};
use futures_util::FutureExt;
use futures_util::future::{Either, select};
use metadata::Image;
use metadata::storage::decode_snapshot;

use super::entry_base::appends_other_history;
use super::state::MetadataQuorum;
use crate::node::context::peers::rpc_message::RpcMessage;

/// The Raft tick interval.
const TICK: Duration = Duration::from_millis(50);

/// A message that the voter has processed, but whose writes may be pending.
struct SteppedMessage {
    from: NodeId,
    /// The sender, if the message is a follower's response.
    follower: Option<VoterId>,
    result: Result<(), RaftMessageError>,
}

impl<R: Runtime> MetadataQuorum<R> {
    /// Runs `step` on the voter and performs the resulting I/O. Returns `None` if this broker is an observer. When it
    /// returns, the committed metadata is [published](Self::is_published).
    ///
    /// The future is not cancel-safe: dropping it would lose the voter.
    pub(in crate::node) async fn with_voter<T>(
        self: &Rc<Self>,
        step: impl FnOnce(&mut Voter<R::Disk>) -> T,
    ) -> Option<(T, Result<(), VoterError>)> {
        let mut voter = match self.take_member().await {
            QuorumMember::Voter(voter) => voter,
            observer => {
                self.put_member(observer);
                return None;
            }
        };

        let value = step(&mut voter);
        self.keep_alive.record_step(voter.status());

        let settled = self.drive_voter(&mut voter).await;
        self.release_member(QuorumMember::Voter(voter)).await;
        Some((value, settled))
    }

    /// Performs the voter's pending writes and sends, and records the outcomes of its proposals.
    pub(super) async fn drive_voter(&self, voter: &mut Voter<R::Disk>) -> Result<(), VoterError> {
        let scheduler = &self.context.node.log_dirs.of_core(self.context.id).scheduler;
        scheduler.set_metadata_writes(Some(self.context.monotonic()));

        let unreachable = RefCell::new(Vec::new());
        let settled = voter
            .process_ready(|message| {
                let to = message.to;
                if !self.send_raft_message(message) {
                    unreachable.borrow_mut().push(to);
                }
            })
            .await;
        scheduler.set_metadata_writes(None);

        unreachable.into_inner().into_iter().for_each(|to| voter.disconnected(to));
        let is_stalled = voter.image().position() != voter.durable_image().position();
        self.stalled_since
            .set(is_stalled.then(|| self.stalled_since.get().unwrap_or_else(|| self.context.monotonic())));
        self.record_outcomes(voter);
        settled
    }

    /// Makes the voter or observer available to other tasks again. Before that, switches between voter and observer
    /// if the voter set has changed. Afterwards, publishes the committed metadata.
    pub(super) async fn release_member(self: &Rc<Self>, member: QuorumMember<R::Disk>) {
        let was_voter = matches!(member, QuorumMember::Voter(_));
        let (member, changed) = member.update_role(self.context.node.replica_key()).await;
        match (changed, was_voter == matches!(member, QuorumMember::Voter(_))) {
            (Err(error), _)
                if let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic()) =>
            {
                tracing::error!(suppressed, %error, "failed to persist this broker's switch between voter and observer of the metadata quorum");
            }
            (Ok(()), false) if was_voter => {
                tracing::info!("this broker is no longer a metadata quorum voter")
            }
            (Ok(()), false) => tracing::info!("this broker is now a metadata quorum voter"),
            _ => {}
        }
        let image = member.durable_image().clone();
        self.put_member(member);
        self.publish_image(image).await;
    }

    pub(super) fn send_raft_message(&self, message: RaftMessage) -> bool {
        let to = self.node_of(message.to);
        to.is_some_and(|to| self.peers.send(to, RpcMessage::Quorum(message).encode()).is_ok())
    }

    /// Applies a committed metadata image on every core of this broker. A hung core applies it when it runs again, so
    /// that the others keep following the metadata.
    async fn publish_image(self: &Rc<Self>, image: Image) {
        let index = image.position().index;
        if self.is_published(index) {
            return;
        }

        let node = &self.context.node;
        let image = node.ownership.next_image(node.id, self.context.catalog().image(), &image);
        self.publisher.publish(image.clone());

        let applied = self.clone().apply_on_other_cores(image, index).boxed_local();
        let published = async {
            while !self.is_published(index) {
                self.changed.wait().await;
            }
        };
        if let Either::Right(((), applied)) = select(applied, pin!(published)).await {
            self.context.runtime.spawn_with(Priority::Control, applied);
            self.changed.notify();
        }
    }

    /// The cores work concurrently, because each visits every changed partition, and a failover changes thousands.
    async fn apply_on_other_cores(self: Rc<Self>, image: Image, index: u64) {
        let apply = |other| {
            let image = image.clone();
            self.context.call_with(
                Priority::Control,
                &self.publisher,
                CoreId(other),
                move |publisher| async move { publisher.publish(image) },
            )
        };
        join_all_boxed((1..self.context.node.cores).map(apply)).await;

        // Newly committed metadata ends any divergence. A diverged log advances only when the quorum continues this
        // broker's history, or after a quorum recovery.
        self.context.node.is_diverged.store(false, Ordering::Relaxed);
        self.applied_index.set(self.applied_index.get().max(index));
        self.changed.notify();
    }

    /// Ticks the voter until the task is stopped.
    pub(in crate::node) async fn run_raft_ticks(self: Rc<Self>) {
        loop {
            self.context.runtime.sleep_until_tick(TICK).await;
            self.snapshot.release_if_unused();

            let tick = |voter: &mut Voter<R::Disk>| {
                let now = self.context.monotonic();
                self.keep_alive.record_tick(now);
                if self.awaits_silent_core(&voter.status()) {
                    voter.tick_heartbeats(now);
                } else {
                    voter.tick(now);
                }
            };
            if self.is_voter()
                && let Some(((), settled)) = self.with_voter(tick).await
            {
                self.log_voter_error(settled);
            }
        }
    }

    /// Whether this voter expects messages from a core that is silent, but still connected. A core without CPU can be silent
    /// for longer than the election timeout, and nothing here tells it from a dead one. The election timer therefore
    /// stands still until the core is heard again, or its connection times out. A new handshake does not stop it again.
    fn awaits_silent_core(&self, status: &QuorumStatus) -> bool {
        let is_awaited = |id: &VoterId| status.role == RaftRole::Leader || status.leader == Some(*id);
        let awaited = status.voters.iter().map(|voter| voter.id).filter(is_awaited);
        let mut silences = awaited.filter_map(|id| self.peers.control_silence(self.node_of(id)?));

        silences.any(|silence| silence > 2 * HEARTBEAT_INTERVAL) && !planted(Bug::ReplaceStarvedController)
    }

    /// Sends the heartbeats of a blocked active controller, until the task is stopped.
    pub(in crate::node) async fn send_heartbeats_while_blocked(self: Rc<Self>) {
        loop {
            self.context.runtime.sleep_until_tick(HEARTBEAT_INTERVAL).await;
            for heartbeat in self.keep_alive.heartbeats(self.context.monotonic()) {
                self.send_raft_message(heartbeat);
            }
        }
    }

    /// Transfers the leadership of the quorum to another voter, even if this one waits for a hung disk.
    pub(in crate::node) async fn resign(self: &Rc<Self>) {
        if let Some(message) = self.keep_alive.resignation(self.context.monotonic()) {
            self.send_raft_message(message);
        }
        let _ = self.with_voter(|voter| voter.transfer_leadership()).await;
    }

    /// Feeds queued Raft messages to the voter, in order, until the task is stopped.
    pub(in crate::node) async fn process_raft_messages(self: Rc<Self>) {
        loop {
            let first = self.raft_inbox.next().await;
            let Some((stepped, settled)) = self.with_voter(|voter| self.step_queued(voter, first)).await
            else {
                continue;
            };

            stepped.into_iter().for_each(|message| self.finish_message(message));
            self.log_voter_error(settled);
        }
    }

    /// Steps a message, and those behind it that can share its writes. A slow disk would otherwise fall behind the quorum.
    fn step_queued(&self, voter: &mut Voter<R::Disk>, first: (NodeId, RaftMessage)) -> Vec<SteppedMessage> {
        let term = voter.status().term;
        let shares_writes = |message: &RaftMessage| {
            use RaftMessageBody::{Append, AppendAccepted, Heartbeat, HeartbeatResponse};
            message.term == term
                && matches!(
                    message.body,
                    Append { .. } | AppendAccepted { .. } | Heartbeat { .. } | HeartbeatResponse
                )
                && !planted(Bug::PersistEachRaftMessage)
        };

        let is_shared = shares_writes(&first.1);
        let more = std::iter::from_fn(|| self.raft_inbox.take_if(|next| is_shared && shares_writes(next)));
        let messages = std::iter::once(first).chain(more);
        messages.filter_map(|(from, message)| self.step_message(voter, from, message)).collect()
    }

    /// Returns `None` if the message is dropped.
    fn step_message(
        &self,
        voter: &mut Voter<R::Disk>,
        from: NodeId,
        message: RaftMessage,
    ) -> Option<SteppedMessage> {
        // The message may be addressed to the voter ID of this broker's previous data directory.
        if message.to != self.context.node.replica_key().voter() {
            return None;
        }
        self.record_voter_id(from, message.from);
        if let RaftMessageBody::Snapshot { image, .. } = &message.body
            && decode_snapshot(image).is_ok_and(|image| !self.accepts_snapshot(from, true, &image))
        {
            return None;
        }

        let is_response = matches!(
            message.body,
            RaftMessageBody::AppendAccepted { .. } | RaftMessageBody::HeartbeatResponse
        );
        let follower = is_response.then_some(message.from);
        let result = if appends_other_history(voter, &message) {
            Err(RaftMessageError::Diverged { index: voter.image().position().index })
        } else if self.passes_election_gate(voter, from, &message) {
            voter.step(message)
        } else {
            Ok(())
        };
        Some(SteppedMessage { from, follower, result })
    }

    fn finish_message(self: &Rc<Self>, SteppedMessage { from, follower, result }: SteppedMessage) {
        if let Some(follower) = follower {
            self.record_follower_response(follower);
        }

        if let Err(RaftMessageError::Diverged { .. }) = result {
            self.handle_diverged(from, self.applied_index.get());
        } else if let Err(refused) = result
            && let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic())
        {
            tracing::warn!(suppressed, broker = from.0, "rejected a metadata quorum message: {refused}");
        }
    }

    fn passes_election_gate(&self, voter: &mut Voter<R::Disk>, from: NodeId, message: &RaftMessage) -> bool {
        let (node, now) = (&self.context.node, self.context.monotonic());
        let registered = voter.image().session(node.id).map(|session| session.incarnation);
        // A broker whose log contains its current registration may take part in elections. That entry comes after
        // every entry that its earlier incarnations acknowledged, so none of those was lost.
        if registered == Some(node.incarnation) || node.starts.is_first_start() {
            return true;
        }
        let is_rolled_back = self.rollback.is_rolled_back(&node.starts, registered);
        if is_rolled_back && let Some(suppressed) = self.context.log_limiter.admit(now) {
            tracing::warn!(
                suppressed,
                "the data directory is missing a registration or metadata entries that a peer has recorded for this broker: it was restored from a copy, or last used by an \
                 older release. The broker does not vote in the metadata quorum until it has compared its log with the other voters"
            );
        }
        let has_observers = voter.image().sessions().len() > voter.voters().len();
        let own =
            RestartedVoter { last: voter.last(), voters: voter.voter_set(), is_rolled_back, has_observers };
        let mut gate = self.election_gate.borrow_mut();
        let is_admitted = gate.admits(from, message, &own, now);
        let is_request = matches!(message.body, RaftMessageBody::VoteRequest { .. });
        if (is_request || matches!(message.body, RaftMessageBody::Vote { .. }))
            && voter.status().leader.is_none()
            && let Some(count) =
                gate.terms_to_skip(&own, now, crc32c::crc32c(node.incarnation.as_bytes()).to_be_bytes()[0])
        {
            voter.skip_terms(count);
        }
        // Always admit a vote request with a stale term. Raft rejects it, and the rejection gives the candidate the
        // current term.
        is_admitted || is_request && message.term < voter.status().term
    }

    pub(super) fn log_voter_error(&self, settled: Result<(), VoterError>) {
        if let Err(error) = settled
            && let Some(suppressed) = self.context.log_limiter.admit(self.context.monotonic())
        {
            tracing::error!(suppressed, %error, "metadata quorum operation failed");
        }
    }
}
