//! Takes a core offline when it cannot make writes durable, and brings it back online.
//!
//! A lost directory (see [`base::io::loss`]) requires a restart: writes made before the loss was detected may be
//! missing, and only recovery reads what is on disk. A read-only file system keeps its data and may become writable
//! again.

use base::Signal;
use base::io::{Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName};

use super::causes::OfflineCause;
use super::state::Health;

/// The Linux errno for "Read-only file system".
const EROFS: i32 = 30;

impl<D: Disk> Health<D> {
    /// Returns whether the data directory was removed or replaced.
    #[must_use]
    pub fn has_lost_directory(&self) -> bool {
        self.offline.has(OfflineCause::Directory)
    }

    /// Sets whether the data directory's file system is read-only, as after a remount caused by a file system error.
    /// Call it after every check.
    pub fn set_file_system_read_only(&self, read_only: bool) {
        if read_only == self.offline.has(OfflineCause::ReadOnly) {
            return;
        }
        if read_only {
            let file = FileName::core_dir(self.env.core);
            let error = DiskError { op: DiskOp::Write, file, fault: DiskFault::ReadOnly, errno: EROFS };
            self.go_offline(OfflineCause::ReadOnly, &error);
        } else {
            self.clear_offline_cause(OfflineCause::ReadOnly);
        }
    }

    /// Takes the core offline. Waiting tasks are woken and appends are rejected, but reads continue.
    pub(in crate::shard) fn go_offline(&self, cause: OfflineCause, error: &DiskError) {
        let is_new = self.offline.begin(cause, error);
        // Do not log if the data directory is lost. That loss is logged where it is detected, and later disk errors
        // would only add noise.
        if is_new && !self.has_lost_directory() {
            tracing::error!(core = self.env.core.0, %error, ?cause, "core is offline after a disk error; appends are rejected until writes succeed again");
        }
        self.wake_all();
    }

    /// Returns the disk error that keeps the core offline, or `Ok` if it is online.
    pub(in crate::shard) fn check_online(&self) -> DiskResult<()> {
        self.offline.error().map_or(Ok(()), Err)
    }

    /// Clears one offline cause. The core comes back online when none remain.
    pub(in crate::shard) fn clear_offline_cause(&self, cause: OfflineCause) {
        if self.offline.end(cause) {
            tracing::warn!(core = self.env.core.0, "core is online again and accepts appends");
            self.wake_all();
        }
    }

    fn wake_all(&self) {
        let all = [
            &self.env.signals.committed,
            &self.env.signals.capacity_freed,
            &self.env.signals.writer_wakeup,
            &self.env.signals.files,
            &self.env.signals.commit_wakeup,
            &self.env.signals.read_ahead_wakeup,
            &self.env.signals.ticked,
            &self.env.signals.deleted,
        ];
        all.into_iter().for_each(Signal::notify);
    }
}
