//! A core's state for partition moves, replica removals and replication throttles.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use crate::base::{CoreId, Instant, NodeId, PartitionKey};
use crate::metadata::Position;
use crate::shard::WithdrawnReplica;

/// One core's pending moves and removals. The latest request for a partition replaces earlier ones.
#[derive(Default)]
pub(crate) struct Moves {
    /// The target core of each queued or running move.
    pub(super) pending: RefCell<BTreeMap<PartitionKey, CoreId>>,
    pub(super) is_running: Cell<bool>,
    /// Cores that received partitions and may not have recorded them in both checkpoints yet.
    pub(super) unconfirmed_targets: RefCell<BTreeSet<CoreId>>,
    /// Replicas that were reassigned to other brokers and whose files still exist.
    pub(super) removals: RefCell<BTreeMap<PartitionKey, WithdrawnReplica>>,
    pub(super) is_removing: Cell<bool>,
    pub(super) throttles: Throttles,
    /// The metadata index at which a wait for a newer leader epoch last timed out.
    pub(super) timed_out_index: Cell<u64>,
}

impl Moves {
    /// Whether the move of a partition to this core is still pending.
    pub(super) fn is_pending(&self, key: PartitionKey, to: CoreId) -> bool {
        self.pending.borrow().get(&key) == Some(&to)
    }
}

/// Identifies a replication throttle.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum ThrottleSide {
    /// This broker's limit on bytes sent.
    Leader,
    /// The given follower's limit on bytes received.
    Follower(NodeId),
}

/// The state of the replication throttles on one core.
#[derive(Default)]
pub(super) struct Throttles {
    /// For each throttle, the earliest time of the next send and the rate used to compute it. Changing the rate cancels
    /// the wait.
    pub(super) next_send: RefCell<BTreeMap<ThrottleSide, (Instant, u64)>>,
    /// The number of cores that share each throttle, cached for one metadata position.
    pub(super) shares: RefCell<(Position, BTreeMap<ThrottleSide, usize>)>,
}
