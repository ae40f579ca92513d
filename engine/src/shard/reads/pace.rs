//! How long the disk takes for a page: whether readers would gain by the system's memory.

use std::time::Duration;

use crate::base::Instant;

/// A disk that answers sooner is not what readers wait for, however few pages they ask for at once.
const SLOW_ANSWER: Duration = Duration::from_millis(2);

/// A page each so long is 520 MB/s. Filling the system's memory gives less than that, and reading from it twice as much.
const SLOW_STEP: Duration = Duration::from_micros(500);

/// No read counts as longer: a few that a busy machine held up say nothing.
const COUNTED_MAX: Duration = Duration::from_millis(50);

/// The means follow the last so many reads, 256 MiB. A moment's verdict would last, for reads by way of the system's memory say
/// nothing of the disk.
const READS: u32 = 1024;

/// Fewer say nothing.
const READS_MIN: u32 = 32;

/// The system's memory is read in idle CPU time. Where a page of it takes so many times as long as one of the disk, there is none …
const STARVED_TIMES: u32 = 2;

/// … as a mean over so many pages …
const CACHED_READS: u32 = 128;

/// … and all read directly for so long.
const STARVED_FOR: Duration = Duration::from_secs(10);

/// Means over the last direct reads of a page, and over the others.
#[derive(Default, Debug)]
pub(crate) struct Pace {
    reads: u32,
    /// From asking to having it. That grows with the queue and with the core's other work, on a fast disk too.
    answer: Duration,
    /// From one page to the next, while any is asked for.
    step: Duration,
    last: Instant,
    /// As `step` and `last`, by way of the system's memory.
    cached_step: Duration,
    cached_last: Instant,
    starved_until: Instant,
}

/// The mean of so many times, the last of which is `time`.
fn with(mean: Duration, count: u32, time: Duration) -> Duration {
    (mean * (count - 1) + time) / count
}

impl Pace {
    pub(super) fn note(&mut self, began: Instant, now: Instant) {
        self.reads = (self.reads + 1).min(READS);
        self.answer = with(self.answer, self.reads, now.since(began).min(COUNTED_MAX));
        self.step = with(self.step, self.reads, now.since(began.max(self.last)).min(COUNTED_MAX));
        self.last = now;
    }

    pub(super) fn note_cached(&mut self, began: Instant, now: Instant) {
        // One page that was held up adds half of the disk's step at most. A fixed limit would hide pages that come late together.
        let took = now.since(began.max(self.cached_last)).min(self.step * CACHED_READS / 2);
        self.cached_step = with(self.cached_step, CACHED_READS, took);
        self.cached_last = now;
        if self.cached_step > self.step * STARVED_TIMES {
            (self.cached_step, self.starved_until) = (Duration::ZERO, now.after(STARVED_FOR));
        }
    }

    pub(super) fn favours_cache(&self, now: Instant) -> bool {
        self.is_slow() && now >= self.starved_until
    }

    fn is_slow(&self) -> bool {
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

    #[test]
    fn one_page_that_is_held_up_keeps_nobody_from_the_systems_memory() {
        let mut pace = Pace::default();
        read(&mut pace, 2000, 1000, 8000);
        let mut now = pace.last;
        for took_ms in [1; 500].into_iter().chain([900]).chain([1; 10]) {
            let began = now;
            now = began.after(Duration::from_millis(took_ms));
            pace.note_cached(began, now);
            assert!(pace.favours_cache(now));
        }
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
