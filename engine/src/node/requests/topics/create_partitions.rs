//! CreatePartitions (37).

use std::borrow::Cow;

use base::NodeId;
use base::io::Runtime;
use cluster::controller::{ControllerContext, NewPartitions, add_partitions};
use metadata::Operation;
use wire::ErrorCode;
use wire::create_partitions::{Request, Response, Topic, TopicResult};

use crate::node::catalog::INTERNAL_TOPICS;
use crate::node::errors;
use crate::node::errors::{ApiError, error_fields};
use crate::node::limits::TOPICS_PER_REQUEST_MAX;
use crate::node::quorum::requested_change::ChangeTimeout;
use crate::node::requests::common::call::{ApiCall, RequestError};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let permit = call.permit();
    let denied: Vec<Option<ApiError>> = request
        .topics
        .iter()
        .map(|topic| permit.topic(Operation::Alter, topic.name).err().map(errors::authorization_failure))
        .collect();
    let allowed = request.topics.iter().zip(&denied).filter(|(_, denied)| denied.is_none());
    let expansions: Vec<NewPartitions> = allowed.map(|(topic, _)| parse_topic(topic)).collect();
    let catalog = call.core.catalog();
    let added = |grown: &NewPartitions| {
        usize::try_from(grown.partitions)
            .ok()?
            .checked_sub(catalog.topic(&grown.name)?.topic.partitions.len())
    };
    let partitions = if request.validate_only { 0 } else { expansions.iter().filter_map(added).sum() };
    let outcomes: Vec<Result<(), ApiError>> = if expansions.len() > TOPICS_PER_REQUEST_MAX {
        let message = format!("more than {TOPICS_PER_REQUEST_MAX} topics in one request");
        vec![Err((ErrorCode::PolicyViolation, message)); expansions.len()]
    } else if let Err(api_error) =
        call.session.throttle.charge_mutations(call.core, partitions, call.header.api_version >= 3)
    {
        vec![Err(api_error); expansions.len()]
    } else {
        let (cores, validate_only, count) = (call.core.node.cores, request.validate_only, expansions.len());
        let change = call.core.metadata.change_metadata_within(
            ChangeTimeout::from_millis(request.timeout_ms),
            move |catalog| {
                let context = ControllerContext { image: catalog.image(), settings: catalog.broker(), cores };
                let decision = add_partitions(context, &expansions, &INTERNAL_TOPICS, validate_only);
                (decision.records, decision.replies)
            },
        );
        match change.await {
            Ok(replies) => {
                replies.into_iter().map(|r| r.map_err(|e| (errors::from_rejection(&e), e.message))).collect()
            }
            Err(error) => vec![Err(errors::from_control_error(&error)); count],
        }
    };
    let mut outcomes = outcomes.into_iter();
    let outcomes = denied.into_iter().map(|denied| match denied {
        Some(api_error) => Err(api_error),
        None => outcomes.next().expect("one result per authorized topic"),
    });
    let results: Vec<TopicResult<'_>> =
        request.topics.iter().zip(outcomes).map(|(topic, outcome)| result(topic, outcome)).collect();
    if !request.validate_only {
        let grown = results.iter().filter(|result| !result.error_code.is_err());
        call.audit_change("added partitions", grown.map(|result| &*result.name));
    }
    call.respond(&Response { results, ..Response::default() });
    Ok(())
}

fn parse_topic(topic: &Topic<'_>) -> NewPartitions {
    let nodes = |ids: &[i32]| ids.iter().map(|&id| NodeId(id)).collect();
    NewPartitions {
        name: topic.name.to_owned(),
        partitions: topic.count,
        assignments: topic.assignments.as_ref().map(|all| all.iter().map(|a| nodes(&a.broker_ids)).collect()),
    }
}

fn result<'a>(topic: &Topic<'a>, outcome: Result<(), ApiError>) -> TopicResult<'a> {
    let (error_code, error_message) = error_fields(outcome);
    TopicResult { name: Cow::Borrowed(topic.name), error_code, error_message }
}
