//! DeleteTopics (20).

use std::borrow::Cow;
use std::rc::Rc;

use wire::ErrorCode;
use wire::delete_topics::{Request, Response, TopicResult};

use super::call::{Call, Refused};
use super::errors;
use super::permit::Permit;
use crate::base::TopicId;
use crate::controller::{Context, DeleteTopic, delete_topics, part_repeated};
use crate::io::Runtime;
use crate::metadata::{CLUSTER_NAME, Operation, ResourceType};
use crate::node::catalog::Catalog;
use crate::node::core::Core;
use crate::node::limits::{ITEMS_PER_REQUEST_MAX, TOPICS_PER_REQUEST_MAX};
use crate::node::requested_change::ChangeTimeout;

/// The first version whose topics may be named by id.
const VERSION_WITH_IDS: i16 = 6;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    Refused::above(ITEMS_PER_REQUEST_MAX, request.topics.len().max(request.topic_names.len()))?;
    let mut responses = Vec::new();
    let mut wanted = Vec::with_capacity(request.topics.len().max(request.topic_names.len()));
    if version >= VERSION_WITH_IDS {
        for topic in &request.topics {
            match (topic.name, topic.topic_id) {
                (Some(name), id) if id.is_nil() => wanted.push(DeleteTopic::Name(name.to_owned())),
                (None, id) if !id.is_nil() => wanted.push(DeleteTopic::Id(TopicId(id))),
                (name, topic_id) => responses.push(TopicResult {
                    name: name.map(Cow::Borrowed),
                    topic_id,
                    error_code: ErrorCode::InvalidRequest,
                    error_message: Some("a topic is named either by its name or by its id".into()),
                }),
            }
        }
    } else {
        wanted.extend(request.topic_names.iter().map(|n| DeleteTopic::Name((*n).to_owned())));
    }
    let (catalog, permit) = (call.core.catalog(), call.permit());
    wanted.retain(|asked| match refusal(&catalog, &permit, asked) {
        None => true,
        Some(refused) => {
            responses.push(refused);
            false
        }
    });
    let (wanted, repeated) = part_repeated(catalog.image(), wanted);
    let twice = |topic| {
        failed(topic, ErrorCode::InvalidRequest, "the topic is named twice in this request".to_owned())
    };
    responses.extend(repeated.iter().map(twice));
    let found = wanted.iter().filter_map(|asked| match asked {
        DeleteTopic::Name(name) => catalog.topic(name),
        DeleteTopic::Id(id) => catalog.topic_by_id(*id),
    });
    let partitions = found.map(|entry| entry.topic.partitions.len()).sum();
    if let Err((code, message)) = call.session.throttle.mutate(call.core, partitions, version >= 5) {
        responses.extend(wanted.iter().map(|asked| failed(asked, code, message.clone())));
        call.answer(&Response { responses, ..Response::default() });
        return Ok(());
    }
    // Several changes if they are many: what else the cores do goes on in between.
    for part in wanted.chunks(TOPICS_PER_REQUEST_MAX) {
        responses.extend(delete(call.core, part, ChangeTimeout::from_millis(request.timeout_ms)).await);
    }
    let gone = responses.iter().filter(|result| !result.error_code.is_err());
    call.did("deleted topics", gone.filter_map(|result| result.name.as_deref()));
    call.answer(&Response { responses, ..Response::default() });
    Ok(())
}

/// What a client is told that may not delete a topic. Who may not see it either hears neither its name nor its id.
fn refusal(catalog: &Catalog, permit: &Permit, asked: &DeleteTopic) -> Option<TopicResult<'static>> {
    if permit.is_free() || permit.sees(Operation::Delete, ResourceType::Cluster, CLUSTER_NAME) {
        return None;
    }
    let name = match asked {
        DeleteTopic::Name(name) => name.as_str(),
        DeleteTopic::Id(id) => &catalog.topic_by_id(*id)?.topic.name,
    };
    let (code, message) = errors::of_permit(permit.topic(Operation::Delete, name).err()?);
    if !permit.sees(Operation::Describe, ResourceType::Topic, name) {
        return Some(failed(asked, code, message));
    }
    Some(match catalog.topic(name) {
        Some(_) => TopicResult { name: Some(name.to_owned().into()), ..failed(asked, code, message) },
        None => failed(asked, ErrorCode::UnknownTopicOrPartition, "the topic does not exist".to_owned()),
    })
}

/// Deletes topics in one change.
async fn delete<R: Runtime>(
    core: &Rc<Core<R>>,
    asked: &[DeleteTopic],
    timeout: ChangeTimeout,
) -> Vec<TopicResult<'static>> {
    let (wanted, cores) = (asked.to_vec(), core.node.cores);
    let change = core.change_within(timeout, move |catalog| {
        let context = Context { image: catalog.image(), settings: catalog.broker(), cores };
        let decision = delete_topics(context, &wanted);
        (decision.records, decision.replies)
    });
    match change.await.map_err(|error| errors::of_control(&error)) {
        Err((code, message)) => asked.iter().map(|a| failed(a, code, message.clone())).collect(),
        Ok(replies) => asked
            .iter()
            .zip(replies)
            .map(|(asked, reply)| match reply {
                Ok(deleted) => TopicResult {
                    name: Some(Cow::Owned(deleted.name)),
                    topic_id: deleted.id.0,
                    ..TopicResult::default()
                },
                Err(refused) => failed(asked, errors::of_refusal(&refused), refused.message),
            })
            .collect(),
    }
}

fn failed(asked: &DeleteTopic, error_code: ErrorCode, message: String) -> TopicResult<'static> {
    let (name, topic_id) = match asked {
        DeleteTopic::Name(name) => (Some(Cow::Owned(name.clone())), TopicId::ZERO),
        DeleteTopic::Id(id) => (None, *id),
    };
    TopicResult { name, topic_id: topic_id.0, error_code, error_message: Some(Cow::Owned(message)) }
}
