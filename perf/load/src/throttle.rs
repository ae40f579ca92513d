//! Measures the time for which brokers throttle the clients, from `throttle_time_ms` in their responses.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// The throttling of one kind of request within the measurement window.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct ThrottleTime {
    /// The responses that had a throttle time.
    pub responses: u64,
    /// The time for which at least one connection was throttled, in the most affected generator thread. A sum would
    /// count one delay again for each request in flight.
    pub time_s: f64,
}

impl ThrottleTime {
    fn add(&mut self, other: &ThrottleTime) {
        self.responses += other.responses;
        self.time_s = self.time_s.max(other.time_s);
    }
}

/// The throttling that client quotas caused within the measurement window.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Throttling {
    /// From Produce responses.
    pub produce: ThrottleTime,
    /// From Fetch and ShareFetch responses.
    pub fetch: ThrottleTime,
}

impl Throttling {
    /// Adds the figures of another thread or worker.
    pub(super) fn add(&mut self, other: &Throttling) {
        self.produce.add(&other.produce);
        self.fetch.add(&other.fetch);
    }
}

/// Collects one thread's [`ThrottleTime`].
#[derive(Debug, Default)]
pub(super) struct ThrottleMeter {
    /// Empty until the measurement window is known.
    window: Range<u64>,
    /// When the last known throttle time ends.
    until_ns: u64,
    /// Whether a response had a throttle time before the window was opened.
    pub(super) was_throttled_earlier: bool,
    responses: u64,
    time_ns: u64,
}

impl ThrottleMeter {
    /// Sets the measurement window. A throttle time from the warm-up counts as far as it reaches into the window,
    /// because a long one can silence the clients for the whole measurement.
    pub(super) fn open_window(&mut self, window: Range<u64>) {
        self.time_ns = self.until_ns.min(window.end).saturating_sub(window.start);
        self.was_throttled_earlier = self.until_ns > 0;
        self.window = window;
    }

    /// Notes the throttle time of a response that arrived at `now_ns`, and returns when it ends.
    pub(super) fn record(&mut self, throttle_time_ms: i32, now_ns: u64) -> u64 {
        if throttle_time_ms <= 0 {
            return now_ns;
        }
        let end_ns = now_ns + throttle_time_ms as u64 * 1_000_000;
        let uncounted_from_ns = now_ns.max(self.until_ns).max(self.window.start);

        self.responses += u64::from(self.window.contains(&now_ns));
        self.time_ns += end_ns.min(self.window.end).saturating_sub(uncounted_from_ns);
        self.until_ns = self.until_ns.max(end_ns);
        end_ns
    }

    /// Whether a connection is still throttled at `now_ns`.
    pub(super) fn is_throttled(&self, now_ns: u64) -> bool {
        now_ns < self.until_ns
    }

    pub(super) fn total(&self) -> ThrottleTime {
        ThrottleTime { responses: self.responses, time_s: self.time_ns as f64 / 1e9 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn overlapping_throttle_times_count_once_and_only_within_the_window() {
        let mut meter = ThrottleMeter::default();
        meter.record(3_000, 8 * SECOND);
        meter.open_window(10 * SECOND..20 * SECOND);
        assert_eq!(meter.total(), ThrottleTime { responses: 0, time_s: 1.0 });

        for (throttle_time_ms, at_s) in [(0, 11), (2_000, 12), (2_000, 13), (5_000, 19), (1_000, 30)] {
            meter.record(throttle_time_ms, at_s * SECOND);
        }
        assert_eq!(meter.total(), ThrottleTime { responses: 3, time_s: 5.0 });
    }
}
