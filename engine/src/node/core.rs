//! Constructs the components of one core and connects them.

use std::cell::{OnceCell, RefCell};
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;

use base::io::{Disk, READERS_SHARE, Runtime};
use base::record::BatchValidator;
use base::{CoreId, Instant, Now};
use cluster::flow::Slowdown;
use coordinator::{group, txn};
use metadata::security::Audit;
use storage::shard::Shard;
use tiering::Bucket;

use super::client::admission::state::ProduceAdmission;
use super::client::connection::buffers::Buffers;
use super::client::connection::client::MigratingConnection;
use super::client::connection::copy_budget::CopyBudget;
use super::client::connection::leases::LeaseBudget;
use super::client::connection::piece::RecordBytes;
use super::client::connection::revocable::RevocableConnections;
use super::client::fetch::planner::state::FetchPlanner;
use super::client::purgatory::state::Purgatory;
use super::client::request_items::InFlightItems;
use super::context::catalog::Catalog;
use super::context::core_context::CoreContext;
use super::context::limits::FETCH_SESSION_BYTES_MAX;
use super::context::measure::counters::Counters;
use super::context::measure::stages::StageClocks;
use super::context::peers::queues::PeerRpc;
use super::context::process::Node;
use super::context::sync::local_lock::LocalLock;
use super::context::sync::offload::OffloadLimiter;
use super::control::controller::state::ClusterController;
use super::control::liveness::membership_fault::MembershipFault;
use super::control::liveness::state::BrokerLiveness;
use super::control::quorum::client::QuorumClient;
use super::control::quorum::publisher::MetadataPublisher;
use super::control::quorum::state::MetadataQuorum;
use super::control::start_counter::StartCounterWriter;
use super::control::status::StatusExchange;
use super::coordination::coordinators::state::{CoordinatorRuntime, TaskSpawner};
use super::coordination::dead_letters::writer::DeadLetterWriter;
use super::coordination::groups::run::Groups;
use super::coordination::share_leader::state::ShareLeader;
use super::coordination::share_state_client::client::ShareStateClient;
use super::coordination::transactions::markers::MarkerWriter;
use super::coordination::transactions::run::Transactions;
use super::replication::follower::state::Follower;
use super::replication::moves::directory_move::DirectoryMover;
use super::replication::moves::state::PartitionMover;
use super::replication::repair::state::ReplicaRepair;
use super::replication::replicas::state::ReplicaManager;
use super::start::core_args::{ApplySettings, CoreArgs};
use super::start::setup::Setup;
use super::tiering::log_manager::state::RemoteLogManager;
use super::tiering::remote_reads::state::RemoteReads;
use crate::node::client::fetch::session::{SessionCache, SessionLimits};

/// All state owned by one core. Only that core's thread accesses it.
pub struct Core<R: Runtime> {
    /// Runs this core's tasks and provides its clocks.
    pub runtime: R,
    /// The index of this core.
    pub id: CoreId,
    /// The state shared by all cores of the broker.
    pub node: Arc<Node>,
    /// This core's partitions and journal.
    pub shard: Shard<R::Disk>,
    /// Event counters for the metrics.
    pub counters: Rc<Counters>,
    /// Latency histograms for the stages of a request.
    pub clocks: Rc<StageClocks>,

    /// The services that all components share. The fields above are shortcuts into it for request handlers.
    pub context: Rc<CoreContext<R>>,
    /// Connections and requests to other brokers.
    pub peers: Rc<PeerRpc<R>>,
    /// Status reports for the admin pages.
    pub status: Rc<StatusExchange<R>>,
    /// Changes the cluster metadata.
    pub metadata: Rc<QuorumClient<R>>,
    pub(super) admission: Rc<ProduceAdmission<R>>,
    /// Delayed produce and fetch requests.
    pub purgatory: Rc<Purgatory<R>>,
    pub(super) remote_reads: Rc<RemoteReads<R>>,
    /// Uploads, retention and deletion for tiered topics.
    pub tiering: Rc<RemoteLogManager<R>>,
    /// Replica roles and the leader side of replication.
    pub replicas: Rc<ReplicaManager<R>>,
    pub(super) repair: Rc<ReplicaRepair<R>>,
    pub(super) follower: Rc<Follower<R>>,
    /// Partition moves and replica removals.
    pub mover: Rc<PartitionMover<R>>,
    pub(super) fetch: Rc<FetchPlanner<R>>,
    pub(super) group_coordinators: Rc<CoordinatorRuntime<R, group::Coordinator>>,
    /// The consumer groups that this core coordinates.
    pub groups: Rc<Groups<R>>,
    pub(super) share_state: Rc<ShareStateClient<R>>,
    pub(super) dead_letters: Rc<DeadLetterWriter<R>>,
    pub(super) share: Rc<ShareLeader<R>>,
    pub(super) markers: Rc<MarkerWriter<R>>,
    pub(super) txn_coordinators: Rc<CoordinatorRuntime<R, txn::TxnCoordinator>>,
    pub(super) transactions: Rc<Transactions<R>>,
    pub(super) control: Option<ControlPlane<R>>,
    publisher: Rc<MetadataPublisher>,

