//! Drives the Raft voter with ticks and messages, sends its output and publishes committed metadata to every core. It
//! also dispatches all incoming inter-broker messages, on voters and observers alike.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;

use super::rollback::{accepts_snapshot, handle_diverged, handle_progress};
use super::rpc_message::RpcMessage;
use crate::base::{CoreId, NodeId};
use crate::io::Runtime;
use crate::metadata::Image;
use crate::node::control::{FetchedMetadata, QuorumControl, VoterCandidacy};
use crate::node::core::Core;
use crate::node::peers::queues::PeerMessage;
use crate::quorum::{
    QuorumMember, RaftMessage, RaftMessageBody, RaftMessageError, RestartedVoter, Voter, VoterError,
};

/// The Raft tick interval.
const TICK: Duration = Duration::from_millis(50);

impl<R: Runtime> Core<R> {
    /// The metadata quorum state. Call it only on core 0.
    pub(in crate::node) fn control(&self) -> &QuorumControl<R> {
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
        let mut voter = match control.take_member().await {
            QuorumMember::Voter(voter) => voter,
            observer => {
                control.put_member(observer);
                return None;
            }
        };
        let value = step(&mut voter);
        let settled = self.drive_voter(&mut voter).await;
        self.release_member(QuorumMember::Voter(voter)).await;
        Some((value, settled))
    }

    /// Performs the voter's pending writes and sends, and records the outcomes of its proposals.
    pub(super) async fn drive_voter(&self, voter: &mut Voter<R::Disk>) -> Result<(), VoterError> {
        let control = self.control();
        let unreachable = RefCell::new(Vec::new());
        let settled = voter
            .process_ready(|message| {
                let to = message.to;
                if !self.send_raft_message(message) {
                    unreachable.borrow_mut().push(to);
                }
            })
            .await;
        unreachable.into_inner().into_iter().for_each(|to| voter.disconnected(to));
        let is_stalled = voter.image().position() != voter.durable_image().position();
        control
            .stalled_since
            .set(is_stalled.then(|| control.stalled_since.get().unwrap_or_else(|| self.monotonic())));
        control.record_outcomes(voter);
        settled
    }

    /// Releases the voter or observer to other tasks. It first switches roles if the voter set has changed, and
    /// afterwards publishes the committed metadata.
    pub(super) async fn release_member(self: &Rc<Self>, member: QuorumMember<R::Disk>) {
        let was_voter = matches!(member, QuorumMember::Voter(_));
        let (member, changed) = member.update_role(self.node.replica_key()).await;
        match (changed, was_voter == matches!(member, QuorumMember::Voter(_))) {
            (Err(error), _) if let Some(suppressed) = self.log_limiter.admit(self.monotonic()) => {
                tracing::error!(suppressed, %error, "failed to persist this broker's switch between voter and observer of the metadata quorum");
            }
            (Ok(()), false) if was_voter => {
                tracing::info!("this broker is no longer a metadata quorum voter")
            }
            (Ok(()), false) => tracing::info!("this broker is now a metadata quorum voter"),
            _ => {}
        }
        let image = member.durable_image().clone();
        self.control().put_member(member);
        self.publish_image(image).await;
    }

    fn send_raft_message(&self, message: RaftMessage) -> bool {
        let to = self.control().node_of(message.to);
        to.is_some_and(|to| self.peers.send(to, RpcMessage::Quorum(message).encode()).is_ok())
    }

    /// Applies a committed metadata image on every core of this broker.
    pub(super) async fn publish_image(self: &Rc<Self>, image: Image) {
        let (control, index) = (self.control(), image.position().index);
        if index <= control.applied_index.get() {
            return;
        }
        self.apply_image(image.clone());
        // The cores apply it concurrently: each visits every changed partition, and a failover changes thousands.
        let apply = |other| {
            let image = image.clone();
            self.call(CoreId(other), move |core| async move { core.apply_image(image) })
        };
        join_all((1..self.node.cores).map(apply)).await;
        // A diverged log advances only when a quorum continues its history, or after a quorum recovery.
        self.node.is_diverged.store(false, Ordering::Relaxed);
        control.applied_index.set(control.applied_index.get().max(index));
        control.changed.notify();
    }

