//! A run's report together with the latency samples that its figures come from.

use super::data::{CheckVerdict, Interval, LatencySet, Verdict};
use super::document::{IntervalDocument, RunReport};
use crate::latency::figures::{Percentiles, Produce};

/// A run's report and its latency samples.
#[derive(Debug, Clone)]
pub struct Run {
    /// The report, from which all outputs are rendered.
    pub document: RunReport,
    /// Latency histograms for the whole measurement.
    pub latency: LatencySet,
    /// The measurement's intervals in chronological order.
    pub intervals: Vec<Interval>,
}

impl Run {
    /// Computes the report's derived fields: percentiles and intervals from the samples, and verdicts from the counts
    /// and reasons. A failed data check takes precedence over an invalid run.
    #[must_use]
    pub fn with_derived_fields(mut self) -> Run {
        let RunReport { check, validity, .. } = &mut self.document;
        if !check.found.clean() {
            check.verdict = CheckVerdict::Failed;
        }
        validity.valid = validity.reasons.is_empty();
        self.document.verdict = match (check.verdict, validity.valid) {
            (CheckVerdict::Failed, _) => Verdict::DataCheckFailed,
            (_, false) => Verdict::Invalid,
            _ => Verdict::Valid,
        };
        self.document.partial |= !self.document.partial_reasons.is_empty();
        self.document.produce = Produce::of(&self.latency);
        self.document.end_to_end_us = Percentiles::of(self.latency.end_to_end.as_ref());
        self.document.fetch_us = Percentiles::of(self.latency.fetch.as_ref());
        self.document.events.sort_by(|a, b| a.start_s.total_cmp(&b.start_s));
        self.document.intervals = self.intervals.iter().map(IntervalDocument::from).collect();
        self.document.limited_by = Some(self.document.limited_by());
        self
    }
}
