//! ListPartitionReassignments (46): lists the reassignments in progress. On the core-direct listener, it lists
//! partition moves between cores instead.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use base::CoreId;
use base::io::Runtime;
use metadata::Operation;
use wire::list_partition_reassignments::{OngoingPartition, OngoingTopic, Request, Response};

use crate::node::client::errors;
use crate::node::client::errors::error_fields;
use crate::node::client::requests::common::call::{ApiCall, RequestError};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    if let Err(code) = call.permit().cluster(Operation::Describe) {
        let (error_code, error_message) = error_fields(Err(errors::authorization_failure(code)));
        call.respond(&Response { error_code, error_message, ..Response::default() });
        return Ok(());
    }
    let view = call.view();
    let mut requested: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for topic in request.topics.iter().flatten() {
        requested.entry(topic.name).or_default().extend(&topic.partition_indexes);
    }
    let is_requested = |name: &str, index: i32| {
        request.topics.is_none() || requested.get(name).is_some_and(|indexes| indexes.contains(&index))
    };

    let catalog = call.core.catalog();
    let mut topics: BTreeMap<&str, Vec<OngoingPartition>> = BTreeMap::new();
    for topic in catalog.image().topics().filter(|_| !view.is_core_direct()) {
        for (key, state) in topic.keyed().filter(|(_, state)| state.reassignment.is_some()) {
            if is_requested(&topic.name, key.index) {
                topics.entry(&topic.name).or_default().push(OngoingPartition {
                    partition_index: key.index,
                    replicas: view.replicas(state, &state.replicas),
                    adding_replicas: view.replicas(state, &state.adding()),
                    removing_replicas: view.replicas(state, &state.removing()),
                });
            }
        }
    }
    let cores = if view.is_core_direct() { call.core.node.cores } else { 0 };
    for from in (0..cores).map(CoreId) {
        for (key, to) in call.core.call(from, |core| async move { core.mover.pending_moves() }).await {
            let Some(entry) = catalog.topic_by_id(key.topic) else { continue };
            let name = entry.topic.name.as_str();
            if from == to || !is_requested(name, key.index) {
                continue;
            }
            topics.entry(name).or_default().push(OngoingPartition {
                partition_index: key.index,
                replicas: vec![view.core(to), view.core(from)],
                adding_replicas: vec![view.core(to)],
                removing_replicas: vec![view.core(from)],
            });
        }
    }
    let topics = topics.into_iter();
    let topics = topics.map(|(name, partitions)| OngoingTopic { name: Cow::Borrowed(name), partitions });
    call.respond(&Response { topics: topics.collect(), ..Response::default() });
    Ok(())
}
