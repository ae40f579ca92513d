//! The adaptive warm-up, which ends when two consecutive windows of load give similar results.
//!
//! A fixed warm-up is too short for a broker with a JIT compiler, and wastes time on other brokers. Instead, windows
//! of equal length repeat until two in a row agree in throughput. In an open loop whose rate the broker sustains,
//! their median response times must agree too. If the broker cannot sustain the rate, its median keeps growing, so
//! only throughput counts.
//!
//! An earlier measurement of the same load on the same broker can serve as the window before the first.
//!
//! The warm-up also ends at its time limit, or when it has used [`BYTES_SHARE`] of the run's bytes. Its windows are
//! reported whether or not they agreed.

use std::time::Duration;

use hdrhistogram::Histogram;

use super::interval::Counts;

/// The fraction of a run's byte budget that the warm-up may use. The rest is reserved for the measurement.
pub const BYTES_SHARE: f64 = 0.5;

/// Maximum number of windows to keep, enough for an hour of one-second windows.
pub const WINDOWS_MAX: usize = 3_600;

/// A broker sustains the planned rate if it acknowledges at least this fraction of it.
const KEEPS_UP: f64 = 0.99;

/// The parameters of an adaptive warm-up.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct WarmRule {
    /// Length of a window.
    pub window: Duration,
    /// Two warm-up windows count as similar if their results differ by at most this fraction (0 to 1) of the larger
    /// result.
    pub tolerance: f64,
    /// The maximum duration of the warm-up, even if consecutive windows never give similar results.
    pub max: Duration,
    /// The steady-state result of an earlier run of this load on this broker. The first warm-up window is compared
    /// with it, so that a broker that is still warm needs only one window.
    pub before: Option<WarmWindow>,
}

/// The reason why a warm-up ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WarmEnd {
    /// Two consecutive warm-up windows gave similar results.
    Agreed,
    /// The time limit was reached.
    Time,
    /// The warm-up's share of the byte budget was used up.
    Bytes,
    /// The run was stopped.
    Stopped,
}

/// The results of one warm-up window.
#[derive(Clone, Copy, PartialEq, Debug, serde::Serialize, serde::Deserialize)]
pub struct WarmWindow {
    /// Start time, relative to the start of the load.
    pub start: Duration,
    /// The length of the window.
    pub length: Duration,
    /// Number of records acknowledged or read.
    pub records: u64,
    /// Total size of those records' keys and values, in bytes.
    pub bytes: u64,
    /// Median produce response time in nanoseconds, or `None` if nothing was acknowledged.
    pub p50_ns: Option<u64>,
}

impl WarmWindow {
    /// Returns the throughput in bytes per second.
    #[must_use]
    pub fn bytes_per_s(&self) -> f64 {
        self.bytes as f64 / self.length.as_secs_f64().max(1e-9)
    }

    fn records_per_s(&self) -> f64 {
        self.records as f64 / self.length.as_secs_f64().max(1e-9)
    }
}

/// The results of a warm-up.
#[derive(Clone, PartialEq, Debug, serde::Serialize, serde::Deserialize)]
pub struct WarmUp {
    /// The reason why the warm-up ended.
    pub end: WarmEnd,
    /// Total duration.
    pub length: Duration,
    /// Number of partitions that had received no record by the end.
    pub untouched: usize,
    /// The windows in chronological order.
    pub windows: Vec<WarmWindow>,
}

/// Tracks the windows of an adaptive warm-up.
#[derive(Debug)]
pub(super) struct WarmUpTracker {
    rule: WarmRule,
    /// The planned rate of an open loop, in records per second.
    planned_per_s: Option<f64>,
    began_ns: u64,
    window_ns: u64,
    counts: Counts,
    response: Option<Histogram<u64>>,
    windows: Vec<WarmWindow>,
}

impl WarmUpTracker {
    pub(super) fn new(rule: WarmRule, planned_per_s: Option<f64>, now_ns: u64) -> WarmUpTracker {
        WarmUpTracker {
            rule,
            planned_per_s,
            began_ns: now_ns,
            window_ns: now_ns,
            counts: Counts::default(),
            response: None,
            windows: Vec::new(),
        }
    }

    /// Adds the counts and response times up to `now_ns`, and closes the window if it has ended.
    pub(super) fn take(&mut self, now_ns: u64, counts: &Counts, response: &Histogram<u64>) {
        self.counts.add(counts);
        match &mut self.response {
            Some(seen) => seen.add(response).expect("the histogram grows as needed"),
            None => self.response = Some(response.clone()),
        }
        let length = Duration::from_nanos(now_ns - self.window_ns);
        if length < self.rule.window || self.windows.len() == WINDOWS_MAX {
            return;
        }
        let counts = std::mem::take(&mut self.counts);
        let response = self.response.take().filter(|h| !h.is_empty());
        self.windows.push(WarmWindow {
            start: Duration::from_nanos(self.window_ns - self.began_ns),
            length,
            records: counts.records_in + counts.records_out,
            bytes: counts.bytes_in + counts.bytes_out,
            p50_ns: response.map(|h| h.value_at_quantile(0.5)),
        });
        self.window_ns = now_ns;
    }

