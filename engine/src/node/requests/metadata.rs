//! Metadata (3): brokers, topics, leaders. Names of topics that do not exist may create them.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::rc::Rc;

use wire::ErrorCode;
use wire::metadata::{Broker, Partition, Request, RequestTopic, Response, Topic};

use super::call::{Call, Pace, Refused};
use super::create_topics::create;
use super::permit::Permit;
use super::{errors, operations};
use crate::base::TopicId;
use crate::controller::{CreateTopic, check_topic_name};
use crate::io::Runtime;
use crate::metadata::{CLUSTER_NAME, Operation, ResourceType};
use crate::node::catalog::{Catalog, INTERNAL_TOPICS, TopicEntry};
use crate::node::limits::{ITEMS_PER_REQUEST_MAX, TOPICS_PER_REQUEST_MAX};
use crate::node::requested_change::ChangeTimeout;
use crate::node::view::View;

/// The first version in which topics may be asked for by id.
const VERSION_WITH_IDS: i16 = 12;

/// How a topic is asked for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Asked<'a> {
    Name(&'a str),
    Id(TopicId),
}

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let named = match &request.topics {
        Some(topics) if version == 0 && topics.is_empty() => None,
        Some(topics) => Some(topics.as_slice()),
        None => None,
    };
    Refused::above(ITEMS_PER_REQUEST_MAX, named.map_or(0, <[_]>::len))?;
    let is_early = version < VERSION_WITH_IDS
        && named.is_some_and(|n| n.iter().any(|t| t.name.is_none() || !t.topic_id.is_nil()));
    let asked = named.map(asked);
    if let Some(asked) = asked.as_ref().filter(|_| !is_early) {
        create_missing(&call, &request, asked).await;
    }
    let catalog = call.core.catalog();
    let view = call.view();
    let desk = Desk {
        catalog: &catalog,
        view,
        permit: call.permit(),
        tells_operations: request.include_topic_authorized_operations,
        may_create: request.allow_auto_topic_creation && catalog.broker().auto_create_topics,
    };
    let topics = match (named, asked) {
        (Some(named), _) if is_early => named.iter().map(too_early).collect(),
        (_, Some(asked)) => {
            let (mut told, mut pace) = (Vec::with_capacity(asked.len()), Pace::begin(call.core));
            for asked in asked {
                told.push(desk.look_up(asked));
                pace.step().await;
            }
            told
        }
        (_, None) => {
            let mut all: Vec<&Rc<TopicEntry>> = catalog.topics().collect();
            all.sort_by(|a, b| a.topic.name.cmp(&b.topic.name));
            all.retain(|entry| desk.permit.sees(Operation::Describe, ResourceType::Topic, &entry.topic.name));
            all.into_iter().map(|entry| desk.found(entry)).collect()
        }
    };
    let response = Response {
        brokers: view
            .nodes(catalog.image())
            .into_iter()
            .map(|b| Broker {
                node_id: b.id,
                host: b.host.into(),
                port: b.port.into(),
                rack: b.rack.map(Cow::Owned),
            })
            .collect(),
        cluster_id: Some(Cow::Owned(call.core.node.cluster_name())),
        controller_id: view.controller(),
        topics,
        cluster_authorized_operations: operations::told(
            request.include_cluster_authorized_operations,
            operations::of_cluster(&desk.permit),
        ),
        ..Response::default()
    };
    call.answer(&response);
    Ok(())
}

/// What a request asks for: each topic once, as Kafka does, for a small request that names a large topic often
/// would be answered with gigabytes. If one is asked for by its id, names do not count.
fn asked<'a>(named: &[RequestTopic<'a>]) -> Vec<Asked<'a>> {
    let by_id = named.iter().any(|t| !t.topic_id.is_nil());
    let mut seen = BTreeSet::new();
    let asked = named.iter().filter(|t| !by_id || !t.topic_id.is_nil()).map(|t| match t.name {
        _ if by_id => Asked::Id(TopicId(t.topic_id)),
        // Neither an id nor a name: no topic is called that.
        name => Asked::Name(name.unwrap_or_default()),
    });
    asked.filter(|&a| seen.insert(a)).collect()
}

