//! Paces the relaxed lane while its producers outrun the disk.
//!
//! Relaxed frames go to the page cache, which is much faster than the disk. Producers would otherwise fill the lane in a
//! burst, and then wait for a whole checkpoint. A *cycle* is the time between the ends of two checkpoints. After two
//! cycles in which the lane was full, the rate is limited to just below the rate that they achieved. It then rises with
//! each cycle in which the lane was not full, and falls with each in which it was.

use std::time::Duration;

use base::Instant;

const DECREASE: f64 = 0.93;
const INCREASE: f64 = 1.02;

/// The limit ends if the lane has not been full for this long.
const LIMIT_TIME: Duration = Duration::from_secs(2);

/// A longer cycle has included idle time or a stall, so its rate says nothing about the disk.
const CYCLE_MAX: Duration = Duration::from_secs(1);

/// The time that frames may leave unused for later ones, which covers late timers and uneven arrivals.
const BURST: Duration = Duration::from_millis(4);

/// The limit on the rate of one shard's relaxed frames. Rates are in bytes per second.
#[derive(Default)]
pub(super) struct RelaxedPacer {
    cycle: Cycle,
    /// The rate of the previous cycle, if the lane was full in it.
    full_rate: Option<f64>,
    limit: Option<f64>,
    limit_until: Instant,
    next_frame_at: Instant,
}

#[derive(Default)]
struct Cycle {
    began: Instant,
    bytes: u64,
    was_full: bool,
}

impl RelaxedPacer {
    /// Records that a frame has to wait for a checkpoint.
    pub(super) fn record_full(&mut self) {
        self.cycle.was_full = true;
    }

    pub(super) fn record_frame(&mut self, now: Instant, bytes: u64) {
        self.cycle.bytes += bytes;
        self.limit.take_if(|_| now >= self.limit_until);

        if let Some(limit) = self.limit {
            let earliest = Instant(now.0.saturating_sub(BURST.as_nanos() as u64));
            let time = Duration::from_secs_f64(bytes as f64 / limit);
            self.next_frame_at = self.next_frame_at.max(earliest).after(time).min(self.limit_until);
        }
    }

    pub(super) fn end_cycle(&mut self, now: Instant) {
        let cycle = std::mem::replace(&mut self.cycle, Cycle { began: now, ..Cycle::default() });
        let time = now.since(cycle.began);
        if time > CYCLE_MAX {
            *self = RelaxedPacer { cycle: std::mem::take(&mut self.cycle), ..RelaxedPacer::default() };
            return;
        }

        let rate = cycle.bytes as f64 / time.as_secs_f64();
        let full_rate = Some(rate).filter(|rate| cycle.was_full && rate.is_normal());
        let previous = std::mem::replace(&mut self.full_rate, full_rate);

        let Some(rate) = full_rate else {
            self.limit = self.limit.map(|limit| limit * INCREASE);
            return;
        };

        // One stall of the disk says nothing about its speed, so a limit starts at the higher of two rates, and then
        // changes in small steps.
        self.limit = self.limit.or(previous.map(|previous| previous.max(rate))).map(|limit| limit * DECREASE);
        self.limit_until = now.after(LIMIT_TIME);
    }

    /// Returns how long the next frame must wait.
    pub(super) fn delay(&self, now: impl FnOnce() -> Instant) -> Duration {
        self.limit.map_or(Duration::ZERO, |_| self.next_frame_at.since(now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FRAME_BYTES: u64 = 1_000_000;

    fn at(millis: u64) -> Instant {
        Instant(millis * 1_000_000)
    }

    /// Returns the wait after ten frames at once, `later_ms` after cycles of 30 MB that ended full at `ends_ms`.
    fn wait_ms(ends_ms: &[u64], later_ms: u64) -> u128 {
        let mut pacer = RelaxedPacer::default();
        for end in ends_ms {
            pacer.record_frame(at(*end), 30 * FRAME_BYTES);
            pacer.record_full();
            pacer.end_cycle(at(*end));
        }

        let now = at(ends_ms[ends_ms.len() - 1] + later_ms);
        (0..10).for_each(|_| pacer.record_frame(now, FRAME_BYTES));
        pacer.delay(|| now).as_millis()
    }

    #[test]
    fn two_full_cycles_limit_the_rate_to_that_of_the_faster_one_for_a_while() {
        assert_eq!(wait_ms(&[60], 0), 0);
        assert_eq!(wait_ms(&[60, 120], 0), 17);
        assert_eq!(wait_ms(&[60, 900], 0), 17, "a stall does not lower the limit");
        assert_eq!(wait_ms(&[5_000, 10_000], 0), 0);
        assert_eq!(wait_ms(&[60, 120], 2_000), 0);
    }
}
