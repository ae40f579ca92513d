//! Paces the relaxed lane, so that its free space lasts until the running checkpoint frees more.
//!
//! Relaxed frames go to the page cache, which is much faster than the disk. Producers would otherwise fill the lane in a
//! burst, and then wait for the rest of the checkpoint. A load that the free space can absorb is not delayed.

use std::cell::Cell;
use std::time::Duration;

use base::Instant;

/// A checkpoint is always expected to take another 1/N of its usual time, so a late one slows producers down gradually.
const REMAINING_SHARE_MIN: u32 = 4;

/// The longest delay after a frame, which limits the cost of a wrong estimate.
const DELAY_MAX: Duration = Duration::from_millis(10);

/// The checkpoint times of one shard, and the pace that follows from them.
#[derive(Default)]
pub(super) struct RelaxedPacer {
    checkpoint_began: Cell<Option<Instant>>,
    /// The times of the last two checkpoints. The shorter one is used, because a stall rarely hits both.
    checkpoint_times: Cell<[Duration; 2]>,
    next_frame_at: Cell<Instant>,
}

impl RelaxedPacer {
    pub(super) fn begin_checkpoint(&self, now: Instant) {
        self.checkpoint_began.set(Some(now));
    }

    pub(super) fn end_checkpoint(&self, now: Instant) {
        if let Some(began) = self.checkpoint_began.take() {
            self.checkpoint_times.update(|[_, last]| [last, now.since(began)]);
        }
    }

    /// Records a frame of `bytes` that has left `free_bytes` of the lane.
    pub(super) fn record_frame(&self, now: Instant, bytes: u64, free_bytes: u64) {
        let Some(began) = self.checkpoint_began.get() else { return };
        let [earlier, last] = self.checkpoint_times.get();
        let usual = earlier.min(last);

        let remaining = usual.saturating_sub(now.since(began)).max(usual / REMAINING_SHARE_MIN);
        let delay = remaining.mul_f64(bytes as f64 / (bytes + free_bytes) as f64);
        self.next_frame_at.set(now.after(delay.min(DELAY_MAX)));
    }

    /// Returns how long the next frame must wait.
    pub(super) fn delay(&self, now: impl FnOnce() -> Instant) -> Duration {
        self.checkpoint_began.get().map_or(Duration::ZERO, |_| self.next_frame_at.get().since(now()))
    }
}
