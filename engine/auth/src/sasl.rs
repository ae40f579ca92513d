//! Mechanisms of SASL, and what a client says in each.

use std::fmt;

use crate::scram::{self, Hash, ScramError};

/// A way to log in.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Mechanism {
    /// Name and password as they are (RFC 4616).
    Plain,
    /// Proof of a password (RFC 5802).
    Scram(Hash),
    /// A signed token (RFC 7628).
    OAuthBearer,
}

impl Mechanism {
    /// All of them, the strongest of each kind first.
    pub const ALL: [Mechanism; 4] = [
        Mechanism::Scram(Hash::Sha512),
        Mechanism::Scram(Hash::Sha256),
        Mechanism::OAuthBearer,
        Mechanism::Plain,
    ];

    /// Its registered name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(Hash::Sha256) => "SCRAM-SHA-256",
            Mechanism::Scram(Hash::Sha512) => "SCRAM-SHA-512",
            Mechanism::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// The one of that name.
    #[must_use]
    pub fn named(name: &str) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }
}

/// What a client logs in with.
#[derive(Clone, PartialEq, Eq)]
pub enum Secret {
    /// Of a user, or of a delegation token.
    Password {
        /// Who.
        user: String,
        /// The password.
        password: String,
        /// `user` is the id of a delegation token.
        is_token: bool,
    },
    /// A signed token.
    Token(String),
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Secret::Password { user, .. } => {
                f.debug_struct("Password").field("user", user).finish_non_exhaustive()
            }
            Secret::Token(_) => f.write_str("Token"),
        }
    }
}

/// A login that cannot be.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages say it")]
pub enum LoginError {
    #[error("{0} needs {1}")]
    Needs(&'static str, &'static str),
    #[error(transparent)]
    Scram(#[from] ScramError),
    #[error("the broker sent an unexpected SASL message after authentication")]
    Unexpected,
}

/// A client's side of one login.
#[derive(Debug)]
pub struct Login(Step);

#[derive(Debug)]
enum Step {
    /// The broker may say nothing more, but for a reason.
    LastWord,
    Scram(scram::Client),
    Refused,
}

impl Login {
    /// Begins: the first message. `nonce` was never used before, and is printable without commas.
    ///
    /// # Errors
    /// The mechanism needs another kind of secret.
    pub fn begin(
        mechanism: Mechanism,
        secret: &Secret,
        nonce: String,
    ) -> Result<(Login, Vec<u8>), LoginError> {
        match (mechanism, secret) {
            (Mechanism::Plain, Secret::Password { user, password, .. }) => {
                Ok((Login(Step::LastWord), format!("\0{user}\0{password}").into_bytes()))
            }
            (Mechanism::Scram(hash), Secret::Password { user, password, is_token }) => {
                let (client, first) = scram::Client::begin(hash, user, password, *is_token, nonce);
                Ok((Login(Step::Scram(client)), first))
            }
            (Mechanism::OAuthBearer, Secret::Token(token)) => {
                let first = format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}");
                Ok((Login(Step::LastWord), first.into_bytes()))
            }
            (Mechanism::OAuthBearer, _) => Err(LoginError::Needs(mechanism.name(), "a token")),
            _ => Err(LoginError::Needs(mechanism.name(), "a user and a password")),
        }
    }

    /// Takes the broker's answer: what to say next, or `None` once all is said.
    ///
    /// # Errors
    /// The broker is not the one that it says to be, or refuses.
    pub fn next(&mut self, answer: &[u8]) -> Result<Option<Vec<u8>>, LoginError> {
        match &mut self.0 {
            Step::LastWord if answer.is_empty() => Ok(None),
            // A refused token is answered with a reason, which is to be acknowledged (RFC 7628, 3.2.3).
            Step::LastWord => {
                self.0 = Step::Refused;
                Ok(Some(vec![1]))
            }
            Step::Refused => Err(LoginError::Unexpected),
            Step::Scram(client) => Ok(client.next(answer)?),
        }
    }
}
