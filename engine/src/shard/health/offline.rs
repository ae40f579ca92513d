//! Takes a core offline when it cannot make writes durable, and brings it back online.

use super::offline_state::OfflineCause;
use crate::base::Signal;
use crate::io::{Disk, DiskError, DiskResult};
use crate::shard::state::Shard;

impl<D: Disk> Shard<D> {
    /// Takes the core offline. Waiting tasks are woken and appends are rejected, but reads continue.
    pub(crate) fn go_offline(&self, cause: OfflineCause, error: &DiskError) {
        let is_new = self.inner.offline.begin(cause, error);
        // The code that detects a lost directory logs it, and later disk errors would only add noise.
        if is_new && !self.has_lost_directory() {
            tracing::error!(core = self.inner.core.0, %error, ?cause, "core is offline after a disk error; appends are rejected until writes succeed again");
        }
        self.wake_all();
    }

    /// Handles a failure to make a journal file available. A running shard retries indefinitely. A draining shard that
    /// needs the file goes offline instead, because its requests have already had their grace period.
    pub(crate) fn go_offline_if_draining(&self, error: &DiskError) {
        if self.inner.draining.get() && self.inner.state.borrow().journal.is_starved() {
            self.go_offline(OfflineCause::Checkpoint, error);
        }
    }

    /// Returns the disk error that keeps the core offline, or `Ok` if it is online.
    pub(crate) fn check_online(&self) -> DiskResult<()> {
        self.inner.offline.error().map_or(Ok(()), Err)
    }

    /// Clears one offline cause. The core comes back online when none remain.
    pub(crate) fn clear_offline_cause(&self, cause: OfflineCause) {
        if self.inner.offline.end(cause) {
            tracing::warn!(core = self.inner.core.0, "core is online again and accepts appends");
            self.wake_all();
        }
    }

    fn wake_all(&self) {
        let inner = &self.inner;
        let all = [
            &inner.committed,
            &inner.capacity_freed,
            &inner.writer_wakeup,
            &inner.files,
            &inner.commit_wakeup,
            &inner.read_ahead_wakeup,
            &inner.ticked,
            &inner.deleted,
        ];
        all.into_iter().for_each(Signal::notify);
    }
}
