//! The coordinators of one kind on one core.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use base::io::Runtime;
use base::{Instant, Signal};
use storage::shard::Shard;

use super::host::{CoordinatorHost, CoordinatorNotReady};
use super::machine::CoordinatorMachine;
use crate::node::context::core_context::CoreContext;
use crate::node::replication::repair::state::ReplicaRepair;
use crate::node::replication::replicas::state::ReplicaManager;

/// Starts the background work that a coordinator requests.
pub(in crate::node) type TaskSpawner<M> =
    Rc<dyn Fn(&Rc<CoordinatorHost<M>>, <M as CoordinatorMachine>::Task)>;

/// Runs a coordinator for each partition of `M::TOPIC` that this core leads.
pub(in crate::node) struct CoordinatorRuntime<R: Runtime, M: CoordinatorMachine> {
    pub(super) context: Rc<CoreContext<R>>,
    pub(super) shard: Shard<R::Disk>,
    pub(super) replicas: Rc<ReplicaManager<R>>,
    pub(super) repair: Rc<ReplicaRepair<R>>,
    pub(super) spawn_task: TaskSpawner<M>,
    pub(super) hosts: RefCell<BTreeMap<i32, Rc<CoordinatorHost<M>>>>,
    pub(super) hosts_changed: Signal,
    /// The time at which the timer task next wakes up. `earlier_deadline` is notified if a coordinator needs an
    /// earlier wakeup.
    pub(super) next_wakeup: Cell<Instant>,
    pub(super) earlier_deadline: Signal,
}

impl<R: Runtime, M: CoordinatorMachine> CoordinatorRuntime<R, M> {
    pub(in crate::node) fn new(
        context: &Rc<CoreContext<R>>,
        shard: &Shard<R::Disk>,
        replicas: &Rc<ReplicaManager<R>>,
        repair: &Rc<ReplicaRepair<R>>,
        spawn_task: &TaskSpawner<M>,
    ) -> Rc<Self> {
        context.register(CoordinatorRuntime {
            context: context.clone(),
            shard: shard.clone(),
            replicas: replicas.clone(),
            repair: repair.clone(),
            spawn_task: spawn_task.clone(),
            hosts: RefCell::default(),
            hosts_changed: Signal::default(),
            next_wakeup: Cell::default(),
            earlier_deadline: Signal::default(),
        })
    }

    /// Asserts the invariants.
    pub(in crate::node) fn check(&self, turn: usize) {
        // Check only one coordinator per call, which keeps the check cheap.
        let hosts = self.hosts.borrow();
        if let Some(host) = hosts.values().nth(turn % hosts.len().max(1)) {
            let bytes: usize = host.appends.borrow().iter().map(|(_, write)| write.bytes()).sum();
            assert!(bytes == host.append_bytes.get(), "a coordinator miscounts its queued bytes");
        }
    }

    /// Returns the partitions whose coordinators run on this core.
    pub(crate) fn partitions(&self) -> Vec<i32> {
        self.hosts.borrow().keys().copied().collect()
    }

    /// Returns the host of a partition's coordinator if it has finished loading.
    ///
    /// # Errors
    /// See [`CoordinatorNotReady`].
    pub(crate) fn host(&self, partition: i32) -> Result<Rc<CoordinatorHost<M>>, CoordinatorNotReady> {
        let host = self.hosts.borrow().get(&partition).cloned().ok_or(CoordinatorNotReady::Unavailable)?;
        if host.stopped.get() {
            return Err(CoordinatorNotReady::Unavailable);
        }
        if host.coordinator.borrow().is_none() { Err(CoordinatorNotReady::Loading) } else { Ok(host) }
    }

    /// Calls `inspect` with the coordinator of a partition.
    ///
    /// # Errors
    /// See [`CoordinatorNotReady`].
    pub(crate) fn inspect<T>(
        &self,
        partition: i32,
        inspect: impl FnOnce(&M) -> T,
    ) -> Result<T, CoordinatorNotReady> {
        let host = self.host(partition)?;
        let coordinator = host.coordinator.borrow();
        coordinator.as_ref().map(inspect).ok_or(CoordinatorNotReady::Loading)
    }

    /// Calls `inspect` with every loaded coordinator. Returns false if any coordinator is not loaded.
    pub(crate) fn inspect_all(&self, mut inspect: impl FnMut(&M)) -> bool {
        let mut all_loaded = true;
        for host in self.hosts.borrow().values() {
            match host.coordinator.borrow().as_ref() {
                Some(coordinator) => inspect(coordinator),
                None => all_loaded = false,
            }
        }
        all_loaded
    }

    /// Runs [`CoordinatorHost::step`] on every coordinator.
    pub(crate) fn step_all(&self, mut decide: impl FnMut(&mut M, &mut Vec<M::Effect>)) {
        self.hosts.borrow().values().for_each(|host| host.step(&mut decide));
    }

    /// Stops all coordinators and fails their pending requests when the broker shuts down.
    pub(crate) fn stop_all(&self) {
        self.hosts.borrow().values().for_each(|host| host.stop());
    }
}
