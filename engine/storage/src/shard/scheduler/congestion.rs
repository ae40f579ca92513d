//! Detects that a shard's appends queue for the disk.
//!
//! Idle time says little, because group commit keeps even a fast disk busy with small frames. Only frames that are large
//! or slow count.

use std::time::Duration;

use base::Instant;

/// The length of one measurement window. It spans several of the 100 ms slices in which a cgroup grants its budget.
pub(super) const WINDOW: Duration = Duration::from_millis(500);

/// A journal frame grows this large only if appends queue while earlier frames are written.
const QUEUED_FRAME_BYTES: u64 = 128 * 1024;

/// Even a hard disk commits faster than this, unless it is throttled or busy.
const SLOW_FRAME_TIME: Duration = Duration::from_millis(20);

/// Waits that take more than 1/N of a window are significant.
const WAITING_DIVISOR: u32 = 4;

/// The timestamps and size of a flushed journal frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct Commit {
    pub(super) sealed: Instant,
    pub(super) durable: Instant,
    pub(super) bytes: u64,
    /// Whether the core was seen waiting for this frame. Otherwise a long commit time may mean that the core had no CPU.
    pub(super) waited_for_disk: bool,
}

impl Commit {
    pub(super) fn time(&self) -> Duration {
        self.durable.since(self.sealed)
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
    /// The time for which large or slow frames were in flight.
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
            self.counted_to = commit.durable;
        }
    }

    /// Whether commits were held up without completing. The window then looks idle, however long the disk's queue is.
    pub(super) fn is_stalled(&self, now: Instant, oldest_frame_age: Duration) -> bool {
        oldest_frame_age + self.yielded > now.since(self.start) / WAITING_DIVISOR
    }

    /// Whether the disk made appends queue: they joined frames that kept it busy for half of the window, or had to wait.
    pub(super) fn is_congested(&self, now: Instant) -> bool {
        let length = now.since(self.start);

        // A noisy disk also has a few slow frames, each followed by a large one. So most frames must show the queue,
        // unless the budget shows it.
        let is_queueing = self.queued_frames * 2 > self.frames || !self.paced.is_zero();
        // Slow frames count twice, because a throttled volume is fast between its stalls.
        let is_busy = self.queued + self.slow > length / 2;
        // Waits that the scheduler itself caused say nothing about the disk.
        let is_held_back = self.paced + self.yielded > length / WAITING_DIVISOR;

        (is_queueing && is_busy) || (self.had_backpressure && !is_held_back)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a window of commits with `gap_us` between them. `commit_us` maps a frame's number to its duration.
    fn window(bytes: u64, gap_us: u64, commit_us: impl Fn(u64) -> u64) -> CommitWindow {
        let mut window = CommitWindow::default();
        let mut sealed = Instant(0);
        while sealed.since(Instant(0)) < WINDOW {
            let durable = sealed.after(Duration::from_micros(commit_us(window.frames)));
            window.record(&Commit { sealed, durable, bytes, waited_for_disk: true });
            sealed = durable.after(Duration::from_micros(gap_us));
        }
        window
    }

    fn is_congested(window: &CommitWindow) -> bool {
        window.is_congested(Instant(0).after(WINDOW))
    }

    #[test]
    fn disk_is_congested_if_large_frames_keep_it_busy_however_fast_they_are() {
        assert!(is_congested(&window(256 << 10, 0, |_| 300)));
        assert!(is_congested(&window(256 << 10, 0, |_| 2_000)));
        assert!(!is_congested(&window(256 << 10, 1_000, |_| 700)), "the disk has time for the copies");
        assert!(!is_congested(&window(16 << 10, 0, |_| 300)));
    }

    #[test]
    fn stalls_of_a_few_frames_count_only_while_commits_use_up_their_budget() {
        assert!(!is_congested(&window(16 << 10, 0, |frame| if frame % 50 == 0 { 40_000 } else { 300 })));
        assert!(is_congested(&window(16 << 10, 0, |_| 25_000)));

        // A volume that stalls on its bandwidth, of which the scheduler knows only the limit on operations.
        let stalling = window(64 << 10, 1_000, |frame| if frame % 50 == 0 { 35_000 } else { 300 });
        assert!(is_congested(&CommitWindow { paced: WINDOW / 2, ..stalling }));
    }

    #[test]
    fn waiting_appends_count_unless_the_scheduler_held_their_commits() {
        let waiting = || CommitWindow { had_backpressure: true, ..CommitWindow::default() };
        assert!(is_congested(&waiting()));
        assert!(!is_congested(&CommitWindow { paced: WINDOW / 2, ..waiting() }));
    }
}
