//! Shared by the delegation token APIs.

use std::borrow::Cow;

use wire::ErrorCode;

use super::call::Call;
use super::errors::of_control;
use crate::config::DelegationSettings;
use crate::io::Runtime;
use crate::node::requested_change::ChangeTimeout;
use crate::security::{TokenChange, TokenRefusal};

/// Checks that the client may use the token APIs and returns the token settings. The client must be authenticated,
/// and not with a delegation token, or it could extend its own access indefinitely.
pub(super) fn admit<'a, R: Runtime>(call: &Call<'a, R>) -> Result<&'a DelegationSettings, ErrorCode> {
    if call.session.who.is_anonymous() || call.session.who.by_token {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    call.core.node.settings.security.delegation.as_ref().ok_or(ErrorCode::DelegationTokenAuthDisabled)
}

/// Splits a principal into its type and name.
pub(super) fn parts(principal: &str) -> (Cow<'_, str>, Cow<'_, str>) {
    let (kind, name) = principal.split_once(':').unwrap_or_default();
    (kind.into(), name.into())
}

pub(super) fn code(refusal: TokenRefusal) -> ErrorCode {
    match refusal {
        TokenRefusal::NotFound => ErrorCode::DelegationTokenNotFound,
        TokenRefusal::NotOwner => ErrorCode::DelegationTokenOwnerMismatch,
        TokenRefusal::Expired => ErrorCode::DelegationTokenExpired,
        TokenRefusal::TooMuch => ErrorCode::PolicyViolation,
    }
}

/// Renews or expires the token with this HMAC. Returns its new expiry time in milliseconds since the Unix epoch.
pub(super) async fn change<R: Runtime>(
    call: &Call<'_, R>,
    hmac: &[u8],
    change: TokenChange,
) -> Result<i64, ErrorCode> {
    let (settings, principal) = (admit(call)?.clone(), call.session.who.principal.clone());
    let (fingerprint, now_ms) = (auth::delegation::fingerprint(hmac), call.core.now().wall.0);
    let changed = call.core.change_within(ChangeTimeout::DEFAULT, move |catalog| {
        match change.decide(catalog.image().tokens(), (&principal, &fingerprint), &settings, now_ms) {
            Ok((record, token)) => (vec![record], Ok(token)),
            Err(refusal) => (Vec::new(), Err(code(refusal))),
        }
    });
    let token = changed.await.map_err(|error| of_control(&error).0)??;
    call.did(
        "altered a delegation token",
        [format!("{} of {} ends at {} ms", token.id, token.owner, token.expires_ms)],
    );
    Ok(token.expires_ms)
}
