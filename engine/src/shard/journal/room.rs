//! How much of the journal is used: whether it needs another file, or a checkpoint.

use std::time::Duration;

use crate::base::{Instant, Site, buggify};
use crate::io::{Disk, IO_BYTES_MAX};
use crate::journal::FILE_HEADER_BYTES;
use crate::shard::state::{Shard, State};

/// After a journal file could not be prepared, the next try waits this long.
const PREPARE_AGAIN: Duration = Duration::from_secs(10);

/// A checkpoint is due behind so many extents, however little of the journal they take: a start writes a block for each, one after the other.
const EXTENTS_MAX: u32 = 8192;

impl<D: Disk> Shard<D> {
    /// Prepares further journal files when half of those that are there is used.
    pub(crate) async fn run_preparer(&self) {
        let mut not_before = Instant(0);
        loop {
            let wait = self.inner.written.wait();
            if self.inner.closing.get() {
                return;
            }
            let now = self.inner.now.get().mono;
            if now >= not_before
                && let Some(bytes) = self.wants_journal()
                && let Err(error) = self.prepare_journal(bytes).await
            {
                tracing::warn!(core = self.inner.core.0, %error, "no further journal file: checkpoints come sooner");
                not_before = now.after(PREPARE_AGAIN);
                if !self.inner.state.borrow().frame_fits() {
                    self.stops_short(&error);
                }
            }
            wait.await;
        }
    }

    /// Whether another journal file should be prepared, and of how many bytes: half of what is there
    /// is used, or the open frame fits none of them.
    pub(crate) fn wants_journal(&self) -> Option<u64> {
        let state = self.inner.state.borrow();
        let ring = &state.journal.ring;
        let bytes =
            self.inner.settings.journal_bytes.max(state.frame_needs().next_multiple_of(IO_BYTES_MAX as u64));
        let half_used = ring.bytes_used() * 2 >= ring.bytes_total() || buggify(Site::JournalAhead);
        let more =
            half_used && ring.files() < self.inner.settings.journal_files && state.health.has_room_for(bytes);
        (more || !state.frame_fits()).then_some(bytes)
    }

    pub(crate) fn checkpoint_due(&self) -> bool {
        let state = self.inner.state.borrow();
        let ring = &state.journal.ring;
        let full = ring.bytes_used() * 2 >= ring.bytes_total();
        let last = ring.files() >= self.inner.settings.journal_files || !ring.has_free();
        (full && last)
            || (state.journal.starved && state.frame_fits())
            || ring.lets_go_below(self.inner.durable.get())
            || state.journal.extents >= EXTENTS_MAX
            || buggify(Site::CheckpointAtOnce)
    }
}

impl<D: Disk> State<D> {
    /// Bytes that a journal file must have for the open frame.
    fn frame_needs(&self) -> u64 {
        FILE_HEADER_BYTES + self.frame.disk_bytes() as u64
    }

    /// Whether a journal file that is there has room for it, once it is free.
    pub(crate) fn frame_fits(&self) -> bool {
        self.frame_needs() <= self.journal.ring.bytes_largest()
    }
}
