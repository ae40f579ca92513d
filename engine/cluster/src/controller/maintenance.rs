//! Maintenance mode. The broker keeps replicating, but leads only partitions that no other replica can lead.
//!
//! The mode is a dynamic setting of the broker, so it is stored in the metadata and survives restarts.

use base::NodeId;
use metadata::config::MAINTENANCE;
use metadata::{ConfigResource, Image};

/// Whether a broker has `broker.maintenance=true`.
#[must_use]
pub fn is_in_maintenance(image: &Image, node: NodeId) -> bool {
    let value = image.configs(ConfigResource::Broker(node)).and_then(|configs| configs.get(MAINTENANCE));
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}
