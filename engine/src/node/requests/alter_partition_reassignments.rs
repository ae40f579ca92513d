//! AlterPartitionReassignments (45): moves replicas between brokers or changes the replication factor, online. On the
//! core-direct listener, which presents each core as a broker, it moves partitions between cores instead.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;

use wire::ErrorCode;
use wire::alter_partition_reassignments::{Partition, PartitionResult, Request, Response, TopicResult};

use super::call::{Call, Pace, Refused};
use super::errors;
use super::errors::{Fault, told};
use super::named;
use crate::base::NodeId;
use crate::controller::{Context, Reassign, reassign};
use crate::io::Runtime;
use crate::metadata::Operation;
use crate::node::catalog::Catalog;
use crate::node::core::Core;
use crate::node::requested_change::ChangeTimeout;
use crate::node::view::View;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request<'_> = call.decode()?;
    Refused::above_items(request.topics.iter().map(|t| t.partitions.len()))?;
    let authorized = call.permit().cluster(Operation::Alter).map_err(errors::of_permit);
    let outcomes = match authorized {
        Err(_) => vec![authorized.clone(); request.topics.iter().map(|t| t.partitions.len()).sum()],
        Ok(()) if call.view().shows_cores() => move_to_cores(&call, &request).await,
        Ok(()) => move_to_brokers(&call, &request).await,
    };
    let listed = request.topics.iter().flat_map(|t| t.partitions.iter().map(|p| (t.name, p.partition_index)));
    let moved = listed.zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
    call.did("reassigned partitions", moved.map(|((topic, index), _)| format!("{topic}-{index}")));
    let mut outcomes = outcomes.into_iter();
    let responses = request.topics.iter().map(|topic| TopicResult {
        name: Cow::Borrowed(topic.name),
        partitions: topic
            .partitions
            .iter()
            .zip(&mut outcomes)
            .map(|(requested, outcome)| {
                let (error_code, error_message) = told(outcome);
                PartitionResult { partition_index: requested.partition_index, error_code, error_message }
            })
            .collect(),
    });
    let (error_code, error_message) = told(authorized);
    call.answer(&Response {
        error_code,
        error_message,
        allow_replication_factor_change: request.allow_replication_factor_change,
        responses: responses.collect(),
        ..Response::default()
    });
    Ok(())
}

/// Starts or cancels reassignments without waiting for them to finish. Returns one result per partition, in request
/// order.
async fn move_to_brokers<R: Runtime>(call: &Call<'_, R>, request: &Request<'_>) -> Vec<Result<(), Fault>> {
    let nodes = |ids: &Vec<i32>| ids.iter().copied().map(NodeId).collect();
    let mut reassignments = Vec::new();
    for topic in &request.topics {
        let name: Arc<str> = topic.name.into();
        reassignments.extend(topic.partitions.iter().map(|requested| Reassign {
            topic: name.clone(),
            index: requested.partition_index,
            replicas: requested.replicas.as_ref().map(nodes),
        }));
    }
    let (cores, count) = (call.core.node.cores, reassignments.len());
    let may_resize = request.allow_replication_factor_change;
    let change = call.core.change_within(ChangeTimeout::from_millis(request.timeout_ms), move |catalog| {
        let context = Context { image: catalog.image(), settings: catalog.broker(), cores };
        let decision = reassign(context, &reassignments, may_resize);
        (decision.records, decision.replies)
    });
    match change.await {
        Ok(replies) => {
            replies.into_iter().map(|r| r.map_err(|e| (errors::of_refusal(&e), e.message))).collect()
        }
        Err(error) => vec![Err(errors::of_control(&error)); count],
    }
}

async fn move_to_cores<R: Runtime>(call: &Call<'_, R>, request: &Request<'_>) -> Vec<Result<(), Fault>> {
    let catalog = call.core.catalog();
    let mut outcomes = Vec::new();
    let mut pacer = Pace::begin(call.core);
    for topic in &request.topics {
        for requested in &topic.partitions {
            pacer.step().await;
            outcomes.push(move_to_core(call.core, call.view(), &catalog, topic.name, requested).await);
        }
    }
    outcomes
}

/// Starts or cancels the move of a partition to another core, without waiting for it to finish. The new replica list
/// must consist of the node ID of one core.
async fn move_to_core<R: Runtime>(
    core: &Rc<Core<R>>,
    view: View<'_>,
    catalog: &Catalog,
    topic: &str,
    requested: &Partition,
) -> Result<(), Fault> {
    let found = named::find_led(core, catalog, topic, requested.partition_index);
    let (key, state) = found.map_err(|code| {
        (code, format!("this broker does not lead the requested partition of {topic:.249}"))
    })?;
    let owner = core.node.core_of(state);
    let Some(replicas) = &requested.replicas else {
        let cancelled = core.call(owner, move |core| async move { core.cancel_move(key) }).await;
        let message = || (ErrorCode::NoReassignmentInProgress, "no reassignment is in progress".to_owned());
        return if cancelled { Ok(()) } else { Err(message()) };
    };
    let to = if let [node_id] = replicas[..] { view.core_named(node_id) } else { None };
    let Some(to) = to else {
        let message = "specify exactly one core of this broker, as listed by DescribeCluster".to_owned();
        return Err((ErrorCode::InvalidReplicaAssignment, message));
    };
    core.call(owner, move |core| async move { core.move_partition(key, to) }).await;
    Ok(())
}
