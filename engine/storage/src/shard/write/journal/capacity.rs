//! Decides from journal usage when another journal file or a checkpoint is needed.

use std::time::Duration;

use base::io::{Disk, DiskError, IO_BYTES_MAX};
use base::{Instant, Site, buggify};
use futures_util::future::join;

use super::state::{Journal, LaneState};
use super::ticket::Ticket;
use crate::journal::{FILE_HEADER_BYTES, Lane, LanePosition};
use crate::shard::context::health::causes::OfflineCause;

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
        join(self.preallocate(Lane::Durable), self.preallocate(Lane::Relaxed)).await;
    }

    async fn preallocate(&self, lane: Lane) {
        let mut not_before = Instant(0);
        loop {
            let wait = self.env.signals.writer_wakeup.wait();
            if self.health.is_closing() {
                return;
            }
            let now = self.clock.now().mono;
            if now >= not_before
                && let Some(bytes) = self.needed_file_bytes(lane)
                && let Err(error) = self.prepare_journal(lane, bytes).await
            {
                tracing::warn!(core = self.env.core.0, %error, "failed to preallocate a journal file; checkpoints will be more frequent until a retry succeeds");
                not_before = now.after(PREPARE_RETRY_INTERVAL);
                if self.state(lane).is_blocked_by_hold() {
                    self.health.go_offline(OfflineCause::Checkpoint, &error);
                } else if !self.state(lane).frame_fits() {
                    self.go_offline_if_draining(&error);
                }
            }
            wait.await;
        }
    }

    /// The size of a journal file that is about to be preallocated, if any.
    pub(in crate::shard) fn needed_journal_bytes(&self) -> Option<u64> {
        Lane::ALL.into_iter().find_map(|lane| self.needed_file_bytes(lane))
    }

    /// The size of the journal file to preallocate, if one is needed: the lane is half full and may grow, or the
    /// open frame cannot use any existing file.
    fn needed_file_bytes(&self, lane: Lane) -> Option<u64> {
        let state = self.state(lane);
        let ring = &state.ring;
        // A lane creates its first file itself, when it has a frame to write.
        if ring.files() == 0 {
            return None;
        }
        let (settings, bytes_min) =
            (self.env.settings(), state.journal_bytes_for_frame().next_multiple_of(IO_BYTES_MAX as u64));
        let bytes = settings.journal_bytes.max(bytes_min);
        if state.is_blocked_by_hold() {
            return Some(if self.space.has_space_for(bytes) {
                bytes
            } else {
                settings.journal_bytes_first.max(bytes_min)
            });
        }
        let half_used = ring.bytes_used() * 2 >= ring.bytes_total() || buggify(Site::JournalAhead);
        let should_grow =
            half_used && ring.files() < settings.journal_files && self.space.has_space_for(bytes);
        (should_grow || !state.frame_fits()).then_some(bytes)
    }

    pub(in crate::shard) fn checkpoint_due(&self) -> bool {
        Lane::ALL.into_iter().any(|lane| self.needs_checkpoint(lane))
            || self.has_suspect_frames()
            || self.extents.get() >= EXTENTS_MAX
            || buggify(Site::CheckpointAtOnce)
    }

    fn needs_checkpoint(&self, lane: Lane) -> bool {
        let state = self.state(lane);
        let ring = &state.ring;
        let half_used = ring.files() > 0 && ring.bytes_used() * 2 >= ring.bytes_total();
        let last = ring.files() >= self.env.settings().journal_files || !ring.has_free();
        (half_used && last)
            || (state.starved && state.frame_fits() && !state.is_blocked_by_hold())
            || ring.would_release_failed(self.acknowledged(lane))
    }

    /// Records the journal position at the start of a checkpoint, and returns the frames that it will cover.
    pub(in crate::shard) fn begin_checkpoint(&self) -> Ticket {
        for lane in Lane::ALL {
            self.state_mut(lane).ring.mark_checkpoint_start();
        }
        self.extents.set(0);
        self.durable()
    }

    /// What a checkpoint that covers the frames up to `covered` records about `lane`.
    pub(in crate::shard) fn position(&self, lane: Lane, covered: Ticket) -> LanePosition {
        let state = self.state(lane);
        LanePosition {
            included: covered.sequence(lane),
            next_sequence: state.sequence,
            incarnation: state.incarnation,
        }
    }

    /// The position of the relaxed lane, unless it is unused.
    pub(in crate::shard) fn relaxed_position(&self, covered: Ticket) -> Option<LanePosition> {
        Some(self.position(Lane::Relaxed, covered)).filter(|position| {
            position.next_sequence > 1 || position.incarnation > Lane::Relaxed.incarnation_base()
        })
    }

    /// Frees the files whose frames are all `covered` by a durable checkpoint.
    pub(in crate::shard) fn release_checkpointed(&self, covered: Ticket) {
        for lane in Lane::ALL {
            let state = &mut *self.state_mut(lane);
            state.ring.trim(covered.sequence(lane));
            // A failed file stays open, because it may have been deleted.
            for file in state.ring.retained_files() {
                state.files.remove(&file.number);
            }
            state.starved = false;
        }
        self.wake_lane_changes();
    }
}

impl<D: Disk> LaneState<D> {
    /// Whether the open frame waits for a file that no checkpoint can provide, because the backlog holds the only one.
    fn is_blocked_by_hold(&self) -> bool {
        self.starved && self.ring.is_blocked_by_hold()
    }

    /// The minimum size of a journal file that can hold the open frame.
    fn journal_bytes_for_frame(&self) -> u64 {
        FILE_HEADER_BYTES + self.frame.disk_bytes() as u64
    }

    /// Whether the open frame fits the largest existing journal file, once that file is free.
    fn frame_fits(&self) -> bool {
        self.journal_bytes_for_frame() <= self.ring.bytes_largest()
    }
}
