//! Counts the connections on each core, so that connection migration does not overload one core.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use base::CoreId;

/// A connection does not migrate to a core that has at least this many more connections than its current core.
const IMBALANCE_MAX: usize = 4;

/// The number of connections on each core. Updated only when a connection opens, closes or migrates.
#[derive(Clone, Debug)]
pub struct ConnectionSlots(Arc<[AtomicUsize]>);

/// Counts one connection towards a core's total until dropped.
#[derive(Debug)]
pub struct ConnectionSlot {
    slots: ConnectionSlots,
    core: CoreId,
}

impl ConnectionSlots {
    /// Creates a zero count for each of `cores` cores.
    #[must_use]
    pub fn new(cores: u16) -> ConnectionSlots {
        ConnectionSlots((0..cores).map(|_| AtomicUsize::new(0)).collect())
    }

    /// Registers a connection on `core`.
    #[must_use]
    pub fn take(&self, core: CoreId) -> ConnectionSlot {
        self.counter(core).fetch_add(1, Ordering::Relaxed);
        ConnectionSlot { slots: self.clone(), core }
    }

    /// The number of connections on `core`.
    #[must_use]
    pub fn count(&self, core: CoreId) -> usize {
        self.counter(core).load(Ordering::Relaxed)
    }

    fn counter(&self, core: CoreId) -> &AtomicUsize {
        &self.0[usize::from(core.0)]
    }
}

impl ConnectionSlot {
    /// Returns whether this connection can migrate to `core` without unbalancing the cores too much.
    #[must_use]
    pub fn can_migrate_to(&self, core: CoreId) -> bool {
        self.slots.count(core) < self.slots.count(self.core) + IMBALANCE_MAX
    }

    /// Returns the core that serves the connection.
    #[must_use]
    pub fn core(&self) -> CoreId {
        self.core
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.slots.counter(self.core).fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn migration_tolerates_a_small_imbalance() {
        let slots = ConnectionSlots::new(2);
        let (source, target) = (CoreId(0), CoreId(1));
        let slot = slots.take(source);
        let mut others: Vec<ConnectionSlot> = (0..IMBALANCE_MAX).map(|_| slots.take(target)).collect();
        assert!(slot.can_migrate_to(target));
        others.push(slots.take(target));
        assert!(!slot.can_migrate_to(target));
        others.pop();
        assert!(slot.can_migrate_to(target), "a connection on the target core closed");
    }
}
