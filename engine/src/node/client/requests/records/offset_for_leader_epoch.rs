//! OffsetForLeaderEpoch (23): returns the end offset of a leader epoch, so that consumers can detect log truncation
//! (KIP-320).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, Instant, LeaderEpoch, PartitionKey};
use metadata::{CLUSTER_NAME, Operation, ResourceType};
use storage::log::EpochEnd;
use storage::shard::FetchError;
use wire::offset_for_leader_epoch::{EpochEndOffset, Request, Response, TopicResult};

use crate::node::client::errors;
use crate::node::client::fetch::handler::resolve::check_epoch;
use crate::node::client::requests::common::call::{ApiCall, RequestError, RequestPacer};
use crate::node::client::requests::common::partition_lookup;
use crate::node::core::Core;

/// How long a request may search the bucket. The request has no timeout field, and clients give up after 30 s.
const REMOTE_SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    if request.replica_id >= 0 {
        return Err(RequestError::FromReplica);
    }
    let core = call.core.clone();
    let (catalog, permit) = (core.catalog(), call.permit());
    let is_broker = permit.allows(Operation::ClusterAction, ResourceType::Cluster, CLUSTER_NAME);
    let mut results = Vec::new();
    // The lookups for each core. Each lookup includes the index of its entry in `results`.
    let mut per_core: BTreeMap<CoreId, Vec<(usize, PartitionKey, LeaderEpoch)>> = BTreeMap::new();
    let mut pacer = RequestPacer::begin(call.core);
    for topic in &request.topics {
        let denied = if is_broker { None } else { permit.topic(Operation::Describe, topic.topic).err() };
        for requested in &topic.partitions {
            pacer.step().await;
            let authorized = denied.map_or(Ok(()), Err);
            let found = authorized.and_then(|()| {
                partition_lookup::find_as_leader(&core, &catalog, topic.topic, requested.partition)
            });
            let found = found.and_then(|found| {
                match check_epoch(requested.current_leader_epoch, found.1.leader_epoch.0) {
                    Some(code) => Err(code),
                    None => Ok(found),
                }
            });
            let mut result = EpochEndOffset { partition: requested.partition, ..EpochEndOffset::default() };
            match found {
                Ok((key, state)) => per_core.entry(core.node.core_of(state)).or_default().push((
                    results.len(),
                    key,
                    LeaderEpoch(requested.leader_epoch),
                )),
                Err(code) => result.error_code = code,
            }
            results.push(result);
        }
    }
    let deadline = core.monotonic().after(REMOTE_SEARCH_TIMEOUT);
    for (owner, queries) in per_core {
        let lookup = move |core: Rc<Core<R>>| async move {
            let mut ends = Vec::with_capacity(queries.len());
            for (index, key, epoch) in queries {
                ends.push((index, epoch_end(&core, key, epoch, deadline).await));
            }
            ends
        };
        for (index, end) in core.call(owner, lookup).await {
            match end {
                Ok(Some(end)) => {
                    results[index].leader_epoch = end.epoch.0;
                    results[index].end_offset = end.end.0;
                }
                // The epoch is newer than the leader's. Its end offset is undefined, which is not an error.
                Ok(None) => {}
                Err(error) => results[index].error_code = errors::from_fetch_error(&error),
            }
        }
    }
    let mut results = results.into_iter();
    let topics = request.topics.iter().map(|topic| TopicResult {
        topic: Cow::Borrowed(topic.topic),
        partitions: results.by_ref().take(topic.partitions.len()).collect(),
    });
    call.respond(&Response { topics: topics.collect(), ..Response::default() });
    Ok(())
}

async fn epoch_end<R: Runtime>(
    core: &Core<R>,
    key: PartitionKey,
    epoch: LeaderEpoch,
    deadline: Instant,
) -> Result<Option<EpochEnd>, FetchError> {
    match core.remote_reads.dropped_epoch_end(key, epoch, deadline).await? {
        Some(end) => Ok(Some(end)),
        None => core.replicas.epoch_end(key, epoch),
    }
}
