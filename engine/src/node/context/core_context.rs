//! The services that all components of a core use: clocks, the applied metadata, counters and cross-core calls.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::future::Future;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::io::{Priority, Runtime};
use base::{CoreId, Instant, LogRateLimiter, Now, PartitionKey, Signal};
use futures_util::future::{Either, join_all, select};
use metadata::{BrokerSession, Partition};
use storage::shard::Shard;

use super::catalog::{Catalog, TopicEntry};
use super::heartbeats::SHARD_HEARTBEAT_INTERVAL;
use super::mailbox::message::{CoreMessage, CoreTask, Mailbox};
use super::mailbox::registry::ComponentRegistry;
use super::measure::counters::Counters;
use super::measure::stages::StageClocks;
use super::measure::topic_traffic::TopicTraffic;
use super::process::Node;

/// The services that all components of a core share. It depends on none of those components.
pub struct CoreContext<R: Runtime> {
    /// Runs this core's tasks and provides its clocks.
    pub(in crate::node) runtime: R,
    /// The index of this core.
    pub(in crate::node) id: CoreId,
    /// The state shared by all cores of the broker.
    pub(in crate::node) node: Arc<Node>,
    /// Event counters for the metrics.
    pub(in crate::node) counters: Rc<Counters>,
    /// Client traffic by topic.
    pub(in crate::node) traffic: TopicTraffic,
    /// Latency histograms for the stages of a request.
    pub(in crate::node) clocks: Rc<StageClocks>,
    /// Outgoing messages to the other cores.
    pub mailbox: Mailbox,
    /// Limits log lines that can repeat without bound.
    pub log_limiter: LogRateLimiter,
    /// Notified after this core has applied a newer metadata image.
    pub(in crate::node) metadata_applied: Signal,
    /// The shards that have missed their heartbeats. Only core 0 of a cluster member tracks them.
    hung_shards: RefCell<BTreeSet<CoreId>>,
    shard_hung: Signal,
    shard: Shard<R::Disk>,
    catalog: RefCell<Rc<Catalog>>,
    stopping: Cell<bool>,
    components: ComponentRegistry,
}

impl<R: Runtime> CoreContext<R> {
    pub(in crate::node) fn new(
        runtime: R,
        id: CoreId,
        node: Arc<Node>,
        shard: Shard<R::Disk>,
        catalog: Catalog,
    ) -> Rc<Self> {
        let counters = Rc::<Counters>::default();
        let context = Rc::new(CoreContext {
            runtime,
            id,
            clocks: Rc::default(),
            mailbox: Mailbox::new(id, node.cores, counters.clone()),
            counters,
            traffic: TopicTraffic::default(),
            node,
            log_limiter: LogRateLimiter::default(),
            metadata_applied: Signal::new(),
            hung_shards: RefCell::default(),
            shard_hung: Signal::new(),
            shard,
            catalog: RefCell::new(Rc::new(catalog)),
            stopping: Cell::new(false),
            components: ComponentRegistry::default(),
        });
        context.components.insert(&context);
        context
    }

