//! The settings that brokers inherit from dedicated controllers.
//!
//! Kafka forwards admin requests to the active controller, so operators often set topic defaults only there. In
//! Ringlog the receiving broker decides, so each dedicated controller publishes its values when it registers. A broker
//! uses such a value unless it has its own.

use std::borrow::Cow;

use base::NodeId;
use metadata::config::{BrokerSettings, Origin};
use metadata::{Image, MetadataRecord};

use super::published::{publish, published};

/// The settings about topics that Kafka reads from its controller's configuration. Other topic defaults, such as the
/// retention time, take effect only on a broker.
const INHERITED: [&str; 5] = [
    "default.replication.factor",
    "delete.topic.enable",
    "min.insync.replicas",
    "num.partitions",
    "unclean.leader.election.enable",
];

/// Returns the records that bring a node's published defaults up to date with its static `settings`. Only a dedicated
/// controller publishes any.
#[must_use]
pub fn controller_default_records(image: &Image, settings: &BrokerSettings) -> Vec<MetadataRecord> {
    if settings.roles.is_broker() {
        return removed_default_records(image, settings.node_id).collect();
    }
    let update = |name| {
        let given = settings.given(name).filter(|given| given.origin != Origin::Default);
        publish(image, settings.node_id, name, &given.map(|given| given.value).unwrap_or_default())
    };
    INHERITED.into_iter().filter_map(update).collect()
}

/// Returns the records that remove a node's published defaults.
pub(super) fn removed_default_records(image: &Image, node: NodeId) -> impl Iterator<Item = MetadataRecord> {
    INHERITED.into_iter().filter_map(move |name| publish(image, node, name, ""))
}

/// Adds the dedicated controllers' defaults to a broker's static `settings`.
///
/// If the controllers disagree, an unfenced one wins, and then the one with the lowest ID. A controller without a
/// value is skipped, because it may run a release that publishes none.
#[must_use]
pub fn with_controller_defaults<'a>(image: &Image, settings: &'a BrokerSettings) -> Cow<'a, BrokerSettings> {
    let dedicated = image.brokers().filter(|(_, broker)| broker.is_dedicated_controller());
    let mut controllers: Vec<NodeId> = dedicated.map(|(node, _)| node).collect();
    controllers.sort_by_key(|&node| (!image.is_live(node), node));
    let inherit = |name| Some((name, controllers.iter().find_map(|&node| published(image, node, name))?));
    let values: Vec<_> = INHERITED.into_iter().filter_map(inherit).collect();
    if values.is_empty() || !settings.roles.is_broker() {
        return Cow::Borrowed(settings);
    }
    Cow::Owned(settings.with_controller_values(&values))
}
