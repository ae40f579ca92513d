//! Broker-wide state shared by all cores.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};

use base::{CoreId, LeaderEpoch, NodeId, PartitionKey};
use cluster::controller::leader_may_lack;
use coordinator::budget::StateBudget;
use metadata::config::{BrokerSettings, Listener};
use metadata::{Image, MoveIntent, Partition, ProgressFile, ReplicaKey, StartHistory};
use storage::shard::StartCounter;
use uuid::Uuid;

use crate::node::client::admission::shared::SharedAdmission;
use crate::node::client::connection::slots::ConnectionSlots;
use crate::node::context::client_security::ClientSecurity;
use crate::node::context::core_ownership::CoreOwnership;
use crate::node::context::directory_status::DirectoryStatus;
use crate::node::context::heartbeats::{HungShardDetector, ShardHeartbeats};
use crate::node::context::held_partitions::HeldPartitions;
use crate::node::context::last_heard::LastHeard;
use crate::node::context::log_dirs::LogDirs;
use crate::node::context::successors::Successors;
use crate::node::control::liveness::undrained::UndrainedEpochs;
use crate::node::coordination::share_fetch_sessions::ShareFetchSessions;
use crate::telemetry::ClientTelemetry;

/// The broker's identity and startup settings, shared by all cores. Only `slots`, `clients`, `is_unreachable`,
/// `is_isolated`, `is_diverged`, `telemetry`, `latest_move`, `share_sessions`, `directory_status` and the budgets change at run time.
#[derive(Debug)]
pub struct Node {
    /// The cluster's id.
    pub cluster: Uuid,
    /// This broker's id.
    pub id: NodeId,
    /// A random id for this run of the broker process. It is nil on a standalone broker.
    pub incarnation: Uuid,
    /// The incarnations that have run on the data directory, including this one.
    pub starts: StartHistory,
    /// The counter that reveals a log directory restored from an older copy, as it was at startup.
    pub start_counter: StartCounter,
    /// Whether all start counters were lost, so that the replicas may belong to another metadata history.
    pub is_history_unknown: bool,
    /// The contents of `meta/progress` at startup: the metadata progress that brokers had reported.
    pub stored_progress: ProgressFile,
    /// Whether the metadata committed on this broker contradicts the quorum's log. If so, the broker refuses
    /// replication.
    pub is_diverged: AtomicBool,
    /// The absolute path of the data directory.
    pub data_dir: String,
    /// The id of the data directory.
    pub directory: Uuid,
    /// The advertised address of each listener, in listener order.
    pub advertised: Vec<Listener>,
    /// The listener that advertises each core as a node, if configured.
    pub direct: Option<CoreDirect>,
    /// The settings at startup, without dynamic overrides.
    pub settings: BrokerSettings,
    /// The number of cores that the broker runs on.
    pub cores: u16,
    /// The number of client connections on each core.
    pub slots: ConnectionSlots,
    /// Set while most voters are running but cannot connect to this broker. The broker then reports itself to clients
    /// as fenced.
    pub is_unreachable: AtomicBool,
    /// Set while no other broker is connected in both directions, and there is no active controller. Writes that need a
    /// follower are then sent elsewhere, because this broker would not learn that it has been replaced.
    pub(in crate::node) is_isolated: AtomicBool,
    /// When a core last exchanged bulk data with another broker, in monotonic nanoseconds.
    pub(in crate::node) bulk_transfer_at: AtomicU64,
    pub(in crate::node) last_heard: LastHeard,
    pub(in crate::node) heartbeats: ShardHeartbeats,
    /// The new leaders that this broker's metadata does not have yet. They change at run time.
    pub(crate) successors: Successors,
    /// Whether the broker rejects all writes (`server.read_only`).
    pub read_only: bool,
    /// Authentication and quota state.
    pub clients: Arc<ClientSecurity>,
    /// The metrics that clients have pushed.
    pub telemetry: Arc<ClientTelemetry>,
    /// Whether the data directory is still present and writable.
    pub directory_status: Arc<DirectoryStatus>,
    /// All log directories. The first is `data_dir`, which holds the metadata.
    pub log_dirs: LogDirs,
    /// The moves between log directories that earlier runs did not complete.
    pub abandoned_moves: Vec<MoveIntent>,
    /// The ID of the latest move between log directories that this process has proposed, or 0.
    pub latest_move: AtomicU64,
    /// The replicas that are moving, or whose core the metadata has yet to record. It changes at run time.
    pub ownership: CoreOwnership,
    /// The replicas whose files were missing or too short at startup.
    pub incomplete_at_start: OnceLock<BTreeSet<PartitionKey>>,
    /// The stray replicas that recovery had no space to set aside, each with the core that hosts it.
    pub strays_at_start: OnceLock<BTreeSet<(PartitionKey, CoreId)>>,
    /// The leader epochs that earlier shutdowns could not hand over. Set before the broker registers.
    pub(in crate::node) undrained: UndrainedEpochs,
    /// The voters of the metadata quorum, which core 0 publishes every second. The metadata does not list the initial ones.
    pub(in crate::node) voters: RwLock<Vec<NodeId>>,
    /// The windows that hold back producers. They change at run time.
    pub(in crate::node) admission: SharedAdmission,
    /// For each core, whether in-sync followers lack records that it has acknowledged with `acks=1`.
    pub(in crate::node) has_unreplicated_acks: Vec<AtomicBool>,
    /// The partitions whose leader is about to change. Their cores accept no `acks=1` batches.
    pub(in crate::node) draining: HeldPartitions,
    /// The partitions whose successors are too far behind their `acks=1` records.
    pub(in crate::node) backlogged: HeldPartitions,
    /// The open share sessions.
    pub share_sessions: ShareFetchSessions,
    /// The memory budget of all group coordinators.
    pub group_budget: Arc<StateBudget>,
    /// The memory budget of all transaction coordinators.
    pub transaction_budget: Arc<StateBudget>,
}

