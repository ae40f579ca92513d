//! Leaves and deletes a run's groups.
//!
//! Every thread tries to delete a group after its own members have left. The coordinator refuses while other members
//! remain, so the last thread succeeds without any synchronisation.

use std::time::Duration;

use client::coordinator::CoordinatorKey;
use client::group::requests::MemberIdentity;
use client::group::{GroupProtocol, leave};
use client::{ClientError, share};
use wire::{ErrorCode, delete_groups};

use crate::run::RunContext;

/// How long to retry while a coordinator is unavailable.
const RETRY_TIMEOUT: Duration = Duration::from_secs(3);

/// Leaves and deletes the groups (blocking). Stops at the first failure, so that an unreachable cluster costs only
/// one timeout. Each member comes with its protocol, which is `None` in a share group.
pub(crate) fn leave_and_delete(
    mut members: Vec<(&MemberIdentity, Option<GroupProtocol>)>,
    run: &RunContext,
) -> Result<(), ClientError> {
    members.retain(|(member, _)| !member.member_id.is_empty());
    members.sort_by_key(|(member, _)| &member.group);
    for members in members.chunk_by(|a, b| a.0.group == b.0.group) {
        let group = &members[0].0.group;
        let key = CoordinatorKey::Group(group.clone());
        let check = |action, code| match code {
            ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound | ErrorCode::NonEmptyGroup => Ok(()),
            code => key.check(action, code),
        };
        key.retry(RETRY_TIMEOUT, || {
            let mut client = key.connect(&run.leaders.addresses(), &run.plan.access)?;
            for (member, protocol) in members {
                let code = match protocol {
                    Some(protocol) => leave(&mut client, member, *protocol)?,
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
