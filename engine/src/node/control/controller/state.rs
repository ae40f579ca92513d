//! The state of the controller tasks.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use base::io::Runtime;
use base::{Instant, NodeId};
use uuid::Uuid;

use crate::node::context::core_context::CoreContext;
use crate::node::context::peers::queues::PeerRpc;
use crate::node::control::liveness::state::BrokerLiveness;
use crate::node::control::quorum::state::MetadataQuorum;
use crate::node::replication::replicas::state::ReplicaManager;

/// A broker's latest report to the active controller on whether it can become a voter.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct VoterCandidacy {
    /// The incarnation that sent the report.
    pub(in crate::node) incarnation: Uuid,
    /// Whether the broker's settings allow it to become a voter.
    pub(in crate::node) may_vote: bool,
    /// The broker has all metadata log entries up to this index.
    pub(in crate::node) end: u64,
    pub(in crate::node) at: Instant,
}

/// Elects partition leaders, completes reassignments and maintains the voter set while this broker is the active
/// controller. It lives on core 0.
pub(in crate::node) struct ClusterController<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) peers: Rc<PeerRpc<R>>,
    pub(super) quorum: Rc<MetadataQuorum<R>>,
    pub(super) replicas: Rc<ReplicaManager<R>>,
    pub(super) liveness: Rc<BrokerLiveness<R>>,
    /// Each broker's latest report on whether it can become a voter. Brokers send these reports to the active
    /// controller.
    pub(super) candidacies: RefCell<BTreeMap<NodeId, VoterCandidacy>>,
}

impl<R: Runtime> ClusterController<R> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        peers: &Rc<PeerRpc<R>>,
        quorum: &Rc<MetadataQuorum<R>>,
        replicas: &Rc<ReplicaManager<R>>,
        liveness: &Rc<BrokerLiveness<R>>,
    ) -> Rc<Self> {
        context.register(ClusterController {
            context: context.clone(),
            peers: peers.clone(),
            quorum: quorum.clone(),
            replicas: replicas.clone(),
            liveness: liveness.clone(),
            candidacies: RefCell::default(),
        })
    }

    /// Asserts the invariants.
    pub(in crate::node) fn check(&self) {
        let own = self.context.node.id;
        assert!(!self.candidacies.borrow().contains_key(&own), "a broker sends no candidacy to itself");
    }

    /// Records a broker's report on whether it can become a voter.
    pub(in crate::node) fn record_candidacy(&self, from: NodeId, candidacy: VoterCandidacy) {
        self.candidacies.borrow_mut().insert(from, candidacy);
    }
}
