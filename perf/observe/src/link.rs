//! Shares the state of the measurement, and a thread's results, between the run and a probe's thread. The lock is never
//! held during I/O.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Where the run is relative to its measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Window {
    Before,
    Open(Instant),
    Closed(Instant),
    /// The run ended without a measurement.
    Skipped,
}

#[derive(Debug)]
struct State<T> {
    window: Window,
    results: T,
    /// Whether the final report should wait for further results.
    is_awaited: bool,
}

/// The link between the run and one thread that produces a `T`.
#[derive(Debug)]
pub(crate) struct ProbeLink<T> {
    state: Mutex<State<T>>,
    changed: Condvar,
}

impl<T: Clone> ProbeLink<T> {
    pub(crate) fn new(results: T) -> Self {
        let state = State { window: Window::Before, results, is_awaited: true };
        Self { state: Mutex::new(state), changed: Condvar::new() }
    }

    pub(crate) fn open_window(&self, start: Instant) {
        self.update(|state| state.window = Window::Open(start));
    }

    pub(crate) fn close_window(&self) {
        self.update(|state| match state.window {
            Window::Before => state.window = Window::Skipped,
            Window::Open(start) => state.window = Window::Closed(start),
            Window::Closed(_) | Window::Skipped => {}
        });
    }

    /// Waits for the thread's last results. Returns false if they are still missing at `deadline`.
    pub(crate) fn await_results(&self, deadline: Instant) -> bool {
        let is_done = |state: &State<T>| !state.is_awaited || state.window == Window::Skipped;
        is_done(&self.wait(deadline.saturating_duration_since(Instant::now()), is_done))
    }

    pub(crate) fn results(&self) -> T {
        self.lock().results.clone()
    }

    /// Waits for the measurement, and returns when it started. Returns `None` if it never will.
    pub(crate) fn await_start(&self) -> Option<Instant> {
        match self.wait(Duration::MAX, |state| state.window != Window::Before).window {
            Window::Open(start) | Window::Closed(start) => Some(start),
            Window::Before | Window::Skipped => None,
        }
    }

    /// Waits up to `timeout` for the end of the measurement, and returns whether it has ended.
    pub(crate) fn await_end(&self, timeout: Duration) -> bool {
        let has_ended = |state: &State<T>| !matches!(state.window, Window::Open(_));
        has_ended(&self.wait(timeout, has_ended))
    }

    pub(crate) fn publish(&self, results: T, is_awaited: bool) {
        self.update(|state| {
            state.results = results;
            state.is_awaited = is_awaited;
        });
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update(&self, change: impl FnOnce(&mut State<T>)) {
        change(&mut self.lock());
        self.changed.notify_all();
    }

    fn wait(&self, timeout: Duration, ready: impl Fn(&State<T>) -> bool) -> MutexGuard<'_, State<T>> {
        let woken = self.changed.wait_timeout_while(self.lock(), timeout, |state| !ready(state));
        woken.unwrap_or_else(PoisonError::into_inner).0
    }
}
