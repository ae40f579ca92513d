//! One core.

use std::cell::{Cell, OnceCell, RefCell};
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::catalog::{Catalog, TopicEntry, hosted};
use super::control::Control;
use super::process::Node;
use crate::base::{Bug, CoreId, Instant, LogRateLimiter, Now, PartitionKey, Signal, planted};
use crate::config::TopicSettings;
use crate::fetch::{SessionCache, SessionLimits};
use crate::io::{Disk, READERS_SHARE, Runtime};
use crate::metadata::{Image, Partition};
use crate::node::connection::buffers::Buffers;
use crate::node::connection::client::Moving;
use crate::node::connection::leases::LeaseBudget;
use crate::node::connection::piece::Piece;
use crate::node::coordinators::host::Hosts;
use crate::node::limits::FETCH_SESSION_BYTES_MAX;
use crate::node::mailbox::mail::Mailbox;
use crate::node::measure::counters::Counters;
use crate::node::measure::stages::StageClocks;
use crate::node::moves::wanted::Moves;
use crate::node::peers::post::Peers;
use crate::node::purgatory::delayed::Purgatory;
use crate::node::purgatory::fetches::DelayedFetches;
use crate::node::purgatory::produce::{Acknowledgements, Waiting};
use crate::node::reads::want::Loans;
use crate::node::replicas::state::Replicas;
use crate::node::start::given::{Apply, Given};
use crate::node::start::setup::Setup;
use crate::node::turns::alone::Alone;
use crate::node::turns::places::Aside;
use crate::record::Inspector;
use crate::security::Audit;
use crate::shard::Shard;
use crate::{group, txn};

/// Everything that one core owns. All of it is used by its own thread only.
pub struct Core<R: Runtime> {
    /// Runs its jobs.
    pub runtime: R,
    /// Which core.
    pub id: CoreId,
    /// The process.
    pub node: Arc<Node>,
    /// Its partitions and journal.
    pub shard: Shard<R::Disk>,
    /// The data directory, for files outside the shard.
    pub(super) disk: R::Disk,
    /// What it counts.
    pub counters: Rc<Counters>,
    /// How long its requests take.
    pub clocks: Rc<StageClocks>,
    /// Memory of its connections.
    pub buffers: Rc<Buffers<Piece<R>>>,
    /// The budget of log memory held by replies.
    pub leases: Rc<LeaseBudget>,
    /// The budget of memory for records that replies hold copies of.
    pub copies: Rc<LeaseBudget>,
    /// Mail to the other cores.
    pub mailbox: Mailbox<Core<R>>,
    /// Messages to other brokers and from them.
    pub peers: Peers,
    /// Who waits for the high watermark of which partition here.
    pub(crate) purgatory: RefCell<Purgatory<Waiting<R>>>,
    /// Answers to producers.
    pub acks: Acknowledgements<R>,
    /// Fetches of this core that wait.
    pub fetches: DelayedFetches,
    /// Answers lent to other cores.
    pub loans: Loans<R>,
    /// Incremental fetch sessions that were opened on this core.
    pub fetch_sessions: RefCell<SessionCache>,
    /// Coordinators of consumer groups.
    pub(crate) groups: Hosts<group::Coordinator>,
    /// Coordinators of transactions.
    pub(crate) transactions: Hosts<txn::Coordinator>,
    /// Looks into produced batches.
    pub inspector: RefCell<Inspector>,
    /// Places for what takes too long for this core's thread.
    pub aside: Aside,
    /// Where requests are worked on that take much memory.
    pub large_requests: Alone,
    /// Partitions that have replicas on other brokers.
    pub replicas: Replicas,
    /// Partitions that are to go to other cores.
    pub(crate) moves: Moves,
    /// Changes of the cluster: on core 0 alone.
    pub control: Option<Control<R>>,
    catalog: RefCell<Rc<Catalog>>,
    apply: Apply,
    /// Serves a connection that comes from another core.
    landing: OnceCell<Box<dyn Fn(Moving<R>)>>,
    stopping: Cell<bool>,
    /// It knows a newer image.
    pub(super) followed: Signal,
    /// Limits log lines that can repeat without bound.
    pub log_limiter: LogRateLimiter,
    /// Says who changed what, and who was refused.
    pub(crate) audit: Rc<Audit>,
}

