//! CreateTopics (19).

use std::borrow::Cow;
use std::rc::Rc;

use base::io::Runtime;
use base::{NodeId, TopicId};
use cluster::controller::{
    ControllerContext, ControllerError as ItemRefused, CreateTopic, CreatedTopic, create_topics,
};
use metadata::config::topic;
use metadata::{CLUSTER_NAME, Operation, ResourceType};
use uuid::Uuid;
use wire::ErrorCode;
use wire::create_topics::{Request, Response, Topic, TopicConfigResult, TopicResult};

use crate::node::client::errors::{self, ApiError};
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::incremental_response::IncrementalResponse;
use crate::node::client::requests::common::stepped_change::{
    decide_in_steps, refuse_duplicates, topic_cost, validate_in_steps,
};
use crate::node::control::quorum::error::ControlError;
use crate::node::control::quorum::requested_change::ChangeTimeout;
use crate::node::core::Core;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let permit = call.permit();
    let can_create_any = permit.allows(Operation::Create, ResourceType::Cluster, CLUSTER_NAME);
    let authorized = |topic: &Topic<'_>| {
        if !can_create_any {
            permit.topic(Operation::Create, topic.name).map_err(errors::authorization_failure)?;
        }
        Ok(parse_topic(topic))
    };
    let requested = request.topics.iter().map(authorized).collect();

    let outcomes = create_requested(&mut call, &request, requested).await;
    if !request.validate_only {
        call.audit_change("created topics", outcomes.iter().flatten().map(|created| &created.name));
    }

    let mut response = IncrementalResponse::begin::<Response<'_>>(&call, outcomes.len());
    for (topic, outcome) in request.topics.iter().zip(outcomes) {
        let result = match (outcome, permit.topic(Operation::DescribeConfigs, topic.name)) {
            (Err((code, message)), _) => failed(topic.name, code, message),
            (Ok(created), Err(code)) => undescribed(created, code),
            (Ok(created), Ok(())) if response.is_full() => undescribed(created, ErrorCode::PolicyViolation),
            (Ok(created), Ok(())) => described(call.core, created),
        };
        response.push(&result).await;
    }
    response.finish();
    Ok(())
}

/// Charges the client's quota and creates the topics. Returns one result per topic of the request.
async fn create_requested<R: Runtime>(
    call: &mut ApiCall<'_, R>,
    request: &Request<'_>,
    mut requested: Vec<Result<CreateTopic, ApiError>>,
) -> Vec<Result<CreatedTopic, ApiError>> {
    let (core, validate_only) = (call.core, request.validate_only);
    let default_partitions = core.catalog().broker().num_partitions as usize;
    let size = |topic: &CreateTopic| {
        usize::try_from(topic.partitions).unwrap_or(default_partitions).max(topic.assignments.len())
    };

    let partitions = if validate_only { 0 } else { requested.iter().flatten().map(size).sum() };
    if let Err(error) = call.session.throttle.charge_mutations(core, partitions, call.header.api_version >= 6)
    {
        return requested.into_iter().map(|topic| topic.and(Err(error.clone()))).collect();
    }

    refuse_duplicates(&mut requested, "topic", |topic| Some(topic.name.clone()));
    let with_id = |topic: Result<CreateTopic, ApiError>| Ok((topic?, core.runtime.random_id()));
    let requested = requested.into_iter().map(with_id).collect();

    let timeout = ChangeTimeout::from_millis(request.timeout_ms);
    let cost = |(topic, _): &(CreateTopic, Uuid)| topic_cost(size(topic));
    let decide = |context: ControllerContext<'_>, step: &[(CreateTopic, Uuid)]| {
        let (topics, mut ids): (Vec<_>, Vec<_>) = step.iter().cloned().unzip();
        create_topics(context, &topics, false, || ids.pop().expect("one ID per topic"))
    };
    if validate_only {
        let mut outcomes = validate_in_steps(core, timeout, requested, cost, decide).await;
        // As in Kafka, a topic that was not created has no ID.
        outcomes.iter_mut().flatten().for_each(|topic| topic.id = TopicId(Uuid::nil()));
        outcomes
    } else {
        decide_in_steps(core, timeout, requested, cost, decide).await
    }
}

/// Creates the topics in one metadata change, or only validates them if `validate_only` is set.
pub(crate) async fn create<R: Runtime>(
    core: &Rc<Core<R>>,
    new_topics: Vec<CreateTopic>,
    validate_only: bool,
    timeout: ChangeTimeout,
) -> Result<Vec<Result<CreatedTopic, ItemRefused>>, ControlError> {
    let cores = core.node.cores;
    let ids: Vec<Uuid> = new_topics.iter().map(|_| core.runtime.random_id()).collect();
    core.metadata
        .change_metadata_within(timeout, move |catalog| {
            let context = ControllerContext { image: catalog.image(), settings: catalog.broker(), cores };
            let mut ids = ids.iter().copied();
            let new_id = || ids.next().expect("one ID per topic");
            let decision = create_topics(context, &new_topics, validate_only, new_id);
            (decision.records, decision.replies)
        })
        .await
}

fn parse_topic(topic: &Topic<'_>) -> CreateTopic {
    let nodes = |ids: &[i32]| ids.iter().map(|&id| NodeId(id)).collect();
    CreateTopic {
        name: topic.name.to_owned(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic.assignments.iter().map(|a| (a.partition_index, nodes(&a.broker_ids))).collect(),
        configs: topic.configs.iter().map(|c| (c.name.to_owned(), c.value.map(str::to_owned))).collect(),
    }
}

fn described<R: Runtime>(core: &Core<R>, created: CreatedTopic) -> TopicResult<'static> {
    let described = topic::describe(&created.configs, core.catalog().broker());
    let configs = described.into_iter().map(|d| TopicConfigResult {
        name: d.name,
        value: d.value.map(Cow::Owned),
        read_only: d.read_only,
        config_source: d.source as i8,
        is_sensitive: d.sensitive,
    });
    TopicResult {
        name: Cow::Owned(created.name),
        topic_id: created.id.0,
        num_partitions: created.partitions,
        replication_factor: created.replication_factor,
        configs: Some(configs.collect()),
        ..TopicResult::default()
    }
}

/// Reports a created topic without its settings.
fn undescribed(created: CreatedTopic, topic_config_error_code: ErrorCode) -> TopicResult<'static> {
    TopicResult {
        name: Cow::Owned(created.name),
        topic_id: created.id.0,
        topic_config_error_code,
        num_partitions: -1,
        replication_factor: -1,
        configs: Some(Vec::new()),
        ..TopicResult::default()
    }
}

fn failed(name: &str, error_code: ErrorCode, message: String) -> TopicResult<'_> {
    TopicResult {
        name: Cow::Borrowed(name),
        error_code,
        error_message: Some(Cow::Owned(message)),
        ..TopicResult::default()
    }
}
