//! OffsetDelete (47): deletes a group's committed offsets for topics that it no longer subscribes to (KIP-496).

use std::borrow::Cow;

use base::PartitionKey;
use base::io::Runtime;
use coordinator::group::{GroupRequest, GroupResponse};
use metadata::Operation;
use wire::ErrorCode;
use wire::offset_delete::{PartitionResult, Request, Response, TopicResult};

use super::group;
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let (permit, catalog) = (call.permit(), call.core.catalog());
    if let Err(error_code) = permit.group(Operation::Delete, request.group_id) {
        call.respond(&Response { error_code, ..Response::default() });
        return Ok(());
    }

    let (mut partitions, mut early_errors) = (Vec::new(), Vec::new());
    for topic in &request.topics {
        let id = group::readable_topic(topic.name, &permit, catalog.image());
        for index in topic.partitions.iter().map(|partition| partition.partition_index) {
            let found = id.and_then(|topic| {
                catalog
                    .image()
                    .partition(PartitionKey { topic, index })
                    .ok_or(ErrorCode::UnknownTopicOrPartition)
            });
            partitions.extend(found.is_ok().then(|| (topic.name.to_owned(), index)));
            early_errors.push(found.err());
        }
    }
    let command = GroupRequest::DeleteOffsets { group: request.group_id.to_owned(), partitions };
    let outcome = match request.group_id {
        "" => Err(ErrorCode::InvalidGroupId),
        id => group::call_coordinator(call.core, id, command).await,
    };
    let results = match outcome {
        Ok(GroupResponse::DeleteOffsets(results)) => results.map_err(errors::from_group_error),
        Ok(other) => unreachable!("unexpected coordinator response to OffsetDelete: {other:?}"),
        Err(code) => Err(code),
    };
    let response = match results {
        Err(error_code) => Response { error_code, ..Response::default() },
        Ok(results) => {
            call.audit_change(
                "deleted offsets of a group",
                results.iter().any(Result::is_ok).then_some(request.group_id),
            );
            let codes = results.into_iter().map(errors::from_group_result).collect();
            let mut next_code = group::merge_error_codes(early_errors, codes);
            let topics = request.topics.iter().map(|t| TopicResult {
                name: Cow::Borrowed(t.name),
                partitions: t
                    .partitions
                    .iter()
                    .map(|p| PartitionResult { partition_index: p.partition_index, error_code: next_code() })
                    .collect(),
            });
            Response { topics: topics.collect(), ..Response::default() }
        }
    };
    call.respond(&response);
    Ok(())
}