    /// Buffers for client connections.
    pub buffers: Rc<Buffers<RecordBytes<R>>>,
    /// The budget for log memory that unsent responses reference.
    pub leases: Rc<LeaseBudget>,
    /// The budget for records copied into unsent responses.
    pub copy_budget: Rc<CopyBudget>,
    /// Incremental fetch sessions that were opened on this core.
    pub(super) fetch_sessions: RefCell<SessionCache>,
    /// Validates produced batches.
    pub inspector: RefCell<BatchValidator>,
    /// Limits how much slow work this core offloads to worker threads at a time.
    pub offload: OffloadLimiter,
    /// A lock that lets the core process only one memory-intensive request at a time.
    pub large_requests: Rc<LocalLock>,
    /// A lock that lets the core encode only one large response at a time.
    pub(crate) wide_responses: LocalLock,
    /// A lock that lets the core handle only one DeleteAcls at a time, because even a small one indexes all ACLs.
    pub(crate) acl_deletions: LocalLock,
    /// Limits the items of the requests that are handled concurrently.
    pub(super) request_items: Rc<InFlightItems>,
    /// The audit log of changes and denied operations.
    pub(super) audit: Rc<Audit>,
    /// The connections to close if their credential is revoked.
    pub(super) revocable: RevocableConnections<RecordBytes<R>>,
    pub(super) apply_settings: ApplySettings,
    /// Starts serving a connection that migrated from another core.
    migration_handler: OnceCell<Box<dyn Fn(MigratingConnection<R>)>>,
}

/// The components that only core 0 has.
pub(super) struct ControlPlane<R: Runtime> {
    pub(super) quorum: Rc<MetadataQuorum<R>>,
    pub(super) liveness: Rc<BrokerLiveness<R>>,
    controller: Rc<ClusterController<R>>,
    directory_mover: Rc<DirectoryMover<R>>,
    pub(super) start_counter: Rc<StartCounterWriter<R>>,
}

