//! Tells a longer route from a queue, when heartbeats slow down during bulk transfers.
//!
//! A broker's own queue forms only while its link carries all that it can. On a longer route, the windows are too small
//! and the throughput collapses. It also collapses on a link that has lost bandwidth, so the longer round trip is tried
//! for one period, and kept only if the throughput recovers.

use std::time::Duration;

use base::Instant;

/// The time over which throughput is measured. The heartbeats of one round trip estimate span as long.
const PERIOD: Duration = Duration::from_secs(5);

/// A trial starts if the throughput falls by this factor, and succeeds if it then rises by [`RECOVERY`].
const COLLAPSE: f64 = 2.0;
const RECOVERY: f64 = 1.5;

/// Watches the route to one broker.
#[derive(Default)]
pub(super) struct RouteChangeDetector {
    /// When the current period began, and the byte count at that time.
    period: Option<(Instant, u64)>,
    /// The bytes per second of the last two periods, latest first. The route may have changed within the latest.
    rates: [f64; 2],
    /// The estimate to restore if the current trial fails.
    before_trial: Option<Duration>,
}

impl RouteChangeDetector {
    /// Returns the estimate that replaces `known`, if any. `bytes` counts the traffic with all brokers, because a larger
    /// window for one of them could gain at the expense of the others.
    pub(super) fn observe(
        &mut self,
        known: Duration,
        measured: Duration,
        bytes: u64,
        now: Instant,
    ) -> Option<Duration> {
        let (began, bytes_before) = *self.period.get_or_insert((now, bytes));
        if now.since(began) < PERIOD {
            return None;
        }

        let rate = (bytes - bytes_before) as f64 / now.since(began).as_secs_f64();
        let [previous, earlier] = self.rates;
        (self.period, self.rates) = (Some((now, bytes)), [rate, previous]);

        if let Some(before) = self.before_trial.take() {
            return (rate < previous * RECOVERY).then_some(before.min(known));
        }

        // Windows already cover two round trips.
        let is_suspected = measured > 2 * known && rate * COLLAPSE < previous.max(earlier);
        self.before_trial = is_suspected.then_some(known);
        is_suspected.then_some(measured)
    }
}
