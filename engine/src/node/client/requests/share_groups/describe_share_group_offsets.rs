//! DescribeShareGroupOffsets (90): the start offsets and lag (KIP-1226) of share groups.
//!
//! A partition without a start offset reports -1, also if the topic or the group does not exist.

use std::collections::BTreeSet;

use base::io::Runtime;
use base::{PartitionKey, TopicId};
use coordinator::group::Coordinator;
use metadata::{Image, Operation, ResourceType};
use wire::ErrorCode;
use wire::describe_share_group_offsets::{
    DeadLetterStall, Request, RequestGroup, RequestTopic, Response, ResponseGroup, ResponsePartition,
    ResponseTopic,
};

use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::permit::Permit;
use crate::node::client::requests::groups::group;
use crate::node::client::requests::groups::group::GroupResponseBudget;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let (mut groups, mut budget) = (Vec::new(), GroupResponseBudget::default());
    for group in &request.groups {
        if !budget.insert(group.group_id) {
            continue;
        }

        let mut response = ResponseGroup { group_id: group.group_id.into(), ..ResponseGroup::default() };
        let result = if budget.is_full() {
            Err(ErrorCode::CoordinatorNotAvailable)
        } else if request.ringlog_dead_letter_stalls {
            describe_stalls(&call, group).await.map(|stalls| response.ringlog_dead_letter_stalls = stalls)
        } else {
            describe(&call, group).await.map(|topics| response.topics = topics)
        };
        response.error_code = result.err().unwrap_or_default();

        for topic in &response.topics {
            budget.bytes += topic.topic_name.len() + size_of_val(topic.partitions.as_slice());
        }
        for stall in &response.ringlog_dead_letter_stalls {
            budget.bytes += stall.topic_name.len() + stall.reason.len();
        }
        groups.push(response);
    }
    call.respond(&Response { groups, ..Response::default() });
    Ok(())
}

/// Describes the waiting dead letters of the requested partitions that this broker leads.
async fn describe_stalls<R: Runtime>(
    call: &ApiCall<'_, R>,
    request: &RequestGroup<'_>,
) -> Result<Vec<DeadLetterStall<'static>>, ErrorCode> {
    let permit = call.permit();
    permit.group(Operation::Describe, request.group_id)?;

    let catalog = call.core.catalog();
    let mut keys = BTreeSet::new();
    for requested in request.topics.iter().flatten() {
        if permit.allows(Operation::Describe, ResourceType::Topic, requested.topic_name)
            && let Some(topic) = catalog.image().topic(requested.topic_name)
        {
            keys.extend(requested.partitions.iter().map(|&index| PartitionKey { topic: topic.id, index }));
        }
    }
    Ok(call.core.share.dead_letter_stalls(request.group_id, keys).await)
}

async fn describe<R: Runtime>(
    call: &ApiCall<'_, R>,
    request: &RequestGroup<'_>,
) -> Result<Vec<ResponseTopic<'static>>, ErrorCode> {
    let (name, permit, catalog) = (request.group_id, call.permit(), call.core.catalog());
    permit.group(Operation::Describe, name)?;
    let mut topics: Vec<_> = match &request.topics {
        Some(topics) => topics.iter().map(|topic| requested_topic(topic, &permit, catalog.image())).collect(),
        None => {
            let names = group::inspect_coordinator(call.core, name, Coordinator::share_topics).await?;
            names.iter().filter_map(|topic| whole_topic(topic, &permit, catalog.image())).collect()
        }
    };

    // Look up only existing partitions, and each of them once, because a lag takes a query to the partition's leader.
    let mut seen = BTreeSet::new();
    let (keys, rows): (Vec<_>, Vec<_>) = topics
        .iter_mut()
        .filter(|topic| !topic.topic_id.is_nil())
        .flat_map(|topic| {
            let id = TopicId(topic.topic_id);
            topic.partitions.retain(|row| seen.insert((id, row.partition_index)));
            topic
                .partitions
                .iter_mut()
                .map(move |row| (PartitionKey { topic: id, index: row.partition_index }, row))
        })
        .filter(|(key, _)| catalog.image().partition(*key).is_some())
        .unzip();
    let offsets: Vec<_> = group::inspect_coordinator(call.core, name, move |coordinator, name| {
        keys.into_iter().map(|key| Some((key, coordinator.share_offset(name, key)?))).collect()
    })
    .await?;
    let starts: Vec<_> = offsets.iter().flatten().map(|(key, offset)| (*key, offset.start)).collect();
    let readable = call.core.groups.offsets_after(&starts).await;
    let lags: Vec<_> = group::inspect_coordinator(call.core, name, move |coordinator, name| {
        starts
            .iter()
            .zip(readable)
            .map(|((key, _), range)| coordinator.share_lag(name, *key, range?))
            .collect()
    })
    .await?;
    let found = rows.into_iter().zip(offsets).filter_map(|(row, offset)| Some((row, offset?.1)));
    for ((row, offset), lag) in found.zip(lags) {
        row.start_offset = offset.start.0;
        row.leader_epoch = offset.leader_epoch.unwrap_or_default().0;
        row.lag = lag.unwrap_or(-1);
    }
    Ok(topics)
}

/// Builds a topic's response entry, with the offsets not yet filled in. The topic ID is nil if the topic is unknown
/// or the client is not authorized.
fn requested_topic(request: &RequestTopic<'_>, permit: &Permit, image: &Image) -> ResponseTopic<'static> {
    let denied = permit.topic(Operation::Describe, request.topic_name).err();
    let topic = image.topic(request.topic_name).filter(|_| denied.is_none());
    let row = |&partition_index: &i32| ResponsePartition {
        partition_index,
        start_offset: -1,
        error_code: denied.unwrap_or(ErrorCode::None),
        ..ResponsePartition::default()
    };
    ResponseTopic {
        topic_name: request.topic_name.to_owned().into(),
        topic_id: topic.map(|topic| topic.id.0).unwrap_or_default(),
        partitions: request.partitions.iter().map(row).collect(),
    }
}

/// Builds a response entry that lists all partitions of a topic. Returns `None` if the topic does not exist or the
/// client may not describe it.
fn whole_topic(topic_name: &str, permit: &Permit, image: &Image) -> Option<ResponseTopic<'static>> {
    let partitions = (0..image.topic(topic_name)?.partitions.len() as i32).collect();
    let is_visible = permit.allows(Operation::Describe, ResourceType::Topic, topic_name);
    is_visible.then(|| requested_topic(&RequestTopic { topic_name, partitions }, permit, image))
}
