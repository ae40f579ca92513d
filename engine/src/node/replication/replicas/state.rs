//! The state of the partitions that one core leads, and of their replication streams.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use base::io::Runtime;
use base::{Instant, NodeId, Offset, PartitionKey, Signal};
use cluster::flow::Probation;
use cluster::replica::Fitness;
use cluster::replica::{AckBacklogs, LeaderState, LentBuffers, ReplicatedBytes};
use metadata::Position;
use rustc_hash::{FxHashMap, FxHashSet};
use storage::shard::Shard;
use uuid::Uuid;

use super::counts::PartitionCounts;
use super::stream_state::{ReplicationStream, StreamKind};
use crate::node::client::admission::state::ProduceAdmission;
use crate::node::client::purgatory::state::Purgatory;
use crate::node::context::core_context::CoreContext;
use crate::node::context::mailbox::message::CrossCoreAppend;
use crate::node::context::peers::queues::{PeerCore, PeerRpc};
use crate::node::context::sync::permits::Permits;
use crate::node::control::quorum::client::QuorumClient;
use crate::node::replication::repair::state::ReplicaRepair;
use crate::node::tiering::log_manager::state::RemoteLogManager;

/// How often the leader also checks its idle (quiesced) partitions. Retention may have advanced a log start offset,
/// or a log directory may have become slow, and neither event reactivates a partition.
const FULL_SCAN_INTERVAL: Duration = Duration::from_secs(2);

/// The number of logs whose tails a core copies to `set-aside/` at once.
const TAIL_COPIES_MAX: usize = 4;

/// The number of leaders' logs that a core adjusts at once. Most adjustments only wait for a shared journal commit.
const ADJUSTMENTS_MAX: usize = 32;

/// What this core has been told about other brokers.
#[derive(Default)]
pub(super) struct HealthReports {
    /// The brokers that have a hung shard or a slow disk, or that a leader has found far slower than other followers, each
    /// with the time at which the report expires.
    pub(super) slow: RefCell<BTreeMap<NodeId, (Fitness, Instant)>>,
    /// The probation of each log directory that has been full. It affects only ISRs, so that producers resume as soon as
    /// there is space.
    pub(super) full_probations: RefCell<BTreeMap<(NodeId, Uuid), Probation>>,
    /// The probation of each broker that has had a hung shard. It affects only ISRs too.
    pub(super) hung_probations: RefCell<BTreeMap<NodeId, Probation>>,
    /// Whether any broker or log directory may be unfit. Otherwise no partition needs a look-up.
    pub(super) has_any: Cell<bool>,
}

/// Decides the role of each of this core's replicas. As the leader it appends produced batches, streams them to the
/// followers and maintains the ISR and the high watermark.
pub struct ReplicaManager<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) shard: Shard<R::Disk>,
    pub(super) peers: Rc<PeerRpc<R>>,
    pub(super) metadata: Rc<QuorumClient<R>>,
    pub(super) admission: Rc<ProduceAdmission<R>>,
    pub(super) purgatory: Rc<Purgatory<R>>,
    pub(super) repair: Rc<ReplicaRepair<R>>,
    pub(super) tiering: Rc<RemoteLogManager<R>>,
    /// The state of each partition that this core leads and that has followers.
    pub(super) leaders: RefCell<FxHashMap<PartitionKey, LeaderState>>,
    /// The partitions in `leaders` that are checked on every tick. The others are idle (quiesced).
    active: RefCell<Vec<PartitionKey>>,
    /// When the idle (quiesced) partitions are next checked.
    next_full_scan: Cell<Instant>,
    pub(super) streams: RefCell<BTreeMap<(PeerCore, StreamKind), Rc<ReplicationStream>>>,
    /// Counts the buffer pool buffers that the replication requests to all followers are using.
    pub(super) lent: LentBuffers,
    replicated_bytes: Cell<ReplicatedBytes>,
    /// Recovery found journal corruption, so any partition on this core may have lost records.
    pub(super) may_have_lost_records: Cell<bool>,
    pub(super) reports: HealthReports,
    pub(super) ack_backlogs: RefCell<AckBacklogs>,
    /// This core's part of [`Node::backlogged`](crate::node::context::process::Node::backlogged).
    pub(super) backlogged: RefCell<Vec<PartitionKey>>,
    /// Log directories that their brokers reported as full, each with the time at which the report expires.
    pub(super) full_directories: RefCell<BTreeMap<(NodeId, Uuid), Instant>>,
    /// Cached partition counts, or `None` until they are first requested.
    pub(super) counts: Cell<Option<PartitionCounts>>,
    /// Partitions that this broker leads, and whose log a task is adjusting to a recorded DeleteRecords or to the
    /// uploaded records.
    pub(super) adjusting: RefCell<FxHashSet<PartitionKey>>,
    /// Limits the local disk work of those tasks, except for their tail copies, which can take long.
    pub(super) adjustment_permits: Rc<Permits>,
    /// Limits the tail copies of leaders and followers.
    pub(in crate::node) tail_copy_permits: Rc<Permits>,
    /// Replicas whose files are being set aside. They act as neither leader nor follower, even if the metadata
    /// assigns them to this broker again.
    pub(super) retiring: RefCell<FxHashSet<PartitionKey>>,
    pub(super) throttles: Throttles,
    /// The appends from other cores that wait because of backpressure, indexed by the sending core.
    pub(super) blocked_appends: Vec<BlockedAppends>,
    /// Partitions on other cores that have reported too many pending segment rolls to this core.
    pub(super) roll_holds: RefCell<FxHashSet<PartitionKey>>,
}

