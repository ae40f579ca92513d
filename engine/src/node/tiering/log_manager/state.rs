//! The state of [`RemoteLogManager`], and the conditions under which it may act.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::io::Runtime;
use base::{LeaderEpoch, Offset, PartitionKey, Signal};
use metadata::{Image, RemoteLog};
use storage::shard::{Shard, UploadBacklog};
use tiering::{Bucket, RemoteReader, TieringSizes};
use uuid::Uuid;

use super::janitor_state::{ClaimState, SweepState};
use super::job::RepeatedJob;
use super::log_change::{LogChange, LogFence, is_registered};
use super::report::ReportQueue;
use super::status::UploadLag;
use crate::node::context::core_context::CoreContext;
use crate::node::context::peers::queues::PeerRpc;
use crate::node::context::sync::local_lock::LocalLock;
use crate::node::context::sync::permits::Permits;
use crate::node::control::quorum::client::QuorumClient;
use crate::node::control::quorum::error::ControlError;
use crate::node::replication::repair::state::ReplicaRepair;

/// How many partitions delete local segments at a time. Each deletion syncs a directory.
const LOCAL_RETENTION_TASKS: usize = 4;

/// How many partitions read indexes from the bucket at a time to plan their total retention.
const TOTAL_RETENTION_TASKS: usize = 8;

/// How many partitions read their producer state from the bucket at a time. Each holds one block.
const REPLAY_TASKS: usize = 8;

/// Uploads the closed segments of tiered topics, applies their retention, and deletes released objects.
pub struct RemoteLogManager<R: Runtime> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) shard: Shard<R::Disk>,
    pub(super) peers: Rc<PeerRpc<R>>,
    pub(super) metadata: Rc<QuorumClient<R>>,
    pub(super) repair: Rc<ReplicaRepair<R>>,
    pub(super) bucket: Option<Rc<Bucket>>,
    pub(super) reader: Option<Rc<RemoteReader>>,
    pub(super) sizes: TieringSizes,
    /// Set from the broker's registration until its shutdown.
    pub(super) is_started: Cell<bool>,
    pub(super) is_ticking: Cell<bool>,
    /// The tiered partitions on this core.
    pub(super) partitions: RefCell<BTreeMap<PartitionKey, Rc<PartitionJobs>>>,
    /// The total lag at the last tick.
    pub(super) lag: Cell<UploadLag>,
    pub(super) upload_memory: Rc<Permits>,
    pub(super) replay_tasks: Rc<Permits>,
    pub(super) local_retention_tasks: Rc<Permits>,
    pub(super) total_retention_tasks: Rc<Permits>,
    pub(super) identity: StoreIdentity,
    pub(super) commits: CommitQueue,
    pub(super) claims: ClaimState,
    pub(super) sweeps: SweepState,
    pub(super) reports: ReportQueue,
    /// Takes the place of the incarnation in the object IDs of a standalone broker, which has none.
    pub(super) standalone_id: OnceCell<Uuid>,
}

/// The work on one partition.
#[derive(Default)]
pub(super) struct PartitionJobs {
    pub(super) upload: RepeatedJob,
    pub(super) local_retention: RepeatedJob,
    pub(super) total_retention: RepeatedJob,
    /// Whether the reader has probably found the oldest object, so that the next plan needs no request.
    pub(super) has_planned_retention: Cell<bool>,
    pub(super) uploader: Cell<Option<WitnessedUploader>>,
    /// The epoch of a leader whose log is known to continue this follower's.
    pub(super) matched_epoch: Cell<Option<LeaderEpoch>>,
}

/// A partition's leader, which this process has seen running in its own cluster.
#[derive(Clone, Copy)]
pub(super) struct WitnessedUploader {
    pub(super) generation: u64,
    pub(super) leader_epoch: LeaderEpoch,
    /// See [`metadata::AbandonedUploads::uploader`].
    pub(super) id: u64,
    /// A lower bound on the offsets of its objects.
    pub(super) first: Offset,
    /// The end of the remote log at the last tick.
    pub(super) remote_end: Offset,
    /// The range of offsets that this core's failed uploads may cover.
    pub(super) failed: Option<(Offset, Offset)>,
}

/// A store whose marker this core has read, and the means to access it.
#[derive(Clone)]
pub(super) struct VerifiedStore {
    pub(super) id: Uuid,
    pub(super) bucket: Rc<Bucket>,
    pub(super) reader: Rc<RemoteReader>,
}

/// One core's knowledge of the store.
#[derive(Default)]
pub(super) struct StoreIdentity {
    pub(super) job: RepeatedJob,
    /// The store whose marker this core has read.
    pub(super) verified: Cell<Option<Uuid>>,
    /// The ID of a store that this broker tries to create. Retries keep it, so that they leave no extra markers.
    pub(super) candidate: Cell<Option<Uuid>>,
    pub(super) creation: LocalLock,
    pub(super) is_unusable: Cell<bool>,
}

