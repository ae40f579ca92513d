//! Checks that the inter-broker port has the protection that Kafka's settings request for traffic between brokers.
//!
//! Replication and the metadata quorum share one port with its own settings, so Kafka's listeners do not protect it.

use super::def::{ConfigError, list_items};
use super::layers::Defaults;
use super::security::{Protocol, SecuritySettings};
use super::security_values::listener_protocol;

/// Checks the settings of a broker that has an inter-broker port.
pub(super) fn check(settings: &impl Defaults, security: &SecuritySettings) -> Result<(), ConfigError> {
    if security.interbroker.is_some() {
        return Ok(());
    }
    let text = |name| settings.given(name).map(|given| given.value).unwrap_or_default();
    let map = text("listener.security.protocol.map");
    // `security.inter.broker.protocol` names a protocol rather than a listener, so it is looked up without the
    // protocol map.
    for (name, map) in [
        ("security.inter.broker.protocol", ""),
        ("inter.broker.listener.name", &map),
        ("controller.listener.names", &map),
    ] {
        let value = text(name);
        // Check only the first listener of a list, because Kafka connects to the first controller listener.
        let reason = match list_items(&value).next().and_then(|listener| listener_protocol(map, listener)) {
            Some(Protocol::Ssl | Protocol::SaslSsl) => {
                "it requests TLS between brokers: set interbroker.ssl.keystore.location and \
                 interbroker.ssl.truststore.location (`ringlog cluster certs` creates both)"
            }
            Some(Protocol::SaslPlaintext) if text("interbroker.secret").is_empty() => {
                "it requests authentication between brokers: set interbroker.secret to the same long random text on all of them"
            }
            _ => continue,
        };
        return Err(ConfigError::new(name, &value, reason));
    }
    Ok(())
}
