//! `zookeeper.connect` cannot be honoured, and ignoring it would turn each broker of a cluster into a separate cluster.

use engine::config::BrokerSettings;

const VARIABLES: [&str; 2] = ["KAFKA_ZOOKEEPER_CONNECT", "KAFKA_CFG_ZOOKEEPER_CONNECT"];

/// Refuses settings that rely on ZooKeeper to find other brokers. `unknown` holds the unknown names of the settings file.
pub(super) fn check(
    broker: &BrokerSettings,
    unknown: &[String],
    env: &[(String, String)],
) -> Result<(), &'static str> {
    let uses_zookeeper = unknown.iter().any(|name| name == "zookeeper.connect")
        || env.iter().any(|(name, value)| VARIABLES.contains(&name.as_str()) && !value.is_empty());
    let has_quorum = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"]
        .into_iter()
        .any(|name| broker.given(name).is_some_and(|given| !given.value.is_empty()));
    // A single Kafka broker has to lower the replication factor of the offsets topic, so its settings are recognisable.
    let is_single_broker = broker.node_id.0 <= 1
        && broker.groups.offsets_replication == 1
        && broker.default_replication_factor == 1;
    if !uses_zookeeper || has_quorum || is_single_broker {
        return Ok(());
    }
    Err(
        "zookeeper.connect is not supported, and each broker would become a separate cluster: set interbroker.listen and \
         controller.quorum.voters on every broker, or remove zookeeper.connect to run standalone",
    )
}
