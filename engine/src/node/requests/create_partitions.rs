//! CreatePartitions (37).

use std::borrow::Cow;

use wire::ErrorCode;
use wire::create_partitions::{Request, Response, Topic, TopicResult};

use super::call::{Call, Refused};
use super::errors;
use super::errors::{Fault, told};
use crate::base::NodeId;
use crate::controller::{Context, GrowTopic, grow_topics};
use crate::io::Runtime;
use crate::metadata::Operation;
use crate::node::catalog::INTERNAL_TOPICS;
use crate::node::limits::{ITEMS_PER_REQUEST_MAX, TOPICS_PER_REQUEST_MAX};
use crate::node::requested_change::ChangeTimeout;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request<'_> = call.decode()?;
    Refused::above(ITEMS_PER_REQUEST_MAX, request.topics.len())?;
    let permit = call.permit();
    let denied: Vec<Option<Fault>> = request
        .topics
        .iter()
        .map(|topic| permit.topic(Operation::Alter, topic.name).err().map(errors::of_permit))
        .collect();
    let allowed = request.topics.iter().zip(&denied).filter(|(_, denied)| denied.is_none());
    let expansions: Vec<GrowTopic> = allowed.map(|(topic, _)| wanted(topic)).collect();
    let catalog = call.core.catalog();
    let added = |grown: &GrowTopic| {
        usize::try_from(grown.partitions)
            .ok()?
            .checked_sub(catalog.topic(&grown.name)?.topic.partitions.len())
    };
    let partitions = if request.validate_only { 0 } else { expansions.iter().filter_map(added).sum() };
    let outcomes: Vec<Result<(), Fault>> = if expansions.len() > TOPICS_PER_REQUEST_MAX {
        let message = format!("more than {TOPICS_PER_REQUEST_MAX} topics in one request");
        vec![Err((ErrorCode::PolicyViolation, message)); expansions.len()]
    } else if let Err(api_error) =
        call.session.throttle.mutate(call.core, partitions, call.header.api_version >= 3)
    {
        vec![Err(api_error); expansions.len()]
    } else {
        let (cores, validate_only, count) = (call.core.node.cores, request.validate_only, expansions.len());
        let change =
            call.core.change_within(ChangeTimeout::from_millis(request.timeout_ms), move |catalog| {
                let context = Context { image: catalog.image(), settings: catalog.broker(), cores };
                let decision = grow_topics(context, &expansions, &INTERNAL_TOPICS, validate_only);
                (decision.records, decision.replies)
            });
        match change.await {
            Ok(replies) => {
                replies.into_iter().map(|r| r.map_err(|e| (errors::of_refusal(&e), e.message))).collect()
            }
            Err(error) => vec![Err(errors::of_control(&error)); count],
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
        call.did("added partitions", grown.map(|result| &*result.name));
    }
    call.answer(&Response { results, ..Response::default() });
    Ok(())
}

fn wanted(topic: &Topic<'_>) -> GrowTopic {
    let nodes = |ids: &[i32]| ids.iter().map(|&id| NodeId(id)).collect();
    GrowTopic {
        name: topic.name.to_owned(),
        partitions: topic.count,
        assignments: topic.assignments.as_ref().map(|all| all.iter().map(|a| nodes(&a.broker_ids)).collect()),
    }
}

fn result<'a>(topic: &Topic<'a>, outcome: Result<(), Fault>) -> TopicResult<'a> {
    let (error_code, error_message) = told(outcome);
    TopicResult { name: Cow::Borrowed(topic.name), error_code, error_message }
}
