//! DescribeGroups (15).

use std::borrow::Cow;

use base::io::Runtime;
use coordinator::group::{Coordinator, GroupDescription};
use metadata::{Operation, ResourceType};
use wire::ErrorCode;
use wire::describe_groups::{DescribedGroup, DescribedMember, Request, Response};

use super::group;
use super::group::GroupResponseBudget;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::client::requests::common::operations;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let permit = call.permit();
    let mut groups = Vec::with_capacity(request.groups.len());
    let mut budget = GroupResponseBudget::default();
    for name in &request.groups {
        if !budget.insert(name) {
            continue;
        }
        let failed = |error_code| DescribedGroup {
            error_code,
            group_id: Cow::Borrowed(*name),
            ..DescribedGroup::default()
        };
        if let Err(code) = permit.group(Operation::Describe, name) {
            groups.push(failed(code));
            continue;
        }
        if budget.is_full() {
            groups.push(failed(ErrorCode::CoordinatorNotAvailable));
            continue;
        }
        let mut group = match group::inspect_coordinator(call.core, name, Coordinator::describe).await {
            Ok(Some(described)) => {
                budget.bytes += described.bytes();
                to_wire(described)
            }
            Ok(None) => missing(name, version),
            Err(code) => failed(code),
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

/// Describes an unknown group as `Dead`. From version 6 it also gets GROUP_ID_NOT_FOUND (KIP-1043).
fn missing(name: &str, version: i16) -> DescribedGroup<'_> {
    let missing = version >= 6;
    DescribedGroup {
        error_code: if missing { ErrorCode::GroupIdNotFound } else { ErrorCode::None },
        error_message: missing.then(|| Cow::Owned(format!("Group {name} not found."))),
        group_id: Cow::Borrowed(name),
        group_state: Cow::Borrowed("Dead"),
        ..DescribedGroup::default()
    }
}

fn to_wire(described: GroupDescription) -> DescribedGroup<'static> {
    let members = described.members.into_iter().map(|m| DescribedMember {
        member_id: Cow::Owned(m.id),
        group_instance_id: m.instance.map(Cow::Owned),
        client_id: Cow::Owned(m.client_id),
        client_host: Cow::Owned(m.client_host),
        member_metadata: Cow::Owned(m.metadata.to_vec()),
        member_assignment: Cow::Owned(m.assignment.to_vec()),
    });
    DescribedGroup {
        members: members.collect(),
        group_id: Cow::Owned(described.group),
        group_state: Cow::Borrowed(described.state.name()),
        protocol_type: Cow::Owned(described.protocol_type),
        protocol_data: Cow::Owned(described.protocol),
        ..DescribedGroup::default()
    }
}
