//! A broker's activity over a run, in bounded memory.

use super::activity::BrokerActivity;
use super::reading::StageReading;
use crate::load::interval::INTERVALS_MAX;
use crate::report::container::BrokerContainer;

/// Keeps spans shorter than the report's intervals, however long the run is.
pub(super) const SPANS_MAX: usize = 4 * INTERVALS_MAX;

/// The spans kept before the measurement, whose start may be announced late.
const WARM_UP_SPANS_MAX: usize = 64;

/// The time in which to look for evidence.
#[derive(Debug, Clone, Copy)]
pub(super) struct EvidenceWindow {
    pub(super) start_s: f64,
    pub(super) end_s: f64,
    /// Readings that are further apart than this do not show when something happened.
    pub(super) reading_gap_max_s: f64,
}

/// A time without usable metrics.
#[derive(Debug)]
pub(super) struct MetricsGap {
    /// When the broker stopped responding, if it did.
    pub(super) outage_start_s: Option<f64>,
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
        self.spans.extend(self.latest.as_ref().map(|latest| reading.since(latest)));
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

    /// Keeps a long preload or warm-up from using up the resolution.
    pub(super) fn discard_warm_up(&mut self) {
        self.spans.drain(..self.spans.len().saturating_sub(WARM_UP_SPANS_MAX));
    }

    /// Whether another reading is needed to cover the time up to `end_s`, and is likely to succeed.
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
        self.overlapping(window.start_s, window.end_s)
            .filter(move |span| span.reading_gap_s <= window.reading_gap_max_s)
    }

    pub(super) fn activity(&self, window: EvidenceWindow) -> BrokerActivity {
        self.spans(window).reduce(BrokerActivity::merge).unwrap_or_default()
    }

    /// Why the metrics do not cover all of `window`.
    pub(super) fn gap(&self, window: EvidenceWindow) -> Option<MetricsGap> {
        let id = self.id;
        let gap = |outage_start_s, description| Some(MetricsGap { outage_start_s, description });
        for span in self.overlapping(window.start_s, window.end_s) {
            if span.restarted {
                return gap(Some(span.start_s), format!("broker {id} restarted"));
            }
            if span.reading_gap_s > window.reading_gap_max_s {
                return gap(
                    Some(span.start_s),
                    format!("broker {id} sent no metrics for {:.0} s", span.reading_gap_s),
                );
            }
        }
        let covers_start = self.spans.first().is_some_and(|first| first.start_s <= window.start_s);
        match (self.covers(window.end_s), &self.error, &self.latest) {
            (true, ..) if covers_start => None,
            (false, Some(_), Some(latest)) => {
                gap(Some(latest.received_s), format!("broker {id} stopped responding"))
            }
            (false, Some(error), None) => gap(None, format!("no metrics from broker {id}: {error}")),
            _ => gap(None, format!("the metrics of broker {id} do not cover this interval")),
        }
    }

    /// The limits and the throttling between two times; `None` if there were neither.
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
