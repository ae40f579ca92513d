//! Dispatches each request to the handler for its API key, after authentication checks and throttling.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ::metadata::security::{ClientIdentity, Login, Quota};
use base::CoreId;
use base::io::Runtime;
use wire::{ApiKey, DecodeError, Reader, RequestHeader};

use super::clients::{api_versions, sasl_authenticate, sasl_handshake, telemetry};
use super::cluster_admin::{
    add_raft_voter, alter_partition_reassignments, alter_replica_log_dirs, describe_cluster,
    describe_log_dirs, describe_quorum, elect_leaders, list_partition_reassignments, remove_raft_voter,
    unregister_broker, unregister_controller, update_features,
};
use super::common::call::{ApiCall, ConnectionState, RequestError};
use super::common::{auth_gate, throttle};
use super::configs::{
    alter_client_quotas, alter_configs, describe_client_quotas, describe_configs, incremental_alter_configs,
    list_config_resources,
};
use super::groups::{
    consumer_group_describe, consumer_group_heartbeat, delete_groups, describe_groups, find_coordinator,
    heartbeat, join_group, leave_group, list_groups, offset_commit, offset_delete, offset_fetch,
    streams_group_describe, streams_group_heartbeat, sync_group,
};
use super::records::{delete_records, list_offsets, offset_for_leader_epoch, produce, produce_oversized};
use super::security::{
    alter_user_scram_credentials, create_acls, create_delegation_token, delete_acls, describe_acls,
    describe_delegation_token, describe_user_scram_credentials, expire_delegation_token,
    renew_delegation_token,
};
use super::share_groups::{
    alter_share_group_offsets, delete_share_group_offsets, describe_share_group_offsets, share_acknowledge,
    share_fetch, share_group_describe, share_group_heartbeat,
};
use super::topics::{create_partitions, create_topics, delete_topics, describe_topic_partitions, metadata};
use super::transactions::{
    add_offsets_to_txn, add_partitions_to_txn, describe_producers, describe_transactions, end_txn,
    init_producer_id, list_transactions, txn_offset_commit, write_txn_markers,
};
use crate::node::client::connection::client::{
    AuthenticatedClient, Client, FrameOutcome, MigratingConnection, Service,
};
use crate::node::client::connection::outbox::Outbox;
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::connection::reply::Reply;
use crate::node::client::connection::slots::ConnectionSlot;
use crate::node::client::fetch::handler::affinity::ConnectionAffinity;
use crate::node::client::fetch::handler::serve as fetch;
use crate::node::context::limits::{SMALL_REQUEST_BYTES_MAX, UNCHARGED_REQUEST_BYTES_MAX};
use crate::node::context::mailbox::message::{CoreMessage, core_task};
use crate::node::context::measure::counters::CloseReason;
use crate::node::core::Core;
use crate::telemetry::ClientSoftware;

/// Serves the connections of one core.
pub struct RequestHandler<R: Runtime> {
    core: Rc<Core<R>>,
}

impl<R: Runtime> Clone for RequestHandler<R> {
    fn clone(&self) -> Self {
        RequestHandler { core: self.core.clone() }
    }
}

/// Returns whether the response to this API may have to wait for other clients, as in a long poll or a rebalance.
fn waits_for_others(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::Fetch | ApiKey::JoinGroup | ApiKey::SyncGroup | ApiKey::ShareFetch | ApiKey::ShareAcknowledge
    )
}

impl<R: Runtime> RequestHandler<R> {
    /// Creates a handler for the connections of `core`.
    #[must_use]
    pub fn new(core: Rc<Core<R>>) -> RequestHandler<R> {
        RequestHandler { core }
    }

