//! Counts the connections on each core, to spread new connections and to keep migrations from overloading a core.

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

    /// Registers a connection on the core that has the fewest. Ties go to `preferred`, and then to the cores after it.
    #[must_use]
    pub fn take_least_loaded(&self, preferred: CoreId) -> ConnectionSlot {
        let cores = (preferred.0..self.0.len() as u16).chain(0..preferred.0).map(CoreId);
        self.take(cores.min_by_key(|&core| self.count(core)).unwrap_or(preferred))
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
    fn new_connections_fill_the_least_loaded_cores() {
        let slots = ConnectionSlots::new(15);
        let mut open: Vec<_> = (0..45).map(|_| slots.take_least_loaded(CoreId(4))).collect();
        assert_eq!(open[0].core(), CoreId(4));
        assert!((0..15).all(|core| slots.count(CoreId(core)) == 3));
        let closed = open.remove(13).core();
        assert_eq!(slots.take_least_loaded(CoreId(4)).core(), closed);
    }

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
