//! Decides whether a broker's activity in a period (a *span*) can explain a latency peak.

use super::activity::BrokerActivity;

/// How many seconds the gap between two readings of a broker's counters may exceed the peak latency.
const READING_GAP_SLACK_S: f64 = 3.0;

/// The time that a core needs to publish its counters, plus the time until the benchmark polls them.
const READING_LAG_S: f64 = 0.75;

/// The maximum time between a broker's last publication of its counters and its failure.
const OUTAGE_SLACK_S: f64 = 1.0;

/// A broker's metrics can overstate a delay by this factor, because the broker rounds up and stops timing a request
/// only after responding.
const OVERSTATEMENT: f64 = 1.25;

/// The period in which broker activity is searched for the cause of a latency peak.
#[derive(Debug, Clone, Copy)]
pub(super) struct EvidenceWindow {
    pub(super) start_s: f64,
    pub(super) end_s: f64,
    /// The latency to explain.
    pub(super) peak_s: f64,
}

impl EvidenceWindow {
    /// Returns whether `span`, which overlaps the window, shows the peak rather than an earlier or later incident.
    pub(super) fn admits(&self, span: &BrokerActivity) -> bool {
        self.has_readings(span) && self.fits_length(span) && self.fits_time(span)
    }

    /// Whether the span's readings are close enough together to show when something happened.
    fn has_readings(&self, span: &BrokerActivity) -> bool {
        span.reading_gap_s <= self.peak_s + READING_GAP_SLACK_S
    }

    /// Returns whether the delays in `span` are short enough to explain the peak. A longer delay would have caused a
    /// higher peak. Stalls may be a little longer, because several short stalls add up between two readings.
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

    /// Returns whether a broker that last responded at `seen_s` may have failed so late that its failure explains
    /// less than half of the peak latency.
    pub(super) fn precedes_outage(&self, seen_s: f64) -> bool {
        seen_s + (self.peak_s / 2.0).max(READING_LAG_S) > self.end_s
    }

    /// Returns whether a broker that last responded at `seen_s` failed before the window, and has therefore left the
    /// ISR.
    pub(super) fn follows_outage(&self, seen_s: f64) -> bool {
        seen_s < self.start_s - OUTAGE_SLACK_S
    }
}
