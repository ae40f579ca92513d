//! SaslHandshake (17): a client says how it is going to log in.

use std::borrow::Cow;

use auth::sasl::Mechanism;
use wire::ErrorCode;
use wire::sasl_handshake::{Request, Response};

use super::call::{Call, Refused};
use super::sasl_authenticate;
use crate::io::Runtime;

/// The version whose clients speak the mechanism without requests around it.
const VERSION_OF_RAW_WORDS: i16 = 0;

pub(crate) async fn serve<R: Runtime>(mut call: Call<'_, R>) -> Result<(), Refused> {
    let version = call.version();
    let request: Request<'_> = call.decode()?;
    let security = &call.core.node.settings.security.listeners[call.session.listener];
    let answer = |error_code| Response {
        error_code,
        mechanisms: security.mechanisms.iter().map(|known| Cow::Borrowed(known.name())).collect(),
    };
    let Some(login) = &mut call.session.login else {
        call.answer(&answer(ErrorCode::IllegalSaslState));
        return Ok(());
    };
    let known = Mechanism::named(request.mechanism).filter(|known| security.mechanisms.contains(known));
    let Some(mechanism) = known else {
        call.core.counters.logins_refused.add(1);
        let attempt = format!("{:.32}, which this listener does not have", request.mechanism);
        call.core.audit.refused(call.core.now(), &call.session.who, "a login failed", &attempt);
        call.answer(&answer(ErrorCode::UnsupportedSaslMechanism));
        return Err(Refused::Login);
    };
    if login.choose(mechanism, version == VERSION_OF_RAW_WORDS).is_err() {
        sasl_authenticate::refused(call.core, call.session).await;
        call.answer(&answer(ErrorCode::UnsupportedSaslMechanism));
        return Err(Refused::Login);
    }
    call.answer(&answer(ErrorCode::None));
    Ok(())
}
