//! The state of broker liveness.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use base::io::Runtime;
use base::{Instant, NodeId, PartitionKey, Signal};
use cluster::controller::{DrainReports, DrainRequest};
use cluster::flow::{Slowdown, SlowdownReports};
use uuid::Uuid;

use super::overload::OverloadEvidence;
use crate::node::context::core_context::CoreContext;
use crate::node::context::peers::queues::PeerRpc;
use crate::node::control::quorum::error::ControlError;
use crate::node::control::quorum::state::MetadataQuorum;
use crate::node::replication::replicas::state::ReplicaManager;

/// The slowdowns that this broker knows of.
#[derive(Default)]
pub(super) struct Slowdowns {
    pub(super) reports: RefCell<SlowdownReports>,
    /// The slowdowns at the previous check, which are in the log already.
    pub(super) logged: RefCell<Vec<Slowdown>>,
    /// Since when this broker has kept holding producers back.
    pub(super) holding_since: Cell<Option<Instant>>,
}

/// The active controller's view of the unfenced brokers. It is empty on the other brokers.
#[derive(Default)]
pub(super) struct BrokerStanding {
    /// The brokers that have been healthy for long enough to regain their preferred leaderships.
    pub(super) stable: BTreeSet<NodeId>,
    /// The brokers that must give up their leaderships.
    pub(super) degraded: BTreeSet<NodeId>,
}

/// The drain of a partition that this broker leads.
pub(super) struct Drain {
    /// The latest request.
    pub(super) request: DrainRequest,
    /// When the drain counts as abandoned.
    pub(super) expiry: Instant,
}

/// The drains in which this broker takes part.
#[derive(Default)]
pub(super) struct Drains {
    /// As the leader: the partitions in [`Node::draining`](crate::node::context::process::Node::draining).
    pub(super) partitions: RefCell<BTreeMap<PartitionKey, Drain>>,
    pub(super) begun: Signal,
    /// As the requester: what the leaders have reported, and which of them owe a response.
    pub(super) reports: RefCell<DrainReports>,
    pub(super) awaited: RefCell<BTreeSet<NodeId>>,
    pub(super) reported: Signal,
    pub(super) last_round: Cell<Instant>,
}

/// Keeps this broker registered, tracks the health of all brokers and fences the failed ones. It lives on core 0.
pub(in crate::node) struct BrokerLiveness<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) disk: R::Disk,
    pub(super) peers: Rc<PeerRpc<R>>,
    pub(super) quorum: Rc<MetadataQuorum<R>>,
    pub(super) replicas: Rc<ReplicaManager<R>>,
    /// When each broker last reported a failed disk, and the incarnation that did.
    pub(super) failed_disks: RefCell<BTreeMap<NodeId, (Instant, Uuid)>>,
    pub(super) overload: RefCell<OverloadEvidence>,
    pub(super) slowdowns: Slowdowns,
    /// The brokers whose followers lack records that were acknowledged with `acks=1`, and when each report expires.
    pub(super) unreplicated_acks: RefCell<BTreeMap<NodeId, Instant>>,
    pub(super) drains: Drains,
    pub(super) standing: RefCell<BrokerStanding>,
    /// The indexes of the log directories that are offline, or have hung for the replica lag time.
    pub(super) lost_directories: RefCell<BTreeSet<usize>>,
    /// Whether this broker is in controlled shutdown and wants to be fenced.
    pub(super) is_shutting_down: Cell<bool>,
    /// The error of the latest failed registration.
    pub(super) registration_error: RefCell<Option<ControlError>>,
}

impl<R: Runtime> BrokerLiveness<R> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        disk: &R::Disk,
        peers: &Rc<PeerRpc<R>>,
        quorum: &Rc<MetadataQuorum<R>>,
        replicas: &Rc<ReplicaManager<R>>,
    ) -> Rc<Self> {
        context.register(BrokerLiveness {
            context: context.clone(),
            disk: disk.clone(),
            peers: peers.clone(),
            quorum: quorum.clone(),
            replicas: replicas.clone(),
            failed_disks: RefCell::default(),
            overload: RefCell::default(),
            slowdowns: Slowdowns::default(),
            unreplicated_acks: RefCell::default(),
            drains: Drains::default(),
            standing: RefCell::default(),
            lost_directories: RefCell::default(),
            is_shutting_down: Cell::default(),
            registration_error: RefCell::default(),
        })
    }

    /// Asserts the invariants.
    pub(in crate::node) fn check(&self) {
        let node = &self.context.node;
        if let Some((_, incarnation)) = self.failed_disks.borrow().get(&node.id) {
            assert!(*incarnation == node.incarnation, "another process reported on this broker's disk");
        }
    }
}
