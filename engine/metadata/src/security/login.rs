//! What a client says before anything else: SaslHandshake names a mechanism, SaslAuthenticate speaks it (KIP-43, KIP-152).
//! Who is logged in may do so again, by the same mechanism and as the same user (KIP-368).

use core::net::IpAddr;

use auth::sasl::Mechanism;
use auth::scram::{ClientFirst, Credential, Exchange, Hash, ScramError};
use auth::token;

use super::identity::ClientIdentity;

/// What logins are checked against.
pub trait CredentialStore {
    /// Whether this is the password of a user of PLAIN.
    fn is_password(&self, user: &str, password: &str) -> bool;

    /// What a user, or a delegation token, proves its password with. Never `None`: see [`Credential::of_nobody`].
    fn credential(&self, hash: Hash, user: &str, is_token: bool) -> Credential;

    /// Whom a signed token speaks of.
    ///
    /// # Errors
    /// Why it counts for nothing.
    fn token(&self, token: &str) -> Result<token::Claims, token::TokenError>;

    /// The user for whom a delegation token stands (KIP-48), and its end in ms since 1970.
    fn owner(&self, token_id: &str) -> Option<(String, i64)>;
}

/// Where a connection is in this.
#[derive(Debug, Default)]
pub struct Login {
    step: Step,
    /// The mechanism and the user of the last login.
    before: Option<(Mechanism, String)>,
    /// What was tried last, in words.
    attempt: String,
}

#[derive(Debug, Default)]
enum Step {
    /// Nothing is under way.
    #[default]
    None,
    /// A mechanism was chosen. `is_raw`: what comes is no request, but the mechanism's own words (version 0 of the handshake).
    Chosen { mechanism: Mechanism, is_raw: bool },
    /// The client has asked, and now proves itself.
    Proves { mechanism: Mechanism, is_raw: bool, exchange: Box<Exchange>, user: String, by_token: bool },
    /// A token was refused, and the client has to say that it has heard it.
    Refused { is_raw: bool, why: &'static str },
}

/// A login that fails. The texts are Kafka's, and say nothing of who exists.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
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

/// What the broker says, and whether that was all.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SaslReply {
    /// To the client.
    pub answer: Vec<u8>,
    /// Who it is, once that is clear.
    pub done: Option<CompletedLogin>,
}

/// A login that succeeded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CompletedLogin {
    /// Who.
    pub user: String,
    /// Until when what was shown counts, in milliseconds since 1970.
    pub expires_ms: Option<i64>,
    /// He has a delegation token of that user.
    pub by_token: bool,
}

impl CompletedLogin {
    /// Who that is, coming from there.
    #[must_use]
    pub fn who(&self, address: IpAddr) -> ClientIdentity {
        ClientIdentity { by_token: self.by_token, ..ClientIdentity::user(&self.user, address) }
    }
}

const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

impl Login {
    /// Goes on where another core left off: `user` logged in by `mechanism`.
    #[must_use]
    pub fn again(mechanism: Mechanism, user: &str) -> Login {
        Login { before: Some((mechanism, user.to_owned())), ..Login::default() }
    }

    /// The mechanism of the last login.
    #[must_use]
    pub fn mechanism(&self) -> Option<Mechanism> {
        self.before.as_ref().map(|(mechanism, _)| *mechanism)
    }

    /// For the audit log: the mechanism that was tried last, as whom, or why its token did not count. No secret is in it.
    #[must_use]
    pub fn attempt(&self) -> &str {
        &self.attempt
    }

    /// Whether a mechanism was chosen, and has not come to its end.
    #[must_use]
    pub fn is_under_way(&self) -> bool {
        !matches!(self.step, Step::None)
    }

    /// Whether the next frame is no request, but the mechanism's own words.
    #[must_use]
    pub fn is_raw(&self) -> bool {
        match self.step {
            Step::None => false,
            Step::Chosen { is_raw, .. } | Step::Proves { is_raw, .. } | Step::Refused { is_raw, .. } => {
                is_raw
            }
        }
    }

    /// The client wants to log in so.
    ///
    /// # Errors
    /// It is logged in, by another mechanism.
    pub fn choose(&mut self, mechanism: Mechanism, is_raw: bool) -> Result<(), LoginError> {
        mechanism.name().clone_into(&mut self.attempt);
        if let Some((before, _)) = self.before.as_ref().filter(|(before, _)| *before != mechanism) {
            return Err(LoginError::OtherMechanism { now: mechanism.name(), before: before.name() });
        }
        self.step = Step::Chosen { mechanism, is_raw };
        Ok(())
    }

    /// Takes what the client says. `nonce` was never used before.
    ///
    /// # Errors
    /// It is not who it says to be. Then nothing but another handshake would help, and the connection ends.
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
                        let token::Claims { subject: user, expires_ms } = claims;
                        (
                            Mechanism::OAuthBearer,
                            CompletedLogin { user, expires_ms: Some(expires_ms), by_token: false },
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
                self.step = Step::Proves { mechanism, is_raw, exchange, user: first.user, by_token };
                return Ok(SaslReply { answer, done: None });
            }
            Step::Proves { mechanism, exchange, user, by_token, .. } => {
                let refused = || LoginError::Credentials(mechanism.name());
                let answer = exchange.finish(message).map_err(|_| refused())?;
                let (user, expires_ms) = match by_token {
                    true => book.owner(&user).map(|(owner, end)| (owner, Some(end))).ok_or_else(refused)?,
                    false => (user, None),
                };
                let done = CompletedLogin { user, expires_ms, by_token };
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
    Ok(CompletedLogin { user: user.to_owned(), expires_ms: None, by_token: false })
}
