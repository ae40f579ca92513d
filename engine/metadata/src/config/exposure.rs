//! Finds ports that other machines can reach without authentication or encryption. They are reported at startup and
//! by `ringlog doctor`.

use auth::tls::ClientAuth;

use super::broker::BrokerSettings;
use super::peers;
use super::security::TlsSettings;

/// A non-loopback port that lacks authentication or encryption.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Exposure {
    /// The port's name and address.
    pub port: String,
    /// The missing protection: `authentication` or `encryption`.
    pub lacks: &'static str,
    /// The risk, and how to fix it.
    pub advice: &'static str,
}

/// Returns all insufficiently protected ports. A broker that listens only on loopback has none.
#[must_use]
pub fn exposures(settings: &BrokerSettings) -> Vec<Exposure> {
    let security = &settings.security;
    let is_mutual =
        |tls: &Option<TlsSettings>| tls.as_ref().is_some_and(|tls| tls.client_auth == ClientAuth::Required);
    let mut found = Vec::new();
    for (listener, own) in
        settings.listeners.iter().zip(&security.listeners).filter(|(at, _)| !at.is_loopback())
    {
        let (lacks, advice) =
            match (own.protocol.has_logins() || is_mutual(&own.tls), own.protocol.is_encrypted()) {
                (true, true) => continue,
                (true, false) => (
                    "encryption",
                    "records and credentials can be read in transit; switch the listener to SASL_SSL",
                ),
                (false, _) if security.authorizes => (
                    "authentication",
                    "any client that can connect has the permissions of User:ANONYMOUS; switch the \
                        listener to SASL_SSL",
                ),
                (false, _) => (
                    "authentication",
                    "any client that can connect can read and delete all data; switch the listener to \
                        SASL_SSL",
                ),
            };
        found.push(Exposure { port: listener.to_string(), lacks, advice });
    }
    let between =
        settings.peers.as_ref().filter(|peers| !peers.listen.is_loopback() && security.interbroker.is_none());
    found.extend(between.map(|peers| Exposure {
        port: format!("interbroker.listen={}", peers.listen.address()),
        lacks: "encryption",
        advice: "records can be read and modified in transit between brokers; enable TLS with `ringlog \
            cluster certs`",
    }));
    let admin = settings.given("admin.listen").and_then(|given| peers::address(&given.value));
    found.extend(admin.filter(|at| !at.ip().is_loopback() && !is_mutual(&security.admin)).map(|at| {
        Exposure {
            port: format!("admin.listen={at}"),
            lacks: "authentication",
            advice: "any client that can connect can list all topics and groups; set \
            admin.ssl.truststore.location to require client certificates",
        }
    }));
    found
}
