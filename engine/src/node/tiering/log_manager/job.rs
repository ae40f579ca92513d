//! Schedules work that is repeated, never overlaps with itself, and backs off after failures.

use std::cell::Cell;
use std::time::Duration;

use base::Instant;

/// The backoff doubles at most this many times, so that work resumes soon after an outage.
const DOUBLINGS_MAX: u32 = 4;

/// The limit on the backoff if the task interval is long.
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// The state of one kind of repeated work.
#[derive(Debug, Default)]
pub(super) struct RepeatedJob {
    is_running: Cell<bool>,
    failures: Cell<u32>,
    retry_at: Cell<Instant>,
    has_new_failure: Cell<bool>,
}

impl RepeatedJob {
    /// Marks the job as running. Returns false if it is already running or is backing off.
    pub(super) fn try_begin(&self, now: Instant) -> bool {
        now >= self.retry_at.get() && !self.is_running.replace(true)
    }

    /// Ends a run. The first failure delays the next run by `interval`.
    pub(super) fn end(&self, is_success: bool, now: Instant, interval: Duration) {
        self.is_running.set(false);
        if is_success {
            return self.forget_failures();
        }
        self.has_new_failure.set(true);
        let earlier = self.failures.replace(self.failures.get().saturating_add(1));
        self.retry_at
            .set(now.after(interval.saturating_mul(1 << earlier.min(DOUBLINGS_MAX)).min(BACKOFF_MAX)));
    }

    /// Whether a run has failed since the last call.
    pub(super) fn take_failure(&self) -> bool {
        self.has_new_failure.take()
    }

    pub(super) fn forget_failures(&self) {
        self.failures.set(0);
    }

    /// Whether the previous run failed.
    pub(super) fn has_failed(&self) -> bool {
        self.failures.get() > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_never_overlap_and_the_backoff_doubles_until_a_success() {
        let (job, second, mut now) = (RepeatedJob::default(), Duration::from_secs(1), Instant(0));
        assert!(job.try_begin(now) && !job.try_begin(now));
        for (is_success, seconds) in
            [(false, 1), (false, 2), (false, 4), (false, 8), (false, 16), (false, 16)]
                .into_iter()
                .chain([(true, 0), (false, 1)])
        {
            job.end(is_success, now, second);
            assert_eq!(job.has_failed(), !is_success);
            now = now.after(second * seconds);
            assert!(is_success || !job.try_begin(Instant(now.0 - 1)));
            assert!(job.try_begin(now));
        }
    }
}
