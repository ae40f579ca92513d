//! ElectLeaders (43): triggers preferred or unclean leader elections.
//!
//! A preferred election moves leadership to the preferred replica if it is in the ISR, once it has every acknowledged
//! record. An unclean election chooses an out-of-sync replica when no in-sync replica is available, and loses the records
//! that this replica lacks. Elections after a broker fails or returns are automatic and do not need this API.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::CoreId;
use base::io::Runtime;
use cluster::controller::elect_preferred;
use metadata::{Operation, Topic};
use wire::ErrorCode;
use wire::elect_leaders::{PartitionResult, Request, Response, TopicResult};

use crate::node::client::errors;
use crate::node::client::errors::{ApiError, error_fields};
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::leader_change::change_leaders;
use crate::node::client::requests::common::stepped_change::{not_attempted, to_outcomes};
use crate::node::context::limits::CHANGE_COST_MAX;
use crate::node::control::quorum::requested_change::ChangeTimeout;
use crate::node::core::Core;

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    if let Err(code) = call.permit().cluster(Operation::Alter) {
        // Version 0 has no top-level error code, so each partition carries the error too.
        let denied = |&partition_id| PartitionResult { partition_id, error_code: code, error_message: None };
        let results = request.topic_partitions.iter().flatten().map(|requested| TopicResult {
            topic: Cow::Borrowed(requested.topic),
            partition_result: requested.partitions.iter().map(denied).collect(),
        });
        call.respond(&Response {
            error_code: code,
            replica_election_results: results.collect(),
            ..Response::default()
        });
        return Ok(());
    }
    let catalog = call.core.catalog();
    let mut response = Response::default();
    if ![PREFERRED, UNCLEAN].contains(&request.election_type) {
        response.error_code = ErrorCode::InvalidRequest;
        call.respond(&response);
        return Ok(());
    }
    let is_for_all = request.topic_partitions.is_none();
    let topics: Vec<(Arc<str>, Vec<i32>)> = match request.topic_partitions {
        Some(topics) => topics.into_iter().map(|t| (t.topic.into(), t.partitions)).collect(),
        None => {
            let all = |t: &Topic| t.keyed().map(|(key, _)| key.index).collect();
            catalog.image().topics().map(|topic| (topic.name.as_str().into(), all(topic))).collect()
        }
    };
    let expand = |(topic, indexes): &(Arc<str>, Vec<i32>)| {
        indexes.iter().map(|index| (topic.clone(), *index)).collect::<Vec<_>>()
    };
    let requested: Vec<(Arc<str>, i32)> = topics.iter().flat_map(expand).collect();

    let timeout = ChangeTimeout::from_millis(request.timeout_ms);
    let outcomes = if request.election_type == UNCLEAN {
        elect_unclean(call.core, &requested, timeout).await
    } else {
        let requested = requested.into_iter().map(Ok).collect();
        change_leaders(
            call.core,
            timeout,
            requested,
            |(topic, index): &(Arc<str>, i32)| (topic, *index),
            elect_preferred,
        )
        .await
    };

    let elected = topics.iter().flat_map(expand).zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
    call.audit_change("elected leaders", elected.map(|((topic, index), _)| format!("{topic}-{index}")));
    let mut outcomes = outcomes.into_iter();
    let results = topics.iter().map(|(topic, indexes)| {
        let partitions = indexes.iter().zip(&mut outcomes).map(|(index, outcome)| {
            let (error_code, error_message) = error_fields(outcome);
            PartitionResult { partition_id: *index, error_code, error_message }
        });
        // A request for all partitions omits those that need no election, but still lists their topics.
        let is_included =
            |result: &PartitionResult<'_>| !is_for_all || result.error_code != ErrorCode::ElectionNotNeeded;
        TopicResult {
            topic: Cow::Borrowed(topic),
            partition_result: partitions.filter(is_included).collect(),
        }
    });
    response.replica_election_results = results.collect();
    call.respond(&response);
    Ok(())
}

/// Holds the elections in steps, each of which first asks the replicas for their logs.
async fn elect_unclean<R: Runtime>(
    core: &Rc<Core<R>>,
    requested: &[(Arc<str>, i32)],
    timeout: ChangeTimeout,
) -> Vec<Result<(), ApiError>> {
    let mut outcomes = Vec::with_capacity(requested.len());
    let began = core.monotonic();
    for step in requested.chunks(CHANGE_COST_MAX).map(<[_]>::to_vec) {
        let elapsed = if outcomes.is_empty() { Duration::ZERO } else { core.monotonic().since(began) };
        let Some(timeout) = timeout.left_after(elapsed) else {
            outcomes.resize(requested.len(), Err(not_attempted(ErrorCode::RequestTimedOut)));
            break;
        };

        let run = move |core: Rc<Core<R>>| async move {
            let elect = |deadline| core.controller().clone().elect_unclean_on_request(step, deadline);
            core.quorum().run_within(timeout, elect).await
        };

        match core.call(CoreId(0), run).await {
            Ok(replies) => outcomes.extend(to_outcomes(replies)),
            Err(error) => {
                outcomes.resize(requested.len(), Err(errors::from_control_error(&error)));
                break;
            }
        }
    }
    outcomes
}
