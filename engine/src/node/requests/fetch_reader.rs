//! Which replica serves a consumer: the leader, or one in its own rack (KIP-392).
//!
//! | a consumer | of a partition that this broker | gets |
//! |---|---|---|
//! | in another rack, which has an in-sync replica | leads | no records, but that replica's id: it asks there for some minutes |
//! | any other | leads | records |
//! | of version 11 or later | follows | records up to where this replica knows them to be everywhere |
//! | who wants what this replica does not have | follows | NOT_LEADER_OR_FOLLOWER: only a leader knows whether it is gone |
//!
//! An in-sync replica has all that readers have seen, so whoever is sent there can go on where it stands.

use wire::fetch::Request;

use super::permit::Permit;
use crate::base::NodeId;
use crate::io::Runtime;
use crate::metadata::{Image, Operation, PartitionState};
use crate::node::core::Core;

/// The first version whose consumers know that there are other replicas than the leader.
const VERSION_WITH_RACKS: i16 = 11;

/// What of a request says which replicas may serve it.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    /// Whether followers may.
    pub(crate) takes_followers: bool,
    /// Where it stands, if replicas are chosen by that and this broker stands elsewhere.
    rack: Option<&'a str>,
    /// The listener by which it has to reach them.
    listener: &'a str,
    permit: &'a Permit,
}

impl<'a> Reader<'a> {
    pub(crate) fn of<R: Runtime>(
        core: &'a Core<R>,
        listener: usize,
        version: i16,
        request: &Request<'a>,
        permit: &'a Permit,
    ) -> Reader<'a> {
        let catalog = core.catalog();
        let settings = catalog.broker();
        let rack = Some(request.rack_id).filter(|rack| {
            settings.selects_by_rack && !rack.is_empty() && settings.rack.as_deref() != Some(*rack)
        });
        let listener = core.node.advertised[listener].name.as_str();
        Reader { takes_followers: version >= VERSION_WITH_RACKS, rack, listener, permit }
    }

    /// Whether it may read a topic.
    pub(crate) fn may_read(&self, topic: &str) -> bool {
        self.permit.is_free() || self.permit.topic(Operation::Read, topic).is_ok()
    }

    /// The replica that should serve it instead of this broker, which leads the partition with this index.
    pub(crate) fn nearer(&self, image: &Image, index: i32, state: &PartitionState) -> Option<NodeId> {
        let rack = self.rack?;
        let is_near = |node: &NodeId| {
            let broker = image.broker(*node).filter(|_| image.is_live(*node));
            broker.is_some_and(|broker| {
                broker.rack.as_deref() == Some(rack)
                    && broker.endpoints.iter().any(|endpoint| endpoint.name == self.listener)
            })
        };
        let near = || state.isr.iter().copied().filter(is_near);
        // Each has its share of the partitions.
        let count = near().count().max(1);
        near().nth(usize::try_from(index).unwrap_or(0) % count)
    }
}
