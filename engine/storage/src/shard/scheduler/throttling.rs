//! Tells the periodic stalls of a throttled disk from random ones.
//!
//! A throttled disk holds requests until its next time slice begins, so its stalls end at a fixed interval. The stalls
//! of a busy virtual disk can be as long and as frequent, but they end at random times.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

use base::Instant;

use super::load::Load;

/// A shorter wait is not worth avoiding.
pub(super) const STALL_MIN: Duration = Duration::from_millis(5);

/// The slice lengths that are recognized. A cgroup uses 100 ms.
const SLICES: RangeInclusive<Duration> = Duration::from_millis(15)..=Duration::from_millis(1_100);

/// How far the end of a stall may be from the start of a slice. Linux releases requests on a timer tick, and the core may
/// notice them late.
const JITTER_MAX: Duration = Duration::from_millis(8);

/// The tolerance is also at most 1/N of a slice, because random stalls would often match short slices.
const JITTER_DIVISOR: u32 = 12;

/// The number of consecutive slices that must end in a stall. Random stalls rarely line up this often.
const SLICES_IN_A_ROW: usize = 8;

/// The number of stalls that are remembered, which leaves room for random ones between the periodic ones.
const HISTORY: usize = 3 * SLICES_IN_A_ROW;

#[derive(Clone, Copy, Debug)]
struct Stall {
    ended: Instant,
    length: Duration,
    /// The disk's running total of I/O when the stall ended.
    used: Load,
}

/// The recent stalls of a disk, oldest first.
#[derive(Debug, Default)]
pub(super) struct StallHistory(VecDeque<Stall>);

impl StallHistory {
    /// Records a stall. If the disk is throttled, returns the rates that it achieves and starts a new history.
    pub(super) fn record(&mut self, began: Instant, ended: Instant, used: Load) -> Option<Load> {
        // One stall holds up every frame in flight.
        if self.0.back().is_some_and(|last| began < last.ended) {
            return None;
        }
        let slices = self.0.iter().rev().map(|stall| ended.since(stall.ended));
        let first =
            slices.filter(|slice| SLICES.contains(slice)).find_map(|slice| self.first_of_run(ended, slice));
        if let Some(first) = first {
            self.clear();
            return Some(used.since(first.used).per_second(ended.since(first.ended)));
        }
        if self.0.len() == HISTORY {
            self.0.pop_front();
        }
        self.0.push_back(Stall { ended, length: ended.since(began), used });
        None
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns the first stall of a run that has one stall per `slice` and ends at `ended`. The run must account for two
    /// thirds of the stalled time, because among many random stalls some always line up.
    fn first_of_run(&self, ended: Instant, mut slice: Duration) -> Option<Stall> {
        let tolerance = JITTER_MAX.min(slice / JITTER_DIVISOR);
        let (mut first, mut periodic) = (self.0.back()?, Duration::ZERO);
        for count in 1..=SLICES_IN_A_ROW as u32 {
            let error = |stall: &&Stall| ended.since(stall.ended).abs_diff(slice * count);
            first = self.0.iter().min_by_key(error).filter(|stall| error(stall) <= tolerance)?;
            // Refine the slice length, so that the error of its first measurement does not add up.
            slice = ended.since(first.ended) / count;
            periodic += first.length;
        }
        let all: Duration = self.0.iter().filter(|s| s.ended >= first.ended).map(|stall| stall.length).sum();
        (periodic * 3 >= all * 2).then_some(*first)
    }
}

#[cfg(test)]
mod tests {
    use super::super::load::Resource;
    use super::*;

    /// Records stalls, each given as its end and length in milliseconds, on a disk that does 3 writes per millisecond.
    /// Returns the detected write rates.
    fn detected(stalls: impl IntoIterator<Item = (u64, u64)>) -> Vec<u64> {
        let (mut history, at) = (StallHistory::default(), |ms| Instant(ms * 1_000_000));
        let record = |(end, length)| history.record(at(end - length), at(end), Load::writes(3 * end, 0));
        stalls.into_iter().filter_map(record).map(|rates| rates[Resource::WriteOps]).collect()
    }

    /// These stalls were measured in a cgroup on a machine with busy CPUs.
    #[test]
    fn periodic_stalls_are_found_despite_jitter_and_random_stalls() {
        let ends = [94, 130, 194, 291, 398, 409, 498, 514, 530, 591, 630, 695, 710, 798, 894];
        let lengths = [48, 12, 52, 86, 100, 11, 86, 12, 12, 53, 11, 56, 12, 44, 48];
        assert_eq!(detected(ends.into_iter().zip(lengths)), [3_000]);
    }

    #[test]
    fn a_missing_stall_breaks_the_run() {
        assert_eq!(
            detected([100, 200, 300, 400, 600, 700, 800, 900, 1_000, 1_100].map(|end| (end, 50))),
            [0; 0]
        );
    }
}
