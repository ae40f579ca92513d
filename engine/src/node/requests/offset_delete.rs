//! OffsetDelete (47): deletes a group's committed offsets for topics that it no longer subscribes to (KIP-496).

use std::borrow::Cow;

use wire::ErrorCode;
use wire::offset_delete::{PartitionResult, Request, Response, TopicResult};

use super::call::{ApiCall, RequestError};
use super::group;
use crate::controller::TOPIC_NAME_BYTES_MAX;
use crate::group::{GroupRequest, GroupResponse};
use crate::io::Runtime;
use crate::metadata::{Operation, ResourceType};
use crate::node::errors;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    RequestError::check_item_counts(request.topics.iter().map(|t| t.partitions.len()))?;
    let permit = call.permit();
    let partitions: Vec<(String, i32)> = request
        .topics
        .iter()
        .filter(|topic| permit.topic(Operation::Read, topic.name).is_ok())
        .flat_map(|t| {
            // An overlong name cannot have committed offsets, so avoid copying it for each partition.
            let name = Some(t.name).filter(|n| n.len() <= TOPIC_NAME_BYTES_MAX).unwrap_or_default();
            t.partitions.iter().map(move |p| (name.to_owned(), p.partition_index))
        })
        .collect();
    let command = GroupRequest::DeleteOffsets { group: request.group_id.to_owned(), partitions };
    let outcome = match permit.group(Operation::Delete, request.group_id) {
        Ok(()) => group::call_coordinator(call.core, request.group_id, command).await,
        Err(code) => Err(code),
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
            let mut codes = results.into_iter().map(errors::from_group_result);
            let topics = request.topics.iter().map(|t| TopicResult {
                name: Cow::Borrowed(t.name),
                partitions: t
                    .partitions
                    .iter()
                    .map(|p| PartitionResult {
                        partition_index: p.partition_index,
                        error_code: match permit.allows(Operation::Read, ResourceType::Topic, t.name) {
                            true => codes.next().unwrap_or(ErrorCode::UnknownServerError),
                            false => ErrorCode::TopicAuthorizationFailed,
                        },
                    })
                    .collect(),
            });
            Response { topics: topics.collect(), ..Response::default() }
        }
    };
    call.respond(&response);
    Ok(())
}
