//! Coordinates startup and shutdown between the main thread and the cores.
//!
//! This state is shared under a lock, but is only accessed during startup and shutdown.

use std::future::Future;
use std::sync::{Condvar, Mutex};
use std::task::{Poll, Waker};
use std::time::Duration;

/// The stages of a broker's lifecycle, in order. The stage never moves backward.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) enum LifecycleStage {
    /// The cores recover their storage. No client is served yet, because recovery can still fail on any core.
    #[default]
    Recover,
    /// All cores have recovered and serve clients.
    Serve,
    /// The broker hands its leaderships to other brokers.
    Leave,
    /// The cores stop reading requests, respond to those in flight, and close their connections.
    Drain,
    /// All cores have drained. They close their shards and exit.
    Close,
    /// Startup failed, and the cores exit immediately.
    Abort,
}

/// The current lifecycle stage, and the tasks that wait for a later one.
#[derive(Default, Debug)]
pub(super) struct Lifecycle {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default, Debug)]
struct State {
    stage: LifecycleStage,
    drained: usize,
    wakers: Vec<Waker>,
}

impl Lifecycle {
    /// Advances to `stage` and wakes the waiting tasks.
    pub(super) fn set(&self, stage: LifecycleStage) {
        let mut state = self.state.lock().expect("the lock is never poisoned");
        state.stage = state.stage.max(stage);
        let wakers = std::mem::take(&mut state.wakers);
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Waits until the stage is at least `wanted`, and returns the current stage.
    pub(super) fn reached(&self, wanted: LifecycleStage) -> impl Future<Output = LifecycleStage> + '_ {
        std::future::poll_fn(move |cx| {
            let mut state = self.state.lock().expect("the lock is never poisoned");
            if state.stage >= wanted {
                return Poll::Ready(state.stage);
            }
            state.wakers.push(cx.waker().clone());
            Poll::Pending
        })
    }

    /// Records that one more core has drained.
    pub(super) fn drained(&self) {
        self.state.lock().expect("the lock is never poisoned").drained += 1;
        self.changed.notify_all();
    }

    /// Blocks until `cores` cores have drained or `limit` has elapsed.
    pub(super) fn until_drained(&self, cores: usize, limit: Duration) {
        let state = self.state.lock().expect("the lock is never poisoned");
        let waited = self.changed.wait_timeout_while(state, limit, |s| s.drained < cores);
        drop(waited.expect("the lock is never poisoned"));
    }
}
