//! Chooses the replica that serves a consumer: the leader, or a follower in the consumer's rack (KIP-392).
//!
//! - If the consumer is in another rack that has an in-sync replica, the leader returns that replica's ID and no
//!   records. The consumer then fetches from that replica for several minutes.
//! - Otherwise the leader returns records.
//! - A follower serves Fetch version 11 and later, up to its own high watermark.
//! - A follower returns NOT_LEADER_OR_FOLLOWER for an offset that it does not have, because only the leader knows
//!   whether the offset is out of range.
//!
//! An in-sync replica has every record below the high watermark, so a redirected consumer can continue from its
//! current position.

use base::NodeId;
use base::io::Runtime;
use metadata::{Image, Operation, PartitionState};
use wire::fetch::Request;

use crate::node::client::requests::common::permit::Permit;
use crate::node::core::Core;

/// The first Fetch version that supports fetching from followers.
const VERSION_WITH_RACKS: i16 = 11;

/// The consumer's properties that determine which topics it may read and which replicas may serve it.
pub(crate) struct FetchReader<'a> {
    /// Whether the consumer supports fetching from followers.
    pub(crate) supports_followers: bool,
    /// The consumer's rack, if rack-aware selection is enabled and this broker is in a different rack.
    pub(crate) rack: Option<&'a str>,
    /// The name of the consumer's listener, which a preferred replica must also have.
    listener: &'a str,
    permit: Permit,
}

impl<'a> FetchReader<'a> {
    pub(crate) fn new<R: Runtime>(
        core: &'a Core<R>,
        listener: usize,
        version: i16,
        request: &Request<'a>,
        permit: Permit,
    ) -> FetchReader<'a> {
        let catalog = core.catalog();
        let settings = catalog.broker();
        let rack = Some(request.rack_id).filter(|rack| {
            settings.selects_by_rack && !rack.is_empty() && settings.rack.as_deref() != Some(*rack)
        });
        let listener = core.node.advertised[listener].name.as_str();
        FetchReader { supports_followers: version >= VERSION_WITH_RACKS, rack, listener, permit }
    }

    /// Returns whether the consumer is authorized to read `topic`.
    pub(crate) fn may_read(&self, topic: &str) -> bool {
        self.permit.allows_all() || self.permit.topic(Operation::Read, topic).is_ok()
    }

    /// Returns an in-sync replica in the consumer's rack for partition `index`, which this broker leads.
    pub(crate) fn preferred_replica(
        &self,
        image: &Image,
        index: i32,
        state: &PartitionState,
    ) -> Option<NodeId> {
        let rack = self.rack?;
        let is_candidate = |node: &NodeId| {
            let broker = image.broker(*node).filter(|_| image.is_live(*node));
            broker.is_some_and(|broker| {
                broker.rack.as_deref() == Some(rack)
                    && broker.endpoints.iter().any(|endpoint| endpoint.name == self.listener)
            })
        };
        let candidates = || state.isr.iter().copied().filter(is_candidate);
        // If the rack has several in-sync replicas, spread the partitions over them by partition index.
        let count = candidates().count().max(1);
        candidates().nth(usize::try_from(index).unwrap_or(0) % count)
    }
}