/// Creates what may be created of the topics that are asked for by name and not there. What cannot be
/// is answered like any other topic that does not exist.
async fn create_missing<R: Runtime>(call: &Call<'_, R>, request: &Request<'_>, asked: &[Asked<'_>]) {
    let (core, permit) = (call.core, call.permit());
    let catalog = core.catalog();
    if !request.allow_auto_topic_creation || !catalog.broker().auto_create_topics {
        return;
    }
    let mut missing: Vec<CreateTopic> = Vec::new();
    for asked in asked {
        let &Asked::Name(name) = asked else { break };
        let wanted = !INTERNAL_TOPICS.contains(&name)
            && catalog.topic(name).is_none()
            && check_topic_name(name).is_ok()
            && missing.len() < TOPICS_PER_REQUEST_MAX
            && !missing.iter().any(|m| m.name == name)
            && may_create(&permit, name);
        if wanted {
            missing.push(CreateTopic::with_defaults(name));
        }
    }
    if missing.is_empty() {
        return;
    }
    let names: Vec<String> = missing.iter().map(|topic| topic.name.clone()).collect();
    match create(core, missing, false, ChangeTimeout::AUTO_CREATE).await {
        Ok(replies) => {
            call.did(
                "created topics",
                names.iter().zip(&replies).filter(|(_, reply)| reply.is_ok()).map(|(name, _)| name),
            );
            for refused in replies.into_iter().filter_map(Result::err) {
                tracing::debug!(%refused, "a topic was not created on first use");
            }
        }
        Err(error) => {
            errors::of_control(&error);
        }
    }
}

/// Whether a topic of this name may come to be because somebody asked for it.
fn may_create(permit: &Permit, name: &str) -> bool {
    permit.sees(Operation::Describe, ResourceType::Topic, name)
        && (permit.sees(Operation::Create, ResourceType::Cluster, CLUSTER_NAME)
            || permit.topic(Operation::Create, name).is_ok())
}

/// What topics are told from.
struct Desk<'a> {
    catalog: &'a Catalog,
    view: View<'a>,
    permit: Permit,
    tells_operations: bool,
    /// Topics that are not there would have been created.
    may_create: bool,
}

impl Desk<'_> {
    fn operations(&self, name: &str) -> i32 {
        let may = || self.permit.operations(operations::TOPIC, ResourceType::Topic, name);
        if self.tells_operations { may() } else { operations::told(false, 0) }
    }

    fn found(&self, entry: &TopicEntry) -> Topic<'static> {
        found(self.catalog, entry, self.view, self.operations(&entry.topic.name))
    }

    fn look_up(&self, asked: Asked<'_>) -> Topic<'static> {
        let entry = match asked {
            Asked::Name(name) => self.catalog.topic(name),
            Asked::Id(id) => self.catalog.topic_by_id(id),
        };
        let name = match asked {
            Asked::Name(name) => Some(name),
            Asked::Id(_) => entry.map(|entry| entry.topic.name.as_str()),
        };
        let refused = name.and_then(|name| self.permit.topic(Operation::Describe, name).err());
        let is_uncreated = entry.is_none() && self.may_create && !self.permit.is_free();
        let refused = refused.or_else(|| {
            let name = name.filter(|name| is_uncreated && !may_create(&self.permit, name));
            name.map(|_| ErrorCode::TopicAuthorizationFailed)
        });
        match (refused, asked) {
            (None, _) => look_up(entry.map(|entry| self.found(entry)), asked, || {
                self.operations(name.unwrap_or_default())
            }),
            // Neither the name of an id nor the id of a name is told.
            (Some(error_code), Asked::Name(name)) => {
                Topic { error_code, name: Some(Cow::Owned(name.to_owned())), ..Topic::default() }
            }
            (Some(error_code), Asked::Id(id)) => {
                Topic { error_code, name: None, topic_id: id.0, ..Topic::default() }
            }
        }
    }
}

fn look_up(found: Option<Topic<'static>>, asked: Asked<'_>, operations: impl Fn() -> i32) -> Topic<'static> {
    match (found, asked) {
        (Some(found), _) => found,
        (None, Asked::Name(name)) => Topic {
            error_code: match check_topic_name(name) {
                Ok(()) => ErrorCode::UnknownTopicOrPartition,
                Err(_) => ErrorCode::InvalidTopicException,
            },
            name: Some(Cow::Owned(name.to_owned())),
            topic_authorized_operations: operations(),
            ..Topic::default()
        },
        (None, Asked::Id(id)) => {
            Topic { error_code: ErrorCode::UnknownTopicId, name: None, topic_id: id.0, ..Topic::default() }
        }
    }
}

/// What a topic is answered if one of the request is asked for by its id, in a version that cannot.
fn too_early(asked: &RequestTopic<'_>) -> Topic<'static> {
    Topic {
        error_code: ErrorCode::InvalidRequest,
        name: Some(Cow::Owned(asked.name.unwrap_or_default().to_owned())),
        topic_id: asked.topic_id,
        ..Topic::default()
    }
}

fn found(catalog: &Catalog, entry: &TopicEntry, view: View<'_>, operations: i32) -> Topic<'static> {
    let partitions = entry.topic.keyed().map(|(key, state)| Partition {
        partition_index: key.index,
        error_code: if view.leader(state) >= 0 { ErrorCode::None } else { ErrorCode::LeaderNotAvailable },
        leader_id: view.leader(state),
        leader_epoch: state.leader_epoch.0,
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
