//! Decides from journal usage when another journal file or a checkpoint is needed.

use std::time::Duration;

use super::state::{Journal, JournalState};
use crate::base::{Instant, Site, buggify};
use crate::io::{Disk, DiskError, IO_BYTES_MAX};
use crate::journal::FILE_HEADER_BYTES;
use crate::shard::health::causes::OfflineCause;

/// The delay before retrying a failed journal file preallocation.
const PREPARE_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// A checkpoint is due after this many extents, however little journal space they use. This bounds recovery time,
/// because recovery writes one block per extent sequentially.
const EXTENTS_MAX: u32 = 8192;

impl<D: Disk> Journal<D> {
    /// Handles a failure to make a journal file available. A running shard retries indefinitely. A draining shard that
    /// needs the file goes offline instead, because its requests have already had their grace period.
    pub(in crate::shard) fn go_offline_if_draining(&self, error: &DiskError) {
        if self.health.is_draining() && self.is_starved() {
            self.health.go_offline(OfflineCause::Checkpoint, error);
        }
    }

    /// Preallocates additional journal files as they are needed, until the shard closes.
    pub(in crate::shard) async fn run_journal_preallocator(&self) {
        let mut not_before = Instant(0);
        loop {
            let wait = self.env.signals.writer_wakeup.wait();
            if self.health.is_closing() {
                return;
            }
            let now = self.clock.now().mono;
            if now >= not_before
                && let Some(bytes) = self.needed_journal_bytes()
                && let Err(error) = self.prepare_journal(bytes).await
            {
                tracing::warn!(core = self.env.core.0, %error, "failed to preallocate a journal file; checkpoints will be more frequent until a retry succeeds");
                not_before = now.after(PREPARE_RETRY_INTERVAL);
                if !self.state.borrow().frame_fits() {
                    self.go_offline_if_draining(&error);
                }
            }
            wait.await;
        }
    }

    /// The size of the journal file to preallocate, if one is needed: the journal is half full and may grow, or the
    /// open frame is too large for every existing file.
    pub(in crate::shard) fn needed_journal_bytes(&self) -> Option<u64> {
        let state = self.state.borrow();
        let ring = &state.ring;
        let bytes = self
            .env
            .settings()
            .journal_bytes
            .max(state.journal_bytes_for_frame().next_multiple_of(IO_BYTES_MAX as u64));
        let half_used = ring.bytes_used() * 2 >= ring.bytes_total() || buggify(Site::JournalAhead);
        let should_grow =
            half_used && ring.files() < self.env.settings().journal_files && self.space.has_space_for(bytes);
        (should_grow || !state.frame_fits()).then_some(bytes)
    }

    pub(in crate::shard) fn checkpoint_due(&self) -> bool {
        let state = self.state.borrow();
        let ring = &state.ring;
        let half_used = ring.bytes_used() * 2 >= ring.bytes_total();
        let last = ring.files() >= self.env.settings().journal_files || !ring.has_free();
        (half_used && last)
            || (state.starved && state.frame_fits())
            || ring.would_release_failed(self.durable.get())
            || state.extents >= EXTENTS_MAX
            || buggify(Site::CheckpointAtOnce)
    }
}

impl<D: Disk> JournalState<D> {
    /// The minimum size of a journal file that can hold the open frame.
    fn journal_bytes_for_frame(&self) -> u64 {
        FILE_HEADER_BYTES + self.frame.disk_bytes() as u64
    }

    /// Whether the open frame fits the largest existing journal file, once that file is free.
    fn frame_fits(&self) -> bool {
        self.journal_bytes_for_frame() <= self.ring.bytes_largest()
    }
}
