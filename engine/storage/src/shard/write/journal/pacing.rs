//! Paces the relaxed lane, so that its free space lasts until the running checkpoint frees more.
//!
//! Relaxed frames go to the page cache, which is much faster than the disk. Producers would otherwise fill the lane in a
//! burst, and then wait for the rest of the checkpoint. A load that the free space can absorb is not delayed.

use std::cell::Cell;
use std::time::Duration;

use base::Instant;

/// A checkpoint is always expected to take another 1/N of its usual time, so a late one slows producers down gradually.
const REMAINING_SHARE_MIN: u32 = 4;

/// The time that frames leave unused is kept for bursts. A checkpoint starts with 1/N of its usual time as such credit.
const CREDIT_SHARE: u32 = 8;

/// The longest wait of a frame, which limits the cost of a wrong estimate.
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

        let credit = self.usual_time() / CREDIT_SHARE;
        self.next_frame_at.set(Instant(now.0.saturating_sub(credit.as_nanos() as u64)));
    }

    fn usual_time(&self) -> Duration {
        let [earlier, last] = self.checkpoint_times.get();
        earlier.min(last)
    }

    pub(super) fn end_checkpoint(&self, now: Instant) {
        if let Some(began) = self.checkpoint_began.take() {
            self.checkpoint_times.update(|[_, last]| [last, now.since(began)]);
        }
    }

    /// Records a frame of `bytes` that has left `free_bytes` of the lane.
    pub(super) fn record_frame(&self, now: Instant, bytes: u64, free_bytes: u64) {
        let Some(began) = self.checkpoint_began.get() else { return };
        let usual = self.usual_time();

        let remaining = usual.saturating_sub(now.since(began)).max(usual / REMAINING_SHARE_MIN);
        let delay = remaining.mul_f64(bytes as f64 / (bytes + free_bytes) as f64);
        self.next_frame_at.update(|at| at.after(delay).min(now.after(DELAY_MAX)));
    }

    /// Returns how long the next frame must wait.
    pub(super) fn delay(&self, now: impl FnOnce() -> Instant) -> Duration {
        self.checkpoint_began.get().map_or(Duration::ZERO, |_| self.next_frame_at.get().since(now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Returns the longest wait of 256 KiB frames that arrive every `interval_ms` during a checkpoint of a second.
    fn longest_wait(interval_ms: u64) -> Duration {
        let pacer = RelaxedPacer::default();
        let at = |millis: u64| Instant(millis * 1_000_000);
        for second in 0..2 {
            pacer.begin_checkpoint(at(second * 1000));
            pacer.end_checkpoint(at((second + 1) * 1000));
        }

        pacer.begin_checkpoint(at(2000));
        let mut free = 28 * MIB;
        let mut longest = Duration::ZERO;
        for millis in (2000..3000).step_by(interval_ms as usize).take(100) {
            free -= MIB / 4;
            pacer.record_frame(at(millis), MIB / 4, free);
            longest = longest.max(pacer.delay(|| at(millis)));
        }
        longest
    }

    #[test]
    fn only_a_load_that_would_fill_the_lane_is_delayed() {
        assert_eq!(longest_wait(15), Duration::ZERO);
        assert_eq!(longest_wait(2), DELAY_MAX);
    }
}