    /// Ticks the voter until the task is stopped.
    pub(super) async fn run_raft_ticks(self: Rc<Self>) {
        loop {
            self.runtime.beat(TICK).await;
            self.control().snapshot.release_if_unused();
            let now = self.monotonic();
            if self.control().is_voter()
                && let Some(((), settled)) = self.with_voter(|voter| voter.tick(now)).await
            {
                self.log_voter_error(settled);
            }
        }
    }

    /// Decodes and dispatches messages from other brokers until the task is stopped.
    pub(super) async fn dispatch_peer_messages(self: Rc<Self>) {
        loop {
            let PeerMessage { from, core, bytes, incarnation } = self.peers.receive().await;
            match RpcMessage::decode(&bytes) {
                Ok(
                    RpcMessage::Quorum(_)
                    | RpcMessage::Propose { .. }
                    | RpcMessage::ProposeResponse { .. }
                    | RpcMessage::DiskProblem { .. }
                    | RpcMessage::DiskFull
                    | RpcMessage::Progress(_)
                    | RpcMessage::Diverged { .. }
                    | RpcMessage::AnnounceAddress(_)
                    | RpcMessage::FetchMetadata { .. }
                    | RpcMessage::FetchMetadataResponse { .. }
                    | RpcMessage::Candidacy { .. }
                    | RpcMessage::DescribeQuorum { .. }
                    | RpcMessage::DescribeQuorumResponse { .. }
                    | RpcMessage::QueryLogs { .. }
                    | RpcMessage::LogEnds { .. }
                    | RpcMessage::LogReports { .. }
                    | RpcMessage::VerifyTxn { .. }
                    | RpcMessage::VerifyTxnResponse { .. }
                    | RpcMessage::WriteMarkers { .. }
                    | RpcMessage::WriteMarkersResponse { .. },
                ) if self.control.is_none() => {
                    tracing::warn!(
                        broker = from.0,
                        core = self.id.0,
                        "dropped an inter-broker control message that was not sent to core 0"
                    );
                }
                // The voter's directory was replaced, or this broker has not yet learned that it is a voter.
                Ok(RpcMessage::Quorum(_)) if !self.control().is_voter() => {}
                Ok(RpcMessage::Quorum(message)) => {
                    self.control().raft_inbox.push(from, message, bytes.len()).await
                }
                Ok(RpcMessage::Propose { request_id, base, records }) => {
                    let core = self.clone();
                    self.runtime
                        .spawn(async move { core.handle_proposal(from, request_id, base, records).await });
                }
                Ok(RpcMessage::ProposeResponse { request_id, verdict }) => {
                    self.handle_proposal_response(request_id, verdict)
                }
                Ok(RpcMessage::DiskProblem { is_slow: false }) => self.record_failed_disk(from, incarnation),
                Ok(RpcMessage::DiskProblem { is_slow: true }) => self.record_slow_disk(from),
                Ok(RpcMessage::DiskFull) => self.record_full_disk(from),
                Ok(RpcMessage::Progress(report)) => handle_progress(&self, from, report),
                Ok(RpcMessage::Diverged { index }) => handle_diverged(&self, from, index),
                Ok(RpcMessage::AnnounceAddress(address)) => self.record_peer_address(from, address),
                Ok(RpcMessage::FetchMetadata { request_id, after }) => {
                    self.runtime.spawn(self.clone().handle_fetch_metadata(from, request_id, after));
                }
                Ok(RpcMessage::FetchMetadataResponse { request_id, leader, voters, committed }) => {
                    self.handle_fetch_metadata_response(
                        request_id,
                        FetchedMetadata { leader, voters, committed },
                    );
                }
                Ok(RpcMessage::Candidacy { may_vote, end }) => {
                    let candidacy = VoterCandidacy { incarnation, may_vote, end, at: self.monotonic() };
                    self.control().candidacies.borrow_mut().insert(from, candidacy);
                }
                Ok(RpcMessage::DescribeQuorum { request_id }) => {
                    if let Some(quorum) = self.local_quorum_description() {
                        // The requester times out if the connection is down.
                        let _ = self
                            .peers
                            .send(from, RpcMessage::DescribeQuorumResponse { request_id, quorum }.encode());
                    }
                }
                Ok(RpcMessage::DescribeQuorumResponse { request_id, quorum }) => {
                    self.handle_describe_quorum_response(request_id, quorum)
                }
                Ok(RpcMessage::QueryLogs { request_id, keys }) => {
                    self.runtime.spawn(self.clone().respond_with_logs(from, request_id, keys));
                }
                Ok(RpcMessage::LogEnds { request_id, log_ends }) => {
                    self.handle_log_ends(request_id, log_ends)
                }
                Ok(RpcMessage::LogReports { request_id, reports }) => {
                    self.handle_log_reports(request_id, reports)
                }
                Ok(RpcMessage::VerifyTxn { request_id, request }) => {
                    self.runtime.spawn(self.clone().handle_confirm_partitions(from, request_id, request));
                }
                Ok(RpcMessage::WriteMarkers { request_id, marker, keys }) => {
                    self.runtime.spawn(self.clone().handle_write_markers(from, request_id, marker, keys));
                }
                Ok(
                    response @ (RpcMessage::VerifyTxnResponse { request_id, .. }
                    | RpcMessage::WriteMarkersResponse { request_id, .. }),
                ) => {
                    self.handle_transaction_response(request_id, response);
                }
                Ok(RpcMessage::Audit(events)) => self.runtime.spawn(self.clone().handle_audit_events(events)),
                Ok(RpcMessage::Replicate(request)) => self.handle_replicate_request((from, core), request),
                Ok(RpcMessage::ReplicateResponse(response)) => {
                    self.handle_replicate_response((from, core), response)
                }
                Ok(RpcMessage::Repair(request)) => {
                    self.runtime.spawn(self.clone().handle_repair_request((from, core), request))
                }
                Ok(RpcMessage::VerifyLog(request)) => {
                    self.runtime.spawn(self.clone().handle_verify_log((from, core), request))
                }
                Ok(RpcMessage::LogVerified(response)) => self.handle_log_verified(from, &response),
                Ok(RpcMessage::RepairResponse(response)) => {
                    self.runtime.spawn(self.clone().handle_repair_response((from, core), response))
                }
                Err(error) => {
                    tracing::warn!(broker = from.0, %error, "dropped an undecodable message from another broker; check that the broker versions are compatible")
                }
            }
        }
    }

