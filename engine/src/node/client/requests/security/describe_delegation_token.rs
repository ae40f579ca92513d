//! DescribeDelegationToken (41): lists the tokens that the client owns, requested, can renew or is authorized to
//! describe, including their HMACs (KIP-48, KIP-373).

use std::collections::BTreeSet;

use base::io::Runtime;
use metadata::security::live_hmac;
use metadata::{DelegationToken, Operation, ResourceType};
use wire::describe_delegation_token::{Renewer, Request, Response, Token};

use super::delegation::{check_token_access, split_principal};
use crate::node::client::requests::common::call::{ApiCall, RequestError, RequestPacer};

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    let settings = match check_token_access(&call) {
        Ok(settings) => settings,
        Err(error_code) => {
            call.respond(&Response { error_code, ..Response::default() });
            return Ok(());
        }
    };
    let requested: Option<BTreeSet<String>> = request
        .owners
        .map(|all| all.iter().map(|o| format!("{}:{}", o.principal_type, o.principal_name)).collect());
    let (catalog, permit, now_ms) = (call.core.catalog(), call.permit(), call.core.now().wall.0);
    let (mut tokens, mut pacer) = (Vec::new(), RequestPacer::begin(call.core));
    for token in catalog.image().tokens().values() {
        let principals = || token.renewers.iter().chain([&token.owner, &token.requester]);
        let is_requested = requested
            .as_ref()
            .is_none_or(|requested| principals().any(|principal| requested.contains(principal)));
        let authorized = principals().any(|principal| **principal == *call.session.caller.principal)
            || permit.allows(Operation::Describe, ResourceType::DelegationToken, &token.id)
            || permit.allows(Operation::DescribeTokens, ResourceType::User, &token.owner);
        if is_requested && authorized {
            tokens.extend(live_hmac(token, settings, now_ms).map(|hmac| to_wire(token, hmac)));
        }
        pacer.step().await;
    }
    call.respond(&Response { tokens, ..Response::default() });
    Ok(())
}

fn to_wire(token: &DelegationToken, hmac: Vec<u8>) -> Token<'_> {
    let (principal_type, principal_name) = split_principal(&token.owner);
    let (token_requester_principal_type, token_requester_principal_name) = split_principal(&token.requester);
    let renewer = |(principal_type, principal_name)| Renewer { principal_type, principal_name };
    Token {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp: token.issued_ms,
        expiry_timestamp: token.expires_ms,
        max_timestamp: token.expires_ms_max,
        token_id: token.id.as_str().into(),
        hmac: hmac.into(),
        renewers: token.renewers.iter().map(|principal| renewer(split_principal(principal))).collect(),
    }
}
