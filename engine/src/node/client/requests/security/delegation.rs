//! Shared by the delegation token APIs.

use std::borrow::Cow;

use base::io::Runtime;
use metadata::config::DelegationSettings;
use metadata::security::{TokenChange, TokenRefusal};
use wire::ErrorCode;

use crate::node::client::errors::from_control_error;
use crate::node::client::requests::common::call::ApiCall;
use crate::node::control::quorum::requested_change::ChangeTimeout;

/// Checks that the client may use the token APIs and returns the token settings. The client must be authenticated,
/// and not with a delegation token, or it could extend its own access indefinitely.
pub(crate) fn check_token_access<'a, R: Runtime>(
    call: &ApiCall<'a, R>,
) -> Result<&'a DelegationSettings, ErrorCode> {
    if call.session.caller.is_anonymous() || call.session.caller.has_delegation_token() {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    call.core.node.settings.security.delegation.as_ref().ok_or(ErrorCode::DelegationTokenAuthDisabled)
}

/// Splits a principal into its type and name.
pub(crate) fn split_principal(principal: &str) -> (Cow<'_, str>, Cow<'_, str>) {
    let (kind, name) = principal.split_once(':').unwrap_or_default();
    (kind.into(), name.into())
}

pub(crate) fn token_error_code(refusal: TokenRefusal) -> ErrorCode {
    match refusal {
        TokenRefusal::NotFound => ErrorCode::DelegationTokenNotFound,
        TokenRefusal::NotOwner => ErrorCode::DelegationTokenOwnerMismatch,
        TokenRefusal::Expired => ErrorCode::DelegationTokenExpired,
        TokenRefusal::TooMuch => ErrorCode::PolicyViolation,
    }
}

/// Renews or expires the token with this HMAC. Returns its new expiry time in milliseconds since the Unix epoch.
pub(crate) async fn change_expiry<R: Runtime>(
    call: &ApiCall<'_, R>,
    hmac: &[u8],
    change: TokenChange,
) -> Result<i64, ErrorCode> {
    let (settings, principal) = (check_token_access(call)?.clone(), call.session.caller.principal.clone());
    let (fingerprint, now_ms) = (auth::delegation::fingerprint(hmac), call.core.now().wall.0);
    let changed = call.core.metadata.change_metadata_within(ChangeTimeout::DEFAULT, move |catalog| {
        match change.decide(catalog.image().tokens(), (&principal, &fingerprint), &settings, now_ms) {
            Ok((record, token)) => (vec![record], Ok(token)),
            Err(refusal) => (Vec::new(), Err(token_error_code(refusal))),
        }
    });
    let token = changed.await.map_err(|error| from_control_error(&error).0)??;
    call.audit_change(
        "altered a delegation token",
        [format!("{} of {} ends at {} ms", token.id, token.owner, token.expires_ms)],
    );
    Ok(token.expires_ms)
}
