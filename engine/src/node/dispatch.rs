//! Routes messages from other cores and other brokers to the components that handle them.

use std::rc::Rc;

use base::io::{Link, Priority, Runtime};
use base::{CoreId, NodeId};
use cluster::peer::{ConnectingBroker, PeerChannel};
use metadata::METADATA_DIRECTORY;
use uuid::Uuid;

use super::context::mailbox::message::CoreMessage;
use super::context::peers::accept::DirectConnectionHandler;
use super::context::peers::queues::PeerMessage;
use super::context::peers::rpc_message::RpcMessage;
use super::control::controller::state::VoterCandidacy;
use super::core::Core;

/// The messages that a core handles before it offers to yield.
const MESSAGES_PER_TURN: usize = 256;

/// A batch counts as one message per this many bytes, rounded up, so a turn ends once it has appended 1 MiB.
const BYTES_PER_MESSAGE: usize = 4 * 1024;

impl<R: Runtime> Core<R> {
    /// Starts the tasks that batch and handle cross-core messages. They run until the process exits.
    pub fn start_mailbox(self: &Rc<Self>) {
        for other in (0..self.node.cores).map(CoreId).filter(|&other| other != self.id) {
            let context = self.context.clone();
            self.runtime.spawn(async move { context.mailbox.schedule_transfers(other).await });
            self.runtime.spawn(self.clone().dispatch_core_messages(other));
        }
    }

    /// Queues messages from another core. If one is a control message, handles the whole queue at once. Call this with
    /// control priority.
    pub async fn deliver(self: &Rc<Self>, from: CoreId, messages: Vec<CoreMessage>) {
        let is_expedited = messages.iter().any(|message| matches!(message, CoreMessage::Expedite));
        self.context.mailbox.push_received(from, messages);
        if !is_expedited {
            return;
        }

        loop {
            let work = self.begin_work();
            if !self.handle_received(from) {
                return;
            }
            self.end_work(work).await;
        }
    }

    async fn dispatch_core_messages(self: Rc<Self>, from: CoreId) {
        loop {
            self.context.mailbox.until_received(from).await;
            let work = self.begin_work();
            self.handle_received(from);
            self.end_work(work).await;
        }
    }

    /// Handles one turn's messages from another core. Returns whether more may be queued.
    fn handle_received(&self, from: CoreId) -> bool {
        let mut handled = 0;
        while handled < MESSAGES_PER_TURN {
            let Some(message) = self.context.mailbox.try_receive(from) else { return false };
            handled += match &message {
                CoreMessage::Append(appends) => {
                    appends.iter().map(|append| append.batch.len().div_ceil(BYTES_PER_MESSAGE)).sum::<usize>()
                }
                _ => 1,
            };
            self.handle_core_message(from, message);
        }
        true
    }

    fn handle_core_message(&self, from: CoreId, message: CoreMessage) {
        match message {
            CoreMessage::Append(appends) => self.replicas.handle_cross_core_appends(from, appends),
            CoreMessage::Credit(bytes) => self.context.mailbox.credit(from, bytes),
            CoreMessage::Appended { results, credit } => {
                self.context.mailbox.credit(from, credit);
                results.into_iter().for_each(|result| self.context.mailbox.appended(result));
            }
            CoreMessage::Release(loan) => self.fetch.release_loan(loan),
            CoreMessage::Run(task) => self.context.run_task(task),
            CoreMessage::Return(id, value) => self.context.mailbox.complete_call(id, value),
            CoreMessage::Expedite => {}
        }
    }

    /// Decodes and dispatches the messages of one channel's connections until the task is stopped.
    pub(super) async fn dispatch_peer_messages(self: Rc<Self>, channel: PeerChannel) {
        self.peers.dispatcher(channel).run(self.clone().handle_peer_messages(channel)).await;
    }

    async fn handle_peer_messages(self: Rc<Self>, channel: PeerChannel) {
        loop {
            let Some(PeerMessage { from, core, bytes, incarnation, lease }) = self.peers.try_receive(channel)
            else {
                self.peers.dispatcher(channel).until_work().await;
                continue;
            };

            match RpcMessage::decode(&bytes) {
                Ok(RpcMessage::Replicate(request)) => {
                    // Only Response frames have no lease, and they carry no requests.
                    if let Some(lease) = lease {
                        self.follower.handle_replicate_request((from, core), request, lease);
                    }
                }
                Ok(RpcMessage::ReplicateResponse(response)) => {
                    self.replicas.handle_replicate_response((from, core), response)
                }
                Ok(RpcMessage::HighWatermarks(list)) => self.follower.adopt_high_watermarks(&list),
                Ok(message) => self.handle_rpc((from, core), incarnation, message, bytes.len()).await,
                Err(error) => {
                    tracing::warn!(broker = from.0, %error, "dropped an undecodable message from another broker; check that the broker versions are compatible")
                }
            }
        }
    }

