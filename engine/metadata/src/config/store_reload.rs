//! Recognises a request to reload a key store or trust store. In Kafka, a client requests a reload by setting a
//! listener's store settings to their current values.
//!
//! Ringlog watches the store files anyway, so such a request succeeds without changing any setting.

use super::alter::AlterOp;
use super::listener::Listener;
use super::security::{RedactedString, SecuritySettings, StoreSource, TlsSettings};

pub(super) fn is_requested(
    listeners: &[Listener],
    security: &SecuritySettings,
    name: &str,
    op: &AlterOp,
) -> bool {
    let AlterOp::Set(value) = op else { return false };
    let name = name.to_ascii_lowercase();
    listeners.iter().zip(&security.listeners).any(|(listener, own)| {
        let setting = name.strip_prefix(&format!("listener.name.{}.", listener.name.to_ascii_lowercase()));
        let current = own.tls.as_ref().zip(setting).and_then(|(tls, setting)| current_value(tls, setting));
        current.is_some_and(|current| auth::is_same_secret(current.as_bytes(), value.trim().as_bytes()))
    })
}

fn current_value<'a>(tls: &'a TlsSettings, setting: &str) -> Option<&'a str> {
    let reveal = |password: &'a Option<RedactedString>| password.as_ref().map(|password| password.0.as_str());
    let (store, field) = match setting.rsplit_once('.')? {
        ("ssl.key", "password") if tls.key_password.is_some() => return reveal(&tls.key_password),
        ("ssl.key", field @ "password") | ("ssl.keystore", field) => (&tls.keys, field),
        ("ssl.truststore", field) => (tls.trusted.as_ref()?, field),
        _ => return None,
    };
    match (store, field) {
        (StoreSource::File { path, .. }, "location") => Some(path),
        (StoreSource::File { password, .. }, "password") => reveal(password),
        _ => None,
    }
}