    /// Makes a component reachable for calls from other cores.
    pub(in crate::node) fn register<C: 'static>(&self, component: C) -> Rc<C> {
        let component = Rc::new(component);
        self.components.insert(&component);
        component
    }

    /// Runs `work` on core `to` and returns its result. `work` receives that core's instance of the component
    /// `local`, so a caller can reach only the kinds of component that it has a reference to. If `to` is the current
    /// core, no message is sent.
    pub(in crate::node) fn call<C, T, F, W>(
        &self,
        local: &Rc<C>,
        to: CoreId,
        work: W,
    ) -> impl Future<Output = T>
    where
        C: 'static,
        T: Send + 'static,
        F: Future<Output = T> + 'static,
        W: FnOnce(Rc<C>) -> F + Send + 'static,
    {
        self.call_with(Priority::Normal, local, to, work)
    }

    /// Like [`Self::call`], with the priority that `work` and its messages have if it runs on another core.
    pub(in crate::node) async fn call_with<C, T, F, W>(
        &self,
        priority: Priority,
        local: &Rc<C>,
        to: CoreId,
        work: W,
    ) -> T
    where
        C: 'static,
        T: Send + 'static,
        F: Future<Output = T> + 'static,
        W: FnOnce(Rc<C>) -> F + Send + 'static,
    {
        if to == self.id {
            return work(local.clone()).await;
        }
        let (from, id) = (self.id, self.mailbox.begin_call());
        let task = move |components: &ComponentRegistry| {
            let (context, component) = (components.get::<Self>(), components.get::<C>());
            context.runtime.clone().spawn_with(priority, async move {
                let value = work(component).await;
                context.mailbox.send_with(priority, from, CoreMessage::Return(id, Box::new(value)));
            });
        };
        self.mailbox.send_with(priority, to, CoreMessage::Run(Box::new(task)));
        *self.mailbox.call_result(id).await.downcast().expect("the result has the return type of the call")
    }

    /// Runs `work` on several cores concurrently, each with its own input. Returns the results in input order.
    pub(in crate::node) async fn call_each<C, I, T, F, W>(
        &self,
        local: &Rc<C>,
        inputs: impl IntoIterator<Item = (CoreId, I)>,
        work: W,
    ) -> Vec<T>
    where
        C: 'static,
        I: Send + 'static,
        T: Send + 'static,
        F: Future<Output = T> + 'static,
        W: FnOnce(Rc<C>, I) -> F + Copy + Send + 'static,
    {
        let call = |(to, input)| self.call(local, to, move |component| work(component, input));
        join_all(inputs.into_iter().map(call)).await
    }

    /// Runs `work` on the shard of core `to` and returns its result.
    pub(in crate::node) async fn call_shard<T, F, W>(self: &Rc<Self>, to: CoreId, work: W) -> T
    where
        T: Send + 'static,
        F: Future<Output = T> + 'static,
        W: FnOnce(Shard<R::Disk>) -> F + Send + 'static,
    {
        self.call(self, to, move |context| work(context.shard.clone())).await
    }

    /// Awaits a call to core `to`, or returns `None` if that core hangs. The call is not made if it hangs already.
    pub(in crate::node) async fn unless_hung<T>(
        &self,
        to: CoreId,
        call: impl Future<Output = T>,
    ) -> Option<T> {
        let hung = async {
            while !self.is_shard_hung(to) {
                self.shard_hung.wait().await;
            }
        };
        match select(pin!(hung), pin!(call)).await {
            Either::Left(_) => None,
            Either::Right((value, _)) => Some(value),
        }
    }

    pub(in crate::node) fn is_shard_hung(&self, core: CoreId) -> bool {
        self.hung_shards.borrow().contains(&core)
    }

    pub(in crate::node) fn has_hung_shard(&self) -> bool {
        !self.hung_shards.borrow().is_empty()
    }

    /// Records the shards that hang now, and returns those that did before.
    pub(in crate::node) fn replace_hung_shards(&self, hung: &BTreeSet<CoreId>) -> BTreeSet<CoreId> {
        let before = self.hung_shards.replace(hung.clone());
        if before != *hung {
            self.shard_hung.notify();
        }
        before
    }

    /// Shows that this core runs, until the task is stopped.
    pub(in crate::node) async fn send_heartbeats(self: Rc<Self>) {
        loop {
            self.node.heartbeats.beat(self.id);
            self.runtime.sleep_until_tick(SHARD_HEARTBEAT_INTERVAL).await;
        }
    }

    /// Runs a task that another core sent.
    pub(in crate::node) fn run_task(&self, task: CoreTask) {
        task(&self.components);
    }

    pub(in crate::node) fn set_catalog(&self, catalog: Rc<Catalog>) {
        self.catalog.replace(catalog);
    }

    pub(in crate::node) fn begin_shutdown(&self) {
        self.stopping.set(true);
    }

    /// The name of a partition's topic for log lines, or `None` if the topic was deleted.
    pub(in crate::node) fn topic_name(&self, key: PartitionKey) -> Option<String> {
        self.catalog().topic_by_id(key.topic).map(|entry| entry.topic.name.clone())
    }

    /// Returns the current monotonic time.
    #[must_use]
    pub fn monotonic(&self) -> Instant {
        self.runtime.monotonic()
    }

    /// Starts timing a synchronous unit of work. Do not await anything before calling [`Self::end_work`].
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
        self.runtime.run_with_timeout(limit, event).await;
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

    pub(in crate::node) fn own_partitions<'a>(
        &'a self,
        entry: &'a TopicEntry,
    ) -> impl Iterator<Item = PartitionKey> + 'a {
        entry.topic.keyed().filter(move |(_, state)| self.owns(state)).map(|(key, _)| key)
    }

    /// Whether the metadata assigns a replica of the partition to this core.
    pub(in crate::node) fn owns(&self, state: &Partition) -> bool {
        self.node.has_replica(state) && self.node.core_of(state) == self.id
    }

    /// Waits until the metadata contains this broker's session. The broker can then serve clients.
    pub async fn until_registered(&self, session: &BrokerSession) {
        loop {
            let metadata_applied = self.metadata_applied.wait();
            if self.catalog().image().session(self.node.id) == Some(session) {
                return;
            }
            metadata_applied.await;
        }
    }
}
