//! DeleteRecords (21): raises log starts. Answered once the new ones are durable on all in-sync replicas.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use wire::ErrorCode;
use wire::delete_records::{Partition, PartitionResult, Request, Response, Topic, TopicResult};

use super::call::{Call, Pace, Refused};
use super::{errors, named};
use crate::base::{CoreId, Offset};
use crate::config::Cleanup;
use crate::io::Runtime;
use crate::metadata::Operation;
use crate::node::catalog::Catalog;
use crate::node::core::Core;
use crate::shard::DeleteRecords;

/// Everything below the high watermark.
const HIGH_WATERMARK: i64 = -1;

/// Partitions of one core, and where their answers stand: topic and partition.
type Asked = (Vec<DeleteRecords>, Vec<(usize, usize)>);

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let request: Request<'_> = call.decode()?;
    Refused::above_items(request.topics.iter().map(|t| t.partitions.len()))?;
    let limit = Duration::from_millis(request.timeout_ms.max(0).unsigned_abs().into());
    let (catalog, permit) = (call.core.catalog(), call.permit());
    // Each partition once. Of one that is named again the last offset counts, as in Kafka: no more goes than that.
    let named = request.topics.iter().flat_map(|t| t.partitions.iter().map(|p| (t.name, p)));
    let mut last: BTreeMap<(&str, i32), &Partition> =
        named.map(|(topic, p)| ((topic, p.partition_index), p)).collect();
    let mut topics: Vec<TopicResult<'_>> = Vec::with_capacity(request.topics.len());
    let mut per_core: BTreeMap<CoreId, Asked> = BTreeMap::new();
    let mut pace = Pace::begin(call.core);
    for topic in &request.topics {
        let refused = permit.topic(Operation::Delete, topic.name).err();
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for named in &topic.partitions {
            pace.step().await;
            let Some(asked) = last.remove(&(topic.name, named.partition_index)) else { continue };
            let found = match refused {
                Some(code) => Err(code),
                None => look_up(call.core, &catalog, topic, asked),
            };
            let error = match found {
                Ok((core, wanted)) => {
                    let (wants, places) = per_core.entry(core).or_default();
                    wants.push(wanted);
                    places.push((topics.len(), partitions.len()));
                    ErrorCode::None
                }
                Err(code) => code,
            };
            partitions.push(failed(asked.partition_index, error));
        }
        topics.push(TopicResult { name: Cow::Borrowed(topic.name), partitions });
    }
    for (core, (wants, places)) in per_core {
        let delete = move |core: Rc<Core<R>>| async move { core.delete_everywhere(&wants, limit).await };
        let outcomes = call.core.call(core, delete).await;
        for ((topic, partition), outcome) in places.into_iter().zip(outcomes) {
            let result = &mut topics[topic].partitions[partition];
            match outcome {
                Some(Ok(log_start)) => result.low_watermark = log_start.0,
                Some(Err(error)) => result.error_code = errors::of_delete_records(&error),
                None => result.error_code = ErrorCode::RequestTimedOut,
            }
        }
    }
    topics.retain(|topic| !topic.partitions.is_empty());
    let cut = topics.iter().filter(|topic| topic.partitions.iter().any(|p| !p.error_code.is_err()));
    call.did("deleted records", cut.map(|topic| &*topic.name));
    call.answer(&Response { topics, ..Response::default() });
    Ok(())
}

fn look_up<R: Runtime>(
    core: &Core<R>,
    catalog: &Catalog,
    topic: &Topic<'_>,
    asked: &Partition,
) -> Result<(CoreId, DeleteRecords), ErrorCode> {
    if catalog.topic(topic.name).is_some_and(|entry| entry.internal) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let (key, state) = named::find_led(core, catalog, topic.name, asked.partition_index)?;
    if catalog.topic(topic.name).is_some_and(|entry| entry.settings.cleanup == Cleanup::Compact) {
        return Err(ErrorCode::PolicyViolation);
    }
    let before = (asked.offset != HIGH_WATERMARK).then_some(Offset(asked.offset));
    Ok((core.node.core_of(state), DeleteRecords { key, before }))
}

fn failed(partition_index: i32, error_code: ErrorCode) -> PartitionResult {
    PartitionResult { partition_index, low_watermark: -1, error_code }
}
