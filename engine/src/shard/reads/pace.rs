//! How long the disk takes for a page: whether readers would gain by the system's memory.

use std::time::Duration;

use crate::base::Instant;

/// A disk that answers sooner is not what readers wait for, however few pages they ask for at once.
const SLOW_ANSWER: Duration = Duration::from_millis(2);

/// A page each so long is 520 MB/s. Filling the system's memory gives less than that, and reading from it twice as much.
const SLOW_STEP: Duration = Duration::from_micros(500);

/// No read counts as longer: a few that a busy machine held up say nothing.
const COUNTED_MAX: Duration = Duration::from_millis(50);

/// The means follow the last so many reads, 256 MiB. A moment's verdict would last, for reads by way of the system's memory are not
/// counted.
const READS: u32 = 1024;

/// Fewer say nothing.
const READS_MIN: u32 = 32;

/// Means over the last direct reads of a page.
#[derive(Default, Debug)]
pub(crate) struct Pace {
    reads: u32,
    /// From asking to having it. That grows with the queue and with the core's other work, on a fast disk too.
    answer: Duration,
    /// From one page to the next, while any is asked for.
    step: Duration,
    last: Instant,
}

impl Pace {
    pub(super) fn note(&mut self, began: Instant, now: Instant) {
        self.reads = (self.reads + 1).min(READS);
        let with =
            |mean: Duration, from| (mean * (self.reads - 1) + now.since(from).min(COUNTED_MAX)) / self.reads;
        (self.answer, self.step) = (with(self.answer, began), with(self.step, began.max(self.last)));
        self.last = now;
    }

    pub(super) fn is_slow(&self) -> bool {
        self.reads >= READS_MIN && self.answer > SLOW_ANSWER && self.step > SLOW_STEP
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// So many pages come `step_us` apart, each `answer_us` after it was asked for.
    fn read(pace: &mut Pace, pages: u32, step_us: u64, answer_us: u64) {
        for _ in 0..pages {
            let now = pace.last.after(Duration::from_micros(step_us));
            pace.note(Instant(now.0.saturating_sub(answer_us * 1000)), now);
        }
    }

    fn is_slow(step_us: u64, answer_us: u64) -> bool {
        let mut pace = Pace::default();
        read(&mut pace, 2000, step_us, answer_us);
        pace.is_slow()
    }

    #[test]
    fn a_disk_is_slow_if_it_answers_late_and_gives_little() {
        assert!(is_slow(1000, 8000));
        assert!(!is_slow(130, 3000), "a long queue at 2 GB/s");
        assert!(!is_slow(20_000, 400), "a reader that is far away");
    }

    /// A few late pages turned readers of a disk that gave 2 GB/s to the system's memory for good, at a quarter of that.
    #[test]
    fn a_bad_moment_does_not_make_a_fast_disk_slow() {
        let mut pace = Pace::default();
        read(&mut pace, 2000, 130, 1000);
        read(&mut pace, 32, 2000, 20_000);
        assert!(!pace.is_slow());
        read(&mut pace, 1000, 2000, 20_000);
        assert!(pace.is_slow(), "one that lasts does");
    }
}
