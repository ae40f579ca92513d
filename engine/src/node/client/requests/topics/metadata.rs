//! Metadata (3): returns brokers, topics and partition leaders, and auto-creates missing topics if allowed.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::rc::Rc;

use base::TopicId;
use base::io::Runtime;
use cluster::controller::{CreateTopic, check_topic_name};
use metadata::{CLUSTER_NAME, Operation, ResourceType};
use wire::metadata::{Broker, Partition, Request, RequestTopic, Response, Topic};
use wire::{ApiKey, ErrorCode};

use super::create_topics::create;
use crate::node::client::error_versions::error_for_version;
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError, RequestPacer};
use crate::node::client::requests::common::operations;
use crate::node::client::requests::common::permit::Permit;
use crate::node::context::catalog::{Catalog, INTERNAL_TOPICS, TopicEntry};
use crate::node::context::limits::TOPICS_PER_CHANGE_MAX;
use crate::node::context::view::{ListenerView, NodeAddress};
use crate::node::control::quorum::requested_change::ChangeTimeout;

/// The first version that can identify topics by ID.
const VERSION_WITH_IDS: i16 = 12;

/// A requested topic, identified by name or by ID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RequestedTopic<'a> {
    Name(&'a str),
    Id(TopicId),
}

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let listed = match &request.topics {
        Some(topics) if version == 0 && topics.is_empty() => None,
        Some(topics) => Some(topics.as_slice()),
        None => None,
    };
    let has_unsupported_ids = version < VERSION_WITH_IDS
        && listed.is_some_and(|n| n.iter().any(|t| t.name.is_none() || !t.topic_id.is_nil()));
    let requested = listed.map(unique_topics);
    if let Some(requested) = requested.as_ref().filter(|_| !has_unsupported_ids) {
        create_missing(&call, &request, requested).await;
    }
    let catalog = call.core.catalog();
    let view = call.view();
    let describer = TopicDescriber {
        catalog: &catalog,
        view,
        permit: call.permit(),
        include_operations: request.include_topic_authorized_operations,
        auto_create: request.allow_auto_topic_creation && catalog.broker().auto_create_topics,
    };
    let mut topics: Vec<Topic<'_>> = match (listed, requested) {
        (Some(listed), _) if has_unsupported_ids => listed.iter().map(ids_unsupported).collect(),
        (_, Some(requested)) => {
            let (mut described, mut pacer) =
                (Vec::with_capacity(requested.len()), RequestPacer::begin(call.core));
            for requested in requested {
                described.push(describer.look_up(requested));
                pacer.step().await;
            }
            described
        }
        (_, None) => {
            let mut all: Vec<&Rc<TopicEntry>> = catalog.topics().collect();
            all.sort_by(|a, b| a.topic.name.cmp(&b.topic.name));
            all.retain(|entry| {
                describer.permit.allows(Operation::Describe, ResourceType::Topic, &entry.topic.name)
            });
            all.into_iter().map(|entry| describer.describe(entry)).collect()
        }
    };
    let nodes = view.nodes(catalog.image());
    let without_listener = view.brokers_without_listener(catalog.image());
    for partition in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        omit_leader_without_listener(partition, &without_listener, version);
        if version == 0 {
            omit_unlisted_replicas(partition, &nodes);
        }
    }
    let response = Response {
        brokers: nodes
            .into_iter()
            .map(|b| Broker {
                node_id: b.id,
                host: b.host.into(),
                port: b.port.into(),
                rack: b.rack.map(Cow::Owned),
            })
            .collect(),
        cluster_id: Some(Cow::Owned(call.core.cluster_name())),
        controller_id: view.controller(),
        topics,
        cluster_authorized_operations: operations::if_requested(
            request.include_cluster_authorized_operations,
            operations::authorized_on_cluster(&describer.permit),
        ),
        ..Response::default()
    };
    call.respond(&response);
    Ok(())
}