    /// Feeds queued Raft messages to the voter, in order, until the task is stopped.
    pub(super) async fn process_raft_messages(self: Rc<Self>) {
        loop {
            let (from, message) = self.control().raft_inbox.next().await;
            if message.to != self.node.replica_key().voter() {
                // The message is addressed to this broker's previous data directory.
                continue;
            }
            self.control().record_voter_id(from, message.from);
            if let RaftMessageBody::Snapshot { position, .. } = message.body
                && !accepts_snapshot(&self, || Some(position))
            {
                continue;
            }
            let step = |voter: &mut Voter<R::Disk>| {
                if self.passes_election_gate(voter, from, &message) { voter.step(message) } else { Ok(()) }
            };
            let Some((stepped, settled)) = self.with_voter(step).await else { continue };
            if let Err(RaftMessageError::Diverged { .. }) = stepped {
                handle_diverged(&self, from, self.control().applied_index.get());
            } else if let Err(refused) = stepped
                && let Some(suppressed) = self.log_limiter.admit(self.monotonic())
            {
                tracing::warn!(suppressed, broker = from.0, "rejected a metadata quorum message: {refused}");
            }
            self.log_voter_error(settled);
        }
    }

    fn passes_election_gate(&self, voter: &mut Voter<R::Disk>, from: NodeId, message: &RaftMessage) -> bool {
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
        let is_request = matches!(message.body, RaftMessageBody::VoteRequest { .. });
        if (is_request || matches!(message.body, RaftMessageBody::Vote { .. }))
            && voter.status().leader.is_none()
            && let Some(count) =
                gate.terms_to_skip(&own, now, crc32c::crc32c(node.incarnation.as_bytes()).to_be_bytes()[0])
        {
            voter.skip_terms(count);
        }
        // Raft rejects a request with a stale term, and the candidate learns the current term from that.
        is_admitted || is_request && message.term < voter.status().term
    }

    pub(super) fn log_voter_error(&self, settled: Result<(), VoterError>) {
        if let Err(error) = settled
            && let Some(suppressed) = self.log_limiter.admit(self.monotonic())
        {
            tracing::error!(suppressed, %error, "metadata quorum operation failed");
        }
    }
}