    /// Handles a message that is not part of replication. `bytes` is its encoded size.
    async fn handle_rpc(
        self: &Rc<Self>,
        sender: (NodeId, CoreId),
        incarnation: Uuid,
        message: RpcMessage,
        bytes: usize,
    ) {
        let (from, _) = sender;
        match message {
            RpcMessage::Quorum(_)
            | RpcMessage::Propose { .. }
            | RpcMessage::ProposeResponse { .. }
            | RpcMessage::DiskProblem { .. }
            | RpcMessage::HungShard
            | RpcMessage::DiskLatency { .. }
            | RpcMessage::Slowdown(_)
            | RpcMessage::UnreplicatedAcks { .. }
            | RpcMessage::RequestDrain
            | RpcMessage::Drain(_)
            | RpcMessage::RelayDrain(_)
            | RpcMessage::DrainReports(_)
            | RpcMessage::SaturatedRate { .. }
            | RpcMessage::DiskFull
            | RpcMessage::DirectoryFull(_)
            | RpcMessage::Progress(_)
            | RpcMessage::Diverged { .. }
            | RpcMessage::AnnounceAddress(_)
            | RpcMessage::FetchMetadata { .. }
            | RpcMessage::FetchMetadataResponse { .. }
            | RpcMessage::Candidacy { .. }
            | RpcMessage::DescribeQuorum { .. }
            | RpcMessage::DescribeQuorumResponse { .. }
            | RpcMessage::QueryLogs { .. }
            | RpcMessage::LogReports { .. } => {
                self.handle_control_rpc(from, incarnation, message, bytes).await
            }

            RpcMessage::VerifyTxn { request_id, request } => {
                self.runtime.spawn_with(
                    Priority::Control,
                    self.transactions.clone().handle_confirm_partitions(sender, request_id, request),
                );
            }
            RpcMessage::WriteMarkers { request_id, marker, keys } => {
                self.runtime.spawn_with(
                    Priority::Control,
                    self.markers.clone().handle_write_markers(sender, request_id, marker, keys),
                );
            }
            RpcMessage::QueryLag { request_id, queries } => {
                self.runtime.spawn(self.groups.clone().handle_lag_queries(sender, request_id, queries));
            }
            RpcMessage::ShareState { request_id, partition, requests } => {
                let client = self.share_state.clone();
                self.runtime.spawn(client.handle_requests(sender, request_id, partition, requests));
            }
            RpcMessage::AppendDeadLetters { request_id, key, batch } => {
                let writer = self.dead_letters.clone();
                self.runtime.spawn(writer.handle_append(sender, request_id, key, batch));
            }
            RpcMessage::ResumeDeadLetters { group, key } => {
                self.runtime.spawn(self.share.clone().resume_dead_letters(group, key));
            }
            RpcMessage::QueryAborted { request_id, query } => {
                let tiering = self.tiering.clone();
                self.runtime.spawn(tiering.handle_aborted_query(sender, request_id, query));
            }
            RpcMessage::QueryStatus { request_id, query } => {
                self.runtime.spawn(self.status.clone().handle_query(sender, request_id, query));
            }
            response @ (RpcMessage::VerifyTxnResponse { request_id, .. }
            | RpcMessage::AbortedResponse { request_id, .. }
            | RpcMessage::LagResults { request_id, .. }
            | RpcMessage::ShareStateResponse { request_id, .. }
            | RpcMessage::AppendDeadLettersResponse { request_id, .. }
            | RpcMessage::StatusReport { request_id, .. }
            | RpcMessage::WriteMarkersResponse { request_id, .. }) => {
                self.peers.complete_request(request_id, response);
            }
            RpcMessage::Audit(events) => self.runtime.spawn(self.clone().handle_audit_events(events)),

            RpcMessage::Repair(request) => {
                self.runtime.spawn(self.repair.clone().handle_repair_request(sender, request))
            }
            RpcMessage::VerifyLog(request) => {
                self.runtime.spawn(self.repair.clone().handle_verify_log(sender, request))
            }
            RpcMessage::LogVerified(response) => self.repair.handle_log_verified(from, &response),
            RpcMessage::RepairResponse(response) => {
                self.runtime.spawn(self.repair.clone().handle_repair_response(sender, response))
            }

            RpcMessage::Replicate(_) | RpcMessage::ReplicateResponse(_) | RpcMessage::HighWatermarks(_) => {
                unreachable!("handle_peer_messages handles replication")
            }
        }
    }

