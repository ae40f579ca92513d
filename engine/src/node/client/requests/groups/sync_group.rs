//! SyncGroup (14).

use std::borrow::Cow;

use base::io::Runtime;
use bytes::Bytes;
use coordinator::group::{GroupRequest, GroupResponse, MemberRef, SyncGroupRequest};
use metadata::Operation;
use wire::ErrorCode;
use wire::sync_group::{Request, Response};

use super::group;
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError};

/// The first version that must name the protocol type and the protocol (KIP-559).
const VERSION_WITH_PROTOCOL: i16 = 5;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let names_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
    if call.version() >= VERSION_WITH_PROTOCOL && !names_protocol {
        call.respond(&Response { error_code: ErrorCode::InconsistentGroupProtocol, ..Response::default() });
        return Ok(());
    }
    let command = SyncGroupRequest {
        who: MemberRef {
            group: request.group_id.to_owned(),
            generation: request.generation_id,
            member: request.member_id.to_owned(),
            instance: request.group_instance_id.map(str::to_owned),
        },
        protocol_type: request.protocol_type.map(str::to_owned),
        protocol: request.protocol_name.map(str::to_owned),
        assignments: request
            .assignments
            .iter()
            .map(|a| (a.member_id.to_owned(), Bytes::copy_from_slice(a.assignment)))
            .collect(),
    };
    let authorized = call.permit().group(Operation::Read, request.group_id);
    let outcome = match authorized {
        Ok(()) => group::call_coordinator(call.core, request.group_id, GroupRequest::Sync(command)).await,
        Err(code) => Err(code),
    };
    let synced = match outcome {
        Ok(GroupResponse::Sync(result)) => result.map_err(errors::from_group_error),
        Ok(other) => unreachable!("unexpected coordinator response to SyncGroup: {other:?}"),
        Err(code) => Err(code),
    };
    let response = match synced {
        Ok(synced) => Response {
            protocol_type: Some(Cow::Owned(synced.protocol_type)),
            protocol_name: Some(Cow::Owned(synced.protocol)),
            assignment: Cow::Owned(synced.assignment.to_vec()),
            ..Response::default()
        },
        Err(error_code) => Response { error_code, ..Response::default() },
    };
    call.respond(&response);
    Ok(())
}
