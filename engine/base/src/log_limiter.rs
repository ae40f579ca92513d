//! Rate limiting of log lines that a client, a peer or a retry loop can trigger without bound.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::panic::Location;
use std::time::Duration;

use super::time::Instant;

/// The shortest time between two lines from one call site.
const INTERVAL: Duration = Duration::from_secs(10);

/// Limits each call site to one log line every ten seconds. Call sites are limited separately, so that a frequent
/// message cannot hide a different one.
#[derive(Debug, Default)]
pub struct LogRateLimiter {
    sites: RefCell<BTreeMap<(&'static Location<'static>, String), SiteHistory>>,
    suppressed_total: Cell<u64>,
}

#[derive(Debug, Default)]
struct SiteHistory {
    logged_at: Option<Instant>,
    suppressed: u64,
}

impl LogRateLimiter {
    /// Returns `None` if the caller's log line must be suppressed. Otherwise returns the number of lines that were
    /// suppressed at this call site since it last logged.
    #[must_use]
    #[track_caller]
    pub fn admit(&self, now: Instant) -> Option<u64> {
        self.admit_reason(String::new(), now)
    }

    /// Like [`LogRateLimiter::admit`], with a separate limit for each reason. The limiter stores every reason
    /// forever, so reasons must come from a small set and contain no untrusted input.
    #[must_use]
    #[track_caller]
    pub fn admit_reason(&self, reason: String, now: Instant) -> Option<u64> {
        let mut sites = self.sites.borrow_mut();
        let site = sites.entry((Location::caller(), reason)).or_default();
        if site.logged_at.is_some_and(|last| now.since(last) < INTERVAL) {
            site.suppressed += 1;
            self.suppressed_total.set(self.suppressed_total.get() + 1);
            return None;
        }
        site.logged_at = Some(now);
        Some(std::mem::take(&mut site.suppressed))
    }

    /// The number of lines suppressed at all call sites.
    #[must_use]
    pub fn suppressed_total(&self) -> u64 {
        self.suppressed_total.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant(seconds * 1_000_000_000)
    }

    #[test]
    fn a_call_site_logs_every_ten_seconds_with_the_number_of_suppressed_lines() {
        let limiter = LogRateLimiter::default();
        let logged: Vec<_> = (0..25).filter_map(|s| Some((s, limiter.admit(at(s))?))).collect();
        assert_eq!(logged, [(0, 0), (10, 9), (20, 9)]);
        assert_eq!(limiter.suppressed_total(), 22);
    }

    #[test]
    fn call_sites_and_reasons_do_not_suppress_each_other() {
        let limiter = LogRateLimiter::default();
        assert_eq!(limiter.admit(at(0)), Some(0));
        assert_eq!(limiter.admit(at(0)), Some(0));
        let admitted = ["a", "b", "a"].map(|reason| limiter.admit_reason(reason.to_owned(), at(0)));
        assert_eq!(admitted, [Some(0), Some(0), None]);
    }
}
