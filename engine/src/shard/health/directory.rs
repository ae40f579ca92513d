//! Takes a shard offline when its data directory is lost or its file system becomes read-only.
//!
//! A lost directory (see [`crate::io::loss`]) requires a restart: writes made before the loss was detected may be
//! missing, and only recovery reads what is on disk. A read-only file system keeps its data and may become writable
//! again.

use super::offline_state::OfflineCause;
use crate::io::{Disk, DiskError, DiskFault, DiskOp, FileName};
use crate::shard::state::Shard;

/// The Linux errno for "Read-only file system".
const EROFS: i32 = 30;

impl<D: Disk> Shard<D> {
    /// Marks the data directory as lost. The shard accepts, acknowledges and writes nothing until the process exits.
    /// Data in memory can still be read.
    pub fn mark_directory_lost(&self) {
        let inner = &self.inner;
        if self.has_lost_directory() {
            return;
        }
        let file = FileName::core_dir(inner.core);
        // Make in-flight frames fail without trying another journal file.
        inner.journal_failed.set(true);
        inner.closing.set(true);
        self.go_offline(
            OfflineCause::Directory,
            &DiskError { op: DiskOp::Open, file, fault: DiskFault::NotFound, errno: 0 },
        );
    }

    /// Whether the data directory is lost.
    #[must_use]
    pub fn has_lost_directory(&self) -> bool {
        self.inner.offline.has(OfflineCause::Directory)
    }

    /// Sets whether the data directory's file system is read-only, as after a remount caused by a file system error.
    /// Call it after every check.
    pub fn set_file_system_read_only(&self, read_only: bool) {
        if read_only == self.inner.offline.has(OfflineCause::ReadOnly) {
            return;
        }
        if read_only {
            let file = FileName::core_dir(self.inner.core);
            let error = DiskError { op: DiskOp::Write, file, fault: DiskFault::Io, errno: EROFS };
            self.go_offline(OfflineCause::ReadOnly, &error);
        } else {
            self.clear_offline_cause(OfflineCause::ReadOnly);
        }
    }
}
