//! Disk fault injection for tests. Without the `fault-points` feature, no disk accepts faults and the checks compile
//! to nothing.

use std::cell::Cell;

/// A durability operation that the disk skips while reporting success.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SkippedSync {
    /// The flush of one file.
    Flush,
    /// The file system sync (`syncfs`) that is used instead of flushing many files individually.
    SyncFs,
    /// A directory sync, including the syncs in `make_dir`.
    SyncDir,
}

/// The faults to inject, which can change while the disk is in use. Only tests can open a disk with faults.
#[derive(Debug, Default)]
pub struct FaultPoints {
    /// The operation that is silently skipped.
    pub skip: Cell<Option<SkippedSync>>,
    /// While set, writes are delayed before submission, to simulate a hung disk.
    pub stall_writes: Cell<bool>,
}

impl FaultPoints {
    pub(crate) fn skips(&self, what: SkippedSync) -> bool {
        cfg!(feature = "fault-points") && self.skip.get() == Some(what)
    }

    pub(crate) fn stalls_writes(&self) -> bool {
        cfg!(feature = "fault-points") && self.stall_writes.get()
    }
}