impl<R: Runtime> Core<R> {
    /// Creates a core from an open shard that already hosts its partitions of `catalog`.
    ///
    /// Each component receives only components that were created before it, so their calls cannot form a cycle.
    pub(super) fn new(
        setup: &Setup,
        args: CoreArgs<R>,
        (id, node): (CoreId, Arc<Node>),
        catalog: Catalog,
        shard: Shard<R::Disk>,
    ) -> Rc<Core<R>> {
        let CoreArgs { runtime, disk, member, apply, store } = args;
        let (sizes, tight) = (&setup.sizes, &setup.tight_cores);
        apply(catalog.broker());
        let leases = LeaseBudget::new(disk.pool_size() / READERS_SHARE, tight.clone());
        let copy_budget = CopyBudget::borrowing(sizes.copy_bytes, &setup.memory_unless(sizes.is_copy_fixed));
        let huge_requests = setup.memory.account(sizes.requests_bytes_max);
        let buffers = Buffers::borrowing(
            sizes.receive_bytes,
            &setup.memory_unless(sizes.is_receive_fixed),
            huge_requests,
        );
        let large_requests = Rc::default();

        let context = CoreContext::new(runtime.clone(), id, node.clone(), shard.clone(), catalog);
        let peers = PeerRpc::new(&context);
        let publisher = context.register(MetadataPublisher::default());
        let quorum = member.map(|member| MetadataQuorum::new(&context, &disk, &peers, &publisher, member));
        let metadata = QuorumClient::new(&context, quorum.clone());
        let admission = ProduceAdmission::new(&context, &peers, shard.pool_size());
        let purgatory = Purgatory::new(&context, &shard);
        let bucket = store.map(Bucket::new);
        let remote_reads = RemoteReads::new(&context, &shard, &purgatory, bucket.clone(), sizes.tiering);
        let reader = remote_reads.reader().cloned();
        let repair = ReplicaRepair::new(&context, &shard, &peers, &metadata, &large_requests);
        let tiering = RemoteLogManager::new(
            &context,
            &shard,
            &peers,
            &metadata,
            &repair,
            bucket,
            reader,
            sizes.tiering,
        );
        let replicas = ReplicaManager::new(
            &context, &shard, &peers, &metadata, &admission, &purgatory, &repair, &tiering,
        );
        let follower = Follower::new(&context, &shard, &peers, &replicas, &repair, &tiering, &remote_reads);
        let mover = PartitionMover::new(&context, &shard, &metadata, &replicas);
        let fetch = FetchPlanner::new(
            &context,
            &shard,
            setup.memory.account(sizes.fetch_bytes),
            &replicas,
            &repair,
            &leases,
            &copy_budget,
            &remote_reads,
        );
        let no_tasks: TaskSpawner<group::Coordinator> = Rc::new(|_, task| match task {});
        let group_coordinators = CoordinatorRuntime::new(&context, &shard, &replicas, &repair, &no_tasks);
        let groups = Groups::new(&context, &shard, &peers, &group_coordinators, &remote_reads);
        let share_state = ShareStateClient::new(&context, &peers, &replicas, &group_coordinators);
        let dead_letters =
            DeadLetterWriter::new(&context, &shard, &peers, &metadata, &replicas, &repair, &remote_reads);
        let share =
            ShareLeader::new(&context, &shard, &purgatory, &replicas, &fetch, &share_state, &dead_letters);
        let markers = MarkerWriter::new(&context, &shard, &peers, &groups);
        let txn_coordinators =
            CoordinatorRuntime::new(&context, &shard, &replicas, &repair, &markers.spawner());
        let transactions =
            Transactions::new(&context, &shard, &peers, &metadata, &replicas, &txn_coordinators);
        let control = quorum.map(|quorum| {
            let liveness = BrokerLiveness::new(&context, &disk, &peers, &quorum, &replicas);
            let controller = ClusterController::new(&context, &peers, &quorum, &replicas, &liveness);
            let directory_mover = DirectoryMover::new(&context, &disk, &metadata, &mover);
            ControlPlane {
                quorum,
                liveness,
                controller,
                directory_mover,
                start_counter: StartCounterWriter::new(&context),
            }
        });

        let core = context.register(Core {
            runtime,
            id,
            shard,
            counters: context.counters.clone(),
            clocks: context.clocks.clone(),
            context: context.clone(),
            status: StatusExchange::new(&context, &peers),
            peers,
            metadata,
            admission,
            purgatory,
            remote_reads,
            tiering,
            replicas,
            repair,
            follower,
            mover,
            fetch,
            group_coordinators,
            groups,
            share_state,
            dead_letters,
            share,
            markers,
            txn_coordinators,
            transactions,
            control,
            publisher,
            buffers: Rc::new(buffers),
            leases,
            copy_budget,
            fetch_sessions: RefCell::new(SessionCache::new(session_limits(&node, id))),
            inspector: RefCell::default(),
            offload: OffloadLimiter::default(),
            large_requests,
            wide_responses: LocalLock::default(),
            acl_deletions: LocalLock::default(),
            request_items: Rc::default(),
            audit: Rc::new(Audit::new(node.id, node.settings.security.audit_topic.as_deref())),
            revocable: RevocableConnections::new(),
            apply_settings: apply,
            migration_handler: OnceCell::new(),
            node,
        });
        core.publisher.subscribe(Rc::downgrade(&core));
        core
    }

    /// Sets the handler for client connections that migrate from other cores.
    ///
    /// # Panics
    /// Panics if a handler is already set.
    pub fn set_migration_handler(&self, handler: impl Fn(MigratingConnection<R>) + 'static) {
        assert!(
            self.migration_handler.set(Box::new(handler)).is_ok(),
            "the migration handler is already set"
        );
    }

