//! Rate-limits probes: the extra reads that are issued because another read failed.

use std::time::Duration;

use base::Instant;

/// The length of a rate-limit window. Also the time for which an unreadable page is not retried as a whole.
pub(crate) const PROBE_WINDOW: Duration = Duration::from_secs(10);

/// Counts the probes issued in the current window.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct ProbeBudget {
    since: Option<Instant>,
    pub(crate) used: u32,
}

impl ProbeBudget {
    /// Returns how many of `limit` probes remain. Starts a new window if the current one has expired.
    pub(crate) fn remaining(&mut self, now: Instant, limit: u32) -> u32 {
        if self.since.is_none_or(|since| now.since(since) >= PROBE_WINDOW) {
            *self = ProbeBudget { since: Some(now), used: 0 };
        }
        limit.saturating_sub(self.used)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_resets_after_the_window() {
        let mut probes = ProbeBudget::default();
        let start = Instant(7);
        assert_eq!(probes.remaining(start, 3), 3);
        probes.used += 3;
        let last = start.after(PROBE_WINDOW - Duration::from_millis(1));
        assert_eq!(probes.remaining(last, 3), 0);
        assert_eq!(probes.remaining(start.after(PROBE_WINDOW), 3), 3);
    }
}
