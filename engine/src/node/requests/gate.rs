//! What may come before a client has logged in, and once its login is over: nothing but what leads to one. No other decoder is
//! within its reach until then.

use wire::ApiKey;

use super::call::{Refused, Session};
use crate::base::Instant;
use crate::io::Runtime;

/// Whether a request may be looked at.
pub(crate) fn pass<R: Runtime>(session: &Session<R>, key: ApiKey, now: Instant) -> Result<(), Refused> {
    let Some(login) = &session.login else { return Ok(()) };
    let is_over = session.who.until.is_some_and(|until| until <= now);
    let may = match key {
        ApiKey::SaslAuthenticate => login.is_under_way() || login.mechanism().is_some(),
        ApiKey::SaslHandshake => !login.is_under_way(),
        ApiKey::ApiVersions => !login.is_under_way() && !is_over,
        _ => login.mechanism().is_some() && !login.is_under_way() && !is_over,
    };
    if may { Ok(()) } else { Err(Refused::Stranger) }
}
