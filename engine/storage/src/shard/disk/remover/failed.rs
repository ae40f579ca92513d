//! The removals that have failed and must be retried.
//!
//! A retry goes by name, so only names that the shard never uses again belong here: the numbered files in the core's
//! directory. A partition reuses its file names and may move to another core, so retention's search for orphaned files
//! retries those, under the partition's lock.

use std::time::Duration;

use base::Instant;
use base::io::DiskError;

use super::queue::Removal;

/// The shortest time between two rounds of retries.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Holds failed removals until they are queued again.
#[derive(Default)]
pub(super) struct FailedRemovals {
    waiting: Vec<Removal>,
    retry_at: Instant,
}

impl FailedRemovals {
    /// Schedules a retry, and logs the removal's first failure.
    pub(super) fn record(&mut self, removal: Removal, error: &DiskError) {
        if !removal.has_failed {
            tracing::warn!(%error, "failed to delete an obsolete file; it uses disk space until a retry succeeds");
        }
        self.waiting.push(Removal { has_failed: true, ..removal });
    }

    /// Takes the removals that should be retried now.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<Removal> {
        if now < self.retry_at {
            return Vec::new();
        }

        self.retry_at = now.after(RETRY_INTERVAL);
        std::mem::take(&mut self.waiting)
    }
}
