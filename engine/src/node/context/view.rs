//! The cluster as it is advertised on one listener.
//!
//! On an ordinary listener this broker is one node. On the *core-direct* listener (`net.core_direct`) each core is a
//! node with its own port. Clients then connect directly to the core that owns a partition or coordinates a group, and
//! their requests need no cross-core messages.
//!
//! | node | id |
//! |---|---|
//! | a broker | `node.id` |
//! | a core, through the core-direct listener | 2^20 + 1024 × `node.id` + core |
//!
//! Core node ids are never stored, and are greater than any valid `node.id`. A request for settings or log directories
//! may identify this broker by either kind of id.

use std::sync::atomic::Ordering;

use base::{CoreId, NodeId, PartitionKey};
use metadata::{Image, Partition};
use wire::LeaderIdAndEpoch;

use super::process::{CoreDirect, Node};
use super::successors::Successor;

/// The lowest core node id. Every valid `node.id` is below it.
const CORE_NODE_ID_BASE: i32 = 1 << 20;

/// The core node ids reserved per broker, which is more than any broker has cores.
const IDS_PER_NODE: i32 = 1 << 10;

/// The advertised address of a node on one listener.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeAddress {
    /// The node id of a broker or core.
    pub id: i32,
    /// Host name or address.
    pub host: String,
    /// The advertised port.
    pub port: u16,
    /// The broker's rack.
    pub rack: Option<String>,
}

/// The cluster as it is advertised on one listener.
#[derive(Clone, Copy, Debug)]
pub struct ListenerView<'a> {
    node: &'a Node,
    listener: usize,
    direct: Option<&'a CoreDirect>,
}

impl Node {
    /// The view of the cluster for the listener with this index.
    #[must_use]
    pub fn view(&self, listener: usize) -> ListenerView<'_> {
        let direct = self.direct.as_ref().filter(|direct| direct.listener == listener);
        ListenerView { node: self, listener, direct }
    }

    /// Whether node `id` refers to this broker or one of its cores, on any listener.
    #[must_use]
    pub fn has_node_id(&self, id: i32) -> bool {
        let first = id_of_core(self.id, CoreId(0));
        let cores = first..first + i32::from(self.cores);
        id == self.id.0 || self.direct.is_some() && cores.contains(&id)
    }
}

fn id_of_core(node: NodeId, core: CoreId) -> i32 {
    CORE_NODE_ID_BASE + IDS_PER_NODE * node.0 + i32::from(core.0)
}

impl ListenerView<'_> {
    /// The live nodes that clients of this listener can reach, sorted by id.
    #[must_use]
    pub fn nodes(&self, image: &Image) -> Vec<NodeAddress> {
        self.nodes_by_liveness(image, true)
    }

    /// The fenced nodes, sorted by id.
    #[must_use]
    pub fn fenced(&self, image: &Image) -> Vec<NodeAddress> {
        self.nodes_by_liveness(image, false)
    }

    /// The ids of the other live brokers that have no listener of this name.
    pub(crate) fn brokers_without_listener(&self, image: &Image) -> Vec<i32> {
        let name = &self.node.advertised[self.listener].name;
        image
            .brokers()
            .filter(|(id, _)| *id != self.node.id && image.is_live(*id))
            .filter(|(_, broker)| broker.endpoints.iter().all(|endpoint| endpoint.name != *name))
            .map(|(id, _)| id.0)
            .collect()
    }

    fn is_unreachable(&self, id: NodeId) -> bool {
        id == self.node.id
            && (self.node.is_unreachable.load(Ordering::Relaxed) || self.node.has_lost_control_core())
    }

    fn nodes_by_liveness(&self, image: &Image, are_live: bool) -> Vec<NodeAddress> {
        let ours = &self.node.advertised[self.listener];
        let mut out = Vec::with_capacity(image.brokers().len());
        let is_live = |id: NodeId| image.is_live(id) && !self.is_unreachable(id);
        for (id, broker) in image.brokers().filter(|(id, _)| is_live(*id) == are_live) {
            let mut add = |id, host: &str, port| {
                out.push(NodeAddress { id, host: host.to_owned(), port, rack: broker.rack.clone() });
            };
            match (id == self.node.id, self.direct) {
                (true, Some(direct)) => {
                    for (core, &port) in (0..).zip(&direct.ports) {
                        add(id_of_core(id, CoreId(core)), &ours.host, port);
                    }
                }
                (true, None) => add(id.0, &ours.host, ours.port),
                (false, _) => {
                    // A broker without a listener of this name is unreachable for these clients.
                    if let Some(endpoint) = broker.endpoints.iter().find(|e| e.name == ours.name) {
                        add(id.0, &endpoint.host, endpoint.port);
                    }
                }
            }
        }
        out.sort_by_key(|node| node.id);
        out
    }

    /// The node id under which a core of this broker is advertised.
    #[must_use]
    pub fn core(&self, core: CoreId) -> i32 {
        self.direct.map_or(self.node.id.0, |_| id_of_core(self.node.id, core))
    }

    /// Whether this listener advertises each core as a node.
    #[must_use]
    pub fn is_core_direct(&self) -> bool {
        self.direct.is_some()
    }

    /// The core of this broker that is advertised as node `id`.
    #[must_use]
    pub fn core_of_node_id(&self, id: i32) -> Option<CoreId> {
        (0..self.node.cores).map(CoreId).find(|&core| self.is_core_direct() && self.core(core) == id)
    }

    /// The node id advertised as the controller. It is always this broker, because any broker accepts metadata changes.
    #[must_use]
    pub fn controller(&self) -> i32 {
        self.core(CoreId(0))
    }

    /// Returns a partition's leader and leader epoch. The node ID is −1 if the partition has no reachable leader.
    #[must_use]
    pub fn leader(&self, key: PartitionKey, partition: &Partition) -> LeaderIdAndEpoch {
        let known = Successor { leader: partition.leader, epoch: partition.leader_epoch };
        let Successor { leader, epoch } = self.node.successors.after(key, known.epoch).unwrap_or(known);

        let reachable = leader.filter(|leader| !self.is_unreachable(*leader));
        LeaderIdAndEpoch {
            leader_id: reachable.map_or(-1, |leader| self.replica(partition, leader)),
            leader_epoch: epoch.0,
        }
    }

    /// Like [`Self::leader`], but the node ID is also −1 if a standalone broker keeps the partition offline because files
    /// are missing. In a cluster, the metadata already reflects missing files.
    #[must_use]
    pub fn serving_leader(&self, key: PartitionKey, partition: &Partition) -> LeaderIdAndEpoch {
        let leader = self.leader(key, partition);
        if self.node.holds_offline(key) { LeaderIdAndEpoch { leader_id: -1, ..leader } } else { leader }
    }

    /// Maps replicas of a partition to their advertised node ids.
    #[must_use]
    pub fn replicas(&self, partition: &Partition, replicas: &[NodeId]) -> Vec<i32> {
        replicas.iter().map(|&replica| self.replica(partition, replica)).collect()
    }

    /// The node ids of the partition's replicas on fenced brokers or in offline log directories.
    #[must_use]
    pub fn offline_replicas(&self, partition: &Partition, image: &Image) -> Vec<i32> {
        let offline = partition.replicas.iter().filter(|node| !image.is_replica_online(**node, partition));
        offline.map(|&replica| self.replica(partition, replica)).collect()
    }

    fn replica(&self, partition: &Partition, replica: NodeId) -> i32 {
        if replica == self.node.id { self.core(self.node.core_of(partition)) } else { replica.0 }
    }
}
