//! The state of replica repair.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use base::io::{DiskFault, DiskOp, Runtime};
use base::record::BatchHeader;
use base::{LeaderEpoch, Offset, PartitionKey};
use cluster::replica::{RepairTracker, VerifyLogRequest};
use storage::shard::{Shard, TruncateError};

use crate::node::context::core_context::CoreContext;
use crate::node::context::peers::queues::{PeerCore, PeerRpc};
use crate::node::context::sync::local_lock::LocalLock;
use crate::node::context::sync::permits::Permits;
use crate::node::control::quorum::client::QuorumClient;

/// The number of replicas that a core copies and discards at once for their rebuilds.
const DISCARDS_MAX: usize = 4;

/// The number of local batch headers that a core reads at once to compare them with the leaders'.
const COMPARISON_READS_MAX: usize = 8;

/// Repairs or rebuilds this core's corrupt and stale replicas, and serves such requests from other brokers.
pub(in crate::node) struct ReplicaRepair<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) shard: Shard<R::Disk>,
    pub(super) peers: Rc<PeerRpc<R>>,
    pub(super) metadata: Rc<QuorumClient<R>>,
    pub(super) large_requests: Rc<LocalLock>,
    pub(super) repairs: RefCell<RepairTracker>,
    /// Limits the disk work of the rebuilds.
    pub(super) discard_permits: Rc<Permits>,
    /// The followers that cannot read what they need to truncate their logs, with the epoch of the leader that asked.
    pub(super) blocked_truncations: RefCell<BTreeMap<PartitionKey, LeaderEpoch>>,
    /// The followers that are setting aside their records within the leader's lost ranges.
    pub(super) setting_aside: RefCell<BTreeSet<PartitionKey>>,
    /// The lost ranges of compacted logs that followers have received, by leader epoch and first offset.
    pub(super) seen_lost_ranges: RefCell<BTreeSet<(PartitionKey, LeaderEpoch, Offset)>>,
    /// The sender, partition and batch headers of the latest repair response.
    pub(super) sample: Cell<Option<(PeerCore, PartitionKey, Vec<BatchHeader>)>>,
    /// Admits one request for batch headers at a time. Every follower on the core may be waiting for it.
    pub(super) sampling: Rc<Permits>,
    /// Limits the local reads of the comparisons.
    pub(super) comparison_reads: Rc<Permits>,
    /// The followers that have compared their last batch, with the epoch of the leader.
    pub(super) comparisons: RefCell<BTreeMap<PartitionKey, (LeaderEpoch, BatchComparison)>>,
    /// The checks for set-aside entries, by partition and end offset, because a partition can have several entries.
    pub(super) leader_checks: RefCell<BTreeMap<(PartitionKey, Offset), LeaderCheck>>,
}

/// A request that a leader verifies its log, and whether that log is intact.
type LeaderCheck = (VerifyLogRequest, Option<bool>);

/// How a follower's last batch compares with the leader's batch at the same offset.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BatchComparison {
    Running,
    Consistent,
    Different,
}

impl<R: Runtime> ReplicaRepair<R> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        shard: &Shard<R::Disk>,
        peers: &Rc<PeerRpc<R>>,
        metadata: &Rc<QuorumClient<R>>,
        large_requests: &Rc<LocalLock>,
    ) -> Rc<Self> {
        context.register(ReplicaRepair {
            context: context.clone(),
            shard: shard.clone(),
            peers: peers.clone(),
            metadata: metadata.clone(),
            large_requests: large_requests.clone(),
            repairs: RefCell::default(),
            discard_permits: Permits::new(DISCARDS_MAX),
            blocked_truncations: RefCell::default(),
            setting_aside: RefCell::default(),
            seen_lost_ranges: RefCell::default(),
            sample: Cell::new(None),
            sampling: Permits::new(1),
            comparison_reads: Permits::new(COMPARISON_READS_MAX),
            comparisons: RefCell::default(),
            leader_checks: RefCell::default(),
        })
    }

    /// Asserts the invariants.
    pub(in crate::node) fn check(&self) {
        self.repairs.borrow().check();
    }

    /// Records the result of a follower's truncation. A replica that keeps failing is rebuilt, because it may need a
    /// `.snapshot` or a range below the log start offset, and neither can be repaired in place.
    pub(in crate::node) fn record_truncation(
        &self,
        key: PartitionKey,
        epoch: LeaderEpoch,
        result: &Result<(), TruncateError>,
    ) {
        let mut blocked = self.blocked_truncations.borrow_mut();
        match result {
            Err(TruncateError::Quarantined(_)) => blocked.insert(key, epoch),
            Err(TruncateError::Disk(error)) if error.op == DiskOp::Read && error.fault == DiskFault::Io => {
                blocked.insert(key, epoch)
            }
            _ => blocked.remove(&key),
        };
    }

    pub(super) fn is_truncation_blocked(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        self.blocked_truncations.borrow().get(&key) == Some(&epoch)
    }

    /// Whether a rebuild requires the replica to refuse replication requests of this epoch.
    pub(in crate::node) fn refuses_replication(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        self.repairs.borrow().refuses_replication(key, epoch)
    }

    /// Whether a rebuild waits for the leader of this epoch to verify its log.
    pub(in crate::node) fn awaits_leader(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        self.repairs.borrow().awaits_leader(key, epoch)
    }
}
