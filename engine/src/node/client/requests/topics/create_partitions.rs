//! CreatePartitions (37).

use std::borrow::Cow;

use base::NodeId;
use base::io::Runtime;
use cluster::controller::{ControllerContext, NewPartitions, add_partitions};
use metadata::Operation;
use wire::create_partitions::{Request, Response, Topic, TopicResult};

use crate::node::client::errors;
use crate::node::client::errors::{ApiError, error_fields};
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::stepped_change::{
    decide_in_steps, refuse_duplicates, topic_cost, validate_in_steps,
};
use crate::node::context::catalog::INTERNAL_TOPICS;
use crate::node::control::quorum::requested_change::ChangeTimeout;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let permit = call.permit();
    let authorized = |topic: &Topic<'_>| {
        permit.topic(Operation::Alter, topic.name).map_err(errors::authorization_failure)?;
        Ok(parse_topic(topic))
    };
    let requested = request.topics.iter().map(authorized).collect();

    let outcomes = expand(&mut call, &request, requested).await;

    let results: Vec<TopicResult<'_>> =
        request.topics.iter().zip(outcomes).map(|(topic, outcome)| result(topic, outcome)).collect();
    if !request.validate_only {
        let grown = results.iter().filter(|result| !result.error_code.is_err());
        call.audit_change("added partitions", grown.map(|result| &*result.name));
    }
    call.respond(&Response { results, ..Response::default() });
    Ok(())
}

/// Charges the client's quota and adds the partitions. Returns one result per topic of the request.
async fn expand<R: Runtime>(
    call: &mut ApiCall<'_, R>,
    request: &Request<'_>,
    mut requested: Vec<Result<NewPartitions, ApiError>>,
) -> Vec<Result<(), ApiError>> {
    let (core, catalog, validate_only) = (call.core, call.core.catalog(), request.validate_only);
    let added = |grown: &NewPartitions| {
        usize::try_from(grown.partitions)
            .ok()?
            .checked_sub(catalog.topic(&grown.name)?.topic.partitions.len())
    };

    let partitions = if validate_only { 0 } else { requested.iter().flatten().filter_map(added).sum() };
    if let Err(error) = call.session.throttle.charge_mutations(core, partitions, call.header.api_version >= 3)
    {
        return requested.into_iter().map(|topic| topic.and(Err(error.clone()))).collect();
    }

    refuse_duplicates(&mut requested, "topic", |topic| Some(topic.name.clone()));

    // Placing new partitions also visits the existing ones.
    let cost = |grown: &NewPartitions| topic_cost(usize::try_from(grown.partitions).unwrap_or(0));
    let timeout = ChangeTimeout::from_millis(request.timeout_ms);
    let decide = |context: ControllerContext<'_>, step: &[NewPartitions]| {
        add_partitions(context, step, &INTERNAL_TOPICS, false)
    };
    if validate_only {
        validate_in_steps(core, timeout, requested, cost, decide).await
    } else {
        decide_in_steps(core, timeout, requested, cost, decide).await
    }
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
