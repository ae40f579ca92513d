//! The broker side of SASL authentication. SaslHandshake selects a mechanism, and SaslAuthenticate carries its
//! messages (KIP-43, KIP-152). A client may re-authenticate with the same mechanism and as the same user (KIP-368).

use core::net::IpAddr;
use std::sync::Arc;

use auth::sasl::Mechanism;
use auth::scram::{ClientFirst, Credential, Exchange, Hash, ScramError};
use auth::token;

use super::identity::ClientIdentity;
use super::revocation::{CredentialId, SessionCredential};
use crate::{CredentialKey, Position};

/// The credentials against which clients are authenticated.
pub trait CredentialStore {
    /// Returns whether `password` is the SASL/PLAIN password of `user`.
    fn is_password(&self, user: &str, password: &str) -> bool;

    /// Returns the SCRAM credential of a user or delegation token. An unknown name gets a dummy credential; see
    /// [`Credential::for_unknown_user`].
    fn credential(&self, hash: Hash, user: &str, is_token: bool) -> Credential;

    /// Verifies an OAuth bearer token and returns its claims.
    ///
    /// # Errors
    /// If the token is invalid.
    fn token(&self, token: &str) -> Result<token::Claims, token::TokenError>;

    /// Returns the owner of a delegation token (KIP-48) and the token's expiry time in Unix milliseconds.
    fn owner(&self, token_id: &str) -> Option<(String, i64)>;
}

/// The SASL authentication state of one connection.
#[derive(Debug, Default)]
pub struct Login {
    step: Step,
    /// The mechanism and user of the last successful authentication.
    before: Option<(Mechanism, String)>,
    /// A description of the latest attempt, for the audit log.
    attempt: String,
}

#[derive(Debug, Default)]
enum Step {
    /// No authentication is in progress.
    #[default]
    None,
    /// The handshake has selected a mechanism. With `is_raw` (SaslHandshake version 0), the client sends bare SASL
    /// messages instead of SaslAuthenticate requests.
    Chosen { mechanism: Mechanism, is_raw: bool },
    /// The SCRAM challenge was sent, and the broker awaits the client's proof.
    Proves { hash: Hash, is_raw: bool, exchange: Box<Exchange>, user: String, by_token: bool },
    /// An OAuth token was rejected, and the client must acknowledge the error.
    Refused { is_raw: bool, why: &'static str },
}

/// An authentication failure. The messages match Kafka's and do not reveal whether a user exists.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the variants")]
pub enum LoginError {
    #[error("SaslAuthenticate received before a successful SaslHandshake")]
    NoMechanism,
    #[error("Authentication failed: Invalid username or password")]
    Password,
    #[error("Authentication failed: Client requested an authorization id that is different from username")]
    ActsAsAnother,
    #[error("Authentication failed during authentication due to invalid credentials with SASL mechanism {0}")]
    Credentials(&'static str),
    #[error("{0}")]
    Token(&'static str),
    #[error(
        "SASL mechanism '{now}' requested by client is not supported in re-authentication of a client that used {before}"
    )]
    OtherMechanism { now: &'static str, before: &'static str },
    #[error("Cannot change principals during re-authentication from User.{before}: User.{now}")]
    OtherUser { now: String, before: String },
}

/// The result of one SASL authentication step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SaslReply {
    /// The SASL message to send to the client.
    pub answer: Vec<u8>,
    /// The authenticated user, once authentication is complete.
    pub done: Option<CompletedLogin>,
}

/// The result of a successful authentication.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CompletedLogin {
    /// The authenticated user name.
    pub user: String,
    /// The expiry time of the presented token, in Unix milliseconds.
    pub expires_ms: Option<i64>,
    /// The credential that the client presented, unless only a restart can remove it.
    pub credential: Option<CredentialId>,
}

impl CompletedLogin {
    /// Returns the identity of this user when connecting from `address`. `verified_at` is the position of the metadata
    /// that the authentication used.
    #[must_use]
    pub fn who(&self, address: IpAddr, verified_at: Position) -> ClientIdentity {
        let credential = self.credential.clone().map(|id| Arc::new(SessionCredential { id, verified_at }));
        ClientIdentity { credential, ..ClientIdentity::user(&self.user, address) }
    }
}

const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

impl Login {
    /// Restores the state of a connection that migrated from another core, where `user` authenticated with
    /// `mechanism`.
    #[must_use]
    pub fn again(mechanism: Mechanism, user: &str) -> Login {
        Login { before: Some((mechanism, user.to_owned())), ..Login::default() }
    }

    /// Returns the mechanism of the last successful authentication.
    #[must_use]
    pub fn mechanism(&self) -> Option<Mechanism> {
        self.before.as_ref().map(|(mechanism, _)| *mechanism)
    }

    /// Describes the latest attempt for the audit log: the mechanism, and the user name or the reason that the token
    /// was rejected. The text contains no secrets.
    #[must_use]
    pub fn attempt(&self) -> &str {
        &self.attempt
    }

    /// Returns whether an authentication has started and not yet finished.
    #[must_use]
    pub fn is_in_progress(&self) -> bool {
        !matches!(self.step, Step::None)
    }

    /// Returns whether the next frame is a bare SASL message instead of a Kafka request.
    #[must_use]
    pub fn is_raw(&self) -> bool {
        match self.step {
            Step::None => false,
            Step::Chosen { is_raw, .. } | Step::Proves { is_raw, .. } | Step::Refused { is_raw, .. } => {
                is_raw
            }
        }
    }

