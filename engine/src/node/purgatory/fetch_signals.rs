//! The wakeup signals of the delayed fetches that one core serves.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use rustc_hash::FxHashMap;

use crate::base::Signal;

/// The delayed fetches that one core serves.
#[derive(Default)]
pub struct DelayedFetches {
    /// The wakeup signal of each fetch, by sequence number.
    signals: RefCell<FxHashMap<u64, Rc<Signal>>>,
    /// The most recently assigned sequence number.
    last_sequence: Cell<u64>,
}

impl DelayedFetches {
    /// Wakes every delayed fetch.
    pub fn wake_all(&self) {
        let all: Vec<Rc<Signal>> = self.signals.borrow().values().cloned().collect();
        all.iter().for_each(|signal| signal.notify());
    }

    /// Registers a fetch and returns its sequence number and wakeup signal.
    pub(super) fn register(&self) -> (u64, Rc<Signal>) {
        let (sequence, signal) = (self.last_sequence.get() + 1, Rc::new(Signal::new()));
        self.last_sequence.set(sequence);
        self.signals.borrow_mut().insert(sequence, signal.clone());
        (sequence, signal)
    }

    pub(super) fn unregister(&self, sequence: u64) {
        self.signals.borrow_mut().remove(&sequence);
    }

    /// Wakes a fetch if it is still registered.
    pub(super) fn wake(&self, sequence: u64) {
        let signal = self.signals.borrow().get(&sequence).cloned();
        signal.iter().for_each(|signal| signal.notify());
    }
}
