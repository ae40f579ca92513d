//! SCRAM authentication (RFC 5802, RFC 7677) as Kafka uses it. The password is never sent.
//!
//! A broker stores only a [`Credential`], which is not enough to authenticate as the user. This module implements
//! both sides, so that they can be tested against each other.

use std::fmt;
use std::num::NonZeroU32;

use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use subtle::ConstantTimeEq;

/// The minimum iteration count that Kafka accepts.
pub const ITERATIONS_MIN: u32 = 4096;

/// The maximum iteration count that Kafka accepts.
pub const ITERATIONS_MAX: u32 = 16384;

/// The maximum length of a name, nonce or password, in bytes.
const TEXT_BYTES_MAX: usize = 4096;

/// The hash function of a SCRAM mechanism.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Hash {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

impl Hash {
    fn hmac(self) -> hmac::Algorithm {
        match self {
            Hash::Sha256 => hmac::HMAC_SHA256,
            Hash::Sha512 => hmac::HMAC_SHA512,
        }
    }

    /// Returns the digest length in bytes.
    #[must_use]
    pub fn bytes(self) -> usize {
        self.digest().output_len()
    }

    fn digest(self) -> &'static digest::Algorithm {
        match self {
            Hash::Sha256 => &digest::SHA256,
            Hash::Sha512 => &digest::SHA512,
        }
    }

    fn sign(self, key: &[u8], text: &[u8]) -> Vec<u8> {
        hmac::sign(&hmac::Key::new(self.hmac(), key), text).as_ref().to_vec()
    }

    /// Computes the `SaltedPassword`, which admin clients send to the broker in place of the password (KIP-554).
    #[must_use]
    pub fn salted(self, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
        let algorithm = match self {
            Hash::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Hash::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let mut out = vec![0; self.bytes()];
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut out);
        out
    }
}

/// The SCRAM credential that a broker stores for a user.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    /// The random salt.
    pub salt: Vec<u8>,
    /// The PBKDF2 iteration count.
    pub iterations: u32,
    /// The `StoredKey`, which verifies the client's proof.
    pub stored_key: Vec<u8>,
    /// The `ServerKey`, with which the broker proves that it has the user's credential.
    pub server_key: Vec<u8>,
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credential").field("iterations", &self.iterations).finish_non_exhaustive()
    }
}

impl Credential {
    /// Derives a credential from a password.
    #[must_use]
    pub fn of_password(hash: Hash, password: &str, salt: Vec<u8>, iterations: u32) -> Credential {
        let salted = hash.salted(password, &salt, iterations);
        Credential::of_salted(hash, &salted, salt, iterations)
    }

    /// Derives a credential from a `SaltedPassword`, as sent by admin clients (KIP-554).
    #[must_use]
    pub fn of_salted(hash: Hash, salted: &[u8], salt: Vec<u8>, iterations: u32) -> Credential {
        let client_key = hash.sign(salted, b"Client Key");
        Credential {
            salt,
            iterations,
            stored_key: digest::digest(hash.digest(), &client_key).as_ref().to_vec(),
            server_key: hash.sign(salted, b"Server Key"),
        }
    }

    /// Returns a dummy credential that matches no password. The same user name always gets the same credential, so a
    /// client cannot detect whether the user exists. `secret` must be known only to the broker.
    #[must_use]
    pub fn for_unknown_user(hash: Hash, secret: &[u8], user: &str) -> Credential {
        let mut salt = hash.sign(secret, user.as_bytes());
        salt.truncate(20);
        let nothing = hash.sign(secret, b"nobody");
        Credential { salt, iterations: ITERATIONS_MIN, stored_key: nothing.clone(), server_key: nothing }
    }
}

/// A SCRAM failure: the peer violated the protocol or failed authentication.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the variants")]
pub enum ScramError {
    #[error("malformed SCRAM message")]
    Malformed,
    #[error("SCRAM channel binding is not supported")]
    ChannelBinding,
    #[error("SCRAM proof verification failed")]
    Proof,
    #[error("the broker requested an unsupported SCRAM iteration count of {0}")]
    Iterations(u32),
    #[error("the broker rejected the authentication: {0}")]
    Refused(Refusal),
}

/// An error reported in the server-final message (RFC 5802).
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the error messages describe the variants")]
pub enum Refusal {
    #[error("invalid user or password")]
    Credentials,
    #[error("unspecified error")]
    Other,
}

