//! Time and byte limits for measuring one hardware limit (*floor*).

use std::time::{Duration, Instant};

/// Bytes that a test on newly allocated space writes, enough for about a second on most devices.
const SPACE_BYTES: u64 = 512 << 20;

/// Maximum number of bytes that a test transfers, even on a fast machine.
const MOVE_BYTES_MAX: u64 = 8 << 30;

/// The limits for one test in one pass.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Budget {
    /// Duration of a throughput test.
    pub throughput: Duration,
    /// Duration of a latency test, which needs enough samples for the tail percentiles.
    pub latency: Duration,
    /// Duration of a fixed-rate test, which needs 100,000 samples to measure p99.99.
    pub at_rate: Duration,
    /// Size of each scratch file, which limits how much a test on newly allocated space writes.
    pub space_bytes: u64,
    /// Maximum number of bytes that any test transfers.
    pub move_bytes_max: u64,
}

impl Budget {
    /// Returns the budget for `ringlog bench floors`: a single pass that takes under a minute.
    #[must_use]
    pub fn alone() -> Budget {
        Budget {
            throughput: Duration::from_millis(1_000),
            latency: Duration::from_millis(2_500),
            at_rate: Duration::from_millis(6_500),
            space_bytes: SPACE_BYTES,
            move_bytes_max: MOVE_BYTES_MAX,
        }
    }

    /// Returns the budget for `--floors`, which runs the relevant tests before and after a run.
    #[must_use]
    pub fn around_a_run() -> Budget {
        Budget {
            throughput: Duration::from_millis(500),
            latency: Duration::from_millis(1_500),
            at_rate: Duration::from_millis(4_000),
            ..Budget::alone()
        }
    }

    /// Returns a minimal budget, which gives only rough results.
    #[must_use]
    pub fn quick() -> Budget {
        Budget {
            throughput: Duration::from_millis(100),
            latency: Duration::from_millis(200),
            at_rate: Duration::from_millis(400),
            space_bytes: 32 << 20,
            move_bytes_max: 1 << 30,
        }
    }
}

/// A time and byte limit for a measurement loop. The time limit always allows one operation: on a busy machine, the
/// time could otherwise expire before the thread is scheduled, leaving no result.
#[derive(Clone, Copy, Debug)]
pub(super) struct LoopLimit {
    begun: Instant,
    time: Duration,
    bytes: u64,
    asked: bool,
}

impl LoopLimit {
    /// Creates a limit whose time starts now.
    pub(super) fn starting_now(time: Duration, bytes: u64) -> LoopLimit {
        LoopLimit { begun: Instant::now(), time, bytes, asked: false }
    }

    /// Returns whether the loop must end, because the bytes `moved` have reached the byte limit or the time has
    /// expired.
    pub(super) fn is_over(&mut self, moved: u64) -> bool {
        let first = !std::mem::replace(&mut self.asked, true);
        moved >= self.bytes || (!first && self.begun.elapsed() >= self.time)
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.begun.elapsed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loop_runs_once_even_if_its_time_has_expired() {
        let mut until = LoopLimit::starting_now(Duration::ZERO, 10);
        assert_eq!([until.is_over(0), until.is_over(0)], [false, true]);
        assert!(LoopLimit::starting_now(Duration::MAX, 10).is_over(10), "bytes are never exceeded");
    }
}
