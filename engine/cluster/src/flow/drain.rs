//! Sizes a window from the drain rate: as many bytes may be outstanding as were acknowledged within a recent horizon.
//!
//! While acknowledgements take less than the horizon, each one enlarges the window, which nearly doubles per round
//! trip. At the capacity of the path, the window stops growing when it takes one horizon to drain.

use std::time::Duration;

use base::Instant;

/// The size of a window before anything has drained.
pub(super) const INITIAL_WINDOW_BYTES: usize = 256 * 1024;

/// Longer round trips do not lengthen a horizon, which must stay well below `replica.lag.time.max.ms`.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(600);

/// How long outstanding bytes may take to drain.
#[derive(Clone, Copy, Debug)]
pub struct Horizon {
    /// The time for disks and queues.
    pub queue: Duration,
    /// The limit on the bytes in disks and queues, which binds at high rates.
    pub queue_bytes_max: usize,
    /// The network's round trip. It counts twice, so that a window can grow on a long link.
    pub round_trip: Duration,
}

impl Horizon {
    /// The whole length of the horizon.
    #[must_use]
    #[inline]
    pub fn time(&self) -> Duration {
        self.queue + 2 * self.round_trip.min(ROUND_TRIP_MAX)
    }

    /// The part of a request's bytes that drained within the horizon. A slow commit acknowledges a whole window at
    /// once, which must not count as a high rate.
    #[must_use]
    #[inline]
    pub fn credit(&self, bytes: usize, drain_time: Duration) -> usize {
        (bytes as f64 * self.time().div_duration_f64(drain_time).min(1.0)) as usize
    }

    /// The bytes that may be outstanding on a path that has `drained` these bytes.
    #[must_use]
    #[inline]
    pub fn window(&self, drained: RecentBytes, now: Instant) -> usize {
        let time = self.time();
        let recent = drained.at(now, time);
        let queued = recent * self.queue.as_secs_f64() / time.as_secs_f64();

        (recent - queued) as usize + (queued as usize).min(self.queue_bytes_max)
    }
}

/// A sum of bytes that decays. At a steady rate, it equals the bytes of one period.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecentBytes {
    bytes: f64,
    updated: Instant,
}

impl RecentBytes {
    /// Adds bytes, and returns the new sum.
    #[inline]
    pub fn add(&mut self, bytes: usize, now: Instant, period: Duration) -> usize {
        *self = RecentBytes { bytes: self.at(now, period) + bytes as f64, updated: now.max(self.updated) };
        self.bytes as usize
    }

    /// Approximates an exponential decay, because the result of `exp` depends on the platform.
    #[inline]
    fn at(self, now: Instant, period: Duration) -> f64 {
        let periods = now.since(self.updated).as_secs_f64() / period.as_secs_f64();
        self.bytes / (1.0 + periods * (1.0 + periods * (0.5 + periods * 0.25)))
    }
}