impl<R: Runtime> Core<R> {
    /// A core over a shard that is open and hosts the partitions of `catalog`.
    pub(crate) fn new(
        setup: &Setup,
        given: Given<R>,
        catalog: Catalog,
        shard: Shard<R::Disk>,
    ) -> Rc<Core<R>> {
        let Given { runtime, disk, id, node, image: _, control, apply } = given;
        let (sizes, tight) = (&setup.sizes, &setup.tight_cores);
        apply(catalog.broker());
        Rc::new(Core {
            runtime,
            id,
            shard,
            counters: Rc::default(),
            clocks: Rc::default(),
            buffers: Rc::new(Buffers::new(sizes.receive_bytes).with_giants(sizes.requests_bytes_max)),
            leases: LeaseBudget::new(disk.pool_size() / READERS_SHARE, tight.clone()),
            disk,
            copies: LeaseBudget::new(sizes.copy_bytes, tight.clone()),
            mailbox: Mailbox::new(id, node.cores),
            peers: Peers::default(),
            purgatory: RefCell::default(),
            acks: Acknowledgements::default(),
            fetches: DelayedFetches::default(),
            loans: Loans::default(),
            fetch_sessions: RefCell::new(SessionCache::new(session_limits(&node, id))),
            groups: Hosts::default(),
            transactions: Hosts::default(),
            inspector: RefCell::default(),
            aside: Aside::default(),
            large_requests: Alone::default(),
            replicas: Replicas::default(),
            moves: Moves::default(),
            control,
            catalog: RefCell::new(Rc::new(catalog)),
            apply,
            landing: OnceCell::new(),
            stopping: Cell::new(false),
            followed: Signal::new(),
            log_limiter: LogRateLimiter::default(),
            audit: Rc::new(Audit::new(node.id, node.settings.security.audit_topic.as_deref())),
            node,
        })
    }

    /// Says what becomes of connections that come from other cores.
    ///
    /// # Panics
    /// At a second call.
    pub fn land_with(&self, landing: impl Fn(Moving<R>) + 'static) {
        assert!(self.landing.set(Box::new(landing)).is_ok(), "a core has one network half");
    }

    /// A connection comes from another core.
    pub fn land(&self, moving: Moving<R>) {
        self.landing.get().expect("set before the first mail is read")(moving);
    }

    /// What must hold between any two steps: a simulated machine looks after each.
    ///
    /// # Panics
    /// If something does not.
    pub fn check(&self, turn: usize) {
        self.shard.check(turn);
        self.purgatory.borrow().check();
    }

    /// The monotonic clock.
    #[must_use]
    pub fn monotonic(&self) -> Instant {
        self.runtime.monotonic()
    }

    /// Begins a piece of work: synchronous, without an await before [`Core::fair`].
    #[must_use]
    pub fn begin_work(&self) -> R::Work {
        self.runtime.begin_work()
    }

    /// Ends it: if the core has worked for long enough, others have their turn.
    pub async fn fair(&self, work: R::Work) {
        self.runtime.end_work(work).await;
    }

    /// Waits for `event`, but not longer than `limit`.
    pub async fn within(&self, limit: Duration, event: impl Future<Output = ()>) {
        self.runtime.limited(limit, event).await;
    }

    /// Both clocks; the wall clock goes by what the store knows where it was never set.
    #[must_use]
    pub fn now(&self) -> Now {
        self.shard.present(self.runtime.now()).now
    }

    /// The cluster as this core knows it now.
    #[must_use]
    pub fn catalog(&self) -> Rc<Catalog> {
        self.catalog.borrow().clone()
    }

