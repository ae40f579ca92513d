//! The state of one core, and how it applies new metadata.

use std::cell::{Cell, OnceCell, RefCell};
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::catalog::{Catalog, TopicEntry, hosted};
use super::control::QuorumControl;
use super::process::Node;
use crate::base::{Bug, CoreId, Instant, LogRateLimiter, Now, PartitionKey, Signal, planted};
use crate::config::TopicSettings;
use crate::fetch::{SessionCache, SessionLimits};
use crate::io::{Disk, READERS_SHARE, Runtime};
use crate::metadata::{Image, Partition};
use crate::node::connection::buffers::Buffers;
use crate::node::connection::client::MigratingConnection;
use crate::node::connection::leases::LeaseBudget;
use crate::node::connection::piece::RecordBytes;
use crate::node::coordinators::host::CoordinatorHosts;
use crate::node::limits::FETCH_SESSION_BYTES_MAX;
use crate::node::mailbox::message::Mailbox;
use crate::node::measure::counters::Counters;
use crate::node::measure::stages::StageClocks;
use crate::node::moves::state::Moves;
use crate::node::peers::queues::Peers;
use crate::node::purgatory::delayed::Purgatory;
use crate::node::purgatory::fetch_signals::DelayedFetches;
use crate::node::purgatory::produce::{Acknowledgements, UnackedProduce};
use crate::node::reads::types::Loans;
use crate::node::replicas::state::ReplicationState;
use crate::node::start::core_args::{ApplySettings, CoreArgs};
use crate::node::start::setup::Setup;
use crate::node::turns::local_lock::LocalLock;
use crate::node::turns::offload::OffloadLimiter;
use crate::record::Inspector;
use crate::security::Audit;
use crate::shard::Shard;
use crate::{group, txn};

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
    /// The data directory, for files outside the shard.
    pub(super) disk: R::Disk,
    /// Event counters for the metrics.
    pub counters: Rc<Counters>,
    /// Latency histograms for the stages of a request.
    pub clocks: Rc<StageClocks>,
    /// Buffers for client connections.
    pub buffers: Rc<Buffers<RecordBytes<R>>>,
    /// The budget for log memory that unsent responses reference.
    pub leases: Rc<LeaseBudget>,
    /// The budget for records copied into unsent responses.
    pub copy_budget: Rc<LeaseBudget>,
    /// Outgoing messages to the other cores.
    pub mailbox: Mailbox<Core<R>>,
    /// Connections and message queues to and from other brokers.
    pub peers: Peers,
    /// Operations that wait for the high watermark of a local partition.
    pub(crate) purgatory: RefCell<Purgatory<UnackedProduce<R>>>,
    /// Pending acknowledgements to producers.
    pub acks: Acknowledgements<R>,
    /// Fetch requests that wait for data.
    pub fetches: DelayedFetches,
    /// Fetched records whose buffers are lent to other cores.
    pub loans: Loans<R>,
    /// Incremental fetch sessions that were opened on this core.
    pub fetch_sessions: RefCell<SessionCache>,
    /// Coordinators of consumer groups.
    pub(crate) groups: CoordinatorHosts<group::Coordinator>,
    /// Coordinators of transactions.
    pub(crate) transactions: CoordinatorHosts<txn::TxnCoordinator>,
    /// Validates produced batches.
    pub inspector: RefCell<Inspector>,
    /// Limits how much slow work this core offloads to worker threads at a time.
    pub offload: OffloadLimiter,
    /// Serializes requests that need a lot of memory.
    pub large_requests: LocalLock,
    /// Replication state of this core's partitions.
    pub replicas: ReplicationState,
    /// Pending partition moves and replica removals.
    pub(crate) moves: Moves,
    /// The metadata quorum state. Only core 0 has it.
    pub control: Option<QuorumControl<R>>,
    catalog: RefCell<Rc<Catalog>>,
    apply_settings: ApplySettings,
    /// Starts serving a connection that migrated from another core.
    migration_handler: OnceCell<Box<dyn Fn(MigratingConnection<R>)>>,
    stopping: Cell<bool>,
    /// Notified after this core has applied a newer metadata image.
    pub(super) metadata_applied: Signal,
    /// Limits log lines that can repeat without bound.
    pub log_limiter: LogRateLimiter,
    /// The audit log of changes and denied operations.
    pub(crate) audit: Rc<Audit>,
}