/// The parsed client-first message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientFirst {
    /// The user name that the client claims.
    pub user: String,
    /// The authorization ID, if the client sent one.
    pub acts_as: Option<String>,
    /// Whether `user` is the ID of a delegation token (KIP-48).
    pub is_token: bool,
    nonce: String,
    header: String,
    bare: String,
}

fn text(bytes: &[u8]) -> Result<&str, ScramError> {
    if bytes.len() > TEXT_BYTES_MAX {
        return Err(ScramError::Malformed);
    }
    std::str::from_utf8(bytes).map_err(|_| ScramError::Malformed)
}

fn attribute<'a>(part: Option<&'a str>, name: &str) -> Result<&'a str, ScramError> {
    part.and_then(|part| part.strip_prefix(name)?.strip_prefix('=')).ok_or(ScramError::Malformed)
}

fn decoded(value: &str) -> Result<Vec<u8>, ScramError> {
    STANDARD.decode(value).map_err(|_| ScramError::Malformed)
}

/// Escapes the commas and equals signs in a name, which are delimiters in SCRAM messages.
fn encoded_name(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn decoded_name(name: &str) -> Result<String, ScramError> {
    let decoded = name.replace("=2C", ",").replace("=3D", "\u{0}");
    if decoded.contains('=') || name.contains('\u{0}') || name.is_empty() {
        return Err(ScramError::Malformed);
    }
    Ok(decoded.replace('\u{0}', "="))
}

impl ClientFirst {
    /// Parses a client-first message.
    ///
    /// # Errors
    /// The message is malformed or asks for an unsupported feature, such as channel binding.
    pub fn parse(message: &[u8]) -> Result<ClientFirst, ScramError> {
        let message = text(message)?;
        let mut parts = message.splitn(3, ',');
        match parts.next() {
            Some("n" | "y") => {}
            Some(binding) if binding.starts_with("p=") => return Err(ScramError::ChannelBinding),
            _ => return Err(ScramError::Malformed),
        }
        let acts_as = match parts.next() {
            Some("") => None,
            part => Some(decoded_name(attribute(part, "a")?)?),
        };
        let bare = parts.next().ok_or(ScramError::Malformed)?;
        let mut attributes = bare.split(',');
        let user = decoded_name(attribute(attributes.next(), "n")?)?;
        let nonce = attribute(attributes.next(), "r")?;
        if nonce.is_empty() {
            return Err(ScramError::Malformed);
        }
        Ok(ClientFirst {
            user,
            acts_as,
            is_token: attributes.any(|extension| extension == "tokenauth=true"),
            nonce: nonce.to_owned(),
            header: message[..message.len() - bare.len()].to_owned(),
            bare: bare.to_owned(),
        })
    }
}

/// The broker side of one SCRAM exchange.
#[derive(Clone)]
pub struct Exchange {
    hash: Hash,
    credential: Credential,
    header: String,
    nonce: String,
    /// The first two messages, which form the start of the `AuthMessage`.
    said: String,
}

impl fmt::Debug for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Exchange").field("hash", &self.hash).finish_non_exhaustive()
    }
}

impl Exchange {
    /// Returns the credential against which the client's proof is checked.
    #[must_use]
    pub fn credential(&self) -> &Credential {
        &self.credential
    }

    /// Starts an exchange and returns the server-first message. `nonce` must be unique and printable, without commas.
    #[must_use]
    pub fn begin(
        hash: Hash,
        first: &ClientFirst,
        credential: Credential,
        nonce: &str,
    ) -> (Exchange, Vec<u8>) {
        let nonce = format!("{}{nonce}", first.nonce);
        let answer = format!("r={nonce},s={},i={}", STANDARD.encode(&credential.salt), credential.iterations);
        let said = format!("{},{answer}", first.bare);
        (Exchange { hash, credential, header: first.header.clone(), nonce, said }, answer.into_bytes())
    }

