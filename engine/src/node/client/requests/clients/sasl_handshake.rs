//! SaslHandshake (17): selects the SASL mechanism.

use std::borrow::Cow;

use auth::sasl::Mechanism;
use base::io::Runtime;
use wire::ErrorCode;
use wire::sasl_handshake::{Request, Response};

use super::sasl_authenticate;
use crate::node::client::requests::common::call::{ApiCall, RequestError};

/// After a handshake of this version, clients send raw SASL messages instead of SaslAuthenticate requests.
const VERSION_WITH_RAW_SASL: i16 = 0;

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let security = &call.core.node.settings.security.listeners[call.session.listener];
    let response = |error_code| Response {
        error_code,
        mechanisms: security.mechanisms.iter().map(|enabled| Cow::Borrowed(enabled.name())).collect(),
    };
    let Some(login) = &mut call.session.login else {
        call.respond(&response(ErrorCode::IllegalSaslState));
        return Ok(());
    };
    let enabled = Mechanism::named(request.mechanism).filter(|enabled| security.mechanisms.contains(enabled));
    let Some(mechanism) = enabled else {
        call.core.counters.logins_refused.add(1);
        let attempt = format!("mechanism {:.32} is not enabled on this listener", request.mechanism);
        call.core.audit.refused(call.core.now(), &call.session.caller, "a login failed", &attempt);
        call.respond(&response(ErrorCode::UnsupportedSaslMechanism));
        return Err(RequestError::AuthenticationFailed);
    };
    if login.choose(mechanism, version == VERSION_WITH_RAW_SASL).is_err() {
        sasl_authenticate::record_failure_and_delay(call.core, call.session).await;
        call.respond(&response(ErrorCode::UnsupportedSaslMechanism));
        return Err(RequestError::AuthenticationFailed);
    }
    call.respond(&response(ErrorCode::None));
    Ok(())
}
