//! Challenge-response authentication with the cluster's shared secret.
//!
//! The secret is never sent. Each side sends a proof: an HMAC over the handshake so far. The handshake includes nonces,
//! so a captured proof cannot be replayed.

use std::fmt;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// The size in bytes of the HMAC with which a broker proves that it knows the shared secret.
pub(super) const PROOF_BYTES: usize = 32;

/// The side of the handshake that computes an HMAC. Each side includes its own label in the HMAC, which prevents
/// reflection attacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum HandshakeRole {
    Connecting,
    Accepting,
}

impl HandshakeRole {
    /// Returns the side's HMAC label. Both labels have the same length, which keeps the HMAC input unambiguous.
    fn label(self) -> &'static [u8; 16] {
        match self {
            HandshakeRole::Connecting => b"ringlog dials 1\n",
            HandshakeRole::Accepting => b"ringlog answers\n",
        }
    }
}

/// The value of `interbroker.secret` as an HMAC key. Brokers without that setting use the empty secret.
#[derive(Clone)]
pub struct Secret(Hmac<Sha256>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(withheld)")
    }
}

impl Default for Secret {
    fn default() -> Secret {
        Secret::new("")
    }
}

impl Secret {
    /// Creates the key from the configured text.
    #[must_use]
    pub fn new(text: &str) -> Secret {
        Secret(Hmac::new_from_slice(text.as_bytes()).expect("HMAC takes keys of any length"))
    }

    /// Computes HMAC-SHA-256 over the role's label, `challenge` and `body`. `challenge` has a fixed length per role.
    pub(super) fn proof(&self, role: HandshakeRole, challenge: &[u8], body: &[u8]) -> [u8; PROOF_BYTES] {
        self.mac(role, challenge, body).finalize().into_bytes().into()
    }

    /// Verifies a proof in constant time.
    pub(super) fn verify(
        &self,
        proof: &[u8; PROOF_BYTES],
        role: HandshakeRole,
        challenge: &[u8],
        body: &[u8],
    ) -> bool {
        self.mac(role, challenge, body).verify_slice(proof).is_ok()
    }

    fn mac(&self, role: HandshakeRole, challenge: &[u8], body: &[u8]) -> Hmac<Sha256> {
        let mut mac = self.0.clone();
        for part in [role.label(), challenge, body] {
            mac.update(part);
        }
        mac
    }
}