    async fn serve(
        &self,
        session: &mut ConnectionState<R>,
        frame: &[u8],
        out: &Rc<Outbox<RecordBytes<R>>>,
    ) -> Result<FrameOutcome, RequestError> {
        let core = &self.core;
        if self.is_unauthenticated(session)
            && let Some(bytes_max) = core.node.settings.security.listeners[session.listener].login_bytes_max
            && frame.len() > bytes_max
        {
            return Err(RequestError::LoginTooLarge(bytes_max));
        }
        if session.login.as_ref().is_some_and(|login| login.is_raw()) {
            return Box::pin(sasl_authenticate::serve_raw(core, session, frame, out))
                .await
                .map(|()| FrameOutcome::Accepted);
        }
        let mut body = Reader::for_request(frame);
        let header = RequestHeader::decode(&mut body)?;
        if session.login.is_some() {
            auth_gate::check(session, header.api_key, core.monotonic())?;
        }
        // Quotas depend on the principal, which is unknown until the client has authenticated.
        if session.throttle.is_needed(core) && !self.is_unauthenticated(session) {
            Box::pin(session.throttle.begin(
                core,
                session.caller.name(),
                header.client_id.as_deref().unwrap_or_default(),
            ))
            .await;
            auth_gate::check_after_wait(session, out)?;
        }
        if header.api_key == ApiKey::Produce {
            produce::serve(core, &header, body, out, session).await?;
            return Ok(FrameOutcome::Accepted);
        }
        let mut call = ApiCall { core, session, header, body, out, charge: None };
        let mut fetch = None;
        if call.header.api_key == ApiKey::Fetch {
            match fetch::serve_now(&mut call)? {
                fetch::FastPathOutcome::Responded => return Ok(FrameOutcome::Accepted),
                fetch::FastPathOutcome::MigrateTo(owner) => return Ok(FrameOutcome::MigrateTo(owner)),
                fetch::FastPathOutcome::Pending(pending) => fetch = Some(pending),
            }
        }

        let request_bytes = frame.len();
        let is_charged =
            request_bytes > UNCHARGED_REQUEST_BYTES_MAX && !waits_for_others(call.header.api_key);
        let large = is_charged && request_bytes > SMALL_REQUEST_BYTES_MAX;
        // Box every handler that can wait, except Produce, so that the handlers' state does not enlarge every
        // connection's future.
        Box::pin(async move {
            let _exclusive = if large { Some(core.large_requests.lock().await) } else { None };
            if is_charged {
                call.charge = Some(core.request_items.admit(request_bytes).await);
                auth_gate::check_after_wait(call.session, out)?;
            }

            match call.header.api_key {
                ApiKey::Fetch => {
                    fetch::serve(call, fetch.expect("the fast path returned a pending fetch")).await
                }
                ApiKey::ShareFetch => Box::pin(share_fetch::serve(call)).await,
                ApiKey::ShareAcknowledge => Box::pin(share_acknowledge::serve(call)).await,
                ApiKey::ListOffsets => list_offsets::serve(call).await,
                ApiKey::Metadata => metadata::serve(call).await,
                ApiKey::OffsetCommit => offset_commit::serve(call).await,
                ApiKey::OffsetFetch => offset_fetch::serve(call).await,
                ApiKey::FindCoordinator => find_coordinator::serve(call).await,
                ApiKey::JoinGroup => join_group::serve(call).await,
                ApiKey::Heartbeat => heartbeat::serve(call).await,
                ApiKey::LeaveGroup => leave_group::serve(call).await,
                ApiKey::SyncGroup => sync_group::serve(call).await,
                ApiKey::DescribeGroups => describe_groups::serve(call).await,
                ApiKey::ListGroups => list_groups::serve(call).await,
                ApiKey::ConsumerGroupHeartbeat => consumer_group_heartbeat::serve(call).await,
                ApiKey::ConsumerGroupDescribe => consumer_group_describe::serve(call).await,
                ApiKey::ShareGroupHeartbeat => Box::pin(share_group_heartbeat::serve(call)).await,
                ApiKey::ShareGroupDescribe => Box::pin(share_group_describe::serve(call)).await,
                ApiKey::DescribeShareGroupOffsets => {
                    Box::pin(describe_share_group_offsets::serve(call)).await
                }
                ApiKey::AlterShareGroupOffsets => Box::pin(alter_share_group_offsets::serve(call)).await,
                ApiKey::DeleteShareGroupOffsets => Box::pin(delete_share_group_offsets::serve(call)).await,
                ApiKey::ApiVersions => api_versions::serve(call),
                ApiKey::SaslHandshake => sasl_handshake::serve(call).await,
                ApiKey::SaslAuthenticate => sasl_authenticate::serve(call).await,
                ApiKey::CreateTopics => create_topics::serve(call).await,
                ApiKey::DeleteTopics => delete_topics::serve(call).await,
                ApiKey::DeleteRecords => delete_records::serve(call).await,
                ApiKey::InitProducerId => init_producer_id::serve(call).await,
                ApiKey::OffsetForLeaderEpoch => offset_for_leader_epoch::serve(call).await,
                ApiKey::AddPartitionsToTxn => add_partitions_to_txn::serve(call).await,
                ApiKey::AddOffsetsToTxn => add_offsets_to_txn::serve(call).await,
                ApiKey::EndTxn => end_txn::serve(call).await,
                ApiKey::WriteTxnMarkers => write_txn_markers::serve(call).await,
                ApiKey::TxnOffsetCommit => txn_offset_commit::serve(call).await,
                ApiKey::DescribeAcls => describe_acls::serve(call),
                ApiKey::CreateAcls => create_acls::serve(call).await,
                ApiKey::DeleteAcls => delete_acls::serve(call).await,
                ApiKey::DescribeConfigs => describe_configs::serve(call).await,
                ApiKey::AlterConfigs => alter_configs::serve(call).await,
                ApiKey::AlterReplicaLogDirs => alter_replica_log_dirs::serve(call).await,
                ApiKey::DescribeLogDirs => describe_log_dirs::serve(call).await,
                ApiKey::CreatePartitions => create_partitions::serve(call).await,
                ApiKey::CreateDelegationToken => create_delegation_token::serve(call).await,
                ApiKey::RenewDelegationToken => renew_delegation_token::serve(call).await,
                ApiKey::ExpireDelegationToken => expire_delegation_token::serve(call).await,
                ApiKey::DescribeDelegationToken => describe_delegation_token::serve(call).await,
                ApiKey::DeleteGroups => delete_groups::serve(call).await,
                ApiKey::ElectLeaders => elect_leaders::serve(call).await,
                ApiKey::IncrementalAlterConfigs => incremental_alter_configs::serve(call).await,
                ApiKey::AlterPartitionReassignments => alter_partition_reassignments::serve(call).await,
                ApiKey::ListPartitionReassignments => list_partition_reassignments::serve(call).await,
                ApiKey::OffsetDelete => offset_delete::serve(call).await,
                ApiKey::DescribeClientQuotas => describe_client_quotas::serve(call),
                ApiKey::AlterClientQuotas => alter_client_quotas::serve(call).await,
                ApiKey::DescribeUserScramCredentials => describe_user_scram_credentials::serve(call),
                ApiKey::AlterUserScramCredentials => alter_user_scram_credentials::serve(call).await,
                ApiKey::DescribeQuorum => describe_quorum::serve(call).await,
                ApiKey::DescribeCluster => describe_cluster::serve(call),
                ApiKey::DescribeProducers => describe_producers::serve(call).await,
                ApiKey::UpdateFeatures => update_features::serve(call).await,
                ApiKey::UnregisterBroker => unregister_broker::serve(call).await,
                ApiKey::StreamsGroupHeartbeat => Box::pin(streams_group_heartbeat::serve(call)).await,
                ApiKey::StreamsGroupDescribe => Box::pin(streams_group_describe::serve(call)).await,
                ApiKey::UnregisterController => Box::pin(unregister_controller::serve(call)).await,
                ApiKey::GetTelemetrySubscriptions => Box::pin(telemetry::get_subscriptions(call)).await,
                ApiKey::PushTelemetry => Box::pin(telemetry::push(call)).await,
                ApiKey::DescribeTransactions => describe_transactions::serve(call).await,
                ApiKey::ListTransactions => list_transactions::serve(call).await,
                ApiKey::ListConfigResources => list_config_resources::serve(call),
                ApiKey::DescribeTopicPartitions => describe_topic_partitions::serve(call),
                ApiKey::AddRaftVoter => add_raft_voter::serve(call).await,
                ApiKey::RemoveRaftVoter => remove_raft_voter::serve(call).await,
                other => Err(DecodeError::ApiKey(other.code()).into()),
            }
        })
        .await?;
        Ok(FrameOutcome::Accepted)
    }
}