impl StoreIdentity {
    pub(super) fn is_verified(&self, store: Uuid) -> bool {
        self.verified.get() == Some(store)
    }

    pub(super) fn is_unusable(&self) -> bool {
        self.is_unusable.get()
    }
}

/// The changes that wait for the next metadata change. Only core 0 uses it.
#[derive(Default)]
pub(super) struct CommitQueue {
    pub(super) waiting: RefCell<VecDeque<QueuedChange>>,
    pub(super) is_draining: Cell<bool>,
}

type QueuedChange = ((LogFence, LogChange), Rc<CommitOutcome>);

/// Whether a change was valid and is committed.
#[derive(Default)]
pub(super) struct CommitOutcome {
    pub(super) result: OnceCell<Result<bool, ControlError>>,
    pub(super) known: Signal,
}

impl<R: Runtime> RemoteLogManager<R> {
    #[expect(clippy::too_many_arguments, reason = "each dependency is passed explicitly")]
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        shard: &Shard<R::Disk>,
        peers: &Rc<PeerRpc<R>>,
        metadata: &Rc<QuorumClient<R>>,
        repair: &Rc<ReplicaRepair<R>>,
        bucket: Option<Rc<Bucket>>,
        reader: Option<Rc<RemoteReader>>,
        sizes: TieringSizes,
    ) -> Rc<Self> {
        context.register(RemoteLogManager {
            context: context.clone(),
            shard: shard.clone(),
            peers: peers.clone(),
            metadata: metadata.clone(),
            repair: repair.clone(),
            bucket,
            reader,
            sizes,
            is_started: Cell::new(false),
            is_ticking: Cell::new(false),
            partitions: RefCell::default(),
            lag: Cell::default(),
            upload_memory: Permits::new(sizes.upload_bytes),
            replay_tasks: Permits::new(REPLAY_TASKS),
            local_retention_tasks: Permits::new(LOCAL_RETENTION_TASKS),
            total_retention_tasks: Permits::new(TOTAL_RETENTION_TASKS),
            identity: StoreIdentity::default(),
            commits: CommitQueue::default(),
            claims: ClaimState::default(),
            sweeps: SweepState::default(),
            reports: ReportQueue::default(),
            standalone_id: OnceCell::new(),
        })
    }

    pub(super) fn is_running(&self) -> bool {
        self.is_started.get() && !self.context.is_stopping()
    }

    /// Whether this broker may change the bucket, the remote logs or its own segments. A broker that is fenced or has
    /// diverged from the quorum may have wrong metadata.
    pub(super) fn may_act(&self, image: &Image) -> bool {
        let node = &self.context.node;
        self.is_running()
            && !node.read_only
            && !node.is_diverged.load(Ordering::Relaxed)
            && is_registered(image, node.id, node.incarnation)
    }

    /// The cluster's store, if this broker may act on it.
    pub(super) fn usable_store(&self, image: &Image) -> Option<VerifiedStore> {
        let id = image.remote().store()?.id;
        let (bucket, reader) = (self.bucket.clone()?, self.reader.clone()?);
        (self.identity.is_verified(id) && self.may_act(image)).then_some(VerifiedStore { id, bucket, reader })
    }

    /// The part of the log that has not been committed to the bucket. Returns `None` unless the metadata and the shard
    /// agree that this core leads the partition.
    pub(super) fn backlog(&self, image: &Image, key: PartitionKey) -> Option<UploadBacklog> {
        let state = image.partition(key).filter(|state| self.context.node.leads(state))?;
        let uploaded_end = image.remote().log(key).map_or(Offset::ZERO, RemoteLog::end);
        let backlog = self.shard.retention().upload_backlog(key, uploaded_end)?;
        (backlog.leader_epoch == state.leader_epoch).then_some(backlog)
    }

    /// Whether this core still leads under `fence`, and may act.
    pub(super) fn leads_under(&self, fence: &LogFence) -> bool {
        let catalog = self.context.catalog();
        let image = catalog.image();
        self.may_act(image) && fence.holds(image) && self.backlog(image, fence.key).is_some()
    }

    pub(super) fn task_interval(&self) -> Duration {
        self.context.node.settings.tiering.task_interval
    }

    pub(super) fn end_job(&self, job: &RepeatedJob, is_success: bool) {
        job.end(is_success, self.context.monotonic(), self.task_interval());
    }

    /// See [`base::LogRateLimiter::admit`].
    #[track_caller]
    pub(super) fn admit_log_line(&self) -> Option<u64> {
        self.context.log_limiter.admit(self.context.monotonic())
    }
}
