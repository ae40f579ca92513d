//! What all cores share to know clients: the keys that sign tokens, the meters of limits, and a secret.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use auth::token::KeySet;
use uuid::Uuid;

use crate::security::Meters;

/// The same for every core of a process.
#[derive(Debug, Default)]
pub struct Clients {
    /// What users that do not exist are asked for depends on it, so that one login does not tell them from those who do.
    pub secret: Uuid,
    /// Who took how much.
    pub meters: Meters,
    keys: Mutex<BTreeMap<usize, Arc<KeySet>>>,
    /// Counts tokens that no known key signed: their issuer may have a new one.
    pub keys_missed: AtomicU64,
}

impl Clients {
    /// Knows nobody yet. Nobody can guess `secret`.
    #[must_use]
    pub fn new(secret: Uuid) -> Clients {
        Clients { secret, ..Clients::default() }
    }

    /// From now on these keys sign tokens for a listener.
    ///
    /// # Panics
    /// Never: no holder of the lock panics.
    pub fn trust(&self, listener: usize, keys: KeySet) {
        self.keys.lock().expect("no holder panics").insert(listener, Arc::new(keys));
    }

    pub(super) fn keys(&self, listener: usize) -> Arc<KeySet> {
        self.keys.lock().expect("no holder panics").get(&listener).cloned().unwrap_or_default()
    }
}