    /// Returns whether the last two warm-up windows gave similar results, within the rule's tolerance.
    pub(super) fn agrees(&self) -> bool {
        let (before, last) = match (&self.windows[..], &self.rule.before) {
            ([.., before, last], _) => (before, last),
            ([last], Some(before)) => (before, last),
            _ => return false,
        };
        if last.bytes == 0 || !self.near(before.bytes_per_s(), last.bytes_per_s()) {
            return false;
        }
        match (self.planned_per_s, before.p50_ns, last.p50_ns) {
            (Some(planned), Some(p50), Some(last_p50)) if last.records_per_s() >= planned * KEEPS_UP => {
                self.near(p50 as f64, last_p50 as f64)
            }
            _ => true,
        }
    }

    fn near(&self, a: f64, b: f64) -> bool {
        (a - b).abs() <= self.rule.tolerance * a.max(b)
    }

    pub(super) fn finish(self, end: WarmEnd, untouched: usize, now_ns: u64) -> WarmUp {
        WarmUp { end, length: Duration::from_nanos(now_ns - self.began_ns), untouched, windows: self.windows }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_NS: u64 = 1_000_000_000;

    fn warming(planned_per_s: Option<f64>) -> WarmUpTracker {
        let rule = WarmRule {
            window: Duration::from_secs(5),
            tolerance: 0.05,
            max: Duration::from_secs(60),
            before: None,
        };
        WarmUpTracker::new(rule, planned_per_s, 0)
    }

    /// Feeds the tracker 5 s windows in 1 s steps. Each element of `windows` gives one window's rate, in 1,000-byte
    /// records per second, and its response time in nanoseconds.
    fn feed(warming: &mut WarmUpTracker, windows: &[(u64, u64)]) {
        for &(records_in, response_ns) in windows {
            for _ in 0..5 {
                let now_ns = warming.window_ns + SECOND_NS * (1 + warming.counts.sends);
                let mut response = Histogram::new(3).expect("three digits");
                response.record_n(response_ns, records_in).expect("in range");
                let counts =
                    Counts { records_in, bytes_in: records_in * 1_000, sends: 1, ..Counts::default() };
                warming.take(now_ns, &counts, &response);
            }
        }
    }

    #[test]
    fn warm_up_ends_only_when_two_consecutive_windows_agree() {
        let mut w = warming(None);
        feed(&mut w, &[(100, 1)]);
        assert!(!w.agrees(), "one window agrees with nothing");
        feed(&mut w, &[(150, 1)]);
        assert!(!w.agrees(), "it still rises");
        feed(&mut w, &[(155, 1)]);
        assert!(w.agrees(), "155 is within 5 % of 150");
        assert_eq!(w.windows.len(), 3);
        assert_eq!(w.windows[2].start, Duration::from_secs(10));
        assert_eq!(w.windows[2].bytes, 5 * 155 * 1_000);
    }

    #[test]
    fn median_latency_must_also_agree_if_the_broker_sustains_the_rate() {
        let mut w = warming(Some(100.0));
        feed(&mut w, &[(100, 9_000_000), (100, 3_000_000)]);
        assert!(!w.agrees(), "the rate says nothing: it is the plan's");
        feed(&mut w, &[(100, 2_950_000)]);
        assert!(w.agrees());
        let mut cannot = warming(Some(100.0));
        feed(&mut cannot, &[(80, 1_000_000_000), (80, 2_000_000_000)]);
        assert!(cannot.agrees(), "a queue that only grows has no stable median");
    }

    #[test]
    fn one_window_suffices_if_it_agrees_with_an_earlier_run() {
        let before = WarmWindow {
            start: Duration::ZERO,
            length: Duration::from_secs(30),
            records: 30 * 150,
            bytes: 30 * 150_000,
            p50_ns: Some(1),
        };
        let mut w = warming(None);
        w.rule.before = Some(before);
        assert!(!w.agrees(), "nothing was seen yet");
        feed(&mut w, &[(100, 1)]);
        assert!(!w.agrees(), "it is slower than it was");
        feed(&mut w, &[(150, 1)]);
        assert!(!w.agrees(), "two windows of its own speak for themselves");
        let mut w = warming(None);
        w.rule.before = Some(before);
        feed(&mut w, &[(155, 1)]);
        assert!(w.agrees(), "as fast as before");
    }

    #[test]
    fn windows_without_records_do_not_end_the_warm_up() {
        let mut w = warming(None);
        feed(&mut w, &[(0, 1), (0, 1)]);
        assert!(!w.agrees());
        let done = w.finish(WarmEnd::Time, 3, 60 * SECOND_NS);
        assert_eq!((done.end, done.untouched, done.windows.len()), (WarmEnd::Time, 3, 2));
        assert_eq!(done.windows[1].p50_ns, None);
    }
}
