//! Leaves and deletes a run's groups.
//!
//! Every thread tries to delete a group after its own members have left. The coordinator refuses while other members
//! remain, so the last thread succeeds without any synchronisation.

use std::time::Duration;

use wire::{ErrorCode, consumer_group_heartbeat, delete_groups, leave_group};

use super::requests::MemberIdentity;
use crate::load::client::{Client, ClientError};
use crate::load::coordinator::CoordinatorKey;
use crate::load::plan::GroupProtocol;
use crate::load::run::RunContext;
use crate::load::share;

/// How long to retry while a coordinator is unavailable.
const RETRY_TIMEOUT: Duration = Duration::from_secs(3);

/// The member epoch with which a KIP-848 member leaves.
const LEAVE_EPOCH: i32 = -1;

/// Blocks, and stops at the first failure so that an unreachable cluster costs only one timeout.
pub(in crate::load) fn leave_and_delete(
    mut members: Vec<&MemberIdentity>,
    run: &RunContext,
) -> Result<(), ClientError> {
    members.retain(|member| !member.member_id.is_empty());
    members.sort_by_key(|member| &member.group);
    for members in members.chunk_by(|a, b| a.group == b.group) {
        let group = &members[0].group;
        let key = CoordinatorKey::Group(group.clone());
        let check = |action, code| match code {
            ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound | ErrorCode::NonEmptyGroup => Ok(()),
            code => key.check(action, code),
        };
        key.retry(RETRY_TIMEOUT, || {
            let mut client = key.connect(&run.leaders.addresses(), &run.plan.access)?;
            for member in members {
                let code = match run.plan.membership {
                    Some(membership) => leave(&mut client, member, membership.protocol)?,
                    None => share::leave(&mut client, member)?,
                };
                check("leave", code)?;
            }
            let request = delete_groups::Request { groups_names: vec![group] };
            let response: delete_groups::Response<'_> = client.call(&request)?;
            response.results.iter().try_for_each(|result| check("delete", result.error_code))
        })?;
    }
    Ok(())
}

/// Removes a member from its group. `client` must be connected to the coordinator.
pub fn leave(
    client: &mut Client,
    member: &MemberIdentity,
    protocol: GroupProtocol,
) -> Result<ErrorCode, ClientError> {
    if protocol == GroupProtocol::Classic {
        return Ok(client.call::<_, leave_group::Response<'_>>(&member.leave())?.error_code);
    }
    let request = consumer_group_heartbeat::Request {
        group_id: &member.group,
        member_id: &member.member_id,
        member_epoch: LEAVE_EPOCH,
        ..consumer_group_heartbeat::Request::default()
    };
    Ok(client.call::<_, consumer_group_heartbeat::Response<'_>>(&request)?.error_code)
}
