//! DeleteRecords (21): advances log start offsets. The response is sent once they are durable on the whole ISR.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, Offset};
use metadata::Operation;
use metadata::config::Cleanup;
use storage::shard::DeleteRecords;
use wire::ErrorCode;
use wire::delete_records::{Partition, PartitionResult, Request, Response, Topic, TopicResult};

use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError, RequestPacer};
use crate::node::client::requests::common::partition_lookup;
use crate::node::context::catalog::Catalog;
use crate::node::core::Core;

/// The special offset that deletes all records below the high watermark.
const HIGH_WATERMARK: i64 = -1;

/// The deletions for one core, and the (topic, partition) position of each result in the response.
type CoreDeletions = (Vec<DeleteRecords>, Vec<(usize, usize)>);

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let timeout = Duration::from_millis(request.timeout_ms.max(0).unsigned_abs().into());
    let (catalog, permit) = (call.core.catalog(), call.permit());

    // If a partition is listed more than once, only its last offset is applied, as in Kafka.
    let mut last: BTreeMap<&str, BTreeMap<i32, &Partition>> = BTreeMap::new();
    for topic in &request.topics {
        last.entry(topic.name).or_default().extend(topic.partitions.iter().map(|p| (p.partition_index, p)));
    }

    let mut topics: Vec<TopicResult<'_>> = Vec::with_capacity(request.topics.len());
    let mut per_core: BTreeMap<CoreId, CoreDeletions> = BTreeMap::new();
    let mut pacer = RequestPacer::begin(call.core);
    for topic in &request.topics {
        let denied = permit.topic(Operation::Delete, topic.name).err();
        let last = last.entry(topic.name).or_default();
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for listed in &topic.partitions {
            pacer.step().await;
            let Some(requested) = last.remove(&listed.partition_index) else { continue };
            let found = match denied {
                Some(code) => Err(code),
                None => look_up(call.core, &catalog, topic, requested),
            };
            let error = match found {
                Ok((core, deletion)) => {
                    let (deletions, positions) = per_core.entry(core).or_default();
                    deletions.push(deletion);
                    positions.push((topics.len(), partitions.len()));
                    ErrorCode::None
                }
                Err(code) => code,
            };
            partitions.push(failed(requested.partition_index, error));
        }
        topics.push(TopicResult { name: Cow::Borrowed(topic.name), partitions });
    }
    let delete = move |core: Rc<Core<R>>, (deletions, positions): CoreDeletions| async move {
        (positions, core.replicas.delete_records_on_isr(&deletions, timeout).await)
    };
    for (positions, outcomes) in call.core.context.call_each(call.core, per_core, delete).await {
        for ((topic, partition), outcome) in positions.into_iter().zip(outcomes) {
            let result = &mut topics[topic].partitions[partition];
            match outcome {
                Some(Ok(log_start)) => result.low_watermark = log_start.0,
                Some(Err(error)) => result.error_code = errors::from_delete_records_error(&error),
                None => result.error_code = ErrorCode::RequestTimedOut,
            }
        }
    }
    topics.retain(|topic| !topic.partitions.is_empty());
    let truncated = topics.iter().filter(|topic| topic.partitions.iter().any(|p| !p.error_code.is_err()));
    call.audit_change("deleted records", truncated.map(|topic| &*topic.name));
    call.respond(&Response { topics, ..Response::default() });
    Ok(())
}

fn look_up<R: Runtime>(
    core: &Core<R>,
    catalog: &Catalog,
    topic: &Topic<'_>,
    requested: &Partition,
) -> Result<(CoreId, DeleteRecords), ErrorCode> {
    if catalog.topic(topic.name).is_some_and(|entry| entry.internal) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let (key, state) =
        partition_lookup::find_as_leader(core, catalog, topic.name, requested.partition_index)?;
    if catalog.topic(topic.name).is_some_and(|entry| entry.settings.cleanup == Cleanup::Compact) {
        return Err(ErrorCode::PolicyViolation);
    }
    let before = (requested.offset != HIGH_WATERMARK).then_some(Offset(requested.offset));
    Ok((core.node.core_of(state), DeleteRecords { key, before }))
}

fn failed(partition_index: i32, error_code: ErrorCode) -> PartitionResult {
    PartitionResult { partition_index, low_watermark: -1, error_code }
}
