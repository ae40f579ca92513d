//! DeleteTopics (20).

use std::borrow::Cow;
use std::rc::Rc;

use base::TopicId;
use base::io::Runtime;
use cluster::controller::{DeleteTopic, delete_topics, split_duplicates};
use metadata::{CLUSTER_NAME, Operation, ResourceType};
use wire::delete_topics::{Request, Response, TopicResult};
use wire::{ApiKey, ErrorCode};

use crate::node::client::error_versions::error_for_version;
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::permit::Permit;
use crate::node::client::requests::common::stepped_change::{decide_in_steps, topic_cost};
use crate::node::context::catalog::Catalog;
use crate::node::control::quorum::requested_change::ChangeTimeout;
use crate::node::core::Core;

/// The first version that can identify topics by ID.
const VERSION_WITH_IDS: i16 = 6;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let mut responses = Vec::new();
    let mut deletions = Vec::with_capacity(request.topics.len().max(request.topic_names.len()));
    if version >= VERSION_WITH_IDS {
        for topic in &request.topics {
            match (topic.name, topic.topic_id) {
                (Some(name), id) if id.is_nil() => deletions.push(DeleteTopic::Name(name.to_owned())),
                (None, id) if !id.is_nil() => deletions.push(DeleteTopic::Id(TopicId(id))),
                (name, topic_id) => responses.push(TopicResult {
                    name: name.map(Cow::Borrowed),
                    topic_id,
                    error_code: ErrorCode::InvalidRequest,
                    error_message: Some("specify either a topic name or a topic ID".into()),
                }),
            }
        }
    } else {
        deletions.extend(request.topic_names.iter().map(|n| DeleteTopic::Name((*n).to_owned())));
    }
    let (catalog, permit) = (call.core.catalog(), call.permit());
    deletions.retain(|requested| match authorization_error(&catalog, &permit, requested) {
        None => true,
        Some(refused) => {
            responses.push(refused);
            false
        }
    });
    let (deletions, repeated) = split_duplicates(catalog.image(), deletions);
    let duplicate =
        |topic| failed(topic, ErrorCode::InvalidRequest, "duplicate topic in the request".to_owned());
    responses.extend(repeated.iter().map(duplicate));
    let found = deletions.iter().filter_map(|requested| match requested {
        DeleteTopic::Name(name) => catalog.topic(name),
        DeleteTopic::Id(id) => catalog.topic_by_id(*id),
    });
    let partitions = found.map(|entry| entry.topic.partitions.len()).sum();
    if let Err((code, message)) = call.session.throttle.charge_mutations(call.core, partitions, version >= 5)
    {
        responses.extend(deletions.iter().map(|requested| failed(requested, code, message.clone())));
        call.respond(&Response { responses, ..Response::default() });
        return Ok(());
    }
    responses.extend(delete(call.core, &deletions, ChangeTimeout::from_millis(request.timeout_ms)).await);
    for result in &mut responses {
        result.error_code = error_for_version(ApiKey::DeleteTopics, version, result.error_code);
    }
    let deleted = responses.iter().filter(|result| !result.error_code.is_err());
    call.audit_change("deleted topics", deleted.filter_map(|result| result.name.as_deref()));
    call.respond(&Response { responses, ..Response::default() });
    Ok(())
}

/// Returns an error result if the client may not delete the topic. Without DESCRIBE permission, the result contains
/// only the name or ID that the client supplied.
fn authorization_error(
    catalog: &Catalog,
    permit: &Permit,
    requested: &DeleteTopic,
) -> Option<TopicResult<'static>> {
    if permit.allows_all() || permit.allows(Operation::Delete, ResourceType::Cluster, CLUSTER_NAME) {
        return None;
    }
    let name = match requested {
        DeleteTopic::Name(name) => name.as_str(),
        DeleteTopic::Id(id) => &catalog.topic_by_id(*id)?.topic.name,
    };
    let (code, message) = errors::authorization_failure(permit.topic(Operation::Delete, name).err()?);
    if !permit.allows(Operation::Describe, ResourceType::Topic, name) {
        return Some(failed(requested, code, message));
    }
    Some(match catalog.topic(name) {
        Some(_) => TopicResult { name: Some(name.to_owned().into()), ..failed(requested, code, message) },
        None => failed(requested, ErrorCode::UnknownTopicOrPartition, "the topic does not exist".to_owned()),
    })
}

/// Deletes the topics, and returns a result for each.
async fn delete<R: Runtime>(
    core: &Rc<Core<R>>,
    requested: &[DeleteTopic],
    timeout: ChangeTimeout,
) -> Vec<TopicResult<'static>> {
    let deletions = requested.iter().cloned().map(Ok).collect();
    let outcomes = decide_in_steps(core, timeout, deletions, |_| topic_cost(0), delete_topics).await;

    let results = requested.iter().zip(outcomes).map(|(requested, outcome)| match outcome {
        Ok(deleted) => TopicResult {
            name: Some(Cow::Owned(deleted.name)),
            topic_id: deleted.id.0,
            ..TopicResult::default()
        },
        Err((code, message)) => failed(requested, code, message),
    });
    results.collect()
}

fn failed(requested: &DeleteTopic, error_code: ErrorCode, message: String) -> TopicResult<'static> {
    let (name, topic_id) = match requested {
        DeleteTopic::Name(name) => (Some(Cow::Owned(name.clone())), TopicId::ZERO),
        DeleteTopic::Id(id) => (None, *id),
    };
    TopicResult { name, topic_id: topic_id.0, error_code, error_message: Some(Cow::Owned(message)) }
}
