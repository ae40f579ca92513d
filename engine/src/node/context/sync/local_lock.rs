//! An async lock for tasks on the same core.

use std::cell::Cell;

use base::Signal;

/// An async lock that admits one task at a time and holds no data.
#[derive(Debug, Default)]
pub struct LocalLock {
    is_locked: Cell<bool>,
    released: Signal,
}

/// Holds a [`LocalLock`] until it is dropped.
#[derive(Debug)]
pub struct LocalLockGuard<'a>(&'a LocalLock);

impl LocalLock {
    /// Waits until the lock is free, and acquires it.
    pub async fn lock(&self) -> LocalLockGuard<'_> {
        loop {
            let released = self.released.wait();
            if !self.is_locked.replace(true) {
                return LocalLockGuard(self);
            }
            released.await;
        }
    }
}

impl Drop for LocalLockGuard<'_> {
    fn drop(&mut self) {
        self.0.is_locked.set(false);
        self.0.released.notify();
    }
}
