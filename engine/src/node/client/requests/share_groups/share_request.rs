//! Code shared by ShareFetch and ShareAcknowledge: sessions, authorization, acknowledgements and leader hints.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use base::io::Runtime;
use base::{CoreId, PartitionKey, TopicId};
use coordinator::group::GROUP_ID_BYTES_MAX;
use coordinator::share::{AcknowledgeType, Acknowledgement};
use metadata::security::Quota;
use metadata::{Operation, ResourceType};
use uuid::Uuid;
use wire::share_fetch::AcknowledgementBatch;
use wire::{ErrorCode, LeaderIdAndEpoch, Message, NodeEndpoint, ResponseHeader, Writer};

use super::share_connection::ShareConnection;
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::connection::reply::Reply;
use crate::node::client::errors::{self, ApiError};
use crate::node::client::requests::common::call::ApiCall;
use crate::node::client::requests::common::permit::Permit;
use crate::node::client::requests::common::throttle;
use crate::node::client::requests::common::throttle::Throttle;
use crate::node::context::catalog::Catalog;
use crate::node::context::limits::SHARE_MEMBER_ID_BYTES_MAX;
use crate::node::context::process::Node;
use crate::node::coordination::share_fetch_sessions::{FINAL_EPOCH, INITIAL_EPOCH, ShareSession};
use crate::node::coordination::share_leader::acknowledge::{AckResults, PartitionAcks};
use crate::node::coordination::share_leader::state::find_partition;
use crate::node::core::Core;

pub(crate) fn partition_key(topic: Uuid, index: i32) -> PartitionKey {
    PartitionKey { topic: TopicId(topic), index }
}

pub(crate) fn invalid_request(message: &str) -> ApiError {
    (ErrorCode::InvalidRequest, message.to_owned())
}

/// Converts a result to the error code and message of a response. An empty message is omitted, so that clients show
/// their default text for the code.
pub(crate) fn error_fields(result: Result<(), ApiError>) -> (ErrorCode, Option<Cow<'static, str>>) {
    let (code, message) = errors::error_fields(result);
    (code, message.filter(|message| !message.is_empty()))
}

/// Groups the partitions of a response by topic.
pub(crate) fn by_topic<T>(partitions: BTreeMap<PartitionKey, T>) -> impl Iterator<Item = (Uuid, Vec<T>)> {
    let mut topics: Vec<(Uuid, Vec<T>)> = Vec::new();
    for (key, partition) in partitions {
        match topics.last_mut() {
            Some((topic, partitions)) if *topic == key.topic.0 => partitions.push(partition),
            _ => topics.push((key.topic.0, vec![partition])),
        }
    }
    topics.into_iter()
}

/// Validates and authorizes a request's group and member IDs.
pub(crate) fn check_member<'a>(
    permit: &Permit,
    group: Option<&'a str>,
    member: Option<&'a str>,
) -> Result<(&'a str, &'a str), ApiError> {
    let group = group.filter(|id| (1..=GROUP_ID_BYTES_MAX).contains(&id.len()));
    let group = group.ok_or_else(|| invalid_request("The group ID is missing or too long."))?;
    permit.group(Operation::Read, group).map_err(errors::authorization_failure)?;
    let member = member.filter(|id| (1..=SHARE_MEMBER_ID_BYTES_MAX).contains(&id.len()));
    Ok((group, member.ok_or_else(|| invalid_request("The member ID is missing or too long."))?))
}

/// The validated acknowledgements of a request.
#[derive(Default)]
pub(crate) struct RequestAcks {
    valid: Vec<(CoreId, PartitionAcks)>,
    /// The results that are already known: those of partitions that failed validation or have nothing to acknowledge.
    decided: AckResults,
}

/// Authorizes the partitions of a request and finds their cores.
pub(crate) struct PartitionResolver<'a> {
    node: &'a Node,
    catalog: Rc<Catalog>,
    permit: Permit,
    /// The last topic that was authorized, and the result. It is cached because a request lists the partitions of a
    /// topic together.
    previous: Option<(TopicId, Result<(), ErrorCode>)>,
}

impl<'a> PartitionResolver<'a> {
    pub(crate) fn new<R: Runtime>(call: &ApiCall<'a, R>) -> Self {
        PartitionResolver {
            node: &call.core.node,
            catalog: call.core.catalog(),
            permit: call.permit(),
            previous: None,
        }
    }

