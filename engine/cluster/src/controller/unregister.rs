//! Permanently removes a broker. Only its dynamic configuration remains, in case the broker ID is reused.

use base::NodeId;
use metadata::config::MAINTENANCE;
use metadata::{ConfigResource, Image, MetadataRecord};

use super::controller_defaults::removed_default_records;
use super::cordon::{CORDONED, unpublish_records};
use super::{ControllerError, ControllerErrorKind};

/// The records that unregister a broker. `voters` lists the current metadata voters. If the broker is among them,
/// [`next_voters`](super::next_voters) replaces it afterwards.
///
/// # Errors
/// The broker is unknown, still holds replicas, is running, or is the only voter.
pub fn unregister(
    image: &Image,
    node: NodeId,
    voters: &[NodeId],
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let refuse = |kind, message: String| Err(ControllerError::new(kind, message));
    let id = node.0;
    if image.broker(node).is_none() {
        return refuse(ControllerErrorKind::UnknownBroker, format!("there is no broker {id}"));
    }
    let partitions = image.topics().flat_map(|topic| topic.partitions.iter().map(move |p| (topic, p)));
    let mut held = partitions.filter(|(_, partition)| partition.replicas.contains(&node));
    if let Some((topic, _)) = held.next() {
        let (name, more) = (&topic.name, held.count());
        let message = format!(
            "broker {id} holds replicas of {} partition(s), including topic {name}: move them to \
             other brokers (ringlog cluster decommission {id}) or delete the topics, then stop it, \
             and try again",
            more + 1
        );
        return refuse(ControllerErrorKind::InvalidRequest, message);
    }
    if image.is_live(node) {
        return refuse(
            ControllerErrorKind::InvalidRequest,
            format!("broker {id} is running: stop it, and try again"),
        );
    }
    if voters == [node] {
        let message = format!("cannot unregister broker {id}: it is the only metadata voter");
        return refuse(ControllerErrorKind::InvalidRequest, message);
    }
    // Remove the broker's cordon and maintenance mode, so that a future broker with this ID receives replicas and can
    // lead.
    let resource = ConfigResource::Broker(node);
    let is_set = |name: &&str| image.configs(resource).is_some_and(|set| set.contains_key(*name));
    let remove = |name: &str| MetadataRecord::ConfigRemoved { resource, name: name.to_owned() };
    Ok([CORDONED, MAINTENANCE]
        .into_iter()
        .filter(is_set)
        .map(remove)
        .chain(unpublish_records(image, node))
        .chain(removed_default_records(image, node))
        .chain([MetadataRecord::BrokerUnregistered { node }])
        .collect())
}
