//! Enforces the simulated process's limit on open segment files.

use crate::world::World;

/// The file descriptor of an open segment file.
pub(crate) struct Descriptor {
    world: World,
}

impl Descriptor {
    /// Allocates a descriptor, or returns `None` if the limit is reached.
    pub(crate) fn take(world: &World) -> Option<Descriptor> {
        let limit = world.volume.faults.borrow().descriptors;
        let mut storage = world.volume.storage.borrow_mut();
        let counters = &mut storage.counters;
        if limit.is_some_and(|limit| counters.segments_open >= limit) {
            return None;
        }
        counters.segments_opened += 1;
        counters.segments_open += 1;
        counters.segments_open_max = counters.segments_open_max.max(counters.segments_open);
        Some(Descriptor { world: world.clone() })
    }
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        self.world.volume.storage.borrow_mut().counters.segments_open -= 1;
    }
}