    /// Starts an authentication with the mechanism from a SaslHandshake request.
    ///
    /// # Errors
    /// If the client previously authenticated with a different mechanism.
    pub fn choose(&mut self, mechanism: Mechanism, is_raw: bool) -> Result<(), LoginError> {
        mechanism.name().clone_into(&mut self.attempt);
        if let Some((before, _)) = self.before.as_ref().filter(|(before, _)| *before != mechanism) {
            return Err(LoginError::OtherMechanism { now: mechanism.name(), before: before.name() });
        }
        self.step = Step::Chosen { mechanism, is_raw };
        Ok(())
    }

    /// Processes the client's next SASL message. `nonce` must never have been used before.
    ///
    /// # Errors
    /// If authentication fails. The exchange cannot continue, and the caller closes the connection.
    pub fn hear(
        &mut self,
        message: &[u8],
        book: &impl CredentialStore,
        nonce: &str,
    ) -> Result<SaslReply, LoginError> {
        let (mechanism, done) = match std::mem::take(&mut self.step) {
            Step::None => return Err(LoginError::NoMechanism),
            Step::Refused { why, .. } => return Err(LoginError::Token(why)),
            Step::Chosen { mechanism: Mechanism::Plain, .. } => {
                (Mechanism::Plain, plain(message, book, &mut self.attempt)?)
            }
            Step::Chosen { mechanism: Mechanism::OAuthBearer, is_raw } => {
                let (token, acts_as) = token::of_message(message)
                    .map_err(|_| LoginError::Credentials(Mechanism::OAuthBearer.name()))?;
                match book.token(token) {
                    Ok(claims) if acts_as.is_none_or(|name| name == claims.subject) => {
                        let token::Claims { subject: user, expires_ms, signed_by } = claims;
                        let credential = Some(CredentialId::SigningKey(signed_by));
                        (
                            Mechanism::OAuthBearer,
                            CompletedLogin { user, expires_ms: Some(expires_ms), credential },
                        )
                    }
                    Ok(_) => return Err(LoginError::ActsAsAnother),
                    Err(error) => {
                        self.attempt += &format!(": {error}");
                        self.step = Step::Refused { is_raw, why: INVALID_TOKEN };
                        return Ok(SaslReply { answer: INVALID_TOKEN.into(), done: None });
                    }
                }
            }
            Step::Chosen { mechanism: mechanism @ Mechanism::Scram(hash), is_raw } => {
                let refused = |_: ScramError| LoginError::Credentials(mechanism.name());
                let first = ClientFirst::parse(message).map_err(refused)?;
                self.attempt += &format!(" as {:.249}", first.user);
                if first.acts_as.as_ref().is_some_and(|name| *name != first.user) {
                    return Err(LoginError::ActsAsAnother);
                }
                let credential = book.credential(hash, &first.user, first.is_token);
                let (exchange, answer) = Exchange::begin(hash, &first, credential, nonce);
                let (exchange, by_token) = (Box::new(exchange), first.is_token);
                self.step = Step::Proves { hash, is_raw, exchange, user: first.user, by_token };
                return Ok(SaslReply { answer, done: None });
            }
            Step::Proves { hash, exchange, user, by_token, .. } => {
                let mechanism = Mechanism::Scram(hash);
                let refused = || LoginError::Credentials(mechanism.name());

                // The credential may have been deleted since the challenge was sent.
                if book.credential(hash, &user, by_token) != *exchange.credential() {
                    return Err(refused());
                }
                let answer = exchange.finish(message).map_err(|_| refused())?;

                let done = if by_token {
                    let (owner, expires_ms) = book.owner(&user).ok_or_else(refused)?;
                    let credential = Some(CredentialId::DelegationToken(user));
                    CompletedLogin { user: owner, expires_ms: Some(expires_ms), credential }
                } else {
                    let credential = Some(CredentialId::Scram(CredentialKey { user: user.clone(), hash }));
                    CompletedLogin { user, expires_ms: None, credential }
                };
                self.settle(mechanism, &done)?;
                return Ok(SaslReply { answer, done: Some(done) });
            }
        };
        self.settle(mechanism, &done)?;
        Ok(SaslReply { answer: Vec::new(), done: Some(done) })
    }

    fn settle(&mut self, mechanism: Mechanism, done: &CompletedLogin) -> Result<(), LoginError> {
        match &self.before {
            Some((_, before)) if *before != done.user => {
                Err(LoginError::OtherUser { now: done.user.clone(), before: before.clone() })
            }
            _ => {
                self.before = Some((mechanism, done.user.clone()));
                Ok(())
            }
        }
    }
}

fn plain(
    message: &[u8],
    book: &impl CredentialStore,
    attempt: &mut String,
) -> Result<CompletedLogin, LoginError> {
    let text = std::str::from_utf8(message).map_err(|_| LoginError::Password)?;
    let mut parts = text.split('\0');
    let (Some(acts_as), Some(user), Some(password), None) =
        (parts.next(), parts.next(), parts.next(), parts.next())
    else {
        return Err(LoginError::Password);
    };
    *attempt += &format!(" as {user:.249}");
    if user.is_empty() || password.is_empty() || !book.is_password(user, password) {
        return Err(LoginError::Password);
    }
    if !acts_as.is_empty() && acts_as != user {
        return Err(LoginError::ActsAsAnother);
    }
    Ok(CompletedLogin { user: user.to_owned(), expires_ms: None, credential: None })
}
