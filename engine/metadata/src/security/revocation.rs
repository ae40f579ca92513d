//! Decides whether the credential of a SASL session has been revoked.

use auth::token::{KeyFingerprint, KeySet};

use crate::{CredentialKey, Image, Position};

/// Identifies a credential that can be removed while the broker runs. It contains no secret, so a new password leaves
/// it unchanged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CredentialId {
    /// A user's credential for one SCRAM mechanism.
    Scram(CredentialKey),
    /// A delegation token, by its ID.
    DelegationToken(String),
    /// The issuer's key that signed an OAuth bearer token.
    SigningKey(KeyFingerprint),
}

/// The credential with which a session authenticated.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SessionCredential {
    /// The credential.
    pub id: CredentialId,
    /// The position of the metadata at the authentication.
    pub verified_at: Position,
}

impl SessionCredential {
    /// Returns whether the metadata has lost the credential, or its delegation token has expired. `now_ms` is the Unix
    /// time.
    #[must_use]
    pub fn is_revoked_in(&self, image: &Image, now_ms: i64) -> bool {
        // A connection can migrate to a core that has not learned of a new credential yet.
        if image.position() < self.verified_at {
            return false;
        }

        match &self.id {
            CredentialId::Scram(key) => !image.credentials().contains_key(key),
            CredentialId::DelegationToken(id) => {
                image.tokens().get(id).is_none_or(|token| token.expires_ms <= now_ms)
            }
            CredentialId::SigningKey(_) => false,
        }
    }

    /// Returns whether the session's bearer token was signed by a key that the issuer has withdrawn.
    #[must_use]
    pub fn is_withdrawn_from(&self, keys: &KeySet) -> bool {
        matches!(self.id, CredentialId::SigningKey(key) if !keys.contains(key))
    }
}
