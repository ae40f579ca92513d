//! ShareGroupDescribe (77): the state and members of share groups.

use std::borrow::Cow;

use base::io::Runtime;
use coordinator::group::{Coordinator, DescribedConsumer};
use metadata::{Image, Operation, ResourceType};
use wire::ErrorCode;
use wire::share_group_describe::{Assignment, DescribedGroup, Member, Request, Response, TopicPartitions};

use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::operations;
use crate::node::client::requests::groups::consumer_group_heartbeat::by_topic;
use crate::node::client::requests::groups::group;
use crate::node::client::requests::groups::group::{GroupFailure, GroupResponseBudget};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let (mut groups, mut budget) = (Vec::new(), GroupResponseBudget::default());
    for &name in &request.group_ids {
        if !budget.insert(name) {
            continue;
        }
        groups.push(match describe(&call, name, &mut budget).await {
            Ok(group) => {
                let authorized = call.permit().operations(operations::GROUP, ResourceType::Group, name);
                let authorized_operations =
                    operations::if_requested(request.include_authorized_operations, authorized);
                DescribedGroup { authorized_operations, ..group }
            }
            Err(GroupFailure { error_code, error_message }) => DescribedGroup {
                error_code,
                error_message,
                group_id: name.into(),
                ..DescribedGroup::default()
            },
        });
    }
    call.respond(&Response { groups, ..Response::default() });
    Ok(())
}

async fn describe<R: Runtime>(
    call: &ApiCall<'_, R>,
    name: &str,
    budget: &mut GroupResponseBudget<'_>,
) -> Result<DescribedGroup<'static>, GroupFailure> {
    let permit = call.permit();
    permit.group(Operation::Describe, name)?;
    if budget.is_full() {
        return Err(ErrorCode::CoordinatorNotAvailable.into());
    }
    let group = group::inspect_coordinator(call.core, name, Coordinator::describe_share).await??;
    budget.bytes += group.bytes();
    // Authorizing the subscribed topics is enough. A member's assignment changes together with its subscription, so
    // it names only subscribed topics.
    let mut topics = group.members.iter().flat_map(|member| &member.names);
    topics.try_for_each(|topic| permit.topic(Operation::Describe, topic)).map_err(|code| {
        GroupFailure::new(
            code,
            "The described group uses topics that the client is not authorized to describe.",
        )
    })?;
    let catalog = call.core.catalog();
    Ok(DescribedGroup {
        group_id: group.group.into(),
        group_state: group.state.into(),
        group_epoch: group.epoch,
        assignment_epoch: group.target_epoch,
        assignor_name: group.assignor.into(),
        members: group.members.into_iter().map(|member| to_wire(member, catalog.image())).collect(),
        ..DescribedGroup::default()
    })
}

fn to_wire(member: DescribedConsumer, image: &Image) -> Member<'static> {
    let topics = by_topic(&member.assigned, |topic, partitions| {
        let topic_name = image.topic_by_id(topic)?.name.clone().into();
        Some(TopicPartitions { topic_id: topic.0, topic_name, partitions })
    });
    Member {
        member_id: member.id.into(),
        rack_id: member.rack.map(Cow::Owned),
        member_epoch: member.epoch,
        client_id: member.client_id.into(),
        client_host: member.client_host.into(),
        subscribed_topic_names: member.names.into_iter().map(Cow::Owned).collect(),
        assignment: Assignment { topic_partitions: topics.into_iter().flatten().collect() },
    }
}