impl Node {
    /// Returns the core that owns a partition. If the replica's log directory is not open, returns core 0, which then
    /// receives the requests although it does not host the partition.
    #[must_use]
    #[inline]
    pub fn core_of(&self, partition: &Partition) -> CoreId {
        self.hosting_core(partition).unwrap_or_default()
    }

    /// Returns the core that serves requests for a partition, unless another broker leads it or that core is out of service.
    pub(crate) fn serving_core(&self, partition: &Partition) -> Option<CoreId> {
        let core = self.core_of(partition);
        (self.leads(partition) && !self.is_out_of_service(core)).then_some(core)
    }

    pub(in crate::node) fn hosting_core(&self, partition: &Partition) -> Option<CoreId> {
        self.log_dirs.core_in(self.directory_of(partition), partition.core_number(self.id))
    }

    /// The log directory of this broker's replica of a partition.
    #[must_use]
    pub fn directory_of(&self, partition: &Partition) -> Uuid {
        partition.directory_on(self.id, &self.abandoned_moves)
    }

    /// Whether files of this broker's replica were missing or too short at startup.
    pub(in crate::node) fn was_incomplete(&self, key: PartitionKey) -> bool {
        self.incomplete_at_start.get().is_some_and(|keys| keys.contains(&key))
    }

    /// Whether this broker stopped as the leader of `epoch` or a later one, with records that no other replica had.
    pub(in crate::node) fn is_undrained(&self, key: PartitionKey, epoch: LeaderEpoch) -> bool {
        self.undrained.get(&key).is_some_and(|undrained| epoch <= *undrained)
    }

    /// Whether the end of this broker's log, which is in `last_epoch`, may be the only copy of acknowledged records.
    pub(in crate::node) fn may_hold_last_copy(
        &self,
        image: &Image,
        key: PartitionKey,
        last_epoch: LeaderEpoch,
    ) -> bool {
        self.is_undrained(key, last_epoch)
            || image.partition(key).is_some_and(|state| leader_may_lack(state, last_epoch))
    }

    /// Whether the voters for which `is_up` holds are too few for a quorum.
    pub(in crate::node) fn lacks_quorum(&self, is_up: impl Fn(NodeId) -> bool) -> bool {
        let voters = self.voters.read().unwrap_or_else(PoisonError::into_inner);
        let up = voters.iter().filter(|voter| is_up(**voter)).count();
        !voters.is_empty() && 2 * up <= voters.len()
    }

    /// Returns whether a standalone broker keeps the partition offline because files are missing. The metadata does
    /// not show this, because it always names a standalone broker as the leader.
    pub(in crate::node) fn holds_offline(&self, key: PartitionKey) -> bool {
        self.was_incomplete(key) && self.incarnation.is_nil() && !self.read_only
    }

    /// Whether this broker has several log directories, or still has replicas in a removed one.
    pub(in crate::node) fn uses_several_directories(&self, image: &Image) -> bool {
        self.log_dirs.len() > 1 || image.has_unopened_directory(self.id)
    }

    /// This broker's identity in the metadata quorum.
    #[must_use]
    pub fn replica_key(&self) -> ReplicaKey {
        ReplicaKey { node: self.id, directory: self.directory }
    }

    /// Creates a detector of the shards that have not run for `replica.lag.time.max.ms`.
    #[must_use]
    pub fn hung_shard_detector(&self) -> HungShardDetector {
        HungShardDetector::new(&self.heartbeats, self.settings.liveness.replica_lag_max)
    }

    #[inline]
    pub(in crate::node) fn is_isolated(&self) -> bool {
        self.is_isolated.load(Ordering::Relaxed)
    }

    /// Whether requests for the partitions of `core` must be refused, because that core or core 0 hangs.
    #[inline]
    pub(in crate::node) fn is_out_of_service(&self, core: CoreId) -> bool {
        self.heartbeats.is_hung(core) || self.has_lost_control_core()
    }

    /// Whether core 0 hangs while other voters exist. They then fence this broker, which learns nothing of it.
    #[inline]
    pub(in crate::node) fn has_lost_control_core(&self) -> bool {
        self.heartbeats.is_hung(CoreId(0))
            && self
                .voters
                .read()
                .unwrap_or_else(PoisonError::into_inner)
                .iter()
                .any(|voter| *voter != self.id)
    }

    /// Whether this broker runs as one of several in a cluster.
    pub(in crate::node) fn has_peers(&self, image: &Image) -> bool {
        !self.read_only && image.sessions().any(|(other, _)| other != self.id)
    }

    /// Whether this broker is assigned a replica of the partition, in a log directory that it has opened.
    #[must_use]
    pub fn has_replica(&self, partition: &Partition) -> bool {
        partition.replicas.contains(&self.id) && self.hosting_core(partition).is_some()
    }

    /// Whether the metadata names this broker as the partition's leader, and the replica's directory is open.
    #[must_use]
    pub fn leads(&self, partition: &Partition) -> bool {
        partition.leader == Some(self.id) && (partition.directories.is_empty() || self.has_replica(partition))
    }
}

/// The listener that advertises each core as a separate node (`net.core_direct`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CoreDirect {
    /// The index of the listener.
    pub listener: usize,
    /// The advertised port of each core.
    pub ports: Vec<u16>,
}
