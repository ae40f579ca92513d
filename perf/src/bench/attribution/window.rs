//! Decides which spans of a broker's activity can be related to a latency peak.

use super::activity::BrokerActivity;

/// How much the gap between two readings may exceed the length of the peak.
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

    /// Whether the span's readings are close enough together to show when something happened.
    fn has_readings(&self, span: &BrokerActivity) -> bool {
        span.reading_gap_s <= self.peak_s + READING_GAP_SLACK_S
    }

    /// Whether the span's delays are short enough: a longer delay would have caused a higher peak. Stalls get extra
    /// slack, because short ones add up between two readings.
    fn fits_length(&self, span: &BrokerActivity) -> bool {
        let delay_max_s = OVERSTATEMENT * self.peak_s;
        span.slowest.total <= delay_max_s && span.stall_s <= delay_max_s + delay_max_s.min(READING_LAG_S)
    }

    /// Whether the span's longest delay overlaps the window. A delay is counted when it ends, so a late reading
    /// matters only if the delay reaches back into the window.
    fn fits_time(&self, span: &BrokerActivity) -> bool {
        let reach_s = (span.longest_delay_s() / OVERSTATEMENT).max(READING_LAG_S);
        (self.start_s..=self.end_s + reach_s).contains(&span.delay_read_s)
    }

    /// Returns how long the broker was unresponsive, if at all, in a span that `admits` rejects.
    pub(super) fn silence_s(&self, span: &BrokerActivity) -> Option<f64> {
        (!self.has_readings(span) || span.stall_s > READING_LAG_S)
            .then(|| span.reading_gap_s.max(span.stall_s))
    }

    /// Whether a broker that was last seen at `seen_s` may have failed too late to cause half of the peak.
    pub(super) fn precedes_outage(&self, seen_s: f64) -> bool {
        seen_s + (self.peak_s / 2.0).max(READING_LAG_S) > self.end_s
    }

    /// Whether a broker that was last seen at `seen_s` had failed before the window, and so has left the ISR.
    pub(super) fn follows_outage(&self, seen_s: f64) -> bool {
        seen_s < self.start_s - OUTAGE_SLACK_S
    }
}
