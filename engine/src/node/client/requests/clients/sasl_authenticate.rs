//! SaslAuthenticate (36): runs the SASL exchange. On failure, the broker delays its response and then closes the
//! connection.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use auth::scram::{Credential, Hash};
use auth::token::{Claims, KeySet, TokenError};
use base::io::Runtime;
use metadata::config::ListenerSecurity;
use metadata::security::{CredentialStore, LoginError, SaslReply, live_hmac};
use metadata::{CredentialKey, DelegationToken, Image};
use wire::ErrorCode;
use wire::sasl_authenticate::{Request, Response};

use crate::node::client::connection::outbox::Outbox;
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::connection::reply::Reply;
use crate::node::client::requests::common::call::{ApiCall, ConnectionState, RequestError};
use crate::node::context::process::Node;
use crate::node::core::Core;

/// The credentials that clients of one listener are authenticated against.
struct ListenerCredentials<'a> {
    image: &'a Image,
    security: &'a ListenerSecurity,
    node: &'a Node,
    keys: &'a KeySet,
    now_ms: i64,
}

impl ListenerCredentials<'_> {
    fn live_token(&self, id: &str) -> Option<&DelegationToken> {
        let token = self.image.tokens().get(id)?;
        live_hmac(token, self.node.settings.security.delegation.as_ref()?, self.now_ms).map(|_| &**token)
    }
}

impl CredentialStore for ListenerCredentials<'_> {
    fn is_password(&self, user: &str, password: &str) -> bool {
        // Compare even for an unknown user, so that timing does not reveal which users exist.
        let stored = self.security.passwords.get(user);
        let expected = stored.map_or("", |expected| &expected.0);
        let same = auth::is_same_secret(expected.as_bytes(), password.as_bytes());
        stored.is_some() && same
    }

    fn credential(&self, hash: Hash, user: &str, is_token: bool) -> Credential {
        let stored = match is_token {
            true => self.live_token(user).map(|token| &token.credentials[hash as usize]),
            false => self.image.credentials().get(&CredentialKey { user: user.to_owned(), hash }),
        };
        stored
            .cloned()
            .unwrap_or_else(|| Credential::for_unknown_user(hash, self.node.clients.secret.as_bytes(), user))
    }

    fn token(&self, token: &str) -> Result<Claims, TokenError> {
        let rules = &self.security.tokens.as_ref().ok_or(TokenError::UnknownKey)?.rules;
        let mut claims = auth::token::verify(token, self.keys, rules, self.now_ms);
        match &mut claims {
            Err(TokenError::UnknownKey) => {
                _ = self.node.clients.unknown_key_count.fetch_add(1, Ordering::Relaxed)
            }
            // The token was accepted only because of the clock skew allowance, so give its session the same
            // allowance.
            Ok(claims) if claims.expires_ms <= self.now_ms => claims.expires_ms += rules.skew_seconds * 1000,
            _ => {}
        }
        claims
    }

    fn owner(&self, token_id: &str) -> Option<(String, i64)> {
        let token = self.live_token(token_id)?;
        Some((token.owner.strip_prefix("User:")?.to_owned(), token.expires_ms))
    }
}

pub(crate) async fn serve<R: Runtime>(mut call: ApiCall<'_, R>) -> Result<(), RequestError> {
    let request: Request<'_> = call.decode()?;
    if call.session.login.as_ref().is_none_or(|login| !login.is_in_progress()) {
        let error_message =
            Some(Cow::Borrowed("SaslAuthenticate request received after successful authentication"));
        call.respond(&Response {
            error_code: ErrorCode::IllegalSaslState,
            error_message,
            ..Response::default()
        });
        return Ok(());
    }
    match process_message(call.core, call.session, request.auth_bytes, call.out) {
        Ok((step, lifetime)) => {
            call.respond(&Response {
                auth_bytes: Cow::Owned(step.answer),
                session_lifetime_ms: i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX),
                ..Response::default()
            });
            Ok(())
        }
        Err(error) => {
            record_failure_and_delay(call.core, call.session).await;
            call.respond(&Response {
                error_code: ErrorCode::SaslAuthenticationFailed,
                error_message: Some(Cow::Owned(error.to_string())),
                ..Response::default()
            });
            Err(RequestError::AuthenticationFailed)
        }
    }
}

/// Handles a raw SASL message, which clients send after SaslHandshake v0 with a length prefix and no request header.
pub(crate) async fn serve_raw<R: Runtime>(
    core: &Rc<Core<R>>,
    session: &mut ConnectionState<R>,
    message: &[u8],
    out: &Rc<Outbox<RecordBytes<R>>>,
) -> Result<(), RequestError> {
    match process_message(core, session, message, out) {
        Ok((step, _)) => {
            let mut writer = out.buffers().writer();
            let frame = writer.begin_frame();
            writer.raw(&step.answer);
            writer.end_frame(frame);
            out.reply(Reply::new(writer));
            Ok(())
        }
        Err(_) => {
            record_failure_and_delay(core, session).await;
            Err(RequestError::AuthenticationFailed)
        }
    }
}

/// Processes one SASL message. Returns the server's reply and the session lifetime, where zero means no expiry.
fn process_message<R: Runtime>(
    core: &Rc<Core<R>>,
    session: &mut ConnectionState<R>,
    message: &[u8],
    out: &Rc<Outbox<RecordBytes<R>>>,
) -> Result<(SaslReply, Duration), LoginError> {
    let node = &core.node;
    let (catalog, now) = (core.catalog(), core.now());
    let security = &node.settings.security.listeners[session.listener];
    let keys = node.clients.keys(session.listener);
    let credentials =
        ListenerCredentials { image: catalog.image(), security, keys: &keys, node, now_ms: now.wall.0 };
    let nonce = core.runtime.random_id().simple().to_string();
    let login = session.login.as_mut().ok_or(LoginError::NoMechanism)?;
    let step = login.hear(message, &credentials, &nonce)?;
    let Some(done) = &step.done else { return Ok((step, Duration::ZERO)) };
    let token_lifetime =
        done.expires_ms.map(|at| Duration::from_millis(at.saturating_sub(now.wall.0).max(1) as u64));
    let listener_lifetime =
        login.mechanism().and_then(|mechanism| security.reauthenticate.get(&mechanism).copied());
    let lifetime = [listener_lifetime, token_lifetime].into_iter().flatten().min();
    let mut caller = done.who(session.peer.ip(), catalog.image().position());
    caller.until = lifetime.map(|lifetime| core.monotonic().after(lifetime));
    tracing::debug!(target: "audit", principal = &*caller.principal, address = %caller.address, "logged in");
    session.caller = Rc::new(caller);
    core.watch_credential(&session.caller, session.listener, out);
    core.counters.logins.add(1);
    Ok((step, lifetime.unwrap_or_default()))
}

/// Counts and audits a failed authentication, then sleeps to slow down password guessing.
pub(crate) async fn record_failure_and_delay<R: Runtime>(core: &Core<R>, session: &ConnectionState<R>) {
    core.counters.logins_refused.add(1);
    let attempt = session.login.as_ref().map_or("", |login| login.attempt());
    core.audit.refused(core.now(), &session.caller, "a login failed", attempt);
    core.runtime.sleep(core.node.settings.security.refusal_delay).await;
}
