//! SASL authentication for one connection, including re-authentication before the session expires (KIP-368).
//!
//! The caller invokes [`SaslSession::begin`], sends that frame, and passes each response to [`SaslSession::step`]
//! until there is nothing more to send. It must not send other requests in the meantime.

use std::path::PathBuf;
use std::time::Instant;

use auth::sasl::{self, Secret};
use wire::{
    ApiKey, DecodeError, ErrorCode, Message, Reader, RequestHeader, ResponseHeader, Writer,
    sasl_authenticate, sasl_handshake,
};

use super::connection_config::{Credentials, Sasl};

/// The correlation ID of SASL requests, which distinguishes their responses from the responses to earlier requests.
/// Java's client also reserves this ID for SASL.
pub const CORRELATION_ID: i32 = i32::MAX;

/// From this SaslHandshake version on, SASL tokens are wrapped in Kafka requests.
pub(super) const HANDSHAKE_VERSION: i16 = 1;

/// The client re-authenticates after this fraction of the session lifetime. The rest of the lifetime is a margin for
/// requests that are queued in the broker.
const LIFETIME_SHARE: f64 = 0.7;

/// An authentication error. It never contains a secret.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the variants")]
pub enum LoginError {
    #[error(
        "the broker does not offer SASL mechanism {asked}, only {offered}; choose one with -X sasl.mechanism=NAME"
    )]
    Mechanism { asked: &'static str, offered: String },
    #[error("this listener does not use SASL; use -X security.protocol=PLAINTEXT or SSL")]
    NotWanted,
    #[error("{mechanism} authentication failed: {reason}")]
    Refused { mechanism: &'static str, reason: String },
    #[error("SASL authentication failed: {0}")]
    Exchange(#[from] sasl::LoginError),
    #[error("cannot decode the SASL response: {0}")]
    Decode(#[from] DecodeError),
    #[error("cannot read the token in {}: {source}", path.display())]
    TokenFile { path: PathBuf, source: std::io::Error },
}

/// The authentication state of a connection.
#[derive(Debug)]
pub struct SaslSession {
    sasl: Sasl,
    client_id: String,
    /// The SaslAuthenticate version to use.
    version: i16,
    /// The SASL exchange, or `None` until the handshake response arrives.
    exchange: Option<sasl::Login>,
    /// The instant that `began_ns` and `due_ns` are measured from.
    created: Instant,
    began_ns: u64,
    /// When the next authentication is due, or `None` if the session does not expire.
    due_ns: Option<u64>,
}

impl SaslSession {
    /// Creates a session whose first authentication is due immediately.
    pub(super) fn new(sasl: Sasl, client_id: &str, version: i16) -> SaslSession {
        SaslSession {
            sasl,
            client_id: client_id.to_owned(),
            version,
            exchange: None,
            created: Instant::now(),
            began_ns: 0,
            due_ns: Some(0),
        }
    }

    /// Returns whether the connection must authenticate before the next request.
    #[inline]
    pub fn is_due(&self) -> bool {
        self.due_ns.is_some_and(|due_ns| due_ns <= self.age_ns())
    }

    /// Starts an authentication and returns its SaslHandshake frame.
    pub fn begin(&mut self) -> Vec<u8> {
        (self.exchange, self.began_ns) = (None, self.age_ns());
        self.frame(HANDSHAKE_VERSION, &sasl_handshake::Request { mechanism: self.sasl.mechanism.name() })
    }

    /// Processes a response without its length field. Returns the next frame to send, or `None` once authentication
    /// has succeeded.
    pub fn step(&mut self, answer: &[u8]) -> Result<Option<Vec<u8>>, LoginError> {
        let mut reader = Reader::new(answer);
        let next = match &mut self.exchange {
            None => Some(self.after_handshake(&mut reader)?),
            Some(exchange) => {
                ResponseHeader::decode(ApiKey::SaslAuthenticate, self.version, &mut reader)?;
                let answer = sasl_authenticate::Response::decode(self.version, &mut reader)?;
                if answer.error_code.is_err() {
                    let reason =
                        answer.error_message.as_deref().unwrap_or(answer.error_code.name()).to_owned();
                    return Err(LoginError::Refused { mechanism: self.sasl.mechanism.name(), reason });
                }
                let next = exchange.next(&answer.auth_bytes)?;
                if next.is_none() {
                    let holds_ns = (answer.session_lifetime_ms as f64 * 1e6 * LIFETIME_SHARE) as u64;
                    self.due_ns = (holds_ns > 0).then(|| self.began_ns.saturating_add(holds_ns));
                }
                next
            }
        };
        Ok(next.map(|said| self.frame(self.version, &sasl_authenticate::Request { auth_bytes: &said })))
    }

    fn age_ns(&self) -> u64 {
        self.created.elapsed().as_nanos() as u64
    }

    fn after_handshake(&mut self, reader: &mut Reader<'_>) -> Result<Vec<u8>, LoginError> {
        ResponseHeader::decode(ApiKey::SaslHandshake, HANDSHAKE_VERSION, reader)?;
        let answer = sasl_handshake::Response::decode(HANDSHAKE_VERSION, reader)?;
        let mechanism = self.sasl.mechanism.name();
        match answer.error_code {
            ErrorCode::None => {}
            ErrorCode::UnsupportedSaslMechanism => {
                return Err(LoginError::Mechanism {
                    asked: mechanism,
                    offered: answer.mechanisms.join(", "),
                });
            }
            ErrorCode::IllegalSaslState if self.due_ns == Some(0) => return Err(LoginError::NotWanted),
            code => return Err(LoginError::Refused { mechanism, reason: code.name().to_owned() }),
        }
        let secret = match &self.sasl.credentials {
            Credentials::Given(secret) => secret.clone(),
            Credentials::TokenFile(path) => match read_token_file(path) {
                Ok(token) => Secret::Token(token.trim().to_owned()),
                Err(source) => return Err(LoginError::TokenFile { path: path.clone(), source }),
            },
        };
        let nonce = uuid::Uuid::new_v4().simple().to_string();
        let (exchange, first) = sasl::Login::begin(self.sasl.mechanism, &secret, nonce)?;
        self.exchange = Some(exchange);
        Ok(first)
    }

    fn frame<'q, Q: Message<'q>>(&self, api_version: i16, request: &Q) -> Vec<u8> {
        let client_id = Some(self.client_id.as_str().into());
        let header =
            RequestHeader { api_key: Q::KEY, api_version, correlation_id: CORRELATION_ID, client_id };
        let mut out = Writer::new();
        header.frame(request, &mut out);
        out.head().to_vec()
    }
}

fn read_token_file(path: &std::path::Path) -> std::io::Result<String> {
    auth::text::decode(&std::fs::read(path)?).map_err(std::io::Error::other)
}
