//! SASL mechanisms and their client side.

use std::fmt;

use crate::scram::{self, Hash, ScramError};

/// A SASL mechanism.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Mechanism {
    /// A user name and password in plain text (RFC 4616).
    Plain,
    /// A challenge-response proof of a password (RFC 5802).
    Scram(Hash),
    /// A signed OAuth bearer token (RFC 7628).
    OAuthBearer,
}

impl Mechanism {
    /// All mechanisms, with the strongest of each kind first.
    pub const ALL: [Mechanism; 4] = [
        Mechanism::Scram(Hash::Sha512),
        Mechanism::Scram(Hash::Sha256),
        Mechanism::OAuthBearer,
        Mechanism::Plain,
    ];

    /// Returns the mechanism's registered name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(Hash::Sha256) => "SCRAM-SHA-256",
            Mechanism::Scram(Hash::Sha512) => "SCRAM-SHA-512",
            Mechanism::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// Looks up a mechanism by its registered name.
    #[must_use]
    pub fn named(name: &str) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }
}

/// A client's credentials.
#[derive(Clone, PartialEq, Eq)]
pub enum Secret {
    /// The password of a user or delegation token.
    Password {
        /// The user name or token ID.
        user: String,
        /// The password.
        password: String,
        /// Whether `user` is the ID of a delegation token.
        is_token: bool,
    },
    /// A signed OAuth bearer token.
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

/// A client-side authentication failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the variants")]
pub enum LoginError {
    #[error("{0} needs {1}")]
    Needs(&'static str, &'static str),
    #[error(transparent)]
    Scram(#[from] ScramError),
    #[error("the broker sent an unexpected SASL message after authentication")]
    Unexpected,
}

/// The client side of one SASL authentication.
#[derive(Debug)]
pub struct Login(Step);

#[derive(Debug)]
enum Step {
    /// The client has sent its only message. The broker's response is empty unless it reports an error.
    LastWord,
    Scram(scram::Client),
    Refused,
}

impl Login {
    /// Starts an authentication and returns the first message. `nonce` must be unique and printable, without commas.
    ///
    /// # Errors
    /// If the mechanism needs a different kind of secret.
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

    /// Processes the broker's response. Returns the next message to send, or `None` if authentication is complete.
    ///
    /// # Errors
    /// If the broker rejects the credentials or fails to prove its own identity.
    pub fn next(&mut self, answer: &[u8]) -> Result<Option<Vec<u8>>, LoginError> {
        match &mut self.0 {
            Step::LastWord if answer.is_empty() => Ok(None),
            // The broker rejected the token with an error message, which the client must acknowledge (RFC 7628,
            // 3.2.3).
            Step::LastWord => {
                self.0 = Step::Refused;
                Ok(Some(vec![1]))
            }
            Step::Refused => Err(LoginError::Unexpected),
            Step::Scram(client) => Ok(client.next(answer)?),
        }
    }
}
