//! Client security state shared by all cores: token signing keys, quota meters and a secret.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use auth::token::KeySet;
use metadata::security::Meters;
use uuid::Uuid;

/// The authentication and quota state that all cores of a broker share.
#[derive(Debug, Default)]
pub struct ClientSecurity {
    /// Seeds the challenge sent to an unknown user, so that a login attempt does not reveal whether the user exists.
    pub secret: Uuid,
    /// Tracks client usage against quotas.
    pub meters: Meters,
    keys: Mutex<BTreeMap<usize, Arc<KeySet>>>,
    /// Counts tokens signed by an unknown key, which suggests that the issuer has rotated its keys.
    pub unknown_key_count: AtomicU64,
}

impl ClientSecurity {
    /// Creates the client security state with no token keys or quota usage. `secret` must be unpredictable.
    #[must_use]
    pub fn new(secret: Uuid) -> ClientSecurity {
        ClientSecurity { secret, ..ClientSecurity::default() }
    }

    /// Replaces the keys that verify tokens on a listener.
    ///
    /// # Panics
    /// Panics if the lock is poisoned, which cannot happen because no code panics while holding it.
    pub fn set_token_keys(&self, listener: usize, keys: KeySet) {
        self.keys.lock().expect("the key lock is never poisoned").insert(listener, Arc::new(keys));
    }

    pub(in crate::node) fn keys(&self, listener: usize) -> Arc<KeySet> {
        self.keys.lock().expect("the key lock is never poisoned").get(&listener).cloned().unwrap_or_default()
    }
}
