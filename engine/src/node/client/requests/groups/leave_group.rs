//! LeaveGroup (13).

use std::borrow::Cow;

use base::io::Runtime;
use coordinator::group::{GroupRequest, GroupResponse, LeavingMember};
use metadata::Operation;
use wire::ErrorCode;
use wire::leave_group::{MemberResult, Request, Response};

use super::group;
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let members = if version <= 2 {
        vec![LeavingMember { member: request.member_id.to_owned(), instance: None }]
    } else {
        let leaver = |m: &wire::leave_group::Member<'_>| LeavingMember {
            member: m.member_id.to_owned(),
            instance: m.group_instance_id.map(str::to_owned),
        };
        request.members.iter().map(leaver).collect()
    };
    let command = GroupRequest::Leave { group: request.group_id.to_owned(), members };
    let outcome = match call.permit().group(Operation::Read, request.group_id) {
        Ok(()) => group::call_coordinator(call.core, request.group_id, command).await,
        Err(code) => Err(code),
    };
    let left = match outcome {
        Ok(GroupResponse::Leave(result)) => result.map_err(errors::from_group_error),
        Ok(other) => unreachable!("unexpected coordinator response to LeaveGroup: {other:?}"),
        Err(code) => Err(code),
    };
    let response = match left {
        Err(error_code) => Response { error_code, ..Response::default() },
        // Versions up to 2 carry a single member, whose result is the top-level error code.
        Ok(left) if version <= 2 => {
            let error_code = left.first().map_or(ErrorCode::None, |l| errors::from_group_result(l.result));
            Response { error_code, ..Response::default() }
        }
        Ok(left) => Response {
            members: left
                .into_iter()
                .map(|l| MemberResult {
                    error_code: errors::from_group_result(l.result),
                    member_id: Cow::Owned(l.member),
                    group_instance_id: l.instance.map(Cow::Owned),
                })
                .collect(),
            ..Response::default()
        },
    };
    call.respond(&response);
    Ok(())
}
