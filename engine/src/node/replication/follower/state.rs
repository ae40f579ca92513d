//! The state of one core's follower replicas.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use base::io::Runtime;
use base::{Offset, PartitionKey, Signal};
use cluster::replica::{ReplicatePartition, ReplicateRequest, ReplicateResponse};
use rustc_hash::FxHashMap;
use storage::log::set_aside::SetAsideManifest;
use storage::shard::{Shard, Ticket};
use uuid::Uuid;

use crate::node::context::core_context::CoreContext;
use crate::node::context::peers::connection::ReceiveLease;
use crate::node::context::peers::queues::{PeerCore, PeerRpc};
use crate::node::context::sync::permits::Permits;
use crate::node::context::sync::ticket_queue::TicketQueue;
use crate::node::replication::repair::state::ReplicaRepair;
use crate::node::replication::replicas::state::ReplicaManager;
use crate::node::tiering::log_manager::state::RemoteLogManager;
use crate::node::tiering::remote_reads::state::RemoteReads;

/// The number of partitions whose deferred entries from one leader core are applied concurrently.
const DEFERRED_ENTRIES_MAX: usize = 8;

/// Appends the batches that leaders on other brokers send to this core, and responds once they are durable.
pub(in crate::node) struct Follower<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) shard: Shard<R::Disk>,
    pub(super) peers: Rc<PeerRpc<R>>,
    pub(super) replicas: Rc<ReplicaManager<R>>,
    pub(super) repair: Rc<ReplicaRepair<R>>,
    pub(super) tiering: Rc<RemoteLogManager<R>>,
    pub(super) remote_reads: Rc<RemoteReads<R>>,
    pub(super) inboxes: RefCell<BTreeMap<PeerCore, Rc<FollowerInbox>>>,
    /// Responses that wait for a journal commit.
    pub(super) pending_responses: RefCell<TicketQueue<(PeerCore, PendingReplicateResponse)>>,
    /// The leader's high watermark for each local follower whose log ends below it.
    pub(super) lagging: RefCell<FxHashMap<PartitionKey, Offset>>,
    /// The partitions whose truncation waits until the affected records have been copied to `set-aside/`.
    pub(super) tail_copies: RefCell<FxHashMap<PartitionKey, TailCopy>>,
    /// The metadata log index at the last time that a wait for a newer leader epoch timed out.
    pub(super) timed_out_index: Cell<u64>,
}

impl<R: Runtime> Follower<R> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        shard: &Shard<R::Disk>,
        peers: &Rc<PeerRpc<R>>,
        replicas: &Rc<ReplicaManager<R>>,
        repair: &Rc<ReplicaRepair<R>>,
        tiering: &Rc<RemoteLogManager<R>>,
        remote_reads: &Rc<RemoteReads<R>>,
    ) -> Rc<Self> {
        context.register(Follower {
            context: context.clone(),
            shard: shard.clone(),
            peers: peers.clone(),
            replicas: replicas.clone(),
            repair: repair.clone(),
            tiering: tiering.clone(),
            remote_reads: remote_reads.clone(),
            inboxes: RefCell::default(),
            pending_responses: RefCell::default(),
            lagging: RefCell::default(),
            tail_copies: RefCell::default(),
            timed_out_index: Cell::default(),
        })
    }

    /// Asserts the invariants.
    pub(in crate::node) fn check(&self) {
        assert!(self.pending_responses.borrow().is_sorted(), "pending responses are not sorted by ticket");
    }

    /// Records the leader's high watermark for a local follower whose log ends at `end`, for lag reporting.
    pub(super) fn record_lag(&self, key: PartitionKey, high_watermark: Offset, end: Offset) {
        let mut lagging = self.lagging.borrow_mut();
        if high_watermark > end {
            lagging.insert(key, high_watermark);
        } else if !lagging.is_empty() {
            lagging.remove(&key);
        }
    }

    /// How far a local follower whose log ends at `end` lags behind the last high watermark received from its leader.
    pub(crate) fn lag(&self, key: PartitionKey, end: Offset) -> i64 {
        self.lagging.borrow().get(&key).map_or(0, |high_watermark| (high_watermark.0 - end.0).max(0))
    }
}

