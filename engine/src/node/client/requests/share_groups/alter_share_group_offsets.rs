//! AlterShareGroupOffsets (91): resets the start offsets of an empty share group, and discards its delivery counts.

use std::collections::BTreeMap;

use base::io::Runtime;
use base::{Offset, PartitionKey};
use coordinator::group::{GroupRequest, GroupResponse};
use metadata::{Image, Operation};
use wire::ErrorCode;
use wire::alter_share_group_offsets::{
    Request, RequestPartition, RequestTopic, Response, ResponsePartition, ResponseTopic,
};

use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::permit::Permit;
use crate::node::client::requests::groups::group;
use crate::node::client::requests::groups::group::GroupFailure;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let response = match alter(&call, &request).await {
        Ok(responses) => Response { responses, ..Response::default() },
        Err(GroupFailure { error_code, error_message }) => {
            Response { error_code, error_message, ..Response::default() }
        }
    };
    call.respond(&response);
    Ok(())
}

async fn alter<'a, R: Runtime>(
    call: &ApiCall<'_, R>,
    request: &Request<'a>,
) -> Result<Vec<ResponseTopic<'a>>, GroupFailure> {
    let (permit, catalog, mut offsets) = (call.permit(), call.core.catalog(), BTreeMap::new());
    permit.group(Operation::Read, request.group_id)?;
    let responses =
        request.topics.iter().map(|topic| validate(topic, &permit, catalog.image(), &mut offsets)).collect();
    let changed = (!offsets.is_empty()).then_some(request.group_id);
    let command = GroupRequest::AlterShareOffsets { group: request.group_id.to_owned(), offsets };
    match group::call_coordinator(call.core, request.group_id, command).await? {
        GroupResponse::AlterShareOffsets(result) => result?,
        other => unreachable!("unexpected coordinator response to AlterShareGroupOffsets: {other:?}"),
    }
    call.audit_change("reset share group offsets", changed);
    Ok(responses)
}

/// Adds a topic's valid partitions to `offsets`, and returns its part of the response.
fn validate<'a>(
    request: &RequestTopic<'a>,
    permit: &Permit,
    image: &Image,
    offsets: &mut BTreeMap<PartitionKey, Offset>,
) -> ResponseTopic<'a> {
    let topic = group::readable_topic(request.topic_name, permit, image);
    let mut add = |partition: &RequestPartition| {
        let key = PartitionKey { topic: topic?, index: partition.partition_index };
        image.partition(key).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if partition.start_offset < 0 {
            return Err(GroupFailure::new(
                ErrorCode::InvalidRequest,
                "The start offset must not be negative.",
            ));
        }
        offsets.insert(key, Offset(partition.start_offset));
        Ok(())
    };
    let partitions = request.partitions.iter().map(|partition| {
        let GroupFailure { error_code, error_message } = add(partition).err().unwrap_or_default();
        ResponsePartition { partition_index: partition.partition_index, error_code, error_message }
    });
    ResponseTopic {
        topic_name: request.topic_name.into(),
        topic_id: topic.unwrap_or_default().0,
        partitions: partitions.collect(),
    }
}
