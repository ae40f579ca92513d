//! The keys of each listener, and who watches their files.

use std::sync::Arc;

use engine::config::{BrokerSettings, Listener, Protocol};

use super::error::StartError;
use crate::config::Refused;
use crate::net::Encryption;
use crate::runtime::Clients;
use crate::tls::{Changed, Live, Watch, read_tokens, watch};

/// Reads them, for each listener in their order. From then on new connections use what the files say.
pub(super) fn load(
    settings: &BrokerSettings,
    clients: &Arc<Clients>,
) -> Result<(Vec<Option<Encryption>>, Option<Watch>), StartError> {
    let (mut encryption, mut watched) = (Vec::new(), Vec::new());
    for (index, (listener, security)) in
        settings.listeners.iter().zip(&settings.security.listeners).enumerate()
    {
        let refused = |error| Refused(format!("listener {}: {error}", listener.name));
        if let Some(tokens) = &security.tokens {
            clients.trust(index, read_tokens(tokens).map_err(refused)?);
            let (sources, tokens, clients) = (vec![tokens.keys.clone()], tokens.clone(), clients.clone());
            let renew = move || read_tokens(&tokens).map(|keys| clients.trust(index, keys));
            watched.push(Changed { sources, renew: Box::new(renew) });
        }
        let keys = security.tls.as_ref().map(Live::load).transpose().map_err(refused)?.map(Arc::new);
        if let Some(keys) = &keys {
            let (sources, keys) = (keys.sources(), keys.clone());
            watched.push(Changed { sources, renew: Box::new(move || keys.renew()) });
        }
        encryption.push(keys.map(|keys| Encryption { keys, names: security.names.clone() }));
        warn_if_open(listener, security.protocol);
    }
    let watch = watch(watched).map_err(|e| StartError::failed(format!("no thread to watch keys: {e}")))?;
    Ok((encryption, watch))
}

/// A port beyond this machine where anybody may do anything.
fn warn_if_open(listener: &Listener, protocol: Protocol) {
    let is_local = listener.host == "localhost"
        || listener.host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback());
    if protocol == Protocol::Plaintext && !is_local {
        tracing::warn!(
            listener = %listener,
            "anybody who reaches this port reads and deletes everything: see engine/docs/security.md"
        );
    }
}