    /// Accepts a client connection that migrated from another core.
    pub fn accept_migrated(&self, moving: MigratingConnection<R>) {
        self.migration_handler.get().expect("the migration handler is set before messages arrive")(moving);
    }

    /// Asserts the core's invariants. The simulator calls it after every step.
    ///
    /// # Panics
    /// Panics if an invariant is violated.
    pub fn check(&self, turn: usize) {
        self.shard.check(turn);
        self.peers.check();
        self.purgatory.check();
        self.replicas.check();
        self.repair.check();
        self.follower.check();
        self.mover.check();
        self.fetch.check();
        self.group_coordinators.check(turn);
        self.txn_coordinators.check(turn);
        if let Some(control) = &self.control {
            control.quorum.check();
            control.liveness.check();
            control.controller.check();
        }
    }

    /// Begins the shutdown: wakes all delayed fetches and stops the coordinators.
    pub fn stop_waiting(&self) {
        self.context.begin_shutdown();
        self.purgatory.wake_all_fetches();
        self.fetch.log_ends.fire_all();
        self.group_coordinators.stop_all();
        self.txn_coordinators.stop_all();
    }

    fn control(&self) -> &ControlPlane<R> {
        self.control.as_ref().expect("the control plane is accessed only on core 0")
    }

    pub(super) fn quorum(&self) -> &Rc<MetadataQuorum<R>> {
        &self.control().quorum
    }

    /// Returns the reason why this node is not a fully working member of the cluster, if there is one. Always `None`
    /// on cores other than core 0.
    #[must_use]
    pub fn membership_fault(&self) -> Option<MembershipFault> {
        self.control.as_ref()?.liveness.membership_fault()
    }

    /// The brokers that slow producers down. Only core 0 knows them.
    #[must_use]
    pub fn slowdowns(&self) -> Vec<Slowdown> {
        let control = self.control.as_ref().filter(|_| self.node.has_peers(self.catalog().image()));
        control.map(|control| control.liveness.slowdowns()).unwrap_or_default()
    }

    pub(super) fn liveness(&self) -> &Rc<BrokerLiveness<R>> {
        &self.control().liveness
    }

    pub(super) fn directory_mover(&self) -> &Rc<DirectoryMover<R>> {
        &self.control().directory_mover
    }

    pub(super) fn controller(&self) -> &Rc<ClusterController<R>> {
        &self.control().controller
    }

    /// See [`CoreContext::monotonic`].
    #[must_use]
    pub fn monotonic(&self) -> Instant {
        self.context.monotonic()
    }

    /// See [`CoreContext::now`].
    #[must_use]
    pub fn now(&self) -> Now {
        self.context.now()
    }

    /// See [`CoreContext::catalog`].
    #[must_use]
    pub fn catalog(&self) -> Rc<Catalog> {
        self.context.catalog()
    }

    /// The cluster ID that clients see.
    #[must_use]
    pub fn cluster_name(&self) -> String {
        metadata::cluster_name::effective(self.catalog().image(), self.node.cluster)
    }

    /// See [`CoreContext::begin_work`].
    #[must_use]
    pub fn begin_work(&self) -> R::Work {
        self.context.begin_work()
    }

    /// See [`CoreContext::end_work`].
    pub async fn end_work(&self, work: R::Work) {
        self.context.end_work(work).await;
    }

    /// Runs part of a request handler on core `to` and returns its result.
    pub fn call<T, F, W>(self: &Rc<Self>, to: CoreId, work: W) -> impl Future<Output = T>
    where
        T: Send + 'static,
        F: Future<Output = T> + 'static,
        W: FnOnce(Rc<Self>) -> F + Send + 'static,
    {
        self.context.call(self, to, work)
    }
}

/// One core's share of the fetch session cache.
pub(crate) fn session_limits(node: &Node, id: CoreId) -> SessionLimits {
    let (slots, cores) = (node.settings.fetch_session_slots as usize, usize::from(node.cores));
    let slots = slots / cores + usize::from(usize::from(id.0) < slots % cores);
    SessionLimits { slots, bytes_max: FETCH_SESSION_BYTES_MAX }
}
