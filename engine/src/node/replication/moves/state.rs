//! A core's state for partition moves and replica removals.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{CoreId, Instant, PartitionKey, TopicId};
use storage::shard::{Shard, WithdrawnReplica};

use super::produce_gate::ProduceGate;
use crate::node::context::core_context::CoreContext;
use crate::node::context::sync::permits::Permits;
use crate::node::control::quorum::client::QuorumClient;
use crate::node::replication::replicas::state::ReplicaManager;

/// The number of replicas that a core sets aside at once. Lowering a replication factor can retire thousands.
const RETIREMENTS_MAX: usize = 4;

/// A requested move that has not succeeded yet.
#[derive(Clone, Copy)]
pub(super) struct PendingMove {
    pub(super) to: CoreId,
    /// The earliest time for the next attempt.
    pub(super) due: Instant,
    /// The delay after that attempt, if it is postponed.
    pub(super) backoff: Duration,
}

/// The pending moves, at most one per partition.
#[derive(Default)]
pub(super) struct PendingMoves {
    by_key: BTreeMap<PartitionKey, PendingMove>,
    by_due: BTreeSet<(Instant, PartitionKey)>,
}

impl PendingMoves {
    /// Adds a move, replacing any earlier one of the partition.
    pub(super) fn insert(&mut self, key: PartitionKey, pending: PendingMove) {
        self.remove(key);
        self.by_key.insert(key, pending);
        self.by_due.insert((pending.due, key));
    }

    pub(super) fn remove(&mut self, key: PartitionKey) -> Option<PendingMove> {
        let pending = self.by_key.remove(&key)?;
        self.by_due.remove(&(pending.due, key));
        Some(pending)
    }

    pub(super) fn get(&self, key: PartitionKey) -> Option<PendingMove> {
        self.by_key.get(&key).copied()
    }

    /// The move that is due first.
    pub(super) fn earliest(&self) -> Option<(PartitionKey, PendingMove)> {
        self.by_due.first().map(|&(_, key)| (key, self.by_key[&key]))
    }

    /// Each move's partition and target core.
    pub(super) fn targets(&self) -> Vec<(PartitionKey, CoreId)> {
        self.by_key.iter().map(|(key, pending)| (*key, pending.to)).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }
}

/// Moves partitions to other cores and removes reassigned replicas. The latest request for a partition replaces earlier
/// ones.
pub struct PartitionMover<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) shard: Shard<R::Disk>,
    pub(super) metadata: Rc<QuorumClient<R>>,
    pub(super) replicas: Rc<ReplicaManager<R>>,
    pub(in crate::node) gate: ProduceGate,
    /// The queued and running moves.
    pub(super) pending: RefCell<PendingMoves>,
    pub(super) is_running: Cell<bool>,
    pub(super) completed: Cell<u64>,
    /// The partitions that this core is handing over, each with its new core.
    pub(super) leaving: RefCell<BTreeMap<PartitionKey, CoreId>>,
    /// The partitions that have left, each with its new core, whose checkpoints may not both include it yet.
    pub(super) unconfirmed: RefCell<BTreeMap<PartitionKey, CoreId>>,
    /// Partitions of deleted topics whose files still exist.
    pub(super) deletions: RefCell<BTreeMap<PartitionKey, WithdrawnReplica>>,
    /// Deleted topics that a quorum recovery has restored. Any core may still have files or checkpoint entries of them.
    pub(super) restored_topics: RefCell<BTreeSet<TopicId>>,
    /// Whether a task is working through `deletions`.
    pub(super) is_deleting: Cell<bool>,
    /// Whether the files that the previous run left of deleted topics are being removed.
    pub(super) is_removing_leftovers: Cell<bool>,
    /// Replicas that were reassigned and whose files still exist.
    pub(super) removals: RefCell<BTreeMap<PartitionKey, WithdrawnReplica>>,
    pub(super) is_removing: Cell<bool>,
    /// Limits the concurrent attempts to set a replica aside.
    pub(super) retirement_permits: Rc<Permits>,
    /// Partitions that are moving from or to this core's log directory.
    pub(super) reserved: RefCell<BTreeSet<PartitionKey>>,
}

impl<R: Runtime> PartitionMover<R> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        shard: &Shard<R::Disk>,
        metadata: &Rc<QuorumClient<R>>,
        replicas: &Rc<ReplicaManager<R>>,
    ) -> Rc<Self> {
        context.register(PartitionMover {
            context: context.clone(),
            shard: shard.clone(),
            metadata: metadata.clone(),
            replicas: replicas.clone(),
            gate: ProduceGate::default(),
            pending: RefCell::default(),
            is_running: Cell::default(),
            completed: Cell::default(),
            leaving: RefCell::default(),
            unconfirmed: RefCell::default(),
            deletions: RefCell::default(),
            restored_topics: RefCell::default(),
            is_deleting: Cell::new(false),
            is_removing_leftovers: Cell::new(false),
            removals: RefCell::default(),
            is_removing: Cell::default(),
            retirement_permits: Permits::new(RETIREMENTS_MAX),
            reserved: RefCell::default(),
        })
    }

    /// Asserts the invariants.
    pub(in crate::node) fn check(&self) {
        if !self.context.is_stopping() && !self.context.node.read_only {
            assert!(
                self.is_running.get() || self.pending.borrow().is_empty(),
                "no task runs the pending moves"
            );
            assert!(
                self.is_removing.get() || self.removals.borrow().is_empty(),
                "no task runs the pending removals"
            );
        }
    }

    /// The number of replicas that have moved from this core to another core of its log directory.
    #[must_use]
    pub fn completed_moves(&self) -> u64 {
        self.completed.get()
    }

    /// Whether a move of the partition to core `to` is still pending.
    pub(super) fn is_pending(&self, key: PartitionKey, to: CoreId) -> bool {
        self.pending.borrow().get(key).is_some_and(|pending| pending.to == to)
    }
}
