//! The files whose deletion has failed and must be retried.
//!
//! A retry goes by name, so only names that the shard never uses again belong here: the numbered files in the core's
//! directory. A partition reuses its file names and may move to another core, so retention's search for orphaned files
//! retries those, under the partition's lock.

use std::time::Duration;

use base::Instant;
use base::io::{DiskError, FileName};
use rustc_hash::FxHashSet;

/// The shortest time between two rounds of retries.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Holds failed deletions until the recycler queues them again.
#[derive(Default)]
pub(in crate::shard) struct FailedDeletions {
    waiting: Vec<(FileName, u64)>,
    /// The files whose failure has been logged and that still exist.
    logged: FxHashSet<FileName>,
    retry_at: Instant,
}

impl FailedDeletions {
    /// Schedules a retry, which reclaims `bytes` gradually. With zero `bytes`, it removes the file without truncating it.
    pub(in crate::shard) fn record(&mut self, name: FileName, bytes: u64, error: &DiskError) {
        if self.logged.insert(name.clone()) {
            tracing::warn!(%error, "failed to delete an obsolete file; it uses disk space until a retry succeeds");
        }
        self.waiting.push((name, bytes));
    }

    /// Records that a file no longer exists.
    pub(in crate::shard) fn forget(&mut self, name: &FileName) {
        self.logged.remove(name);
    }

    /// Takes the deletions that should be retried now.
    pub(in crate::shard) fn take_due(&mut self, now: Instant) -> Vec<(FileName, u64)> {
        if now < self.retry_at {
            return Vec::new();
        }

        self.retry_at = now.after(RETRY_INTERVAL);
        std::mem::take(&mut self.waiting)
    }
}