    /// Returns whether a topic exists and the client may read it, without auditing a denial.
    pub(crate) fn is_readable(&self, topic: TopicId) -> bool {
        let entry = self.catalog.topic_by_id(topic);
        entry.is_some_and(|entry| self.permit.allows(Operation::Read, ResourceType::Topic, &entry.topic.name))
    }

    pub(crate) fn core_of(&mut self, key: PartitionKey) -> Result<CoreId, ErrorCode> {
        let authorized = match self.previous {
            Some((topic, authorized)) if topic == key.topic => authorized,
            _ => {
                let entry = self.catalog.topic_by_id(key.topic).ok_or(ErrorCode::UnknownTopicId)?;
                self.permit.topic(Operation::Read, &entry.topic.name)
            }
        };
        self.previous = Some((key.topic, authorized));
        authorized?;
        let partition = find_partition(&self.catalog, key)?;
        self.node.serving_core(partition).ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Validates acknowledgements. The batches of a partition that is listed several times are concatenated.
    pub(crate) fn acknowledgements<'b>(
        &mut self,
        listed: impl Iterator<Item = (PartitionKey, &'b [AcknowledgementBatch])>,
        may_renew: bool,
    ) -> RequestAcks {
        let mut merged: BTreeMap<PartitionKey, Vec<&AcknowledgementBatch>> = BTreeMap::new();
        listed.for_each(|(key, batches)| merged.entry(key).or_default().extend(batches));
        let mut acks = RequestAcks::default();
        for (key, batches) in merged {
            let core = self.core_of(key).map_err(|code| (code, String::new()));
            match core.and_then(|core| Ok((core, parse_batches(&batches, may_renew)?))) {
                Ok((core, parsed)) if !parsed.is_empty() => acks.valid.push((core, (key, parsed))),
                decided => acks.decided.push((key, decided.map(|_| ()))),
            }
        }
        acks
    }
}

/// Returns how many items a partition's acknowledgements count towards the request's item limit. Each run of equal
/// acknowledgement types is one item.
pub(crate) fn item_count(batches: &[AcknowledgementBatch]) -> usize {
    batches.iter().map(|batch| batch.acknowledge_types.chunk_by(|a, b| a == b).count()).sum()
}

fn parse_batches(
    batches: &[&AcknowledgementBatch],
    may_renew: bool,
) -> Result<Vec<Acknowledgement>, ApiError> {
    let mut acks = Vec::new();
    for batch in batches {
        Acknowledgement::parse_into(
            &mut acks,
            batch.first_offset,
            batch.last_offset,
            &batch.acknowledge_types,
        )
        .map_err(|error| (error.code(), error.to_string()))?;
    }
    if !may_renew && acks.iter().any(|ack| ack.kind == AcknowledgeType::Renew) {
        return Err(invalid_request("A request that renews locks must set IsRenewAck."));
    }
    Ok(acks)
}

/// A request within a share session. It does not borrow from its connection, so that it can outlive its handler.
pub(crate) struct ShareRequest<R: Runtime> {
    pub(crate) core: Rc<Core<R>>,
    pub(crate) session: Arc<ShareSession>,
    pub(crate) throttle: Throttle,
    connection: Rc<ShareConnection>,
    epoch: i32,
    listener: usize,
    version: i16,
    correlation_id: i32,
    /// The node IDs of the partition leaders that the response names in leader hints.
    hinted: BTreeSet<i32>,
}

impl<R: Runtime> ShareRequest<R> {
    /// Waits for the connection's previous share request, then opens or advances the session.
    pub(crate) async fn begin(
        call: &mut ApiCall<'_, R>,
        (group, member): (&str, &str),
        epoch: i32,
    ) -> Result<Self, ApiError> {
        let (core, state) = (call.core, &mut *call.session);
        state.affinity.pin();
        let connection = state.share.get(core);
        state.throttle.merge(&connection.until_idle().await);
        if state.throttle.throttle_time_ms(core) > 0 {
            state
                .throttle
                .begin(core, state.caller.name(), call.header.client_id.as_deref().unwrap_or_default())
                .await;
        }
        let session = match connection.find(group, member) {
            Some(session) => session,
            None if epoch == INITIAL_EPOCH => open_session(core, &connection, group, member).await?,
            None => core
                .node
                .share_sessions
                .find(group, member)
                .ok_or((ErrorCode::ShareSessionNotFound, String::new()))?,
        };
        session.advance(epoch).map_err(|code| (code, String::new()))?;
        Ok(ShareRequest {
            core: core.clone(),
            session,
            throttle: Throttle::default(),
            connection,
            epoch,
            listener: state.listener,
            version: call.header.api_version,
            correlation_id: call.header.correlation_id,
            hinted: BTreeSet::new(),
        })
    }

