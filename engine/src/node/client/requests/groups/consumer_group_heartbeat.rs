//! ConsumerGroupHeartbeat (68): joining, heartbeating and leaving in the consumer rebalance protocol (KIP-848).

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use base::io::Runtime;
use base::{PartitionKey, TopicId};
use coordinator::group::{ConsumerHeartbeatRequest, GroupRequest, GroupResponse};
use metadata::Operation;
use wire::ErrorCode;
use wire::consumer_group_heartbeat::{Assignment, Request, Response, TopicPartitions};

use super::group;
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let permit = call.permit();
    let topic_checks =
        request.subscribed_topic_names.iter().flatten().map(|n| permit.topic(Operation::Describe, n));
    let authorized = permit
        .group(Operation::Read, request.group_id)
        .and_then(|()| topic_checks.collect::<Result<(), _>>());
    if let Err(error_code) = authorized {
        call.respond(&Response { error_code, ..Response::default() });
        return Ok(());
    }
    // In version 0 the broker generates the member ID. In later versions the client does (KIP-1082).
    let member = match request.member_id {
        "" if version == 0 && request.member_epoch == 0 => call.core.runtime.random_id().to_string(),
        member => member.to_owned(),
    };
    let command = ConsumerHeartbeatRequest {
        group: request.group_id.to_owned(),
        member: member.clone(),
        epoch: request.member_epoch,
        instance: request.instance_id.map(str::to_owned),
        rack: request.rack_id.map(str::to_owned),
        rebalance: u64::try_from(request.rebalance_timeout_ms).ok().map(Duration::from_millis),
        names: request.subscribed_topic_names.as_ref().map(|list| list.iter().map(|n| (*n).into()).collect()),
        regex: request.subscribed_topic_regex.map(str::to_owned),
        principal: (!permit.allows_all()).then(|| call.session.caller.principal.to_string()),
        assignor: request.server_assignor.map(str::to_owned),
        owned: request.topic_partitions.as_deref().map(partitions),
        client_id: call.header.client_id.take().unwrap_or_default().into_owned(),
        client_host: call.client_host(),
    };
    let result =
        match group::call_coordinator(call.core, request.group_id, GroupRequest::ConsumerHeartbeat(command))
            .await
        {
            Ok(GroupResponse::ConsumerHeartbeat(result)) => result,
            Ok(other) => unreachable!("unexpected coordinator response to ConsumerGroupHeartbeat: {other:?}"),
            Err(error_code) => {
                call.respond(&Response { error_code, ..Response::default() });
                return Ok(());
            }
        };
    let response = match result {
        Ok(result) => Response {
            member_id: Some(Cow::Owned(result.member)),
            member_epoch: result.epoch,
            heartbeat_interval_ms: i32::try_from(result.interval.as_millis()).unwrap_or(i32::MAX),
            assignment: result
                .assignment
                .map(|parts| Assignment { topic_partitions: by_topic(&parts, topic_partitions) }),
            ..Response::default()
        },
        Err(refusal) => Response {
            error_code: errors::from_group_error(refusal.error),
            error_message: Some(refusal.text).filter(|t| !t.is_empty()).map(Cow::Owned),
            ..Response::default()
        },
    };
    debug_assert!(response.error_code != ErrorCode::None || response.member_id.is_some());
    call.respond(&response);
    Ok(())
}

fn partitions(topics: &[TopicPartitions]) -> BTreeSet<PartitionKey> {
    let keys = |t: &TopicPartitions| {
        let topic = TopicId(t.topic_id);
        t.partitions.iter().map(move |&index| PartitionKey { topic, index }).collect::<Vec<_>>()
    };
    topics.iter().flat_map(keys).collect()
}

pub(crate) fn topic_partitions(topic: TopicId, partitions: Vec<i32>) -> TopicPartitions {
    TopicPartitions { topic_id: topic.0, partitions }
}

/// Groups partitions by topic and calls `make` once per topic.
pub(crate) fn by_topic<T>(
    parts: &BTreeSet<PartitionKey>,
    mut make: impl FnMut(TopicId, Vec<i32>) -> T,
) -> Vec<T> {
    let mut list = Vec::new();
    let mut keys = parts.iter().peekable();
    while let Some(first) = keys.next() {
        let mut partitions = vec![first.index];
        while let Some(more) = keys.next_if(|key| key.topic == first.topic) {
            partitions.push(more.index);
        }
        list.push(make(first.topic, partitions));
    }
    list
}
