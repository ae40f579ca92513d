//! An async lock for tasks on the same core.

use std::cell::Cell;

use crate::base::Signal;

/// An async lock that admits one task at a time and holds no data.
#[derive(Debug, Default)]
pub struct Alone {
    taken: Cell<bool>,
    left: Signal,
}

/// Holds a [`LocalLock`] until it is dropped.
#[derive(Debug)]
pub struct Inside<'a>(&'a Alone);

impl Alone {
    /// Waits until the lock is free, and acquires it.
    pub async fn enter(&self) -> Inside<'_> {
        loop {
            let released = self.left.wait();
            if !self.taken.replace(true) {
                return Inside(self);
            }
            released.await;
        }
    }
}

impl Drop for Inside<'_> {
    fn drop(&mut self) {
        self.0.taken.set(false);
        self.0.left.notify();
    }
}
