//! AlterPartitionReassignments (45): replicas go to other brokers, or become more or fewer, while clients work. Through the
//! core-direct listener a partition goes to the core that is named.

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
    let may = call.permit().cluster(Operation::Alter).map_err(errors::of_permit);
    let outcomes = match may {
        Err(_) => vec![may.clone(); request.topics.iter().map(|t| t.partitions.len()).sum()],
        Ok(()) if call.view().shows_cores() => move_to_cores(&call, &request).await,
        Ok(()) => move_to_brokers(&call, &request).await,
    };
    let named = request.topics.iter().flat_map(|t| t.partitions.iter().map(|p| (t.name, p.partition_index)));
    let moved = named.zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
    call.did("reassigned partitions", moved.map(|((topic, index), _)| format!("{topic}-{index}")));
    let mut outcomes = outcomes.into_iter();
    let responses = request.topics.iter().map(|topic| TopicResult {
        name: Cow::Borrowed(topic.name),
        partitions: topic
            .partitions
            .iter()
            .zip(&mut outcomes)
            .map(|(asked, outcome)| {
                let (error_code, error_message) = told(outcome);
                PartitionResult { partition_index: asked.partition_index, error_code, error_message }
            })
            .collect(),
    });
    let (error_code, error_message) = told(may);
    call.answer(&Response {
        error_code,
        error_message,
        allow_replication_factor_change: request.allow_replication_factor_change,
        responses: responses.collect(),
        ..Response::default()
    });
    Ok(())
}

/// Replicas are on their way when this is answered. Gives an outcome for each partition, in their order.
async fn move_to_brokers<R: Runtime>(call: &Call<'_, R>, request: &Request<'_>) -> Vec<Result<(), Fault>> {
    let nodes = |ids: &Vec<i32>| ids.iter().copied().map(NodeId).collect();
    let mut wanted = Vec::new();
    for topic in &request.topics {
        let name: Arc<str> = topic.name.into();
        wanted.extend(topic.partitions.iter().map(|asked| Reassign {
            topic: name.clone(),
            index: asked.partition_index,
            replicas: asked.replicas.as_ref().map(nodes),
        }));
    }
    let (cores, count) = (call.core.node.cores, wanted.len());
    let may_resize = request.allow_replication_factor_change;
    let change = call.core.change_within(ChangeTimeout::from_millis(request.timeout_ms), move |catalog| {
        let context = Context { image: catalog.image(), settings: catalog.broker(), cores };
        let decision = reassign(context, &wanted, may_resize);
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
    let mut pace = Pace::begin(call.core);
    for topic in &request.topics {
        for asked in &topic.partitions {
            pace.step().await;
            outcomes.push(move_to_core(call.core, call.view(), &catalog, topic.name, asked).await);
        }
    }
    outcomes
}

/// Each core is a node, and a partition has one of them as its replica. It is on its way when this is answered.
async fn move_to_core<R: Runtime>(
    core: &Rc<Core<R>>,
    view: View<'_>,
    catalog: &Catalog,
    topic: &str,
    asked: &Partition,
) -> Result<(), Fault> {
    let found = named::find_led(core, catalog, topic, asked.partition_index);
    let (key, state) = found.map_err(|code| (code, format!("no such partition of {topic:.249} here")))?;
    let at = core.node.core_of(state);
    let Some(wanted) = &asked.replicas else {
        let ended = core.call(at, move |core| async move { core.cancel_move(key) }).await;
        let message = || (ErrorCode::NoReassignmentInProgress, "no move is under way".to_owned());
        return if ended { Ok(()) } else { Err(message()) };
    };
    let to = if let [one] = wanted[..] { view.core_named(one) } else { None };
    let Some(to) = to else {
        let message = "name one core of this broker, as DescribeCluster lists them here".to_owned();
        return Err((ErrorCode::InvalidReplicaAssignment, message));
    };
    core.call(at, move |core| async move { core.move_partition(key, to) }).await;
    Ok(())
}
