//! Hosts one coordinator with its pending requests and writes.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use base::{AppendId, Instant, LeaderEpoch, PartitionKey, Signal, Token};
use rustc_hash::FxHashMap;

use super::machine::{CoordinatorAction, CoordinatorMachine, CoordinatorWrite};

/// Why a coordinator cannot serve a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CoordinatorNotReady {
    /// The coordinator is replaying its partition, or waiting for the partition to become readable.
    Loading,
    /// This core does not lead the partition, the outcome of a write is unknown, or the broker is shutting down.
    Unavailable,
    /// Writes cannot be committed now: the partition is below `min.insync.replicas`, or the write queue is full.
    NotWritable,
}

/// The coordinator of one partition, with its pending requests and writes.
pub(crate) struct CoordinatorHost<M: CoordinatorMachine> {
    pub(crate) key: PartitionKey,
    /// The leader epoch in which this coordinator is valid. In a later epoch, the log may hold records that this
    /// coordinator never saw.
    pub(crate) epoch: LeaderEpoch,
    /// `None` while the coordinator is loading and after it has stopped.
    pub(super) coordinator: RefCell<Option<M>>,
    /// Pending requests by token. Tokens are never reused, so a late response cannot reach a different request.
    waiting: RefCell<FxHashMap<u64, Rc<Waiter<M>>>>,
    next_token: Cell<u64>,
    pub(super) appends: RefCell<VecDeque<(AppendId, CoordinatorWrite)>>,
    /// The total size of `appends`.
    pub(super) append_bytes: Cell<usize>,
    pub(super) tasks: RefCell<VecDeque<M::Task>>,
    pub(super) work: Signal,
    pub(super) stopped: Cell<bool>,
    pub(super) last_expiration: Cell<Instant>,
}

struct Waiter<M: CoordinatorMachine> {
    response: RefCell<Option<Result<M::Response, CoordinatorNotReady>>>,
    responded: Signal,
}

impl<M: CoordinatorMachine> CoordinatorHost<M> {
    pub(super) fn new(key: PartitionKey, epoch: LeaderEpoch, now: Instant) -> CoordinatorHost<M> {
        CoordinatorHost {
            key,
            epoch,
            coordinator: RefCell::new(None),
            waiting: RefCell::new(FxHashMap::default()),
            next_token: Cell::new(0),
            appends: RefCell::new(VecDeque::new()),
            append_bytes: Cell::new(0),
            tasks: RefCell::new(VecDeque::new()),
            work: Signal::new(),
            stopped: Cell::new(false),
            last_expiration: Cell::new(now),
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
                CoordinatorAction::Respond(Token(id), response) => self.respond(id, Ok(response)),
                CoordinatorAction::Append(id, write) => {
                    self.append_bytes.set(self.append_bytes.get() + write.bytes());
                    self.appends.borrow_mut().push_back((id, write));
                    self.work.notify();
                }
                CoordinatorAction::Spawn(task) => {
                    self.tasks.borrow_mut().push_back(task);
                    self.work.notify();
                }
            }
        }
    }

    /// Submits a request under a new token, calls `on_submitted`, and waits for the coordinator's response.
    pub(super) async fn request(
        &self,
        submit: impl FnOnce(&mut M, Token, &mut Vec<M::Effect>),
        on_submitted: impl FnOnce(),
    ) -> Result<M::Response, CoordinatorNotReady> {
        let waiter = Rc::new(Waiter { response: RefCell::new(None), responded: Signal::new() });
        let id = self.next_token.get();
        self.next_token.set(id + 1);
        self.waiting.borrow_mut().insert(id, waiter.clone());
        let _guard = PendingRequestGuard { host: self, id };
        self.step(|coordinator, out| submit(coordinator, Token(id), out));
        on_submitted();
        loop {
            let wait = waiter.responded.wait();
            if let Some(response) = waiter.response.borrow_mut().take() {
                return response;
            }
            wait.await;
        }
    }

    fn respond(&self, id: u64, response: Result<M::Response, CoordinatorNotReady>) {
        // The request may have been cancelled because its connection closed.
        if let Some(waiter) = self.waiting.borrow_mut().remove(&id) {
            waiter.response.replace(Some(response));
            waiter.responded.notify();
        }
    }

    /// Stops the coordinator permanently and fails its pending requests.
    pub(super) fn stop(&self) {
        self.stopped.set(true);
        self.coordinator.replace(None);
        self.fail_pending(CoordinatorNotReady::Unavailable);
        self.work.notify();
    }

    /// Whether the coordinator has stopped.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.get()
    }

    /// Fails all pending requests with `error`. Their state changes and queued writes are not rolled back.
    pub(super) fn fail_pending(&self, error: CoordinatorNotReady) {
        for (_, waiter) in self.waiting.borrow_mut().drain() {
            waiter.response.replace(Some(Err(error)));
            waiter.responded.notify();
        }
    }
}

/// Unregisters a pending request when its future is dropped.
struct PendingRequestGuard<'a, M: CoordinatorMachine> {
    host: &'a CoordinatorHost<M>,
    id: u64,
}

impl<M: CoordinatorMachine> Drop for PendingRequestGuard<'_, M> {
    fn drop(&mut self) {
        self.host.waiting.borrow_mut().remove(&self.id);
    }
}
