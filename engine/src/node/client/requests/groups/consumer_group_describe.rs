//! ConsumerGroupDescribe (69): describes groups that use the consumer rebalance protocol (KIP-848).

use std::borrow::Cow;
use std::collections::BTreeSet;

use base::PartitionKey;
use base::io::Runtime;
use coordinator::group::{Coordinator, DescribedConsumer, DescribedConsumerGroup};
use metadata::{Operation, ResourceType};
use wire::ErrorCode;
use wire::consumer_group_describe::{Assignment, DescribedGroup, Member, Request, Response, TopicPartitions};

use super::consumer_group_heartbeat::by_topic;
use super::group;
use super::group::GroupResponseBudget;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::operations;
use crate::node::context::catalog::Catalog;

/// The member type code for the classic protocol.
const CLASSIC: i8 = 0;

/// The member type code for the consumer protocol.
const CONSUMER: i8 = 1;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let permit = call.permit();
    let mut groups = Vec::with_capacity(request.group_ids.len());
    let mut budget = GroupResponseBudget::default();
    for name in &request.group_ids {
        if !budget.insert(name) {
            continue;
        }
        let failed = |error_code, message| DescribedGroup {
            error_code,
            error_message: message,
            group_id: Cow::Borrowed(*name),
            ..DescribedGroup::default()
        };
        if let Err(code) = permit.group(Operation::Describe, name) {
            groups.push(failed(code, None));
            continue;
        }
        if name.is_empty() {
            groups.push(failed(ErrorCode::InvalidGroupId, None));
            continue;
        }
        if budget.is_full() {
            groups.push(failed(ErrorCode::CoordinatorNotAvailable, None));
            continue;
        }
        let mut group = match group::inspect_coordinator(call.core, name, Coordinator::describe_consumer)
            .await
        {
            Ok(Ok(described)) => {
                budget.bytes += described.bytes();
                let group = to_wire(described, &call.core.catalog());
                let denied = group
                    .members
                    .iter()
                    .flat_map(topic_names)
                    .find_map(|name| permit.topic(Operation::Describe, name).err());
                match denied {
                    Some(code) => {
                        let text =
                            "The described group uses topics that the client is not authorized to describe.";
                        failed(code, Some(Cow::Borrowed(text)))
                    }
                    None => group,
                }
            }
            Ok(Err(rejection)) => failed(ErrorCode::GroupIdNotFound, Some(rejection.text.into())),
            Err(code) => failed(code, None),
        };
        if !group.error_code.is_err() {
            let authorized = permit.operations(operations::GROUP, ResourceType::Group, name);
            group.authorized_operations =
                operations::if_requested(request.include_authorized_operations, authorized);
        }
        groups.push(group);
    }
    call.respond(&Response { groups, ..Response::default() });
    Ok(())
}

/// Returns every topic name in a member's description: the subscribed topics and the topics of its current and target
/// assignments.
fn topic_names<'a>(member: &'a Member<'static>) -> impl Iterator<Item = &'a str> {
    let assigned =
        member.assignment.topic_partitions.iter().chain(&member.target_assignment.topic_partitions);
    member.subscribed_topic_names.iter().chain(assigned.map(|topic| &topic.topic_name)).map(|name| &**name)
}

fn to_wire(described: DescribedConsumerGroup, catalog: &Catalog) -> DescribedGroup<'static> {
    DescribedGroup {
        members: described.members.into_iter().map(|m| member(m, catalog)).collect(),
        group_id: Cow::Owned(described.group),
        group_state: Cow::Borrowed(described.state),
        group_epoch: described.epoch,
        assignment_epoch: described.target_epoch,
        assignor_name: Cow::Borrowed(described.assignor),
        ..DescribedGroup::default()
    }
}

fn member(m: DescribedConsumer, catalog: &Catalog) -> Member<'static> {
    Member {
        assignment: assignment(&m.assigned, catalog),
        target_assignment: assignment(&m.target, catalog),
        member_id: Cow::Owned(m.id),
        instance_id: m.instance.map(Cow::Owned),
        rack_id: m.rack.map(Cow::Owned),
        member_epoch: m.epoch,
        client_id: Cow::Owned(m.client_id),
        client_host: Cow::Owned(m.client_host),
        subscribed_topic_names: m.names.into_iter().map(Cow::Owned).collect(),
        subscribed_topic_regex: m.regex.map(Cow::Owned),
        member_type: if m.is_classic { CLASSIC } else { CONSUMER },
    }
}

/// Groups assigned partitions by topic and adds the topic names. Deleted topics are omitted.
fn assignment(parts: &BTreeSet<PartitionKey>, catalog: &Catalog) -> Assignment<'static> {
    let topics = by_topic(parts, |topic, partitions| {
        let entry = catalog.topic_by_id(topic)?;
        let topic_name = Cow::Owned(entry.topic.name.clone());
        Some(TopicPartitions { topic_id: topic.0, topic_name, partitions })
    });
    Assignment { topic_partitions: topics.into_iter().flatten().collect() }
}
