//! State shared between the observer's threads and the run. The lock is never held during I/O.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::report::remote::RemoteCluster;

/// Where the run is relative to its measurement.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Window {
    #[default]
    Before,
    Open,
    Closed,
    /// The run ended without a measurement.
    Skipped,
}

/// The results so far.
#[derive(Debug, Default)]
pub(super) struct Observations {
    pub(super) window: Window,
    pub(super) cluster: RemoteCluster,
    /// Whether the attempt to read the topics' settings has finished, successfully or not.
    pub(super) described: bool,
    /// For each sampled broker, whether the final report should still wait for that broker's last reading.
    pub(super) awaited: Vec<bool>,
}

/// [`Observations`] that threads can wait on.
#[derive(Debug, Default)]
pub(super) struct SharedObservations {
    state: Mutex<Observations>,
    changed: Condvar,
}

impl SharedObservations {
    pub(super) fn lock(&self) -> MutexGuard<'_, Observations> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut Observations)) {
        change(&mut self.lock());
        self.changed.notify_all();
    }

    /// Waits until `ready` holds or `timeout` has passed.
    pub(super) fn wait(
        &self,
        timeout: Duration,
        ready: impl Fn(&Observations) -> bool,
    ) -> MutexGuard<'_, Observations> {
        let woken = self.changed.wait_timeout_while(self.lock(), timeout, |state| !ready(state));
        woken.unwrap_or_else(PoisonError::into_inner).0
    }

    /// Waits for the measurement to start. Returns false if it never will.
    pub(super) fn await_window(&self) -> bool {
        self.wait(Duration::MAX, |state| state.window != Window::Before).window != Window::Skipped
    }
}