    /// Verifies the client's proof and returns the server-final message.
    ///
    /// # Errors
    /// [`ScramError::Proof`] if the password is wrong, or another error if the message is malformed.
    pub fn finish(self, message: &[u8]) -> Result<Vec<u8>, ScramError> {
        let message = text(message)?;
        let (without_proof, proof) = message.rsplit_once(",p=").ok_or(ScramError::Malformed)?;
        let mut attributes = without_proof.split(',');
        let binding = decoded(attribute(attributes.next(), "c")?)?;
        let nonce = attribute(attributes.next(), "r")?;
        // librdkafka before 2.6.1 sends the client's part of the nonce twice. That is safe to accept, because the
        // broker's part is still included and signed.
        let is_ours = nonce.strip_suffix(&self.nonce).is_some_and(|before| self.nonce.starts_with(before));
        if binding != self.header.as_bytes() || !is_ours {
            return Err(ScramError::Malformed);
        }
        let (hash, said) = (self.hash, format!("{},{without_proof}", self.said));
        let signature = hash.sign(&self.credential.stored_key, said.as_bytes());
        let mut client_key = decoded(proof)?;
        if client_key.len() != signature.len() {
            return Err(ScramError::Malformed);
        }
        client_key.iter_mut().zip(&signature).for_each(|(byte, other)| *byte ^= other);
        let stored_key = digest::digest(hash.digest(), &client_key);
        if !bool::from(stored_key.as_ref().ct_eq(&self.credential.stored_key)) {
            return Err(ScramError::Proof);
        }
        let own = hash.sign(&self.credential.server_key, said.as_bytes());
        Ok(format!("v={}", STANDARD.encode(own)).into_bytes())
    }
}

/// The client side of one SCRAM exchange.
pub struct Client {
    hash: Hash,
    password: String,
    nonce: String,
    bare: String,
    /// The expected server signature, set once the client has sent its proof.
    expected: Option<Vec<u8>>,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("hash", &self.hash).finish_non_exhaustive()
    }
}

impl Client {
    /// Starts an exchange and returns the client-first message. `nonce` must be unique and printable, without commas.
    #[must_use]
    pub fn begin(hash: Hash, user: &str, password: &str, is_token: bool, nonce: String) -> (Client, Vec<u8>) {
        let extension = if is_token { ",tokenauth=true" } else { "" };
        let bare = format!("n={},r={nonce}{extension}", encoded_name(user));
        let first = format!("n,,{bare}").into_bytes();
        (Client { hash, password: password.to_owned(), nonce, bare, expected: None }, first)
    }

    /// Processes the broker's next message. Returns the message to send, or `None` once the broker's signature is
    /// verified.
    ///
    /// # Errors
    /// If the broker's signature is wrong, or it rejects the credentials or demands an excessive iteration count.
    pub fn next(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, ScramError> {
        let message = text(message)?;
        if let Some(expected) = &self.expected {
            if let Some(error) = message.strip_prefix("e=") {
                let of_credentials = ["invalid-proof", "unknown-user"].contains(&error);
                let refusal = if of_credentials { Refusal::Credentials } else { Refusal::Other };
                return Err(ScramError::Refused(refusal));
            }
            let proof = decoded(attribute(message.split(',').next(), "v")?)?;
            return if bool::from(proof.ct_eq(expected)) { Ok(None) } else { Err(ScramError::Proof) };
        }
        let mut attributes = message.split(',');
        let nonce = attribute(attributes.next(), "r")?;
        let salt = decoded(attribute(attributes.next(), "s")?)?;
        let iterations = attribute(attributes.next(), "i")?.parse().map_err(|_| ScramError::Malformed)?;
        if !nonce.starts_with(&self.nonce) || nonce.len() == self.nonce.len() {
            return Err(ScramError::Malformed);
        }
        // Kafka allows at most 16,384 iterations, but other servers use more. Accept up to a million, which take
        // about a second to compute.
        if !(1..=1_000_000).contains(&iterations) {
            return Err(ScramError::Iterations(iterations));
        }
        let hash = self.hash;
        let salted = hash.salted(&self.password, &salt, iterations);
        let client_key = hash.sign(&salted, b"Client Key");
        let stored_key = digest::digest(hash.digest(), &client_key);
        let without_proof = format!("c=biws,r={nonce}");
        let said = format!("{},{message},{without_proof}", self.bare);
        let mut proof = hash.sign(stored_key.as_ref(), said.as_bytes());
        proof.iter_mut().zip(&client_key).for_each(|(byte, other)| *byte ^= other);
        self.expected = Some(hash.sign(&hash.sign(&salted, b"Server Key"), said.as_bytes()));
        Ok(Some(format!("{without_proof},p={}", STANDARD.encode(proof)).into_bytes()))
    }
}
