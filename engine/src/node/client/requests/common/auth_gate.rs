//! Restricts clients that are unauthenticated, or whose SASL session has expired, to the APIs needed to authenticate.
//! The check runs before the body is decoded, so these clients cannot reach any other decoder.

use base::Instant;
use base::io::Runtime;
use wire::ApiKey;

use super::call::{ConnectionState, RequestError};
use crate::node::client::connection::outbox::Outbox;
use crate::node::client::connection::piece::RecordBytes;

/// Checks that the API is allowed in the connection's current SASL state.
pub(crate) fn check<R: Runtime>(
    session: &ConnectionState<R>,
    key: ApiKey,
    now: Instant,
) -> Result<(), RequestError> {
    let Some(login) = &session.login else { return Ok(()) };
    let is_expired = session.caller.until.is_some_and(|until| until <= now);
    let is_allowed = match key {
        ApiKey::SaslAuthenticate => login.is_in_progress() || login.mechanism().is_some(),
        ApiKey::SaslHandshake => !login.is_in_progress(),
        // ApiVersions passes this check during a SASL exchange, because its handler then sends an error response and
        // closes the connection.
        ApiKey::ApiVersions => login.is_in_progress() || !is_expired,
        _ => login.mechanism().is_some() && !login.is_in_progress() && !is_expired,
    };
    if is_allowed { Ok(()) } else { Err(RequestError::Unauthenticated) }
}

/// Refuses a request that has waited for its turn if its credential may have been revoked meanwhile, which closes the
/// connection.
pub(crate) fn check_after_wait<R: Runtime>(
    session: &ConnectionState<R>,
    out: &Outbox<RecordBytes<R>>,
) -> Result<(), RequestError> {
    if out.is_closed() && session.caller.credential.is_some() {
        return Err(RequestError::AuthenticationFailed);
    }
    Ok(())
}
