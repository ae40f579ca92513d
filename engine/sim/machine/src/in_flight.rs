//! Tracks writes that were submitted to the disk and have not completed.

use crate::world::World;

/// On drop, removes the write from the in-flight list and, if it was still listed, applies it to the file, even
/// if its future was cancelled.
pub(crate) struct InFlightGuard<'a> {
    pub(crate) world: &'a World,
    pub(crate) number: u64,
}

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        // The kernel completes a submitted write even if the caller no longer waits for it.
        let write = self.world.volume.in_flight.borrow_mut().remove(&self.number);
        if let Some((inode, write)) = write {
            inode.borrow_mut().write(write);
        }
    }
}