    /// Handles a message for the metadata quorum or the controller, which run on core 0.
    async fn handle_control_rpc(&self, from: NodeId, incarnation: Uuid, message: RpcMessage, bytes: usize) {
        if self.control.is_none() {
            tracing::warn!(
                broker = from.0,
                core = self.id.0,
                "dropped an inter-broker control message that was not sent to core 0"
            );
            return;
        }

        match message {
            // Ignore Raft messages for a voter. Either this broker's metadata directory was replaced, or it has
            // not yet learned that it is a voter.
            RpcMessage::Quorum(_) if !self.quorum().is_voter() => {}
            RpcMessage::Quorum(message) => self.quorum().enqueue_raft_message(from, message, bytes).await,
            RpcMessage::Propose { request_id, base, records } => {
                let quorum = self.quorum().clone();
                self.runtime.spawn_with(Priority::Control, async move {
                    quorum.handle_proposal(from, request_id, base, records).await
                });
            }
            RpcMessage::DiskProblem { is_slow: false } => {
                self.liveness().record_failed_disk(from, incarnation)
            }
            RpcMessage::DiskProblem { is_slow: true } => self.liveness().record_slow_disk(from),
            RpcMessage::HungShard => self.liveness().record_hung_shard(from),
            RpcMessage::DiskLatency { millis } => self.liveness().record_disk_latency(from, millis),
            RpcMessage::Slowdown(slowdown) => self.liveness().record_slowdown_from(from, slowdown),
            RpcMessage::UnreplicatedAcks { has_any } => {
                self.liveness().record_unreplicated_acks(from, has_any)
            }
            RpcMessage::RequestDrain => {}
            RpcMessage::Drain(requests) => {
                self.runtime.spawn(self.liveness().clone().handle_drain(from, requests))
            }
            RpcMessage::RelayDrain(requests) => {
                self.runtime.spawn(self.liveness().clone().relay_drain(from, requests))
            }
            RpcMessage::DrainReports(reports) => self.liveness().record_drain_reports(from, reports),
            RpcMessage::SaturatedRate { broker, rate } => {
                self.liveness().record_saturated_rate(from, broker, rate)
            }
            RpcMessage::DiskFull => self.liveness().record_full_disk(from, METADATA_DIRECTORY),
            RpcMessage::DirectoryFull(directory) => self.liveness().record_full_disk(from, directory),
            RpcMessage::Progress(report) => self.quorum().handle_progress(from, report),
            RpcMessage::Diverged { index } => self.quorum().handle_diverged(from, index),
            RpcMessage::AnnounceAddress(address) => self.peers.record_peer_address(from, address),
            RpcMessage::FetchMetadata { request_id, after } => {
                self.runtime.spawn_with(
                    Priority::Control,
                    self.quorum().clone().handle_fetch_metadata(from, request_id, after),
                );
            }
            RpcMessage::Candidacy { may_vote, end } => {
                let candidacy = VoterCandidacy { incarnation, may_vote, end, at: self.monotonic() };
                self.controller().record_candidacy(from, candidacy);
            }
            RpcMessage::DescribeQuorum { request_id } => {
                let is_available = |node| self.liveness().is_broker_available(node);
                self.quorum().handle_describe_quorum(from, request_id, is_available);
            }
            RpcMessage::QueryLogs { request_id, keys } => {
                self.runtime.spawn_with(
                    Priority::Control,
                    self.controller().clone().respond_with_logs(from, request_id, keys),
                );
            }
            response @ (RpcMessage::ProposeResponse { request_id, .. }
            | RpcMessage::FetchMetadataResponse { request_id, .. }
            | RpcMessage::DescribeQuorumResponse { request_id, .. }
            | RpcMessage::LogReports { request_id, .. }) => {
                self.peers.complete_request(request_id, response);
                // Wake the tasks that sent these requests, because they wait in `MetadataQuorum::wait_until`.
                self.quorum().wake_waiters();
            }
            _ => unreachable!("handle_rpc passes only control messages"),
        }
    }
}

impl<R: Runtime> DirectConnectionHandler for Core<R> {
    async fn serve_direct(&self, peer: &ConnectingBroker, link: &impl Link) {
        if let Some(control) = &self.control {
            let intact = async |keys| self.controller().intact_replicas(keys).await;
            control.quorum.serve_metadata_copy(peer, link, intact).await;
        }
    }
}
