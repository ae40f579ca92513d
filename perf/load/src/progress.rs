//! Live figures of a run, and their combination over threads or workers.

use std::collections::BTreeMap;
use std::time::Duration;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use super::histogram_serde;
use super::interval::{Counts, Interval, latency_histogram};
use super::totals::Totals;

/// How long a thread or worker that sends no reports may delay the live figures of the others.
const DELAY_MAX: Duration = Duration::from_secs(2);

/// The phases of a run, in order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub enum Phase {
    /// Connecting, writing the first record of each partition and joining groups.
    #[default]
    Touch,
    /// Writing the records that precede the load.
    Preload,
    /// Finding the maximum rate, of which the load is a fraction.
    Calibrate,
    /// The load is running but is not measured yet.
    WarmUp,
    /// The load is being measured.
    Measure,
    /// Waiting for responses and consumers.
    Drain,
    /// All records are being read back.
    ReadBack,
}

/// A progress report. One is sent four times a second and at each change of phase.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Progress {
    /// The current phase.
    pub phase: Phase,
    /// Time since the phase began.
    pub elapsed: Duration,
    /// The phase's planned length; zero if unknown.
    pub length: Duration,
    /// Time since the previous report.
    pub since: Duration,
    /// Counts since the previous report.
    pub counts: Counts,
    /// Response times since the previous report.
    #[serde(with = "histogram_serde")]
    pub response: Histogram<u64>,
    /// Records acknowledged but not yet read, averaged over groups; zero without consumers.
    pub lag_records: u64,
    /// This thread's or worker's contribution to the total consumer lag. It is negative if that thread or worker
    /// reads more than it writes.
    pub backlog: i64,
    /// Intervals of the window that were completed since the previous report.
    pub intervals: Vec<Interval>,
    /// Cumulative figures; present whenever `intervals` is not empty.
    pub totals: Option<Box<Totals>>,
}

impl Progress {
    /// Adds the response times to `total`. Callers run concurrently with the load, so the merge is done here, where
    /// it gets this crate's optimisation level.
    pub fn add_response_to(&self, total: &mut Histogram<u64>) {
        *total += &self.response;
    }
}

impl Default for Progress {
    fn default() -> Progress {
        Progress {
            phase: Phase::default(),
            elapsed: Duration::ZERO,
            length: Duration::ZERO,
            since: Duration::ZERO,
            counts: Counts::default(),
            response: latency_histogram(),
            lag_records: 0,
            backlog: 0,
            intervals: Vec::new(),
            totals: None,
        }
    }
}

/// The latest state of one thread or worker.
#[derive(Clone, Debug, Default)]
struct Source {
    phase: Phase,
    elapsed: Duration,
    length: Duration,
    backlog: i64,
    totals: Option<Box<Totals>>,
    /// The time covered by this thread's or worker's reports that are not yet part of a combined report.
    pending: Option<Duration>,
    /// The end of the last interval that this thread or worker completed.
    completed: Duration,
    closed: bool,
}

/// Combines the progress reports of several *sources* (threads or workers) into one sequence. The combined phase is
/// that of the slowest source.
#[derive(Debug)]
pub struct ProgressMerger {
    sources: Vec<Source>,
    phase: Phase,
    /// Counts and response times that are not yet part of a combined report.
    pending: Progress,
    /// Intervals that some thread or worker has not completed yet, by start time.
    intervals: BTreeMap<Duration, Interval>,
}

impl ProgressMerger {
    /// A merger for sources `0..count`.
    #[must_use]
    pub fn new(count: usize) -> ProgressMerger {
        let sources = vec![Source::default(); count];
        ProgressMerger {
            sources,
            phase: Phase::default(),
            pending: Progress::default(),
            intervals: BTreeMap::new(),
        }
    }

    /// Adds the report of one thread or worker. Returns a combined report once all of them have reported, or when the
    /// phase changes.
    pub fn push(&mut self, source: usize, progress: Progress) -> Option<Progress> {
        let source = &mut self.sources[source];
        (source.phase, source.elapsed, source.length) = (progress.phase, progress.elapsed, progress.length);
        source.backlog = progress.backlog;
        source.totals = progress.totals.or(source.totals.take());
        *source.pending.get_or_insert_default() += progress.since;
        self.pending.counts.add(&progress.counts);
        self.pending.response.add(&progress.response).expect("the histogram grows as needed");
        for interval in progress.intervals {
            source.completed = interval.end();
            self.intervals.entry(interval.start).and_modify(|sum| sum.merge(&interval)).or_insert(interval);
        }
        self.combine()
    }

    /// Stops waiting for a thread or worker that has ended. Closing the last of them returns a report with all
    /// remaining figures.
    pub fn close(&mut self, source: usize) -> Option<Progress> {
        self.sources[source].closed = true;
        self.combine()
    }

    fn combine(&mut self) -> Option<Progress> {
        let open = || self.sources.iter().filter(|source| !source.closed);
        let phase = open().map(|source| source.phase).min().unwrap_or(self.phase);
        let since = self.sources.iter().filter_map(|source| source.pending).max().unwrap_or_default();
        if phase == self.phase && since < DELAY_MAX && open().any(|source| source.pending.is_none()) {
            return None;
        }
        let completed = open().map(|source| source.completed).min().unwrap_or(Duration::MAX);
        let incomplete = self.intervals.split_off(&completed);
        let intervals: Vec<_> = std::mem::replace(&mut self.intervals, incomplete).into_values().collect();
        let in_phase = self.sources.iter().filter(|source| source.phase == phase);
        let (elapsed, length) =
            in_phase.map(|source| (source.elapsed, source.length)).max().unwrap_or_default();
        let backlog: i64 = self.sources.iter().map(|source| source.backlog).sum();
        let lag_records = backlog.max(0) as u64;
        let totals = (!intervals.is_empty()).then(|| self.totals());
        self.sources.iter_mut().for_each(|source| source.pending = None);
        self.phase = phase;
        let Progress { counts, response, .. } = std::mem::take(&mut self.pending);
        Some(Progress {
            phase,
            elapsed,
            length,
            since,
            counts,
            response,
            lag_records,
            backlog,
            intervals,
            totals,
        })
    }

    fn totals(&self) -> Box<Totals> {
        let mut sum = Box::<Totals>::default();
        self.sources.iter().filter_map(|source| source.totals.as_ref()).for_each(|totals| sum.add(totals));
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(second: u64, backlog: i64) -> Progress {
        let counts = Counts { records_in: 1, ..Counts::default() };
        let (start, length) = (Duration::from_secs(second), Duration::from_secs(1));
        let intervals = vec![Interval { start, length, counts, ..Interval::default() }];
        Progress { phase: Phase::Measure, counts, backlog, intervals, ..Progress::default() }
    }

    #[test]
    fn interval_is_reported_once_every_running_thread_has_completed_it() {
        let seconds = |p: &Progress| {
            p.intervals.iter().map(|i| (i.start.as_secs(), i.counts.records_in)).collect::<Vec<_>>()
        };
        let mut merger = ProgressMerger::new(2);
        assert!(merger.push(0, report(0, 5)).is_none() && merger.push(0, report(1, 10)).is_none());
        let both = merger.push(1, report(0, -7)).expect("both have reported");
        assert_eq!((seconds(&both), both.counts.records_in, both.lag_records), (vec![(0, 2)], 3, 3));
        assert!(merger.close(1).is_none());
        assert_eq!(seconds(&merger.close(0).expect("the rest")), [(1, 1)]);
    }
}
