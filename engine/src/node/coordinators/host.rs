//! Hosts the coordinators of one kind on one core, with their pending requests and writes.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use rustc_hash::FxHashMap;

use super::machine::{Machine, Wish, Write};
use crate::base::{AppendId, Instant, LeaderEpoch, PartitionKey, Signal, Token};

/// Why a coordinator cannot serve a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Unready {
    /// The coordinator is replaying its partition, or waiting for the partition to become readable.
    Loading,
    /// This core does not lead the partition, the outcome of a write is unknown, or the broker is shutting down.
    Unavailable,
    /// Writes cannot be committed now: the partition is below `min.insync.replicas`, or the write queue is full.
    Unsafe,
}

/// The coordinators of one kind on one core, by partition index.
pub(crate) struct Hosts<M: Machine> {
    pub(super) hosts: RefCell<BTreeMap<i32, Rc<Host<M>>>>,
    pub(super) filled: Signal,
    /// When the timer task next wakes up. `earlier_deadline` is notified if a coordinator needs it sooner.
    pub(super) woken_at: Cell<Instant>,
    pub(super) sooner: Signal,
}

impl<M: Machine> Default for Hosts<M> {
    fn default() -> Self {
        Hosts {
            hosts: RefCell::default(),
            filled: Signal::new(),
            woken_at: Cell::default(),
            sooner: Signal::new(),
        }
    }
}

impl<M: Machine> Hosts<M> {
    /// The partitions whose coordinators are hosted here.
    pub(crate) fn partitions(&self) -> Vec<i32> {
        self.hosts.borrow().keys().copied().collect()
    }

    /// Returns the host of a partition's coordinator if it has finished loading.
    ///
    /// # Errors
    /// See [`CoordinatorNotReady`].
    pub(crate) fn host(&self, partition: i32) -> Result<Rc<Host<M>>, Unready> {
        let host = self.hosts.borrow().get(&partition).cloned().ok_or(Unready::Unavailable)?;
        if host.ended.get() {
            return Err(Unready::Unavailable);
        }
        if host.coordinator.borrow().is_none() { Err(Unready::Loading) } else { Ok(host) }
    }

    /// Calls `inspect` with the coordinator of a partition.
    ///
    /// # Errors
    /// See [`CoordinatorNotReady`].
    pub(crate) fn look<T>(&self, partition: i32, inspect: impl FnOnce(&M) -> T) -> Result<T, Unready> {
        let host = self.host(partition)?;
        let coordinator = host.coordinator.borrow();
        coordinator.as_ref().map(inspect).ok_or(Unready::Loading)
    }

    /// Calls `inspect` with every loaded coordinator. Returns false if any coordinator is not loaded.
    pub(crate) fn look_at_all(&self, mut inspect: impl FnMut(&M)) -> bool {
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
    pub(crate) fn end(&self) {
        self.hosts.borrow().values().for_each(|host| host.end());
    }
}

/// The coordinator of one partition, with its pending requests and writes.
pub(crate) struct Host<M: Machine> {
    pub(crate) key: PartitionKey,
    /// The leader epoch in which this coordinator is valid. In a later epoch the log may hold records
    /// that it never saw.
    pub(crate) epoch: LeaderEpoch,
    /// `None` while the coordinator is loading and after it has stopped.
    pub(super) coordinator: RefCell<Option<M>>,
    /// Pending requests by token. Tokens are never reused, so a late response cannot reach a different request.
    waiting: RefCell<FxHashMap<u64, Rc<Waiter<M>>>>,
    asked: Cell<u64>,
    pub(super) appends: RefCell<VecDeque<(AppendId, Write)>>,
    /// The total size of `appends`.
    pub(super) append_bytes: Cell<usize>,
    pub(super) errands: RefCell<VecDeque<M::Task>>,
    pub(super) work: Signal,
    pub(super) ended: Cell<bool>,
    pub(super) expired_at: Cell<Instant>,
}

struct Waiter<M: Machine> {
    answer: RefCell<Option<Result<M::Response, Unready>>>,
    answered: Signal,
}

impl<M: Machine> Host<M> {
    pub(super) fn new(key: PartitionKey, epoch: LeaderEpoch, now: Instant) -> Host<M> {
        Host {
            key,
            epoch,
            coordinator: RefCell::new(None),
            waiting: RefCell::new(FxHashMap::default()),
            asked: Cell::new(0),
            appends: RefCell::new(VecDeque::new()),
            append_bytes: Cell::new(0),
            errands: RefCell::new(VecDeque::new()),
            work: Signal::new(),
            ended: Cell::new(false),
            expired_at: Cell::new(now),
        }
    }

    /// Runs `decide` on the coordinator if it is loaded, then delivers its responses and queues its writes and tasks.
    pub(crate) fn step(&self, decide: impl FnOnce(&mut M, &mut Vec<M::Effect>)) {
        let mut effects = Vec::new();
        {
            let mut guard = self.coordinator.borrow_mut();
            let Some(coordinator) = guard.as_mut() else { return };
            decide(coordinator, &mut effects);
        }
        for effect in effects {
            match M::into_action(effect) {
                Wish::Answer(Token(id), response) => self.answer(id, Ok(response)),
                Wish::Append(id, write) => {
                    self.append_bytes.set(self.append_bytes.get() + write.bytes());
                    self.appends.borrow_mut().push_back((id, write));
                    self.work.notify();
                }
                Wish::Errand(task) => {
                    self.errands.borrow_mut().push_back(task);
                    self.work.notify();
                }
            }
        }
    }

    /// Submits a request under a new token, calls `on_submitted`, and waits for the coordinator's response.
    pub(super) async fn answered(
        &self,
        submit: impl FnOnce(&mut M, Token, &mut Vec<M::Effect>),
        on_submitted: impl FnOnce(),
    ) -> Result<M::Response, Unready> {
        let waiter = Rc::new(Waiter { answer: RefCell::new(None), answered: Signal::new() });
        let id = self.asked.get();
        self.asked.set(id + 1);
        self.waiting.borrow_mut().insert(id, waiter.clone());
        let _guard = Asked { host: self, id };
        self.step(|coordinator, out| submit(coordinator, Token(id), out));
        on_submitted();
        loop {
            let wait = waiter.answered.wait();
            if let Some(response) = waiter.answer.borrow_mut().take() {
                return response;
            }
            wait.await;
        }
    }

    fn answer(&self, id: u64, response: Result<M::Response, Unready>) {
        // The request may have been cancelled because its connection closed.
        if let Some(waiter) = self.waiting.borrow_mut().remove(&id) {
            waiter.answer.replace(Some(response));
            waiter.answered.notify();
        }
    }

    /// Stops the coordinator permanently and fails its pending requests.
    pub(super) fn end(&self) {
        self.ended.set(true);
        self.coordinator.replace(None);
        self.send_away(Unready::Unavailable);
        self.work.notify();
    }

    /// Whether the coordinator has stopped.
    pub(crate) fn has_ended(&self) -> bool {
        self.ended.get()
    }

    /// Fails all pending requests with `error`. Their state changes and queued writes are not rolled back.
    pub(super) fn send_away(&self, error: Unready) {
        for (_, waiter) in self.waiting.borrow_mut().drain() {
            waiter.answer.replace(Some(Err(error)));
            waiter.answered.notify();
        }
    }
}

/// Unregisters a pending request when its future is dropped.
struct Asked<'a, M: Machine> {
    host: &'a Host<M>,
    id: u64,
}

impl<M: Machine> Drop for Asked<'_, M> {
    fn drop(&mut self) {
        self.host.waiting.borrow_mut().remove(&self.id);
    }
}