/// Replication requests from one core of another broker that wait to be applied. Their leases bound the
/// queues, as does the leader's window.
pub(super) struct FollowerInbox {
    /// The sender's incarnation and connection number in the latest request.
    connection: Cell<(Uuid, u64)>,
    pub(super) waiting: RefCell<VecDeque<(ReplicateRequest, ReceiveLease)>>,
    pub(super) changed: Signal,
    /// The entries that wait for disk I/O. A partition stays here until its last one has been applied, and its later
    /// entries are deferred too, which preserves their order.
    pub(super) deferred: RefCell<FxHashMap<PartitionKey, VecDeque<DeferredEntry>>>,
    pub(super) deferred_permits: Rc<Permits>,
}

impl FollowerInbox {
    pub(super) fn new() -> FollowerInbox {
        FollowerInbox {
            connection: Cell::default(),
            waiting: RefCell::default(),
            changed: Signal::new(),
            deferred: RefCell::default(),
            deferred_permits: Permits::new(DEFERRED_ENTRIES_MAX),
        }
    }

    pub(super) fn push(&self, request: ReplicateRequest, lease: ReceiveLease) {
        let connection = (lease.sender().incarnation, lease.sender().connection);
        if self.connection.replace(connection) != connection {
            self.drop_probes();
        }

        self.waiting.borrow_mut().push_back((request, lease));
        self.changed.notify();
    }

    /// Drops the requests without batches, which the leader repeats on every new connection. Batches stay and need not be
    /// sent again. They cannot pile up, because the leader sends no more until its probe has a response.
    fn drop_probes(&self) {
        let has_batches =
            |entries: &[ReplicatePartition]| entries.iter().any(|entry| !entry.records.is_empty());
        self.waiting.borrow_mut().retain(|(request, _)| has_batches(&request.partitions));

        for queue in self.deferred.borrow_mut().values_mut() {
            queue.retain(|(request, _)| request.has_batches);
        }
    }
}

type DeferredEntry = (Rc<DeferredRequest>, ReplicatePartition);

/// A request whose response waits for deferred entries.
pub(super) struct DeferredRequest {
    pub(super) pending: RefCell<PendingReplicateResponse>,
    pub(super) entries_left: Cell<usize>,
    /// Whether any of the deferred entries has batches.
    pub(super) has_batches: bool,
    pub(super) lease: ReceiveLease,
}

/// A replication response that is still being assembled or waits for a journal commit.
pub(super) struct PendingReplicateResponse {
    pub(super) response: ReplicateResponse,
    /// Identifies the journal write that must be durable before the response is sent.
    pub(super) ticket: Ticket,
    pub(super) leader_offsets: Vec<LeaderOffsets>,
}

impl PendingReplicateResponse {
    /// Creates a response without results, with space for `entries` of them.
    pub(super) fn new(request_id: u64, entries: usize) -> Self {
        let response = ReplicateResponse { request_id, partitions: Vec::with_capacity(entries) };
        PendingReplicateResponse { response, ticket: Ticket::default(), leader_offsets: Vec::new() }
    }
}

/// The leader's log start offset and high watermark, which the follower applies after its flush.
pub(super) struct LeaderOffsets {
    pub(super) key: PartitionKey,
    pub(super) log_start: Offset,
    pub(super) high_watermark: Offset,
}

/// The progress of saving the records that a truncation will remove from one log.
pub(super) enum TailCopy {
    Running,
    Complete(TailAtRisk),
}

/// The data that a truncation must not destroy.
#[derive(PartialEq, Eq)]
pub(super) struct TailAtRisk {
    /// The truncated records. The range may be empty.
    pub(super) records: SetAsideManifest,
    /// Whether the log is quarantined as corrupt, so that its segments may hold further records that the leader
    /// lacks.
    pub(super) has_unrecovered: bool,
    /// Whether the records begin below the leader's local log, so that only the bucket can show whether they differ.
    pub(super) may_be_uploaded: bool,
}
