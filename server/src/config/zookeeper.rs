//! Checks for `zookeeper.connect`, which Ringlog does not support. Silently ignoring it would turn each broker of a
//! cluster into a separate cluster.

use metadata::config::BrokerSettings;

const VARIABLES: [&str; 2] = ["KAFKA_ZOOKEEPER_CONNECT", "KAFKA_CFG_ZOOKEEPER_CONNECT"];

/// The number of ZooKeeper servers that the settings file or the environment names.
pub(super) fn servers(file: &[(String, String)], env: &[(String, String)]) -> usize {
    let is_setting = |name: &str| name == "zookeeper.connect" || VARIABLES.contains(&name);
    let setting = file.iter().chain(env).rfind(|(name, _)| is_setting(name));
    setting.map_or(0, |(_, value)| value.split(',').filter(|server| !server.trim().is_empty()).count())
}

/// Rejects a configuration that relies on ZooKeeper to find other brokers. A single-broker configuration only gets a
/// warning.
pub(super) fn check(broker: &BrokerSettings, servers: usize) -> Result<Option<String>, &'static str> {
    let has_quorum = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"]
        .into_iter()
        .any(|name| broker.given(name).is_some_and(|given| !given.value.is_empty()));
    // A single-broker Kafka configuration is recognisable, because it has to lower the replication factor of the
    // offsets topic to 1.
    let is_single_broker = servers == 1
        && broker.node_id.0 <= 1
        && broker.groups.offsets_replication == 1
        && broker.default_replication_factor == 1;
    if servers == 0 || has_quorum {
        return Ok(None);
    }
    if is_single_broker {
        let warning = "zookeeper.connect is ignored, so this broker runs standalone: set controller.quorum.voters to form a cluster";
        return Ok(Some(warning.to_owned()));
    }
    Err(
        "zookeeper.connect is not supported, and each broker would become a separate cluster: set interbroker.listen and \
         controller.quorum.voters on every broker, or remove zookeeper.connect to run standalone",
    )
}
