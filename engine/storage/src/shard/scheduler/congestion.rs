//! Detects that a shard's appends queue for disk bandwidth.
//!
//! Idle time says little, because group commit keeps even a fast disk busy with small frames. Appends that queue for
//! quick flushes, or for the fixed latency of a network volume, do not count either. Deferring copies would slow those
//! commits down, because the journal would have to write to new files instead of overwriting its old ones. It would also
//! make lagging consumers several times slower, for a small gain in throughput.

use std::time::Duration;

use base::Instant;

/// The length of one measurement window. It spans several of the 100 ms slices in which a cgroup grants its budget.
pub(super) const WINDOW: Duration = Duration::from_millis(500);

/// A journal frame grows this large only if appends queue while earlier frames are written.
const QUEUED_FRAME_BYTES: u64 = 128 * 1024;

/// Even a hard disk commits faster than this, unless it is throttled or busy.
const SLOW_FRAME_TIME: Duration = Duration::from_millis(20);

/// A window is congested only if large or slow frames were in flight for more than 1/N of its length.
const QUEUED_DIVISOR: u32 = 4;

/// Slow frames are ignored as outliers, unless together they take more than 1/N of the window.
const SLOW_DIVISOR: u32 = 10;

/// A write waited for bandwidth only if it took this many times as long as a write to the unloaded disk.
const LOADED_FACTOR: u32 = 3;

/// The timestamps and size of a flushed journal frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct Commit {
    pub(super) sealed: Instant,
    pub(super) written: Instant,
    pub(super) durable: Instant,
    pub(super) bytes: u64,
    /// The time that a write takes while the disk has no other load.
    pub(super) unloaded: Duration,
    /// Whether the core was seen waiting for this frame. Otherwise a long commit time may mean that the core had no CPU.
    pub(super) waited_for_disk: bool,
}

impl Commit {
    pub(super) fn time(&self) -> Duration {
        self.durable.since(self.sealed)
    }

    fn is_write_bound(&self) -> bool {
        self.written.since(self.sealed) > self.durable.since(self.written).max(self.unloaded * LOADED_FACTOR)
    }
}

/// The commits of one shard in one window.
#[derive(Default)]
pub(super) struct CommitWindow {
    pub(super) start: Instant,
    /// The time for which the budget held commits back.
    pub(super) paced: Duration,
    /// The time for which commits yielded to the metadata log.
    pub(super) yielded: Duration,
    /// The total size of the frames.
    pub(super) bytes: u64,
    frames: u64,
    /// Whether an append waited for a frame or for memory, which only the disk frees.
    pub(super) had_backpressure: bool,
    /// The frames that were large or slow.
    queued_frames: u64,
    /// The large or slow frames that waited mainly for bandwidth.
    write_bound_frames: u64,
    queued: Duration,
    /// The part of `queued` that is due to slow frames.
    slow: Duration,
    /// The time up to which `queued` has been counted, so that overlapping frames are not counted twice.
    counted_to: Instant,
}

impl CommitWindow {
    pub(super) fn starting_at(start: Instant) -> CommitWindow {
        CommitWindow { start, ..CommitWindow::default() }
    }

    pub(super) fn record(&mut self, commit: &Commit) {
        self.frames += 1;
        self.bytes += commit.bytes;
        let is_slow = commit.waited_for_disk && commit.time() >= SLOW_FRAME_TIME;
        if commit.bytes >= QUEUED_FRAME_BYTES || is_slow {
            let time = commit.durable.since(commit.sealed.max(self.counted_to));
            self.queued += time;
            if is_slow {
                self.slow += time;
            }
            self.queued_frames += 1;
            self.write_bound_frames += u64::from(commit.is_write_bound());
            self.counted_to = commit.durable;
        }
    }

    /// Whether commits were held up without completing. The window then looks idle, however long the disk's queue is.
    pub(super) fn is_stalled(&self, now: Instant, oldest_frame_age: Duration) -> bool {
        oldest_frame_age + self.yielded > now.since(self.start) / QUEUED_DIVISOR
    }

    /// Whether the disk made appends queue. Without a stated limit, most frames must show it, because a noisy disk also has a few slow frames,
    /// each followed by a large one. A queue that the scheduler itself caused says nothing about the disk.
    pub(super) fn is_congested(&self, now: Instant) -> bool {
        let length = now.since(self.start);
        let is_queued = self.queued_frames * 2 > self.frames && self.queued > length / QUEUED_DIVISOR;
        // A journal that writes for less than half of the time leaves enough for the copies.
        let is_write_bound = self.write_bound_frames * 2 > self.queued_frames && self.queued > length / 2;
        let lacks_bandwidth = self.slow > length / SLOW_DIVISOR || is_write_bound;
        let is_held_back = self.paced + self.yielded > length / QUEUED_DIVISOR;

        // Commits that a stated limit holds back, and that still stall, have met a limit on bandwidth too.
        let stalls_within_budget = !self.paced.is_zero() && self.slow > length / QUEUED_DIVISOR;
        stalls_within_budget || !is_held_back && (self.had_backpressure || is_queued && lacks_bandwidth)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a window of back-to-back commits is congested. `write_us` maps a frame's number to its write
    /// time.
    fn is_congested(bytes: u64, write_us: impl Fn(u64) -> u64) -> bool {
        is_congested_after(CommitWindow::default(), bytes, write_us)
    }

    fn is_congested_after(mut window: CommitWindow, bytes: u64, write_us: impl Fn(u64) -> u64) -> bool {
        let mut now = Instant(0);
        let mut frame = 0;
        while now.since(Instant(0)) < WINDOW {
            let written = now.after(Duration::from_micros(write_us(frame)));
            let durable = written.after(Duration::from_micros(700));
            let unloaded = Duration::from_micros(500);
            window.record(&Commit { sealed: now, written, durable, bytes, unloaded, waited_for_disk: true });
            (now, frame) = (durable, frame + 1);
        }
        window.is_congested(now)
    }

    #[test]
    fn disk_is_not_congested_if_appends_only_wait_for_flushes() {
        assert!(!is_congested(256 << 10, |_| 300));
        assert!(!is_congested(256 << 10, |frame| if frame % 5 == 0 { 9_000 } else { 300 }));
        assert!(!is_congested(256 << 10, |frame| if frame == 7 { 30_000 } else { 300 }));
    }

    #[test]
    fn disk_is_not_congested_if_writes_take_little_more_than_without_load() {
        assert!(!is_congested(256 << 10, |_| 1_200));
    }

    #[test]
    fn disk_is_not_congested_if_a_few_small_frames_stall() {
        assert!(!is_congested(16 << 10, |frame| if frame % 50 == 0 { 40_000 } else { 300 }));
    }

    #[test]
    fn disk_is_congested_if_paced_commits_still_stall() {
        let paced = || CommitWindow { paced: WINDOW / 2, ..CommitWindow::default() };
        assert!(is_congested_after(paced(), 64 << 10, |frame| if frame % 50 == 0 { 40_000 } else { 300 }));
        assert!(!is_congested_after(paced(), 256 << 10, |_| 2_000));
    }

    #[test]
    fn disk_is_congested_if_journal_writes_are_slow_or_throttled() {
        assert!(is_congested(256 << 10, |_| 2_000));
        assert!(is_congested(256 << 10, |frame| if frame % 80 == 0 { 20_000 } else { 300 }));
        assert!(is_congested(16 << 10, |_| 25_000));
    }
}
