//! DescribeTopicPartitions (75): returns partition metadata with pagination.

use std::borrow::Cow;
use std::rc::Rc;

use base::io::Runtime;
use cluster::controller::check_topic_name;
use metadata::{Operation, ResourceType};
use wire::ErrorCode;
use wire::describe_topic_partitions::{Cursor, Partition, Request, Response, Topic};

use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::operations;
use crate::node::context::catalog::{Catalog, TopicEntry};
use crate::node::context::view::ListenerView;

/// The maximum number of partitions per page, matching Kafka's default.
const PAGE_MAX: usize = 2000;

pub(crate) fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let (catalog, permit) = (call.core.catalog(), call.permit());
    let mut names: Vec<&str> = if request.topics.is_empty() {
        let is_visible = |name: &&str| permit.allows(Operation::Describe, ResourceType::Topic, name);
        catalog.topics().map(|e| e.topic.name.as_str()).filter(is_visible).collect()
    } else {
        request.topics.iter().map(|t| t.name).collect()
    };
    names.sort_unstable();
    names.dedup();
    // Reject an invalid cursor: it would produce an empty page, which clients interpret as the end.
    let is_valid_cursor = |cursor: &Cursor<'_>| {
        let is_requested =
            request.topics.is_empty() || names.binary_search(&cursor.topic_name.as_ref()).is_ok();
        is_requested && cursor.partition_index >= 0
    };
    if !request.cursor.as_ref().is_none_or(is_valid_cursor) {
        let invalid = |name: &str| Topic {
            error_code: ErrorCode::InvalidRequest,
            name: Some(Cow::Owned(name.to_owned())),
            ..Topic::default()
        };
        let topics = request.topics.iter().map(|t| invalid(t.name)).collect();
        call.respond(&Response { topics, ..Response::default() });
        return Ok(());
    }
    let (first, mut from) = match &request.cursor {
        Some(cursor) => (cursor.topic_name.as_ref(), usize::try_from(cursor.partition_index).unwrap_or(0)),
        None => ("", 0),
    };
    let mut remaining = usize::try_from(request.response_partition_limit).unwrap_or(0).clamp(1, PAGE_MAX);
    let mut response = Response::default();
    for name in names.into_iter().filter(|n| *n >= first) {
        if name != first {
            from = 0;
        }
        if remaining == 0 {
            response.next_cursor = Some(cursor(name, from));
            break;
        }
        if let Err(error_code) = permit.topic(Operation::Describe, name) {
            let name = Some(Cow::Owned(name.to_owned()));
            response.topics.push(Topic { error_code, name, ..Topic::default() });
            continue;
        }
        let operations = permit.operations(operations::TOPIC, ResourceType::Topic, name);
        let Some(entry) = catalog.topic(name) else {
            response.topics.push(unknown(name, operations));
            continue;
        };
        let partitions = page(&catalog, entry, call.view(), from, remaining);
        let next = from + partitions.len();
        remaining -= partitions.len();
        let is_complete = next >= entry.topic.partitions.len();
        response.topics.push(Topic {
            name: Some(Cow::Owned(name.to_owned())),
            topic_id: entry.topic.id.0,
            is_internal: entry.internal,
            partitions,
            topic_authorized_operations: operations,
            ..Topic::default()
        });
        if !is_complete {
            response.next_cursor = Some(cursor(name, next));
            break;
        }
    }
    call.respond(&response);
    Ok(())
}

fn cursor(name: &str, partition: usize) -> Cursor<'static> {
    Cursor {
        topic_name: Cow::Owned(name.to_owned()),
        partition_index: i32::try_from(partition).unwrap_or(i32::MAX),
    }
}

fn unknown(name: &str, operations: i32) -> Topic<'static> {
    let error_code = match check_topic_name(name) {
        Ok(()) => ErrorCode::UnknownTopicOrPartition,
        Err(_) => ErrorCode::InvalidTopicException,
    };
    Topic {
        error_code,
        name: Some(Cow::Owned(name.to_owned())),
        topic_authorized_operations: operations,
        ..Topic::default()
    }
}

fn page(
    catalog: &Catalog,
    entry: &Rc<TopicEntry>,
    view: ListenerView<'_>,
    from: usize,
    limit: usize,
) -> Vec<Partition> {
    let page = entry.topic.keyed().skip(from).take(limit);
    page.map(|(key, state)| (key, state, view.serving_leader(key, state)))
        .map(|(key, state, leader)| Partition {
            error_code: if leader.leader_id >= 0 { ErrorCode::None } else { ErrorCode::LeaderNotAvailable },
            partition_index: key.index,
            leader_id: leader.leader_id,
            leader_epoch: leader.leader_epoch,
            replica_nodes: view.replicas(state, &state.replicas),
            isr_nodes: view.replicas(state, &state.isr),
            // The Java client does not expect null for an empty list.
            eligible_leader_replicas: Some(view.replicas(state, &state.elr)),
            last_known_elr: Some(view.replicas(state, &state.last_known_elr)),
            offline_replicas: view.offline_replicas(state, catalog.image()),
        })
        .collect()
}