impl<R: Runtime> Service<R> for RequestHandler<R> {
    type Session = ConnectionState<R>;

    fn admit(&self, peer: SocketAddr, listener: usize) -> Option<Duration> {
        let (catalog, meters) = (self.core.catalog(), &self.core.node.clients.meters);
        let name = self.core.node.settings.listeners[listener].name.as_str();
        meters.connect(
            catalog.image().quotas(),
            catalog.broker().connection_rate_max,
            catalog.broker().connections_per_listener.rate(name).map(|rate| (name, rate)),
            peer.ip(),
            self.core.monotonic(),
        )
    }

    fn open(&self, client: Client, out: &Rc<Outbox<RecordBytes<R>>>) -> ConnectionState<R> {
        let Client { peer, listener, migrated_at, identity, software } = client;
        let node = &self.core.node;
        let uses_sasl = node.settings.security.listeners[listener].protocol.has_logins();
        // On a SASL listener, a TLS certificate does not establish the client's identity.
        let identity = identity.filter(|identity| identity.mechanism.is_some() == uses_sasl);
        let login = identity
            .as_ref()
            .and_then(|identity| Some(Login::again(identity.mechanism?, identity.caller.name())));

        let caller = Rc::new(
            identity.map_or_else(|| ClientIdentity::anonymous(peer.ip()), |identity| identity.caller),
        );
        self.core.watch_credential(&caller, listener, out);

        ConnectionState {
            peer,
            listener,
            affinity: ConnectionAffinity::new(node.slots.take(self.core.id), migrated_at),
            caller,
            login: uses_sasl.then(|| Box::new(login.unwrap_or_default())),
            software,
            throttle: throttle::Throttle::default(),
            produced: Default::default(),
            fetch: None,
            share: Default::default(),
        }
    }

