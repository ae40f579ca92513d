//! CreateTopics (19).

use std::borrow::Cow;
use std::rc::Rc;

use base::NodeId;
use base::io::Runtime;
use cluster::controller::{
    ControllerContext, ControllerError as ItemRefused, CreateTopic, CreatedTopic, create_topics,
};
use metadata::config::topic;
use metadata::{CLUSTER_NAME, Operation, ResourceType};
use uuid::Uuid;
use wire::ErrorCode;
use wire::create_topics::{Request, Response, Topic, TopicConfigResult, TopicResult};

use crate::node::core::Core;
use crate::node::errors;
use crate::node::limits::TOPICS_PER_REQUEST_MAX;
use crate::node::quorum::error::ControlError;
use crate::node::quorum::requested_change::ChangeTimeout;
use crate::node::requests::common::call::{ApiCall, RequestError};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let permit = call.permit();
    let can_create_any = permit.allows(Operation::Create, ResourceType::Cluster, CLUSTER_NAME);
    let denial = |topic: &Topic<'_>| {
        if can_create_any { None } else { permit.topic(Operation::Create, topic.name).err() }
    };
    let refused = request.topics.iter().filter_map(|topic| {
        let (code, message) = errors::authorization_failure(denial(topic)?);
        Some(failed(topic.name.to_owned(), code, message))
    });
    let refused: Vec<TopicResult<'_>> = refused.collect();
    let new_topics: Vec<CreateTopic> =
        request.topics.iter().filter(|topic| denial(topic).is_none()).map(parse_topic).collect();
    let names: Vec<String> = new_topics.iter().map(|t| t.name.clone()).collect();
    let fail_all = |code: ErrorCode, message: &str| -> Vec<TopicResult<'static>> {
        names.iter().map(|name| failed(name.clone(), code, message.to_owned())).collect()
    };
    let default_partitions = call.core.catalog().broker().num_partitions as usize;
    let size = |topic: &CreateTopic| {
        usize::try_from(topic.partitions).unwrap_or(default_partitions).max(topic.assignments.len())
    };
    let partitions = if request.validate_only { 0 } else { new_topics.iter().map(size).sum() };
    let mut topics = if new_topics.len() > TOPICS_PER_REQUEST_MAX {
        let message = format!("more than {TOPICS_PER_REQUEST_MAX} topics in one request");
        fail_all(ErrorCode::PolicyViolation, &message)
    } else if let Err((code, message)) =
        call.session.throttle.charge_mutations(call.core, partitions, call.header.api_version >= 6)
    {
        fail_all(code, &message)
    } else {
        match create(
            call.core,
            new_topics,
            request.validate_only,
            ChangeTimeout::from_millis(request.timeout_ms),
        )
        .await
        {
            Err(error) => {
                let (code, message) = errors::from_control_error(&error);
                fail_all(code, &message)
            }
            Ok(replies) => names
                .iter()
                .zip(replies)
                .map(|(name, reply)| match reply {
                    Ok(created) => {
                        let mut result = result(call.core, created);
                        if let Err(code) = permit.topic(Operation::DescribeConfigs, name) {
                            result.topic_config_error_code = code;
                            result.configs = Some(Vec::new());
                            (result.num_partitions, result.replication_factor) = (-1, -1);
                        }
                        result
                    }
                    Err(refused) => failed(name.clone(), errors::from_rejection(&refused), refused.message),
                })
                .collect(),
        }
    };
    if !request.validate_only {
        let succeeded = topics.iter().filter(|topic| !topic.error_code.is_err());
        call.audit_change("created topics", succeeded.map(|topic| &*topic.name));
    }
    topics.extend(refused);
    call.respond(&Response { topics, ..Response::default() });
    Ok(())
}

/// Creates the topics, or only validates them if `validate_only` is set.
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

fn result<R: Runtime>(core: &Core<R>, created: CreatedTopic) -> TopicResult<'static> {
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

fn failed(name: String, error_code: ErrorCode, message: String) -> TopicResult<'static> {
    TopicResult {
        name: Cow::Owned(name),
        error_code,
        error_message: Some(Cow::Owned(message)),
        ..TopicResult::default()
    }
}