impl<R: Runtime> Core<R> {
    /// Creates a core from an open shard that already hosts its partitions of `catalog`.
    pub(crate) fn new(
        setup: &Setup,
        args: CoreArgs<R>,
        catalog: Catalog,
        shard: Shard<R::Disk>,
    ) -> Rc<Core<R>> {
        let CoreArgs { runtime, disk, id, node, image: _, control, apply } = args;
        let (sizes, tight) = (&setup.sizes, &setup.tight_cores);
        apply(catalog.broker());
        Rc::new(Core {
            runtime,
            id,
            shard,
            counters: Rc::default(),
            clocks: Rc::default(),
            buffers: Rc::new(Buffers::new(sizes.receive_bytes).with_huge_limit(sizes.requests_bytes_max)),
            leases: LeaseBudget::new(disk.pool_size() / READERS_SHARE, tight.clone()),
            disk,
            copy_budget: LeaseBudget::new(sizes.copy_bytes, tight.clone()),
            mailbox: Mailbox::new(id, node.cores),
            peers: Peers::default(),
            purgatory: RefCell::default(),
            acks: Acknowledgements::default(),
            fetches: DelayedFetches::default(),
            loans: Loans::default(),
            fetch_sessions: RefCell::new(SessionCache::new(session_limits(&node, id))),
            groups: CoordinatorHosts::default(),
            transactions: CoordinatorHosts::default(),
            inspector: RefCell::default(),
            offload: OffloadLimiter::default(),
            large_requests: LocalLock::default(),
            replicas: ReplicationState::default(),
            moves: Moves::default(),
            control,
            catalog: RefCell::new(Rc::new(catalog)),
            apply_settings: apply,
            migration_handler: OnceCell::new(),
            stopping: Cell::new(false),
            metadata_applied: Signal::new(),
            log_limiter: LogRateLimiter::default(),
            audit: Rc::new(Audit::new(node.id, node.settings.security.audit_topic.as_deref())),
            node,
        })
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
        self.purgatory.borrow().check();
    }

    /// The monotonic clock.
    #[must_use]
    pub fn monotonic(&self) -> Instant {
        self.runtime.monotonic()
    }

    /// Starts timing a synchronous unit of work. Do not await anything before calling [`Core::end_work`].
    #[must_use]
    pub fn begin_work(&self) -> R::Work {
        self.runtime.begin_work()
    }

    /// Ends a unit of work, and yields to other tasks if the time slice is used up.
    pub async fn end_work(&self, work: R::Work) {
        self.runtime.end_work(work).await;
    }

    /// Waits for `event`, but not longer than `limit`.
    pub async fn wait_at_most(&self, limit: Duration, event: impl Future<Output = ()>) {
        self.runtime.limited(limit, event).await;
    }

    /// The monotonic and wall-clock time. If the system clock was never set, the wall-clock time is derived from stored
    /// timestamps.
    #[must_use]
    pub fn now(&self) -> Now {
        self.shard.clock().present(self.runtime.now()).now
    }

    /// The latest cluster metadata that this core has applied.
    #[must_use]
    pub fn catalog(&self) -> Rc<Catalog> {
        self.catalog.borrow().clone()
    }

