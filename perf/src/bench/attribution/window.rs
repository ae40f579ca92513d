//! Decides which of a broker's activity can belong to a latency peak.

use super::activity::BrokerActivity;

/// How much further apart than the peak's own length two readings may be.
const READING_GAP_SLACK_S: f64 = 3.0;

/// How long a core takes to publish its counters and the monitor to poll them.
const READING_LAG_S: f64 = 0.75;

/// How long before a failure a broker's last counters can have been published.
const OUTAGE_SLACK_S: f64 = 1.0;

/// A broker can overstate a delay by this factor: it rounds up, and stops its clock after it has responded.
const OVERSTATEMENT: f64 = 1.25;

/// The time in which to look for evidence.
#[derive(Debug, Clone, Copy)]
pub(super) struct EvidenceWindow {
    pub(super) start_s: f64,
    pub(super) end_s: f64,
    /// The latency to explain.
    pub(super) peak_s: f64,
}

impl EvidenceWindow {
    /// Whether an overlapping span describes the peak, rather than an incident before or after it.
    pub(super) fn admits(&self, span: &BrokerActivity) -> bool {
        self.has_readings(span) && self.fits_length(span) && self.fits_time(span)
    }

    /// Readings that are far apart do not show when something happened.
    fn has_readings(&self, span: &BrokerActivity) -> bool {
        span.reading_gap_s <= self.peak_s + READING_GAP_SLACK_S
    }

    /// A longer delay would have caused a higher peak. Short stalls add up between two readings.
    fn fits_length(&self, span: &BrokerActivity) -> bool {
        let delay_max_s = OVERSTATEMENT * self.peak_s;
        span.slowest.total <= delay_max_s && span.stall_s <= delay_max_s + delay_max_s.min(READING_LAG_S)
    }

    /// A delay is counted when it ends, so a late reading matters only if the delay reaches back into the window.
    fn fits_time(&self, span: &BrokerActivity) -> bool {
        let reach_s = (span.longest_delay_s() / OVERSTATEMENT).max(READING_LAG_S);
        (self.start_s..=self.end_s + reach_s).contains(&span.delay_read_s)
    }

    /// For how long the broker was silent in a span that is not admitted, if it was.
    pub(super) fn silence_s(&self, span: &BrokerActivity) -> Option<f64> {
        (!self.has_readings(span) || span.stall_s > READING_LAG_S)
            .then(|| span.reading_gap_s.max(span.stall_s))
    }

    /// Whether a broker that was last seen at `seen_s` may have failed too late to cause half of the peak.
    pub(super) fn precedes_outage(&self, seen_s: f64) -> bool {
        seen_s + (self.peak_s / 2.0).max(READING_LAG_S) > self.end_s
    }

    /// Whether that broker had already failed, and so has left the ISR.
    pub(super) fn follows_outage(&self, seen_s: f64) -> bool {
        seen_s < self.start_s - OUTAGE_SLACK_S
    }
}
