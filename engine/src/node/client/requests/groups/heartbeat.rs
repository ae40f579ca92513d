//! Heartbeat (12).

use base::io::Runtime;
use coordinator::group::{GroupRequest, GroupResponse, MemberRef};
use metadata::Operation;
use wire::heartbeat::{Request, Response};

use super::group;
use crate::node::client::errors;
use crate::node::client::requests::common::call::{ApiCall, RequestError};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let member = MemberRef {
        group: request.group_id.to_owned(),
        generation: request.generation_id,
        member: request.member_id.to_owned(),
        instance: request.group_instance_id.map(str::to_owned),
    };
    let outcome = match call.permit().group(Operation::Read, request.group_id) {
        Ok(()) => group::call_coordinator(call.core, request.group_id, GroupRequest::Heartbeat(member)).await,
        Err(code) => Err(code),
    };
    let error_code = match outcome {
        Ok(GroupResponse::Heartbeat(result)) => errors::from_group_result(result),
        Ok(other) => unreachable!("unexpected coordinator response to Heartbeat: {other:?}"),
        Err(code) => code,
    };
    call.respond(&Response { error_code, ..Response::default() });
    Ok(())
}
