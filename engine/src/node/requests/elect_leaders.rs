//! ElectLeaders (43): preferred leaders lead again at once, where they are in sync. All others are elected when brokers go and
//! come, and nobody has to ask. But for one kind: where none is left that is in sync, another replica leads, and what it lacks is lost.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;

use wire::ErrorCode;
use wire::elect_leaders::{PartitionResult, Request, Response, TopicResult};

use super::call::{Call, Refused};
use super::errors;
use super::errors::{Fault, told};
use crate::base::CoreId;
use crate::controller::{self, Context, elect_preferred};
use crate::io::Runtime;
use crate::metadata::{Operation, Topic};
use crate::node::control::ControlError;
use crate::node::core::Core;
use crate::node::requested_change::{ChangeTimeout, run_within};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request<'_> = call.decode()?;
    Refused::above_items(request.topic_partitions.iter().flatten().map(|t| t.partitions.len()))?;
    if let Err(code) = call.permit().cluster(Operation::Alter) {
        // Version 0 has no code for the whole.
        let refused = |&partition_id| PartitionResult { partition_id, error_code: code, error_message: None };
        let results = request.topic_partitions.iter().flatten().map(|asked| TopicResult {
            topic: Cow::Borrowed(asked.topic),
            partition_result: asked.partitions.iter().map(refused).collect(),
        });
        call.answer(&Response {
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
        call.answer(&response);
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
    let each = |(topic, indexes): &(Arc<str>, Vec<i32>)| {
        indexes.iter().map(|index| (topic.clone(), *index)).collect::<Vec<_>>()
    };
    let asked: Vec<(Arc<str>, i32)> = topics.iter().flat_map(each).collect();
    let count = asked.len();
    let timeout = ChangeTimeout::from_millis(request.timeout_ms);
    let decided = match request.election_type {
        UNCLEAN => {
            let elect = move |core: Rc<Core<R>>, deadline| core.elect_whoever_is_left(asked, deadline);
            call.core.call(CoreId(0), move |core| run_within(core, timeout, elect)).await
        }
        _ => elect(&call, asked, timeout).await,
    };
    let outcomes: Vec<Result<(), Fault>> = match decided {
        Ok(replies) => {
            replies.into_iter().map(|r| r.map_err(|e| (errors::of_refusal(&e), e.message))).collect()
        }
        Err(error) => vec![Err(errors::of_control(&error)); count],
    };
    let elected = topics.iter().flat_map(each).zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
    call.did("elected leaders", elected.map(|((topic, index), _)| format!("{topic}-{index}")));
    let mut outcomes = outcomes.into_iter();
    let results = topics.iter().map(|(topic, indexes)| {
        let told = indexes.iter().zip(&mut outcomes).map(|(index, outcome)| {
            let (error_code, error_message) = told(outcome);
            PartitionResult { partition_id: *index, error_code, error_message }
        });
        // Asked for all, partitions that need no election are not named. Their topics are.
        let is_told =
            |result: &PartitionResult<'_>| !is_for_all || result.error_code != ErrorCode::ElectionNotNeeded;
        TopicResult { topic: Cow::Borrowed(topic), partition_result: told.filter(is_told).collect() }
    });
    response.replica_election_results = results.collect();
    call.answer(&response);
    Ok(())
}

async fn elect<R: Runtime>(
    call: &Call<'_, R>,
    asked: Vec<(Arc<str>, i32)>,
    timeout: ChangeTimeout,
) -> Result<Vec<Result<(), controller::Refused>>, ControlError> {
    let cores = call.core.node.cores;
    let change = call.core.change_within(timeout, move |catalog| {
        let context = Context { image: catalog.image(), settings: catalog.broker(), cores };
        let decision = elect_preferred(context, &asked);
        (decision.records, decision.replies)
    });
    change.await
}
