//! ShareGroupHeartbeat (76): joining, heartbeating and leaving a share group (KIP-932).

use std::borrow::Cow;

use base::io::Runtime;
use coordinator::group::{ConsumerHeartbeatResponse, GroupRequest, GroupResponse, ShareHeartbeatRequest};
use metadata::Operation;
use wire::share_group_heartbeat::{Assignment, Request, Response};

use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::groups::consumer_group_heartbeat::{by_topic, topic_partitions};
use crate::node::client::requests::groups::group;
use crate::node::client::requests::groups::group::GroupFailure;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let response = match heartbeat(&call, &request).await {
        Ok(result) => Response {
            member_id: Some(Cow::Owned(result.member)),
            member_epoch: result.epoch,
            heartbeat_interval_ms: i32::try_from(result.interval.as_millis()).unwrap_or(i32::MAX),
            assignment: result
                .assignment
                .map(|set| Assignment { topic_partitions: by_topic(&set, topic_partitions) }),
            ..Response::default()
        },
        Err(GroupFailure { error_code, error_message }) => {
            Response { error_code, error_message, ..Response::default() }
        }
    };
    call.respond(&response);
    Ok(())
}

async fn heartbeat<R: Runtime>(
    call: &ApiCall<'_, R>,
    request: &Request<'_>,
) -> Result<ConsumerHeartbeatResponse, GroupFailure> {
    let (permit, topics) = (call.permit(), &request.subscribed_topic_names);
    permit.group(Operation::Read, request.group_id)?;
    topics.iter().flatten().try_for_each(|name| permit.topic(Operation::Describe, name))?;
    let command = GroupRequest::ShareHeartbeat(ShareHeartbeatRequest {
        group: request.group_id.to_owned(),
        member: request.member_id.to_owned(),
        epoch: request.member_epoch,
        rack: request.rack_id.map(str::to_owned),
        topics: topics.as_ref().map(|names| names.iter().map(|name| (*name).to_owned()).collect()),
        client_id: call.header.client_id.as_deref().unwrap_or_default().to_owned(),
        client_host: call.client_host(),
    });
    match group::call_coordinator(call.core, request.group_id, command).await? {
        GroupResponse::ShareHeartbeat(result) => Ok(result?),
        other => unreachable!("unexpected coordinator response to ShareGroupHeartbeat: {other:?}"),
    }
}
