//! CreateDelegationToken (38): issues a delegation token for the requester (KIP-48) or for another user (KIP-373).

use std::sync::Arc;

use base::io::Runtime;
use metadata::Operation;
use metadata::security::{NewTokenRequest, add_token};
use wire::ErrorCode;
use wire::create_delegation_token::{Request, Response};

use super::delegation::{check_token_access, split_principal, token_error_code};
use crate::node::client::errors::from_control_error;
use crate::node::client::requests::common::call::{ApiCall, RequestError};
use crate::node::control::quorum::requested_change::ChangeTimeout;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let requester = call.session.caller.principal.to_string();
    let spec = NewTokenRequest {
        id: call.core.runtime.random_id().simple().to_string(),
        owner: match request.owner_principal_name {
            None | Some("") => requester.clone(),
            Some(name) => format!("{:.249}:{name}", request.owner_principal_type.unwrap_or_default()),
        },
        requester,
        renewers: request
            .renewers
            .iter()
            .map(|r| format!("{}:{}", r.principal_type, r.principal_name))
            .collect(),
        lifetime_ms: request.max_lifetime_ms,
    };
    let mut response: Response<'_> =
        create(&call, spec.clone()).await.unwrap_or_else(|error_code| Response {
            error_code,
            issue_timestamp_ms: -1,
            expiry_timestamp_ms: -1,
            max_timestamp_ms: -1,
            ..Response::default()
        });
    (response.principal_type, response.principal_name) = split_principal(&spec.owner);
    (response.token_requester_principal_type, response.token_requester_principal_name) =
        split_principal(&spec.requester);
    call.respond(&response);
    Ok(())
}

async fn create<R: Runtime>(
    call: &ApiCall<'_, R>,
    spec: NewTokenRequest,
) -> Result<Response<'static>, ErrorCode> {
    let (core, settings) = (call.core, check_token_access(call)?.clone());
    if spec.owner != spec.requester {
        call.permit().user(Operation::CreateTokens, &spec.owner)?;
    }
    if spec.renewers.iter().chain([&spec.owner]).any(|principal| split_principal(principal).0 != "User") {
        return Err(ErrorCode::InvalidPrincipalType);
    }
    let (hmac, now_ms) = (auth::delegation::hmac(&settings.secret_key.0, &spec.id), core.now().wall.0);
    let token = {
        let _reservation = core.offload.acquire(0).await;
        Arc::new(core.runtime.run_offloaded(move || spec.issue(&settings, now_ms)).await)
    };
    let new = token.clone();
    let credential = call.session.caller.credential.clone();
    let added = core.metadata.change_metadata_within(ChangeTimeout::DEFAULT, move |catalog| {
        // Deleting a user removes its tokens, so a request in flight must not add another.
        if credential.as_ref().is_some_and(|credential| credential.is_revoked_in(catalog.image(), now_ms)) {
            return (Vec::new(), Err(ErrorCode::DelegationTokenRequestNotAllowed));
        }

        match add_token(catalog.image().tokens(), &new) {
            Ok(records) => (records, Ok(())),
            Err(refusal) => (Vec::new(), Err(token_error_code(refusal))),
        }
    });
    added.await.map_err(|error| from_control_error(&error).0)??;
    call.audit_change("created a delegation token", [format!("{} of {}", token.id, token.owner)]);
    Ok(Response {
        issue_timestamp_ms: token.issued_ms,
        expiry_timestamp_ms: token.expires_ms,
        max_timestamp_ms: token.expires_ms_max,
        token_id: token.id.clone().into(),
        hmac: hmac.into(),
        ..Response::default()
    })
}
