//! Combines the subscriptions that match a client.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use metadata::NamedConfigs;
use metadata::cluster_name::base64_url;
use metadata::config::client_metrics::{DEFAULT_INTERVAL_MS, Subscription};
use uuid::Uuid;

const ALL_METRICS: &str = "*";

/// The client library, as named in ApiVersions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientSoftware {
    name: String,
    version: String,
}

impl ClientSoftware {
    /// Creates the description of a client library. Truncates the name and version, because they are kept for as long
    /// as the connection is open.
    #[must_use]
    pub fn new(name: &str, version: &str) -> ClientSoftware {
        ClientSoftware { name: format!("{name:.128}"), version: format!("{version:.128}") }
    }
}

/// The sender of a telemetry request.
#[derive(Clone, Debug)]
pub struct ClientInstance {
    /// The client instance ID.
    pub id: Uuid,
    /// The client's `client.id`.
    pub client_id: String,
    /// The authenticated user.
    pub principal: String,
    /// The client library, if known.
    pub software: Option<Arc<ClientSoftware>>,
    /// The source address of the connection.
    pub peer: SocketAddr,
}

impl ClientInstance {
    pub(super) fn software_name_and_version(&self) -> (&str, &str) {
        self.software.as_ref().map_or(("unknown", "unknown"), |software| (&software.name, &software.version))
    }
}

/// The union of the subscriptions that match one client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientSubscription {
    /// A checksum of the other fields and the client instance ID.
    pub id: i32,
    /// The prefixes of the metric names to push, sorted and without redundant entries. A single `*` selects all
    /// metrics.
    pub metrics: Vec<String>,
    /// The shortest interval of the matching subscriptions.
    pub interval_ms: i32,
}

impl ClientSubscription {
    pub(super) fn includes(&self, metric: &str) -> bool {
        let candidates = &self.metrics[..self.metrics.partition_point(|prefix| prefix.as_str() <= metric)];
        self.metrics == [ALL_METRICS] || candidates.last().is_some_and(|prefix| metric.starts_with(prefix))
    }
}

/// Caches the compiled subscriptions with the metadata that they came from.
#[derive(Debug, Default)]
pub(super) struct SubscriptionCache(Mutex<(Arc<NamedConfigs>, Arc<[Subscription]>)>);

impl SubscriptionCache {
    fn compiled(&self, configs: &Arc<NamedConfigs>) -> Arc<[Subscription]> {
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if cached.0 != *configs {
            let parsed = configs.values().filter_map(|settings| Subscription::parse(settings).ok());
            *cached = (configs.clone(), parsed.collect());
        }
        cached.1.clone()
    }

    pub(super) fn resolve(&self, configs: &Arc<NamedConfigs>, client: &ClientInstance) -> ClientSubscription {
        let (instance, (name, version)) = (base64_url(client.id), client.software_name_and_version());
        let (address, port) = (client.peer.ip().to_canonical().to_string(), client.peer.port().to_string());
        let properties = [instance.as_str(), &client.client_id, name, version, &address, &port];
        let all = self.compiled(configs);
        let matching: Vec<_> = all.iter().filter(|subscription| subscription.matches(&properties)).collect();

        let interval_ms = matching.iter().map(|s| s.interval_ms).min().unwrap_or(DEFAULT_INTERVAL_MS);
        let prefixes: BTreeSet<String> = matching.iter().flat_map(|s| s.metrics.iter().cloned()).collect();
        let mut metrics = if prefixes.contains(ALL_METRICS) {
            vec![ALL_METRICS.to_owned()]
        } else {
            Vec::from_iter(prefixes)
        };
        metrics.dedup_by(|longer, prefix| longer.starts_with(prefix.as_str()));
        let id = crc32c::crc32c(format!("{instance},{interval_ms},{}", metrics.join(",")).as_bytes());
        ClientSubscription { id: id.cast_signed(), metrics, interval_ms }
    }
}
