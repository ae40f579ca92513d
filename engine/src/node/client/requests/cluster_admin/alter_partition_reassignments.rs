//! AlterPartitionReassignments (45): moves replicas between brokers or changes the replication factor, online. On the
//! core-direct listener, which presents each core as a broker, it moves partitions between cores instead.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;

use base::NodeId;
use base::io::Runtime;
use cluster::controller::{ReassignPartition, reassign};
use metadata::Operation;
use wire::ErrorCode;
use wire::alter_partition_reassignments::{Partition, PartitionResult, Request, Response, TopicResult};

use crate::node::client::errors;
use crate::node::client::errors::{ApiError, error_fields};
use crate::node::client::requests::common::call::{ApiCall, RequestError, RequestPacer};
use crate::node::client::requests::common::leader_change::change_leaders;
use crate::node::client::requests::common::partition_lookup;
use crate::node::client::requests::common::stepped_change::refuse_duplicates;
use crate::node::context::catalog::Catalog;
use crate::node::context::view::ListenerView;
use crate::node::control::quorum::requested_change::ChangeTimeout;
use crate::node::core::Core;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let authorized = call.permit().cluster(Operation::Alter).map_err(errors::authorization_failure);
    let outcomes = match authorized {
        Err(_) => vec![authorized.clone(); request.topics.iter().map(|t| t.partitions.len()).sum()],
        Ok(()) if call.view().is_core_direct() => move_to_cores(&call, &request).await,
        Ok(()) => move_to_brokers(&call, &request).await,
    };
    let listed = request.topics.iter().flat_map(|t| t.partitions.iter().map(|p| (t.name, p.partition_index)));
    let moved = listed.zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
    call.audit_change("reassigned partitions", moved.map(|((topic, index), _)| format!("{topic}-{index}")));
    let mut outcomes = outcomes.into_iter();
    let responses = request.topics.iter().map(|topic| TopicResult {
        name: Cow::Borrowed(topic.name),
        partitions: topic
            .partitions
            .iter()
            .zip(&mut outcomes)
            .map(|(requested, outcome)| {
                let (error_code, error_message) = error_fields(outcome);
                PartitionResult { partition_index: requested.partition_index, error_code, error_message }
            })
            .collect(),
    });
    let (error_code, error_message) = error_fields(authorized);
    call.respond(&Response {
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
async fn move_to_brokers<R: Runtime>(
    call: &ApiCall<'_, R>,
    request: &Request<'_>,
) -> Vec<Result<(), ApiError>> {
    let nodes = |ids: &Vec<i32>| ids.iter().copied().map(NodeId).collect();
    let mut reassignments = Vec::new();
    for topic in &request.topics {
        let name: Arc<str> = topic.name.into();
        reassignments.extend(topic.partitions.iter().map(|requested| ReassignPartition {
            topic: name.clone(),
            index: requested.partition_index,
            replicas: requested.replicas.as_ref().map(nodes),
        }));
    }

    let catalog = call.core.catalog();
    let mut requested: Vec<_> = reassignments.into_iter().map(Ok).collect();
    refuse_duplicates(&mut requested, "partition", |partition| {
        partition_lookup::find(&catalog, &partition.topic, partition.index).ok().map(|(key, _)| key)
    });

    let timeout = ChangeTimeout::from_millis(request.timeout_ms);
    let may_resize = request.allow_replication_factor_change;
    change_leaders(
        call.core,
        timeout,
        requested,
        |requested: &ReassignPartition| (&requested.topic, requested.index),
        move |context, step| reassign(context, step, may_resize),
    )
    .await
}

async fn move_to_cores<R: Runtime>(
    call: &ApiCall<'_, R>,
    request: &Request<'_>,
) -> Vec<Result<(), ApiError>> {
    let catalog = call.core.catalog();
    let mut outcomes = Vec::new();
    let mut pacer = RequestPacer::begin(call.core);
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
    view: ListenerView<'_>,
    catalog: &Catalog,
    topic: &str,
    requested: &Partition,
) -> Result<(), ApiError> {
    let found = partition_lookup::find_as_leader(core, catalog, topic, requested.partition_index);
    let (key, state) = found.map_err(|code| {
        (code, format!("this broker does not lead the requested partition of {topic:.249}"))
    })?;
    let owner = core.node.core_of(state);
    let Some(replicas) = &requested.replicas else {
        let cancelled = core.call(owner, move |core| async move { core.mover.cancel_move(key) }).await;
        let message = || (ErrorCode::NoReassignmentInProgress, "no reassignment is in progress".to_owned());
        return if cancelled { Ok(()) } else { Err(message()) };
    };
    let to = if let [node_id] = replicas[..] { view.core_of_node_id(node_id) } else { None };
    let Some(to) = to else {
        let message = "specify exactly one core of this broker, as listed by DescribeCluster".to_owned();
        return Err((ErrorCode::InvalidReplicaAssignment, message));
    };
    core.call(owner, move |core| async move { core.mover.move_partition(key, to) }).await;
    Ok(())
}
