//! StreamsGroupHeartbeat (88): membership in a streams group (KIP-1071), and the creation of its internal topics.

use std::borrow::Cow;

use base::io::Runtime;
use cluster::controller::{
    ControllerContext, ControllerErrorKind, CreateTopic, check_topic_name, create_topics,
};
use coordinator::group::{
    GroupRejection, GroupRequest, GroupResponse, StreamsHeartbeatRequest, StreamsHeartbeatResponse,
    StreamsStatus,
};
use metadata::{CLUSTER_NAME, Operation, ResourceType};
use uuid::Uuid;
use wire::ErrorCode;
use wire::streams_group_heartbeat::{Request, Response, TopicInfo};

use super::group;
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::permit::Permit;
use crate::node::client::requests::topics::create_topics::create;
use crate::node::context::catalog::INTERNAL_TOPICS;
use crate::node::control::quorum::requested_change::ChangeTimeout;

/// An error code and a message, which may be empty.
type HeartbeatError = (ErrorCode, String);

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let response = heartbeat(&mut call, &request).await.unwrap_or_else(|(error_code, text)| Response {
        error_code,
        error_message: (!text.is_empty()).then_some(Cow::Owned(text)),
        status: Some(Vec::new()),
        ..Response::default()
    });
    call.respond(&response);
    Ok(())
}

async fn heartbeat<R: Runtime>(
    call: &mut ApiCall<'_, R>,
    request: &Request<'_>,
) -> Result<Response<'static>, HeartbeatError> {
    authorize(&call.permit(), request)?;
    let mut command = Box::new(StreamsHeartbeatRequest::parse(request).map_err(rejected)?);
    command.client_id = call.header.client_id.as_deref().unwrap_or_default().to_owned();
    command.client_host = call.client_host();
    let result =
        group::call_coordinator(call.core, request.group_id, GroupRequest::StreamsHeartbeat(command)).await;
    let StreamsHeartbeatResponse { mut body, topics_to_create } = match result.map_err(without_message)? {
        GroupResponse::StreamsHeartbeat(result) => *result.map_err(rejected)?,
        other => unreachable!("unexpected coordinator response to StreamsGroupHeartbeat: {other:?}"),
    };
    let statuses = body.status.get_or_insert_default();
    if call.version() == 0 {
        statuses.retain(|status| status.status_code != StreamsStatus::MissingClientTags as i8);
    }
    if let Some(status) =
        statuses.iter_mut().find(|status| status.status_code == StreamsStatus::MissingInternalTopics as i8)
        && let Some(failure) = create_internal_topics(call, topics_to_create).await
    {
        status.status_detail = format!("{} Creation failed: {failure:.1000}", status.status_detail).into();
    }
    Ok(body)
}

fn topic_names<'a>(request: &'a Request<'a>) -> impl Iterator<Item = &'a str> {
    request.topology.iter().flat_map(|topology| &topology.subtopologies).flat_map(|subtopology| {
        let internal =
            subtopology.repartition_source_topics.iter().chain(&subtopology.state_changelog_topics);
        let named = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
        named.copied().chain(internal.map(|topic| &*topic.name))
    })
}

fn authorize(permit: &Permit, request: &Request<'_>) -> Result<(), HeartbeatError> {
    permit.group(Operation::Read, request.group_id).map_err(without_message)?;
    for name in topic_names(request) {
        let reason = match check_topic_name(name) {
            Err(error) => error.message,
            Ok(()) if INTERNAL_TOPICS.contains(&name) => "it is internal to the broker".to_owned(),
            Ok(()) => continue,
        };
        return Err((
            ErrorCode::StreamsInvalidTopology,
            format!("A topology cannot use topic {name:.255}: {reason}."),
        ));
    }
    topic_names(request).try_for_each(|name| permit.topic(Operation::Describe, name)).map_err(without_message)
}

/// Creates as many of a streams group's internal topics as the client's permissions and quota allow. If any topic is
/// not created, returns the reason for one of the failures.
async fn create_internal_topics<R: Runtime>(
    call: &mut ApiCall<'_, R>,
    topics: Vec<TopicInfo<'static>>,
) -> Option<String> {
    let (topics, failure) = {
        let catalog = call.core.catalog();
        let context = ControllerContext {
            image: catalog.image(),
            settings: catalog.broker(),
            cores: call.core.node.cores,
        };
        creatable(&call.permit(), context, topics)
    };
    if topics.is_empty() {
        return failure;
    }
    let partitions = topics.iter().map(|topic| topic.partitions as usize).sum();
    if let Err((_, message)) = call.session.throttle.charge_mutations(call.core, partitions, true) {
        return Some(message);
    }
    match create(call.core, topics, false, ChangeTimeout::AUTO_CREATE).await {
        Ok(results) => {
            call.audit_change("created topics", results.iter().flatten().map(|created| &created.name));
            failure
        }
        Err(error) => Some(errors::from_control_error(&error).1),
    }
}

/// Returns the topics that are authorized and valid, and the reason for one of the rejections. Every heartbeat
/// retries a rejected topic, so such topics are filtered out before they reach the controller or use up the
/// controller mutation quota.
fn creatable(
    permit: &Permit,
    context: ControllerContext<'_>,
    topics: Vec<TopicInfo<'_>>,
) -> (Vec<CreateTopic>, Option<String>) {
    let can_create_any = permit.allows(Operation::Create, ResourceType::Cluster, CLUSTER_NAME);
    let (authorized, denied): (Vec<CreateTopic>, Vec<CreateTopic>) = topics
        .into_iter()
        .map(definition)
        .partition(|topic| can_create_any || permit.topic(Operation::Create, &topic.name).is_ok());
    let mut failure = denied.first().map(|topic| format!("not authorized to CREATE topic {}", topic.name));
    let results = create_topics(context, &authorized, true, Uuid::nil).replies;
    let mut valid = Vec::new();
    for (topic, result) in authorized.into_iter().zip(results) {
        match result {
            Ok(_) => valid.push(topic),
            Err(error) if error.kind == ControllerErrorKind::TopicAlreadyExists => {}
            Err(error) => failure = Some(format!("{}: {}", topic.name, error.message)),
        }
    }
    (valid, failure)
}

fn definition(topic: TopicInfo<'_>) -> CreateTopic {
    let configs =
        topic.topic_configs.into_iter().map(|pair| (pair.key.into_owned(), Some(pair.value.into_owned())));
    CreateTopic {
        partitions: topic.partitions,
        replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
        configs: configs.collect(),
        ..CreateTopic::with_defaults(topic.name)
    }
}

fn rejected(rejection: GroupRejection) -> HeartbeatError {
    (errors::from_group_error(rejection.error), rejection.text)
}

fn without_message(code: ErrorCode) -> HeartbeatError {
    (code, String::new())
}
