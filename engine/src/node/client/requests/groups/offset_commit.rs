//! OffsetCommit (8): commits a group's offsets. The response is sent once they are on disk.

use std::borrow::Cow;

use base::TopicId;
use base::io::Runtime;
use coordinator::group::{CommitOffset, GroupRequest, GroupResponse, MemberRef, OffsetCommitRequest};
use metadata::Operation;
use wire::ErrorCode;
use wire::offset_commit::{PartitionResult, Request, Response, Topic, TopicResult};

use super::group;
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError, RequestPacer};
use crate::node::context::catalog::Catalog;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let items = request.topics.iter().map(|t| t.partitions.len()).sum();
    let (catalog, permit) = (call.core.catalog(), call.permit());
    let group_denied = permit.group(Operation::Read, request.group_id).err();
    let mut offsets = Vec::with_capacity(items);
    // One entry per partition, with the error found before the coordinator is called. `None` means that the
    // coordinator determines the result.
    let mut early_errors: Vec<Option<ErrorCode>> = Vec::with_capacity(items);
    let mut pacer = RequestPacer::begin(call.core);
    for topic in &request.topics {
        let (name, partitions, unknown) = resolve(&catalog, topic, version);
        let acl_name = if version >= 10 { name } else { Some(topic.name) };
        let topic_denied = acl_name.and_then(|name| permit.topic(Operation::Read, name).err());
        for partition in &topic.partitions {
            pacer.step().await;
            if let Some(code) = group_denied.or(topic_denied) {
                early_errors.push(Some(code));
                continue;
            }
            let exists = usize::try_from(partition.partition_index).is_ok_and(|i| i < partitions);
            let Some(name) = name.filter(|_| exists) else {
                early_errors.push(Some(unknown));
                continue;
            };
            early_errors.push(None);
            offsets.push(CommitOffset {
                topic: name.to_owned(),
                partition: partition.partition_index,
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: partition.committed_metadata.as_deref().unwrap_or_default().to_owned(),
            });
        }
    }
    let member = MemberRef {
        group: request.group_id.to_owned(),
        generation: request.generation_id_or_member_epoch,
        member: request.member_id.to_owned(),
        instance: request.group_instance_id.map(str::to_owned),
    };
    let retention_ms = u64::try_from(request.retention_time_ms).ok();
    let offset_count = offsets.len();
    let codes: Vec<ErrorCode> = if offset_count == 0 {
        Vec::new()
    } else if call.core.node.directory_status.lost_reason().is_some() {
        // The data directory is lost and no other broker has this offsets partition. Return a storage error, because
        // a coordinator error would make clients look for another coordinator until they time out.
        vec![ErrorCode::KafkaStorageError; offset_count]
    } else {
        let command = OffsetCommitRequest {
            who: member,
            knows_epochs: version >= 9,
            retention_ms,
            transaction: None,
            offsets,
        };
        match group::call_coordinator(call.core, request.group_id, GroupRequest::Commit(command)).await {
            Ok(GroupResponse::Commit(results)) => {
                results.into_iter().map(errors::from_group_result).collect()
            }
            Ok(other) => unreachable!("unexpected coordinator response to OffsetCommit: {other:?}"),
            Err(code) => vec![code; offset_count],
        }
    };
    let mut code = group::merge_error_codes(early_errors, codes);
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
    call.respond(&Response { topics, ..Response::default() });
    Ok(())
}

/// Returns a topic's name, its partition count, and the error code for a partition that cannot be found.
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
