//! Tells fetch sessions which of their partitions have changed.
//!
//! A watch fires once. A session that its client has abandoned therefore costs nothing after one change per partition.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use base::Signal;
use slab::Slab;

/// The partitions of one session whose watches have fired.
#[derive(Default, Debug)]
pub(crate) struct FiredSlots {
    pub(super) slots: RefCell<Vec<u32>>,
    /// Notified when a watch fires, and when the session is closed or used by another request.
    pub(crate) signal: Signal,
}

impl FiredSlots {
    pub(crate) fn is_empty(&self) -> bool {
        self.slots.borrow().is_empty()
    }
}

/// The sessions that wait for the next change of one partition.
#[derive(Default, Debug)]
pub(crate) struct Watchers {
    armed: RefCell<Slab<(Rc<FiredSlots>, u32)>>,
    /// Counts the calls to `fire`, each of which ends all watches.
    generation: Cell<u64>,
}

impl Watchers {
    pub(crate) fn is_empty(&self) -> bool {
        self.armed.borrow().is_empty()
    }

    #[inline]
    pub(crate) fn fire(&self) {
        self.generation.update(|generation| generation + 1);
        for (fired, slot) in self.armed.borrow_mut().drain() {
            fired.slots.borrow_mut().push(slot);
            fired.signal.notify();
        }
    }

    pub(super) fn arm(self: &Rc<Self>, fired: &Rc<FiredSlots>, slot: u32) -> Watch {
        let key = self.armed.borrow_mut().insert((fired.clone(), slot));
        Watch { watchers: self.clone(), generation: self.generation.get(), key }
    }
}

/// One entry in [`Watchers`], which is removed when this is dropped.
#[derive(Debug)]
pub(super) struct Watch {
    watchers: Rc<Watchers>,
    generation: u64,
    key: usize,
}

impl Drop for Watch {
    fn drop(&mut self) {
        if self.generation == self.watchers.generation.get() {
            self.watchers.armed.borrow_mut().remove(self.key);
        }
    }
}
