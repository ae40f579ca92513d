//! JoinGroup (11).

use std::borrow::Cow;
use std::time::Duration;

use base::io::Runtime;
use bytes::Bytes;
use coordinator::group::{GroupRequest, GroupResponse, JoinGroupRequest, MemberRef, Protocol};
use metadata::Operation;
use wire::ErrorCode;
use wire::join_group::{Member, Request, Response};

use super::group;
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let member = request.member_id.to_owned();
    let session = millis(request.session_timeout_ms);
    let command = JoinGroupRequest {
        who: MemberRef {
            group: request.group_id.to_owned(),
            generation: -1,
            member: member.clone(),
            instance: request.group_instance_id.map(str::to_owned),
        },
        fresh_id: call.core.runtime.random_id().to_string(),
        client_id: call.header.client_id.take().unwrap_or_default().into_owned(),
        client_host: call.client_host(),
        session,
        // Version 0 has no rebalance timeout and uses the session timeout instead.
        rebalance: if version == 0 { session } else { millis(request.rebalance_timeout_ms) },
        protocol_type: request.protocol_type.to_owned(),
        protocols: request
            .protocols
            .iter()
            .map(|p| Protocol { name: p.name.to_owned(), metadata: Bytes::copy_from_slice(p.metadata) })
            .collect(),
        known_id_required: version >= 4,
        may_skip_assignment: version >= 9,
    };
    let authorized = call.permit().group(Operation::Read, request.group_id);
    let outcome = match authorized {
        Ok(()) => group::call_coordinator(call.core, request.group_id, GroupRequest::Join(command)).await,
        Err(code) => Err(code),
    };
    let joined = match outcome {
        Ok(GroupResponse::Join(result)) => {
            result.map_err(|(error, member)| (errors::from_group_error(error), member))
        }
        Ok(other) => unreachable!("unexpected coordinator response to JoinGroup: {other:?}"),
        Err(code) => Err((code, member)),
    };
    let no_protocol = if version >= 7 { None } else { Some(Cow::Borrowed("")) };
    let response = match joined {
        Ok(joined) => Response {
            generation_id: joined.generation,
            protocol_type: Some(Cow::Owned(joined.protocol_type)),
            protocol_name: Some(Cow::Owned(joined.protocol)),
            leader: Cow::Owned(joined.leader),
            skip_assignment: joined.skip_assignment,
            member_id: Cow::Owned(joined.member),
            members: joined
                .members
                .into_iter()
                .map(|m| Member {
                    member_id: Cow::Owned(m.id),
                    group_instance_id: m.instance.map(Cow::Owned),
                    metadata: Cow::Owned(m.metadata.to_vec()),
                })
                .collect(),
            ..Response::default()
        },
        Err((error_code, member)) => Response {
            error_code,
            protocol_name: no_protocol,
            member_id: Cow::Owned(member),
            ..Response::default()
        },
    };
    debug_assert!(response.error_code != ErrorCode::None || response.generation_id > 0);
    call.respond(&response);
    Ok(())
}

fn millis(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}
