//! Decides from journal usage when another journal file or a checkpoint is needed.

use std::time::Duration;

use crate::base::{Instant, Site, buggify};
use crate::io::{Disk, IO_BYTES_MAX};
use crate::journal::FILE_HEADER_BYTES;
use crate::shard::state::{Shard, State};

/// The delay before retrying a failed journal file preallocation.
const PREPARE_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// A checkpoint is due after this many extents, however little journal space they use. This bounds recovery time,
/// because recovery writes one block per extent sequentially.
const EXTENTS_MAX: u32 = 8192;

impl<D: Disk> Shard<D> {
    /// Preallocates additional journal files as they are needed, until the shard closes.
    pub(crate) async fn run_journal_preallocator(&self) {
        let mut not_before = Instant(0);
        loop {
            let wait = self.inner.writer_wakeup.wait();
            if self.inner.closing.get() {
                return;
            }
            let now = self.inner.now.get().mono;
            if now >= not_before
                && let Some(bytes) = self.needed_journal_bytes()
                && let Err(error) = self.prepare_journal(bytes).await
            {
                tracing::warn!(core = self.inner.core.0, %error, "failed to preallocate a journal file; checkpoints will be more frequent until a retry succeeds");
                not_before = now.after(PREPARE_RETRY_INTERVAL);
                if !self.inner.state.borrow().frame_fits() {
                    self.go_offline_if_draining(&error);
                }
            }
            wait.await;
        }
    }

    /// The size of the journal file to preallocate, if one is needed: the journal is half full and may grow, or the
    /// open frame is too large for every existing file.
    pub(crate) fn needed_journal_bytes(&self) -> Option<u64> {
        let state = self.inner.state.borrow();
        let ring = &state.journal.ring;
        let bytes = self
            .inner
            .settings
            .journal_bytes
            .max(state.journal_bytes_for_frame().next_multiple_of(IO_BYTES_MAX as u64));
        let half_used = ring.bytes_used() * 2 >= ring.bytes_total() || buggify(Site::JournalAhead);
        let should_grow = half_used
            && ring.files() < self.inner.settings.journal_files
            && state.health.has_space_for(bytes);
        (should_grow || !state.frame_fits()).then_some(bytes)
    }

    pub(crate) fn checkpoint_due(&self) -> bool {
        let state = self.inner.state.borrow();
        let ring = &state.journal.ring;
        let half_used = ring.bytes_used() * 2 >= ring.bytes_total();
        let last = ring.files() >= self.inner.settings.journal_files || !ring.has_free();
        (half_used && last)
            || (state.journal.starved && state.frame_fits())
            || ring.would_release_failed(self.inner.durable.get())
            || state.journal.extents >= EXTENTS_MAX
            || buggify(Site::CheckpointAtOnce)
    }
}

impl<D: Disk> State<D> {
    /// The minimum size of a journal file that can hold the open frame.
    fn journal_bytes_for_frame(&self) -> u64 {
        FILE_HEADER_BYTES + self.frame.disk_bytes() as u64
    }

    /// Whether the open frame fits the largest existing journal file, once that file is free.
    pub(crate) fn frame_fits(&self) -> bool {
        self.journal_bytes_for_frame() <= self.journal.ring.bytes_largest()
    }
}