    /// Makes this the last request of its session, as if it had the final epoch.
    pub(crate) fn make_final(&mut self) {
        self.epoch = FINAL_EPOCH;
    }

    /// Completes the request in its own task. `work` must call [`Self::acknowledge`].
    pub(crate) fn spawn(
        mut self,
        call: &ApiCall<'_, R>,
        work: impl AsyncFnOnce(&mut Self) -> Reply<RecordBytes<R>> + 'static,
    ) {
        let (core, out, slot) = (call.core.clone(), call.out.clone(), call.out.reserve());
        self.throttle = call.session.throttle.clone();
        self.connection.begin_request();
        call.core.runtime.spawn(async move {
            let (reply, busy) = throttle::timed(&core, Box::pin(work(&mut self))).await;
            self.throttle.charge(&core, Quota::Requests, busy.as_secs_f64() * 100.0);
            self.connection.end_request(self.throttle);
            out.complete(slot, reply);
            out.flush();
        });
    }

    /// Applies the acknowledgements and waits until they are durable. Then closes the share session if the request
    /// has the final session epoch (-1).
    pub(crate) async fn acknowledge(&self, acks: RequestAcks) -> AckResults {
        let mut results = self.core.share.acknowledge(&self.session, acks.valid).await;
        self.connection.end_acknowledgements();
        if self.epoch == FINAL_EPOCH {
            self.core.share.close_session(&self.session).await;
        }
        results.extend(acks.decided);
        let failed = results.iter().filter(|(_, result)| result.is_err()).count();
        self.core.counters.share_acknowledge_errors.add(failed as u64);
        results
    }

    pub(crate) fn lock_timeout_ms(&self) -> i32 {
        let duration = self.core.catalog().share_config(&self.session.group).lock_duration;
        i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
    }

    /// Returns a partition's current leader if `errors` contains NOT_LEADER_OR_FOLLOWER, so that the client need not
    /// refresh its metadata (KIP-951).
    pub(crate) fn leader_hint(&mut self, key: PartitionKey, errors: &[ErrorCode]) -> LeaderIdAndEpoch {
        if errors.contains(&ErrorCode::NotLeaderOrFollower)
            && let Ok(partition) = find_partition(&self.core.catalog(), key)
        {
            let leader = self.core.node.view(self.listener).leader(key, partition);
            self.hinted.insert(leader.leader_id);
            return leader;
        }
        LeaderIdAndEpoch::default()
    }

    /// The addresses of the leaders that [`Self::leader_hint`] has returned.
    pub(crate) fn leader_endpoints(&self) -> Vec<NodeEndpoint<'static>> {
        if self.hinted.is_empty() {
            return Vec::new();
        }
        let nodes = self.core.node.view(self.listener).nodes(self.core.catalog().image());
        nodes
            .into_iter()
            .filter(|node| self.hinted.contains(&node.id))
            .map(crate::node::client::fetch::handler::response::endpoint)
            .collect()
    }

    pub(crate) fn encode<'a, M: Message<'a>>(&self, response: &M) -> Writer {
        let mut writer = self.core.buffers.writer();
        ResponseHeader { correlation_id: self.correlation_id }.frame(self.version, response, &mut writer);
        writer
    }
}

async fn open_session<R: Runtime>(
    core: &Core<R>,
    connection: &ShareConnection,
    group: &str,
    member: &str,
) -> Result<Arc<ShareSession>, ApiError> {
    let limit = core.catalog().broker().groups.share.sessions_max;
    let (session, replaced) = core.node.share_sessions.open(group, member, limit).map_err(|code| {
        (
            code,
            format!(
                "The broker has reached its limit of {limit} share sessions (group.share.max.share.sessions)."
            ),
        )
    })?;
    connection.add(&session);
    if let Some(replaced) = replaced {
        core.share.close_session(&replaced).await;
    }
    Ok(session)
}
