//! Keeps each connection's fetch state between its fetches, and frees it once the connection has stopped fetching.
//!
//! A paused consumer can keep its connection open indefinitely, and must not hold memory that active consumers need.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use base::Instant;
use base::io::Runtime;

use super::plan::FetchScratch;

/// State that no fetch has used between two sweeps is freed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// One connection's fetch state. It is empty during a fetch.
pub(crate) struct RetainedFetch<R: Runtime> {
    scratch: RefCell<Option<Box<FetchScratch<R>>>>,
    was_used: Cell<bool>,
}

impl<R: Runtime> RetainedFetch<R> {
    pub(crate) fn take(&self) -> Option<Box<FetchScratch<R>>> {
        self.scratch.take()
    }

    pub(crate) fn put(&self, scratch: Box<FetchScratch<R>>) {
        self.scratch.replace(Some(scratch));
        self.was_used.set(true);
    }

    /// See [`FetchScratch::release`].
    pub(crate) fn release(&self) {
        if let Some(scratch) = self.scratch.borrow_mut().as_mut() {
            scratch.release();
        }
    }
}

/// The fetch state of a core's connections.
pub(crate) struct RetainedFetches<R: Runtime> {
    connections: RefCell<Vec<Weak<RetainedFetch<R>>>>,
    swept_at: Cell<Instant>,
}

impl<R: Runtime> RetainedFetches<R> {
    pub(super) fn new() -> Self {
        RetainedFetches { connections: RefCell::default(), swept_at: Cell::default() }
    }

    /// Adds a connection, until the result is dropped.
    pub(crate) fn register(&self) -> Rc<RetainedFetch<R>> {
        let retained = Rc::new(RetainedFetch { scratch: RefCell::new(None), was_used: Cell::new(false) });
        self.connections.borrow_mut().push(Rc::downgrade(&retained));
        retained
    }

    pub(crate) fn tick(&self, now: Instant) {
        if now.since(self.swept_at.get()) < SWEEP_INTERVAL {
            return;
        }
        self.swept_at.set(now);
        self.connections.borrow_mut().retain(|connection| {
            let Some(retained) = connection.upgrade() else { return false };
            if !retained.was_used.replace(false) {
                retained.release();
            }
            true
        });
    }
}
