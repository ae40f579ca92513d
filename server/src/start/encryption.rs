//! Loads each port's TLS configuration and starts the thread that reloads it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use metadata::config::exposure::{Exposure, exposures};
use metadata::config::{BrokerSettings, KeySource, TlsSettings};

use super::error::StartError;
use crate::config::InvalidConfig;
use crate::net::ListenerTls;
use crate::runtime::{ClientSecurity, clock};
use crate::tls::{
    KeyLoadError, ReloadCheck, ReloadThread, ReloadableTls, TlsPeers, issuer_keys, on_change, watch,
};

/// The minimum interval between requests for an OAuth token issuer's keys. The limit is needed because
/// unauthenticated clients can trigger such requests by presenting tokens with unknown keys.
const FETCH_PAUSE: Duration = Duration::from_secs(5);

/// The TLS configurations of all ports.
pub(super) struct PortTlsConfigs {
    /// The configuration of each listener, in order.
    pub(super) listeners: Vec<Option<ListenerTls>>,
    pub(super) interbroker: Option<Arc<ReloadableTls>>,
    pub(super) admin: Option<Arc<ReloadableTls>>,
}

/// Loads the TLS configurations, and watches their files so that new connections use the latest contents.
pub(super) fn load(
    settings: &BrokerSettings,
    clients: &Arc<ClientSecurity>,
) -> Result<(PortTlsConfigs, Option<ReloadThread>), StartError> {
    let (security, mut listeners, mut looks) = (&settings.security, Vec::new(), Vec::new());
    let refused = |port: &str, error: KeyLoadError| InvalidConfig(format!("listener {port}: {error}"));
    for (index, (listener, own)) in settings.listeners.iter().zip(&security.listeners).enumerate() {
        if let Some(tokens) = &own.tokens {
            looks.push(follow_issuer(&tokens.keys, index, clients).map_err(|e| refused(&listener.name, e))?);
        }
        let keys =
            live(own.tls.as_ref(), TlsPeers::Clients, &mut looks).map_err(|e| refused(&listener.name, e))?;
        listeners.push(keys.map(|keys| ListenerTls { keys, names: own.names.clone() }));
    }
    let interbroker = live(security.interbroker.as_ref(), TlsPeers::Brokers, &mut looks)
        .map_err(|e| refused("interbroker", e))?;
    let admin =
        live(security.admin.as_ref(), TlsPeers::Clients, &mut looks).map_err(|e| refused("admin", e))?;
    for Exposure { port, lacks, advice } in exposures(settings) {
        tracing::warn!(port, "a port that is reachable from other machines has no {lacks}; {advice}");
    }
    let watch = watch(looks)
        .map_err(|e| StartError::failed(format!("failed to start the key reload thread: {e}")))?;
    Ok((PortTlsConfigs { listeners, interbroker, admin }, watch))
}

fn live(
    settings: Option<&TlsSettings>,
    peers: TlsPeers,
    looks: &mut Vec<ReloadCheck>,
) -> Result<Option<Arc<ReloadableTls>>, KeyLoadError> {
    let keys = settings.map(|settings| ReloadableTls::load(settings, peers)).transpose()?.map(Arc::new);
    looks.extend(keys.clone().map(|keys| on_change(keys.sources(), move || keys.renew())));
    Ok(keys)
}

/// Loads an OAuth token issuer's keys for a listener, and returns a periodic callback that refreshes the keys.
fn follow_issuer(
    source: &KeySource,
    listener: usize,
    clients: &Arc<ClientSecurity>,
) -> Result<ReloadCheck, KeyLoadError> {
    let (from, trusting, clients) = (source.clone(), clients.clone(), clients.clone());
    let (KeySource::File(name) | KeySource::Url { url: name, .. }) = source.clone();
    let keys = issuer_keys(source)?;
    if keys.is_empty() {
        return Err(KeyLoadError::Text(name, "the JWKS has no usable signing key".to_owned()));
    }
    clients.set_token_keys(listener, keys);
    let renew = move || {
        let keys = issuer_keys(&from)?;
        if keys.is_empty() {
            tracing::warn!(source = name, "the JWKS has no usable signing key; all tokens are rejected");
        }
        trusting.set_token_keys(listener, keys);
        Ok(())
    };
    let refresh = match source {
        KeySource::File(path) => return Ok(on_change(vec![path.clone()], renew)),
        KeySource::Url { refresh, .. } => *refresh,
    };
    let (mut fetched, mut missed, mut has_failed) = (clock::monotonic(), 0, false);
    Ok(Box::new(move || {
        let (age, missed_now) =
            (clock::monotonic().since(fetched), clients.unknown_key_count.load(Ordering::Relaxed));
        if age >= refresh || (age >= FETCH_PAUSE && (has_failed || missed_now != missed)) {
            let tell = |error: &KeyLoadError| tracing::error!(%error, "JWKS refresh failed; the previous keys stay in use");
            has_failed = renew().inspect_err(tell).is_err();
            (fetched, missed) = (clock::monotonic(), missed_now);
        }
    }))
}
