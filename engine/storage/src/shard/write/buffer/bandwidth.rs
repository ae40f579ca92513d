//! Estimates how much disk bandwidth the journal leaves for segment writes.
//!
//! Idle time says little: group commit keeps a fast disk busy with small frames, and a throttled disk is fast until its
//! budget is spent. The estimate therefore works like congestion control. The *allowance* for segment writes halves
//! after a window in which appends queued for the disk, and grows after any other window.
//!
//! Appends that queue for quick flushes do not count. Deferring copies would slow those commits down, because the
//! journal would have to write to new files instead of overwriting its old ones.

use std::time::Duration;

use base::Instant;

/// The length of one measurement window. It spans several of the 100 ms slices in which a cgroup grants bandwidth.
const WINDOW: Duration = Duration::from_millis(500);

/// A journal frame of this size indicates congestion, because a frame grows this large only if appends queue while
/// earlier frames are written.
const CONGESTED_FRAME_BYTES: u64 = 128 * 1024;

/// A journal frame that takes this long to commit indicates congestion whatever its size, because even a hard disk
/// commits faster unless it is throttled or busy.
const CONGESTED_FRAME_TIME: Duration = Duration::from_millis(20);

/// A measurement window is congested only if large or slow frames were in flight for more than 1/N of its length.
const CONGESTED_DIVISOR: u32 = 4;

/// Frames that take at least [`CONGESTED_FRAME_TIME`] are ignored as outliers, unless together they take more than
/// 1/N of the window.
const STALLED_DIVISOR: u32 = 10;

/// The minimum step by which the bytes allowed for segment writes grow after a window without congestion.
const INCREASE_BYTES_MIN: u64 = 1 << 20;

/// The measurements of the current window.
#[derive(Default)]
struct Window {
    start: Instant,
    congested: Duration,
    /// The part of `congested` that is due to frames that reached [`CONGESTED_FRAME_TIME`].
    stalled: Duration,
    congested_frames: u64,
    /// The congested frames whose write took longer than their flush.
    write_bound_frames: u64,
    journaled: u64,
    copied: u64,
}

impl Window {
    /// Whether appends queued for disk bandwidth during this window. The cause is either throttling, which stalls a
    /// few frames, or a slow device, which prolongs most writes.
    fn is_congested(&self, length: Duration) -> bool {
        let is_throttled = self.stalled > length / STALLED_DIVISOR;
        let is_write_bound = self.write_bound_frames * 2 > self.congested_frames;
        self.congested > length / CONGESTED_DIVISOR && (is_throttled || is_write_bound)
    }
}

/// The bandwidth estimate of one core.
pub(super) struct BandwidthEstimate {
    window: Window,
    /// The time up to which congestion has been counted, so that overlapping frames are not counted twice.
    counted_to: Instant,
    last_commit: Instant,
    /// The shard's count of appends that met backpressure, at the start of the window.
    appends_waited: u64,
    /// The bytes per window that segment writes may use.
    allowance: u64,
    saturated: bool,
}

impl BandwidthEstimate {
    pub(super) fn new() -> Self {
        BandwidthEstimate {
            window: Window::default(),
            counted_to: Instant(0),
            last_commit: Instant(0),
            appends_waited: 0,
            allowance: u64::MAX,
            saturated: false,
        }
    }

    pub(super) fn record_commit(&mut self, sealed: Instant, written: Instant, durable: Instant, bytes: u64) {
        self.window.journaled += bytes;
        self.last_commit = durable;
        let is_stalled = durable.since(sealed) >= CONGESTED_FRAME_TIME;
        if bytes >= CONGESTED_FRAME_BYTES || is_stalled {
            let time = durable.since(sealed.max(self.counted_to));
            self.window.congested += time;
            if is_stalled {
                self.window.stalled += time;
            }
            self.window.congested_frames += 1;
            self.window.write_bound_frames += u64::from(written.since(sealed) > durable.since(written));
            self.counted_to = durable;
        }
    }

    pub(super) fn advance(&mut self, now: Instant, appends_waited: u64) {
        let length = now.since(self.window.start);
        if length < WINDOW {
            return;
        }
        let window = std::mem::replace(&mut self.window, Window { start: now, ..Window::default() });
        let had_backpressure = std::mem::replace(&mut self.appends_waited, appends_waited) < appends_waited;
        let congested = had_backpressure || window.is_congested(length);
        self.allowance = if congested {
            self.allowance.min(window.copied) / 2
        } else {
            self.allowance.saturating_add((self.allowance / 2).max(INCREASE_BYTES_MIN))
        };
        self.saturated = congested || self.allowance < window.journaled;
    }

    pub(super) fn record_copy(&mut self, bytes: u64) {
        self.window.copied += bytes;
    }

    pub(super) fn is_saturated(&self) -> bool {
        self.saturated
    }

    /// Whether a write of `bytes` fits the allowance, which is spread evenly over the window.
    pub(super) fn allows(&self, bytes: u64, now: Instant) -> bool {
        let BandwidthEstimate { window, allowance, last_commit, .. } = self;
        let elapsed = now.since(window.start).min(WINDOW);
        // Do not limit segment writes while the journal is idle. The limit applies again from the next commit.
        let is_idle = now.since(*last_commit) >= 2 * WINDOW;
        is_idle
            || u128::from(window.copied + bytes)
                <= u128::from(*allowance) * elapsed.as_nanos() / WINDOW.as_nanos()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether the disk counts as saturated after one window of large frames committed back to back.
    /// `write_us` maps a frame's number to its write time.
    fn saturates(write_us: impl Fn(u64) -> u64) -> bool {
        let (mut estimate, mut now, mut frame) = (BandwidthEstimate::new(), Instant(0), 0);
        while now.since(Instant(0)) < WINDOW {
            let written = now.after(Duration::from_micros(write_us(frame)));
            let durable = written.after(Duration::from_micros(700));
            estimate.record_commit(now, written, durable, 256 * 1024);
            (now, frame) = (durable, frame + 1);
        }
        estimate.advance(now, 0);
        estimate.is_saturated()
    }

    #[test]
    fn disk_is_not_saturated_if_appends_only_wait_for_flushes() {
        assert!(!saturates(|_| 300));
        assert!(!saturates(|frame| if frame % 5 == 0 { 9_000 } else { 300 }));
        assert!(!saturates(|frame| if frame == 7 { 30_000 } else { 300 }));
    }

    #[test]
    fn disk_is_saturated_if_journal_writes_are_slow_or_throttled() {
        assert!(saturates(|_| 2_000));
        assert!(saturates(|frame| if frame % 80 == 0 { 20_000 } else { 300 }));
    }
}