    fn identity(&self, session: &ConnectionState<R>) -> Option<AuthenticatedClient> {
        let mechanism = session.login.as_ref().and_then(|login| login.mechanism());
        let has_identity = session.login.is_none() || mechanism.is_some();
        has_identity.then(|| AuthenticatedClient { caller: (*session.caller).clone(), mechanism })
    }

    fn software(&self, session: &ConnectionState<R>) -> Option<Arc<ClientSoftware>> {
        session.software.clone()
    }

    fn is_unauthenticated(&self, session: &ConnectionState<R>) -> bool {
        session.login.as_ref().is_some_and(|login| login.mechanism().is_none())
    }

    fn oversized_response(
        &self,
        start: &[u8],
        len: usize,
        out: &Outbox<RecordBytes<R>>,
    ) -> Option<Reply<RecordBytes<R>>> {
        produce_oversized::error_response(start, len, out)
    }

    async fn handle(
        &self,
        session: &mut ConnectionState<R>,
        frame: &[u8],
        out: &Rc<Outbox<RecordBytes<R>>>,
    ) -> Result<FrameOutcome, CloseReason> {
        let served = match session.throttle.is_timed(&self.core) {
            false => self.serve(session, frame, out).await,
            // Boxed so that this rare path does not enlarge every connection's future.
            true => {
                let work = self.serve(session, frame, out);
                let (served, busy) = Box::pin(throttle::timed(&self.core, work)).await;
                session.throttle.charge(&self.core, Quota::Requests, busy.as_secs_f64() * 100.0);
                served
            }
        };
        let failure = match served {
            Ok(handled) => return Ok(handled),
            Err(failure) => failure,
        };
        let reason = failure.close_reason();
        if failure == RequestError::Unauthenticated {
            self.core.audit.refused(
                self.core.now(),
                &session.caller,
                "refused",
                "request before authentication or after session expiry",
            );
        } else if !matches!(reason, CloseReason::SilentError | CloseReason::Login) {
            self.core.counters.requests_bad.add(1);
            let read_i16 = |at: usize| frame.get(at..at + 2).map_or(-1, |b| i16::from_be_bytes([b[0], b[1]]));
            if let Some(suppressed) = self.core.context.log_limiter.admit(self.core.monotonic()) {
                let (peer, key, version) = (session.peer, read_i16(0), read_i16(2));
                tracing::warn!(suppressed, %peer, key, version, error = %failure, "closed connection after an invalid or unsupported request");
            }
        }
        Err(reason)
    }

    fn place(&self, listener: usize) -> Option<ConnectionSlot> {
        let (node, here) = (&self.core.node, self.core.id);
        // On a core-direct listener, the client has chosen the core.
        let is_shared = node.direct.as_ref().is_none_or(|direct| direct.listener != listener);
        let slot = is_shared.then(|| node.slots.take_least_loaded(here))?;
        (slot.core() != here && !node.heartbeats.is_hung(slot.core())).then_some(slot)
    }

    fn send(&self, to: CoreId, connection: MigratingConnection<R>) {
        self.core.context.mailbox.send(
            to,
            CoreMessage::Run(core_task(move |core: &Rc<Core<R>>| core.accept_migrated(connection))),
        );
    }
}
