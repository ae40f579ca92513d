//! Bounds the space that active segment files hold beyond their records.
//!
//! That *unused* space comes from preallocation and from reused files. Its limit follows the free space, and is zero
//! before producers are rejected. Each preallocation is a small part of the limit, so segments are closed to release
//! space only when the disk is filling up.

use std::time::Duration;

use base::io::Disk;

use super::admission::AppendPurpose;
use super::state::SpaceMonitor;

/// One preallocation for each file that has unused space may take 1/N of the limit in total.
const STEPS_PER_LIMIT: u64 = 4;

/// How often the unused space is counted while it is far below its limit. A count also finds the files of partitions
/// that arrived from another core.
const COUNT_INTERVAL: Duration = Duration::from_secs(10);

impl<D: Disk> SpaceMonitor<D> {
    /// The most unused space that this shard's active segments may hold together.
    pub(in crate::shard) fn unused_bytes_max(&self) -> u64 {
        self.state.borrow().space.unused_bytes_max()
    }

    /// The most that one segment file may preallocate now.
    pub(in crate::shard) fn preallocation_bytes_max(&self) -> u64 {
        self.unused_bytes_max() / STEPS_PER_LIMIT / (self.state.borrow().unused.files + 1)
    }

    /// Whether the unused space is so far below its limit that a new segment may take a reusable file.
    pub(in crate::shard) fn has_room_for_reused_file(&self) -> bool {
        self.state.borrow().unused.bytes <= self.unused_bytes_max() / 2
    }

    /// Records that the unused space of a segment file grew from `before` to `after` bytes.
    pub(in crate::shard) fn record_unused(&self, before: u64, after: u64) {
        let unused = &mut self.state.borrow_mut().unused;
        unused.bytes += after.saturating_sub(before);
        unused.files += u64::from(before == 0 && after > 0);
    }

    /// Whether the unused space should be counted again.
    pub(in crate::shard) fn is_unused_count_due(&self) -> bool {
        let counted_at = self.state.borrow().unused.counted_at;
        !self.has_room_for_reused_file()
            || counted_at.is_none_or(|at| self.clock.now().mono.since(at) >= COUNT_INTERVAL)
    }

    /// Replaces the estimate of the unused space with a count.
    pub(in crate::shard) fn set_unused(&self, bytes: u64, files: u64) {
        let unused = &mut self.state.borrow_mut().unused;
        (unused.bytes, unused.files, unused.counted_at) = (bytes, files, Some(self.clock.now().mono));
    }

    /// Whether unused space is about to be released.
    pub(in crate::shard) fn is_release_pending(&self) -> bool {
        self.state.borrow().unused.is_release_pending
    }

    /// Whether an append of `bytes` finds no space now, but may after a pending release. It then waits instead of failing.
    pub(in crate::shard) fn must_wait_for_space(&self, purpose: AppendPurpose, bytes: u64) -> bool {
        self.is_release_pending() && !self.state.borrow().space.has_space_for(purpose, bytes)
    }

    /// Records that an attempt to release unused space has ended, whether or not it succeeded.
    pub(in crate::shard) fn end_release(&self) {
        if std::mem::take(&mut self.state.borrow_mut().unused.is_release_pending) {
            self.env.signals.capacity_freed.notify();
        }
    }
}