impl<R: Runtime> ReplicaManager<R> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        shard: &Shard<R::Disk>,
        peers: &Rc<PeerRpc<R>>,
        metadata: &Rc<QuorumClient<R>>,
        admission: &Rc<ProduceAdmission<R>>,
        purgatory: &Rc<Purgatory<R>>,
        repair: &Rc<ReplicaRepair<R>>,
        tiering: &Rc<RemoteLogManager<R>>,
    ) -> Rc<Self> {
        context.register(ReplicaManager {
            context: context.clone(),
            shard: shard.clone(),
            peers: peers.clone(),
            metadata: metadata.clone(),
            admission: admission.clone(),
            purgatory: purgatory.clone(),
            repair: repair.clone(),
            tiering: tiering.clone(),
            leaders: RefCell::default(),
            active: RefCell::default(),
            next_full_scan: Cell::default(),
            streams: RefCell::default(),
            lent: LentBuffers::default(),
            replicated_bytes: Cell::default(),
            may_have_lost_records: Cell::default(),
            reports: HealthReports::default(),
            ack_backlogs: RefCell::default(),
            backlogged: RefCell::default(),
            full_directories: RefCell::default(),
            counts: Cell::default(),
            adjusting: RefCell::default(),
            adjustment_permits: Permits::new(ADJUSTMENTS_MAX),
            tail_copy_permits: Permits::new(TAIL_COPIES_MAX),
            retiring: RefCell::default(),
            throttles: Throttles::default(),
            blocked_appends: (0..context.node.cores).map(|_| BlockedAppends::default()).collect(),
            roll_holds: RefCell::default(),
        })
    }

    /// Asserts the invariants.
    pub(in crate::node) fn check(&self) {
        self.streams.borrow().values().for_each(|stream| stream.check());
    }

    /// Resumes periodic checks of a partition if it was quiesced. Call this before changing its leader state.
    pub(super) fn wake(&self, key: PartitionKey, leader: &mut LeaderState, now: impl FnOnce() -> Instant) {
        if leader.wake(now) {
            self.active.borrow_mut().push(key);
        }
    }

    /// Like [`ReplicaManager::wake`], but looks up the leader state. Does nothing if this core is not the leader.
    pub(super) fn wake_partition(&self, key: PartitionKey, now: Instant) {
        if let Some(leader) = self.leaders.borrow_mut().get_mut(&key) {
            self.wake(key, leader, || now);
        }
    }

    /// Takes the partitions whose followers must be checked in this tick. Idle (quiesced) partitions, of which there
    /// may be ten thousand, are included only once per [`FULL_SCAN_INTERVAL`].
    pub(super) fn take_due_partitions(&self, now: Instant) -> Vec<PartitionKey> {
        let active = self.active.take();
        if now < self.next_full_scan.get() {
            return active;
        }
        self.next_full_scan.set(now.after(FULL_SCAN_INTERVAL));
        let wake = |(key, leader): (&PartitionKey, &mut LeaderState)| {
            leader.wake(|| now);
            *key
        };
        self.leaders.borrow_mut().iter_mut().map(wake).collect()
    }

    /// After a partition's periodic check, marks the partition as idle, or queues it for the next tick if it still
    /// has pending work.
    pub(super) fn quiesce_or_requeue(&self, key: PartitionKey) {
        if self.leaders.borrow_mut().get_mut(&key).is_some_and(|leader| !leader.try_quiesce()) {
            self.active.borrow_mut().push(key);
        }
    }

    /// Whether the whole ISR has deleted the records below `log_start`, or `None` if this core is not the leader.
    pub(super) fn has_deleted(&self, key: PartitionKey, log_start: Offset) -> Option<bool> {
        self.leaders.borrow().get(&key).map(|leader| leader.has_deleted(log_start))
    }

    /// Makes the next tick check the idle partitions too.
    pub(super) fn check_idle_partitions_soon(&self) {
        self.next_full_scan.take();
    }

    /// Whether this core leads the partition and its ISR is smaller than `min.insync.replicas`.
    pub(crate) fn is_under_min_isr(&self, key: PartitionKey) -> bool {
        self.leaders.borrow().get(&key).is_some_and(LeaderState::is_under_min_isr)
    }

    /// The batch bytes sent to followers since startup.
    #[must_use]
    pub fn replicated_bytes(&self) -> ReplicatedBytes {
        self.replicated_bytes.get()
    }

    pub(super) fn count_request(&self, entries: u32, more: ReplicatedBytes) {
        self.context.counters.replication_requests.add(1);
        self.context.counters.replication_entries.add(entries.into());
        self.context.counters.replication_bytes_out.add(more.lent + more.copied);
        self.replicated_bytes
            .update(|sum| ReplicatedBytes { lent: sum.lent + more.lent, copied: sum.copied + more.copied });
    }

    /// Whether this core leads any partition that has followers.
    #[must_use]
    pub fn has_followers(&self) -> bool {
        !self.leaders.borrow().is_empty()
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
    /// The number of cores among which each throttle's rate is divided, and the metadata position for which this was
    /// computed.
    pub(super) shares: RefCell<(Position, BTreeMap<ThrottleSide, usize>)>,
}

/// Appends from one other core that wait for capacity in the shard, in arrival order.
#[derive(Default)]
pub(super) struct BlockedAppends {
    pub(super) queue: RefCell<VecDeque<CrossCoreAppend>>,
    pub(super) added: Signal,
}