    /// Whether the broker is shutting down, so that delayed requests must complete immediately.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.stopping.get()
    }

    /// Begins the shutdown: wakes all delayed fetches and stops the coordinators.
    pub fn stop_waiting(&self) {
        self.stopping.set(true);
        self.fetches.wake_all();
        self.groups.stop_all();
        self.transactions.stop_all();
    }

    /// Applies a newer metadata image. It creates new local partitions, updates settings and roles, drops partitions
    /// that moved to another core, and removes deleted ones. Their disk space is reclaimed in the background.
    pub fn apply_image(self: &Rc<Self>, image: Image) {
        let old = self.catalog();
        if image.position() <= old.image().position() && old.image().cluster().is_some() {
            return;
        }
        let sessions_changed = !old.image().sessions().eq(image.sessions());
        let new = Rc::new(old.with_image(image, &self.node));
        if new.broker() != old.broker() {
            (self.apply_settings)(new.broker());
        }
        for entry in old.topics_changed_from(Some(&new)).filter(|t| new.topic_by_id(t.topic.id).is_none()) {
            self.delete_topic_offsets(&entry.topic.name);
            entry.topic.keyed().for_each(|(key, _)| self.shard.host().forget_moved(key));
            for key in self.own_partitions(entry) {
                let (core, topic) = (self.clone(), entry.topic.name.clone());
                self.runtime.spawn(async move {
                    if let Err(error) = core.shard.delete(key).await {
                        tracing::error!(topic, %key, %error, "failed to remove the files of a deleted partition");
                    }
                });
            }
        }
        for entry in new.topics_changed_from((!sessions_changed).then_some(&old)) {
            match old.topic_by_id(entry.topic.id) {
                None => self.own_partitions(entry).for_each(|key| self.host_partition(entry, key)),
                Some(before) if Rc::ptr_eq(before, entry) && !sessions_changed => continue,
                Some(before) if Rc::ptr_eq(before, entry) => {}
                Some(before) => {
                    let old_partition_count = before.topic.partitions.len() as i32;
                    let owns = |entry: &TopicEntry, key: PartitionKey| {
                        self.node.core_of(&entry.topic.partitions[key.index as usize]) == self.id
                    };
                    let holds = |entry: &TopicEntry, key: PartitionKey| {
                        // A quorum recovery can undo the creation of partitions.
                        entry
                            .topic
                            .partitions
                            .get(key.index as usize)
                            .is_some_and(|state| self.node.has_replica(state))
                    };
                    let removed = self.own_partitions(before).filter(|&key| !holds(entry, key));
                    removed.for_each(|key| self.start_replica_removal(key));
                    let moved = |key: &PartitionKey| holds(entry, *key) && !owns(entry, *key);
                    for key in self.own_partitions(before).filter(moved) {
                        // The planted bug spares core 0, whose metadata changes would otherwise never finish.
                        if self.id != CoreId(0) && planted(Bug::AnswerForMoved) {
                            return;
                        }
                        if !self.shard.host().complete_move_out(key) {
                            // The move was committed, but the task that proposed it never learned the outcome.
                            let partition = &entry.topic.partitions[key.index as usize];
                            self.move_partition(key, self.node.core_of(partition));
                        }
                    }
                    for key in self.own_partitions(entry) {
                        if key.index >= old_partition_count || !holds(before, key) {
                            self.host_partition(entry, key);
                        } else if before.settings != entry.settings || !owns(before, key) {
                            self.shard.update(key, TopicSettings::clone(&entry.settings));
                        }
                    }
                }
            }
            self.own_partitions(entry).for_each(|key| self.apply_replica_role(new.image(), entry, key));
        }
        self.update_partition_counts(&old, &new);
        self.catalog.replace(new);
        self.reconcile_coordinators();
        self.metadata_applied.notify();
    }

    /// Creates a local replica. If an earlier replica of the partition is still being removed, the removal task creates
    /// the new one when it has finished.
    pub(super) fn host_partition(&self, entry: &TopicEntry, key: PartitionKey) {
        if !self.is_being_removed(key) {
            self.shard.create(hosted(&self.node, entry, key));
        }
    }

    pub(super) fn own_partitions<'a>(
        &'a self,
        entry: &'a TopicEntry,
    ) -> impl Iterator<Item = PartitionKey> + 'a {
        let is_local = |p: &Partition| self.node.has_replica(p) && self.node.core_of(p) == self.id;
        entry.topic.keyed().filter(move |(_, p)| is_local(p)).map(|(key, _)| key)
    }
}

/// One core's share of the fetch session cache.
pub(crate) fn session_limits(node: &Node, id: CoreId) -> SessionLimits {
    let (slots, cores) = (node.settings.fetch_session_slots as usize, usize::from(node.cores));
    let slots = slots / cores + usize::from(usize::from(id.0) < slots % cores);
    SessionLimits { slots, bytes_max: FETCH_SESSION_BYTES_MAX }
}
