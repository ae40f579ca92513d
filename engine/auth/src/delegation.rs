//! The secret of a delegation token (KIP-48) is the HMAC-SHA-512 of its ID under a key that all brokers share. A
//! client authenticates with SCRAM, using the token ID as the user name and the Base64-encoded HMAC as the password.

use aws_lc_rs::{digest, hmac};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// Computes a token's HMAC under `delegation.token.secret.key`.
#[must_use]
pub fn hmac(secret_key: &str, token_id: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA512, secret_key.as_bytes()), token_id.as_bytes())
        .as_ref()
        .to_vec()
}

/// Returns the SCRAM password for a token's HMAC.
#[must_use]
pub fn password(hmac: &[u8]) -> String {
    STANDARD.encode(hmac)
}

/// Returns the SHA-256 digest of an HMAC, which identifies a token without storing its secret.
#[must_use]
pub fn fingerprint(hmac: &[u8]) -> [u8; 32] {
    digest::digest(&digest::SHA256, hmac).as_ref().try_into().expect("SHA-256 has 32 bytes")
}
