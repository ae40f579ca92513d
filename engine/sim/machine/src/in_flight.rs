//! A write that the disk has and that has not returned.

use crate::world::World;

/// A write under way; gone from the list when it returns, fails or is forgotten with its future.
pub(crate) struct InFlightGuard<'a> {
    pub(crate) world: &'a World,
    pub(crate) number: u64,
}

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        // What the kernel was given it carries out, also when nobody waits for it any longer.
        let write = self.world.volume.in_flight.borrow_mut().remove(&self.number);
        if let Some((inode, write)) = write {
            inode.borrow_mut().write(write);
        }
    }
}