    /// Whether requests that wait must be answered now, because the broker stops.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.stopping.get()
    }

    /// Lets every request that waits go.
    pub fn stop_waiting(&self) {
        self.stopping.set(true);
        self.fetches.wake_all();
        self.groups.end();
        self.transactions.end();
    }

    /// Takes over a newer image: hosts partitions that are new here, applies changed settings, forgets those that went to
    /// another core, and lets go of those that are gone, whose space is given back in the background.
    pub fn follow(self: &Rc<Self>, image: Image) {
        let old = self.catalog();
        if image.position() <= old.image().position() && old.image().cluster().is_some() {
            return;
        }
        let is_renewed = !old.image().sessions().eq(image.sessions());
        let new = Rc::new(old.follow(image, &self.node));
        if new.broker() != old.broker() {
            (self.apply)(new.broker());
        }
        for entry in old.topics_unlike(Some(&new)).filter(|t| new.topic_by_id(t.topic.id).is_none()) {
            self.forget_topic(&entry.topic.name);
            entry.topic.keyed().for_each(|(key, _)| self.shard.forget_left(key));
            for key in self.own_partitions(entry) {
                let core = self.clone();
                self.runtime.spawn(async move {
                    if let Err(error) = core.shard.delete(key).await {
                        tracing::error!(%key, %error, "a deleted partition's space was not given back");
                    }
                });
            }
        }
        for entry in new.topics_unlike((!is_renewed).then_some(&old)) {
            match old.topic_by_id(entry.topic.id) {
                None => self.own_partitions(entry).for_each(|key| self.host(entry, key)),
                Some(before) if Rc::ptr_eq(before, entry) && !is_renewed => continue,
                Some(before) if Rc::ptr_eq(before, entry) => {}
                Some(before) => {
                    let known = before.topic.partitions.len() as i32;
                    let owns = |entry: &TopicEntry, key: PartitionKey| {
                        self.node.core_of(&entry.topic.partitions[key.index as usize]) == self.id
                    };
                    let holds = |entry: &TopicEntry, key: PartitionKey| {
                        // A quorum recovery can undo the creation of partitions.
                        entry
                            .topic
                            .partitions
                            .get(key.index as usize)
                            .is_some_and(|state| self.node.holds(state))
                    };
                    let gone = self.own_partitions(before).filter(|&key| !holds(entry, key));
                    gone.for_each(|key| self.let_go(key));
                    let moved = |key: &PartitionKey| holds(entry, *key) && !owns(entry, *key);
                    for key in self.own_partitions(before).filter(moved) {
                        // Core 0 decides on changes, and would never come to an end.
                        if self.id != CoreId(0) && planted(Bug::AnswerForMoved) {
                            return;
                        }
                        if !self.shard.leave(key) {
                            // The metadata was quicker: who proposed the move did not hear that it is made.
                            let partition = &entry.topic.partitions[key.index as usize];
                            self.move_partition(key, self.node.core_of(partition));
                        }
                    }
                    for key in self.own_partitions(entry) {
                        if key.index >= known || !holds(before, key) {
                            self.host(entry, key);
                        } else if before.settings != entry.settings || !owns(before, key) {
                            self.shard.update(key, TopicSettings::clone(&entry.settings));
                        }
                    }
                }
            }
            self.own_partitions(entry).for_each(|key| self.take_role(new.image(), entry, key));
        }
        self.count_partitions(&old, &new);
        self.catalog.replace(new);
        self.host_coordinators();
        self.followed.notify();
    }

    /// A partition is new here. One that was here before is so once that is gone.
    pub(super) fn host(&self, entry: &TopicEntry, key: PartitionKey) {
        if !self.is_leaving(key) {
            self.shard.create(hosted(&self.node, entry, key));
        }
    }

    pub(super) fn own_partitions<'a>(
        &'a self,
        entry: &'a TopicEntry,
    ) -> impl Iterator<Item = PartitionKey> + 'a {
        let here = |p: &Partition| self.node.holds(p) && self.node.core_of(p) == self.id;
        entry.topic.keyed().filter(move |(_, p)| here(p)).map(|(key, _)| key)
    }
}

/// One core's share of the slots.
pub(crate) fn session_limits(node: &Node, id: CoreId) -> SessionLimits {
    let (slots, cores) = (node.settings.fetch_session_slots as usize, usize::from(node.cores));
    let slots = slots / cores + usize::from(usize::from(id.0) < slots % cores);
    SessionLimits { slots, bytes_max: FETCH_SESSION_BYTES_MAX }
}
