//! A broker's activity over a run, in bounded memory.

use load::interval::INTERVALS_MAX;
use report::broker::container::BrokerContainer;

use super::activity::BrokerActivity;
use super::reading::StageReading;
use super::window::EvidenceWindow;

/// The maximum number of activity spans (periods between two readings) that are kept per broker. It is high enough
/// that spans stay shorter than the report's intervals, however long the run is.
pub(super) const SPANS_MAX: usize = 4 * INTERVALS_MAX;

/// The number of activity spans that are kept from before the measurement. Some are needed because the start of the
/// measurement may be announced late.
const WARM_UP_SPANS_MAX: usize = 64;

/// A period for which a broker has no usable metrics.
#[derive(Debug)]
pub(super) struct MetricsGap {
    /// Whether the broker failed at a time when that failure could have caused the latency peak.
    pub(super) is_new_outage: bool,
    pub(super) description: String,
}

/// Everything that is known about one broker.
#[derive(Debug)]
pub(super) struct BrokerHistory {
    id: i32,
    spans: Vec<BrokerActivity>,
    latest: Option<StageReading>,
    /// Why the last poll failed.
    error: Option<String>,
}

impl BrokerHistory {
    pub(super) fn new(id: i32) -> Self {
        Self { id, spans: Vec::new(), latest: None, error: None }
    }

    pub(super) fn id(&self) -> i32 {
        self.id
    }

    pub(super) fn record(&mut self, reading: StageReading) {
        if let Some(latest) = &self.latest {
            let span = reading.since(latest);
            // Keep the start times in ascending order. If the broker was paused during a poll, the reading's
            // timestamp is too early by the length of the pause.
            let start_s = self.spans.last().map_or(span.start_s, |last| last.start_s.max(span.start_s));
            self.spans.push(BrokerActivity { start_s, ..span });
        }
        (self.id, self.error) = (reading.page.node_id, None);
        self.latest = Some(reading);
        if self.spans.len() > SPANS_MAX {
            let merged_length = |&later: &usize| self.spans[later].end_s - self.spans[later - 1].start_s;
            let shortest = (1..self.spans.len()).min_by(|a, b| merged_length(a).total_cmp(&merged_length(b)));
            let index = shortest.expect("there are several spans");
            let later = self.spans.remove(index);
            self.spans[index - 1] = self.spans[index - 1].merge(later);
        }
    }

    pub(super) fn record_failure(&mut self, error: String) {
        self.error = Some(error);
    }

    /// Drops old activity spans, so that a long preload or warm-up does not reduce the time resolution of the
    /// measurement.
    pub(super) fn discard_warm_up(&mut self) {
        self.spans.drain(..self.spans.len().saturating_sub(WARM_UP_SPANS_MAX));
    }

    /// Returns whether to wait for another reading of the broker's counters: the readings do not cover the time up to
    /// `end_s` yet, and the last poll did not fail.
    pub(super) fn awaits_reading(&self, end_s: f64) -> bool {
        self.error.is_none() && !self.covers(end_s)
    }

    fn covers(&self, end_s: f64) -> bool {
        !self.spans.is_empty()
            && self.latest.as_ref().is_some_and(|latest| latest.complete_until_s() >= end_s)
    }

    fn overlapping(&self, start_s: f64, end_s: f64) -> impl Iterator<Item = BrokerActivity> {
        self.spans.iter().filter(move |span| span.start_s < end_s && span.end_s > start_s).copied()
    }

    pub(super) fn spans(&self, window: EvidenceWindow) -> impl Iterator<Item = BrokerActivity> {
        self.overlapping(window.start_s, window.end_s).filter(move |span| window.admits(span))
    }

    pub(super) fn activity(&self, window: EvidenceWindow) -> BrokerActivity {
        self.spans(window).reduce(BrokerActivity::merge).unwrap_or_default()
    }

    /// Returns the reason why the broker's metrics do not cover all of `window`, or `None` if they do.
    pub(super) fn gap(&self, window: EvidenceWindow) -> Option<MetricsGap> {
        let id = self.id;
        let gap = |description| Some(MetricsGap { is_new_outage: false, description });
        let uncovered = || gap(format!("the metrics of broker {id} do not cover this interval"));
        let outage = |seen_s, description| {
            if window.precedes_outage(seen_s) {
                return uncovered();
            }
            Some(MetricsGap { is_new_outage: !window.follows_outage(seen_s), description })
        };
        let mut is_masked = false;
        for span in self.overlapping(window.start_s, window.end_s) {
            if span.restarted {
                return outage(span.start_s, format!("broker {id} restarted"));
            }
            if window.admits(&span) {
                continue;
            }
            if let Some(silence_s) = window.silence_s(&span) {
                return outage(span.start_s, format!("broker {id} sent no metrics for {silence_s:.0} s"));
            }
            is_masked |= span.longest_delay_s() >= window.peak_s / 2.0;
        }
        let covers_start = self.spans.first().is_some_and(|first| first.start_s <= window.start_s);
        match (self.covers(window.end_s), &self.error, &self.latest) {
            (true, ..) if is_masked => {
                gap(format!("the metrics of broker {id} do not separate this peak from another delay"))
            }
            (true, ..) if covers_start => None,
            (false, Some(_), Some(latest)) => {
                outage(latest.received_s, format!("broker {id} stopped responding"))
            }
            (false, Some(error), None) => gap(format!("no metrics from broker {id}: {error}")),
            _ => uncovered(),
        }
    }

    /// Returns the broker's container limits and CPU throttling between `start_s` and `end_s`, or `None` if it had
    /// neither.
    pub(super) fn container(&self, start_s: f64, end_s: f64) -> Option<BrokerContainer> {
        let BrokerActivity { cpu_limit, memory_limit_bytes, periods, throttled_periods, throttled_s, .. } =
            self.overlapping(start_s, end_s).reduce(BrokerActivity::merge)?;
        let container = BrokerContainer {
            broker: self.id,
            cpu_limit,
            memory_limit_bytes,
            periods,
            throttled_periods,
            throttled_s,
        };
        (cpu_limit.is_some() || memory_limit_bytes.is_some() || throttled_periods > 0).then_some(container)
    }
}