/// Reports a partition as leaderless if its leader lacks the client's listener, and so is not in the broker list.
fn omit_leader_without_listener(partition: &mut Partition, without_listener: &[i32], version: i16) {
    if without_listener.contains(&partition.leader_id) {
        partition.leader_id = -1;
        partition.error_code = error_for_version(ApiKey::Metadata, version, ErrorCode::ListenerNotFound);
    }
}

/// Restricts a partition's replica and ISR lists to `nodes`, because clients of Metadata version 0 expect to find every
/// replica in the broker list.
fn omit_unlisted_replicas(partition: &mut Partition, nodes: &[NodeAddress]) {
    let replica_count = partition.replica_nodes.len();
    for replicas in [&mut partition.replica_nodes, &mut partition.isr_nodes] {
        replicas.retain(|replica| nodes.iter().any(|node| node.id == *replica));
    }
    if partition.replica_nodes.len() < replica_count && !partition.error_code.is_err() {
        partition.error_code = ErrorCode::ReplicaNotAvailable;
    }
}

/// Returns the requested topics without duplicates, as Kafka does. Otherwise a small request that repeats a large
/// topic could produce a response of gigabytes. If any topic is requested by ID, those requested by name are ignored.
fn unique_topics<'a>(listed: &[RequestTopic<'a>]) -> Vec<RequestedTopic<'a>> {
    let by_id = listed.iter().any(|t| !t.topic_id.is_nil());
    let mut seen = BTreeSet::new();
    let requested = listed.iter().filter(|t| !by_id || !t.topic_id.is_nil()).map(|t| match t.name {
        _ if by_id => RequestedTopic::Id(TopicId(t.topic_id)),
        // An entry with neither an ID nor a name gets the empty name, which matches no topic.
        name => RequestedTopic::Name(name.unwrap_or_default()),
    });
    requested.filter(|&a| seen.insert(a)).collect()
}

/// Auto-creates missing topics that are requested by name, where allowed. A topic that cannot be created is reported
/// like any other unknown topic.
async fn create_missing<R: Runtime>(
    call: &ApiCall<'_, R>,
    request: &Request<'_>,
    requested: &[RequestedTopic<'_>],
) {
    let (core, permit) = (call.core, call.permit());
    let catalog = core.catalog();
    if !request.allow_auto_topic_creation || !catalog.broker().auto_create_topics {
        return;
    }
    let mut missing: Vec<CreateTopic> = Vec::new();
    for requested in requested {
        let &RequestedTopic::Name(name) = requested else { break };
        let should_create = !INTERNAL_TOPICS.contains(&name)
            && catalog.topic(name).is_none()
            && check_topic_name(name).is_ok()
            && missing.len() < TOPICS_PER_CHANGE_MAX
            && may_create(&permit, name);
        if should_create {
            missing.push(CreateTopic::with_defaults(name));
        }
    }
    if missing.is_empty() {
        return;
    }
    let names: Vec<String> = missing.iter().map(|topic| topic.name.clone()).collect();
    match create(core, missing, false, ChangeTimeout::AUTO_CREATE).await {
        Ok(replies) => {
            call.audit_change(
                "created topics",
                names.iter().zip(&replies).filter(|(_, reply)| reply.is_ok()).map(|(name, _)| name),
            );
            for refused in replies.into_iter().filter_map(Result::err) {
                tracing::debug!(%refused, "failed to auto-create topic");
            }
        }
        Err(error) => {
            errors::from_control_error(&error);
        }
    }
}

/// Returns whether the client is authorized to auto-create this topic.
fn may_create(permit: &Permit, name: &str) -> bool {
    permit.allows(Operation::Describe, ResourceType::Topic, name)
        && (permit.allows(Operation::Create, ResourceType::Cluster, CLUSTER_NAME)
            || permit.topic(Operation::Create, name).is_ok())
}

/// Builds the topic entries of one response.
struct TopicDescriber<'a> {
    catalog: &'a Catalog,
    view: ListenerView<'a>,
    permit: Permit,
    include_operations: bool,
    /// Whether both the request and the broker allow auto-creation.
    auto_create: bool,
}

