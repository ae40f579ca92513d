//! OffsetCommit (8): answered when the offsets are on disk.

use std::borrow::Cow;

use wire::ErrorCode;
use wire::offset_commit::{PartitionResult, Request, Response, Topic, TopicResult};

use super::call::{Call, Pace, Refused};
use super::group;
use crate::base::TopicId;
use crate::group::{Answer, Ask, CommitAsk, CommitOffset, MemberRef};
use crate::io::Runtime;
use crate::metadata::Operation;
use crate::node::catalog::Catalog;
use crate::node::limits::ITEMS_PER_REQUEST_MAX;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let items = request.topics.iter().map(|t| t.partitions.len()).sum();
    Refused::above(ITEMS_PER_REQUEST_MAX, items)?;
    let (catalog, permit) = (call.core.catalog(), call.permit());
    let refused_group = permit.group(Operation::Read, request.group_id).err();
    let mut offsets = Vec::with_capacity(items);
    // The verdict on each partition; `None` waits for the coordinator's.
    let mut verdicts: Vec<Option<ErrorCode>> = Vec::with_capacity(items);
    let mut pace = Pace::begin(call.core);
    for topic in &request.topics {
        let (name, partitions, unknown) = resolve(&catalog, topic, version);
        let named = if version >= 10 { name } else { Some(topic.name) };
        let refused = named.and_then(|name| permit.topic(Operation::Read, name).err());
        for partition in &topic.partitions {
            pace.step().await;
            if let Some(code) = refused_group.or(refused) {
                verdicts.push(Some(code));
                continue;
            }
            let exists = usize::try_from(partition.partition_index).is_ok_and(|i| i < partitions);
            let Some(name) = name.filter(|_| exists) else {
                verdicts.push(Some(unknown));
                continue;
            };
            verdicts.push(None);
            offsets.push(CommitOffset {
                topic: name.to_owned(),
                partition: partition.partition_index,
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.as_deref().unwrap_or_default().to_owned(),
            });
        }
    }
    let who = MemberRef {
        group: request.group_id.to_owned(),
        generation: request.generation_id_or_member_epoch,
        member: request.member_id.to_owned(),
        instance: request.group_instance_id.map(str::to_owned),
    };
    let retention_ms = u64::try_from(request.retention_time_ms).ok();
    let waiting = offsets.len();
    let codes: Vec<ErrorCode> = if waiting == 0 {
        Vec::new()
    } else if call.core.node.standing.lost().is_some() {
        // No other coordinator has its log: to look for one would take clients their whole time.
        vec![ErrorCode::KafkaStorageError; waiting]
    } else {
        let ask = CommitAsk { who, knows_epochs: version >= 9, retention_ms, transaction: None, offsets };
        match group::ask(call.core, request.group_id, Ask::Commit(ask)).await {
            Ok(Answer::Commit(results)) => results.into_iter().map(group::code).collect(),
            Ok(other) => unreachable!("a commit is answered with {other:?}"),
            Err(code) => vec![code; waiting],
        }
    };
    let mut code = group::each_verdict(verdicts, codes);
    let topics = request.topics.iter().map(|topic| TopicResult {
        name: Cow::Borrowed(topic.name),
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|p| PartitionResult { partition_index: p.partition_index, error_code: code() })
            .collect(),
    });
    let topics = topics.collect();
    call.answer(&Response { topics, ..Response::default() });
    Ok(())
}

/// A topic's name and number of partitions, and what to say if there is none of that name or id.
fn resolve<'a>(catalog: &'a Catalog, topic: &Topic<'_>, version: i16) -> (Option<&'a str>, usize, ErrorCode) {
    let (entry, unknown) = if version >= 10 {
        (catalog.topic_by_id(TopicId(topic.topic_id)), ErrorCode::UnknownTopicId)
    } else {
        (catalog.topic(topic.name), ErrorCode::UnknownTopicOrPartition)
    };
    match entry {
        Some(entry) => {
            (Some(&entry.topic.name), entry.topic.partitions.len(), ErrorCode::UnknownTopicOrPartition)
        }
        None => (None, 0, unknown),
    }
}