impl TopicDescriber<'_> {
    fn operations(&self, name: &str) -> i32 {
        let authorized = || self.permit.operations(operations::TOPIC, ResourceType::Topic, name);
        if self.include_operations { authorized() } else { operations::if_requested(false, 0) }
    }

    fn describe(&self, entry: &TopicEntry) -> Topic<'static> {
        describe_topic(self.catalog, entry, self.view, self.operations(&entry.topic.name))
    }

    fn look_up(&self, requested: RequestedTopic<'_>) -> Topic<'static> {
        let entry = match requested {
            RequestedTopic::Name(name) => self.catalog.topic(name),
            RequestedTopic::Id(id) => self.catalog.topic_by_id(id),
        };
        let name = match requested {
            RequestedTopic::Name(name) => Some(name),
            RequestedTopic::Id(_) => entry.map(|entry| entry.topic.name.as_str()),
        };
        let denied = name.and_then(|name| self.permit.topic(Operation::Describe, name).err());
        let is_uncreated = entry.is_none() && self.auto_create && !self.permit.allows_all();
        let denied = denied.or_else(|| {
            let name = name.filter(|name| is_uncreated && !may_create(&self.permit, name));
            name.map(|_| ErrorCode::TopicAuthorizationFailed)
        });
        match (denied, requested) {
            (None, _) => found_or_unknown(entry.map(|entry| self.describe(entry)), requested, || {
                self.operations(name.unwrap_or_default())
            }),
            // For an unauthorized topic, echo only the name or ID that the client supplied, so that the client cannot
            // map topic IDs to names or names to IDs.
            (Some(error_code), RequestedTopic::Name(name)) => {
                Topic { error_code, name: Some(Cow::Owned(name.to_owned())), ..Topic::default() }
            }
            (Some(error_code), RequestedTopic::Id(id)) => {
                Topic { error_code, name: None, topic_id: id.0, ..Topic::default() }
            }
        }
    }
}

fn found_or_unknown(
    found: Option<Topic<'static>>,
    requested: RequestedTopic<'_>,
    operations: impl Fn() -> i32,
) -> Topic<'static> {
    match (found, requested) {
        (Some(found), _) => found,
        (None, RequestedTopic::Name(name)) => Topic {
            error_code: match check_topic_name(name) {
                Ok(()) => ErrorCode::UnknownTopicOrPartition,
                Err(_) => ErrorCode::InvalidTopicException,
            },
            name: Some(Cow::Owned(name.to_owned())),
            topic_authorized_operations: operations(),
            ..Topic::default()
        },
        (None, RequestedTopic::Id(id)) => {
            Topic { error_code: ErrorCode::UnknownTopicId, name: None, topic_id: id.0, ..Topic::default() }
        }
    }
}

/// Builds the error that every topic gets when a request uses topic IDs in a version that does not support them.
fn ids_unsupported(requested: &RequestTopic<'_>) -> Topic<'static> {
    Topic {
        error_code: ErrorCode::InvalidRequest,
        name: Some(Cow::Owned(requested.name.unwrap_or_default().to_owned())),
        topic_id: requested.topic_id,
        ..Topic::default()
    }
}

fn describe_topic(
    catalog: &Catalog,
    entry: &TopicEntry,
    view: ListenerView<'_>,
    operations: i32,
) -> Topic<'static> {
    let partitions = entry
        .topic
        .keyed()
        .map(|(key, state)| (key, state, view.serving_leader(key, state)))
        .map(|(key, state, leader)| Partition {
            partition_index: key.index,
            error_code: if leader.leader_id >= 0 { ErrorCode::None } else { ErrorCode::LeaderNotAvailable },
            leader_id: leader.leader_id,
            leader_epoch: leader.leader_epoch,
            replica_nodes: view.replicas(state, &state.replicas),
            isr_nodes: view.replicas(state, &state.isr),
            offline_replicas: view.offline_replicas(state, catalog.image()),
        });
    Topic {
        name: Some(Cow::Owned(entry.topic.name.clone())),
        topic_id: entry.topic.id.0,
        is_internal: entry.internal,
        partitions: partitions.collect(),
        topic_authorized_operations: operations,
        ..Topic::default()
    }
}
