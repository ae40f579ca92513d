//! What is measured: latency histograms, counts, and the cuts of the window that carry them.

use std::borrow::Cow;
use std::time::Duration;

use hdrhistogram::Histogram;

pub use super::histogram_serde;

/// At most this many intervals are kept for one run, so that the page stays below its size bound
/// and the generator's memory stays flat on long runs (see [`interval_length`]).
pub const INTERVALS_MAX: usize = 300;

/// Latency above this is recorded as this: one hour in nanoseconds.
pub const LATENCY_NS_MAX: u64 = 3_600_000_000_000;

/// An empty latency histogram: nanoseconds, three significant digits, growing as it needs to.
pub fn latency_histogram() -> Histogram<u64> {
    let mut histogram = Histogram::new(3).expect("three digits are within the histogram's range");
    histogram.auto(true);
    histogram
}

/// The interval that a run of this length is cut into: one second, or whole seconds such that
/// [`INTERVALS_MAX`] intervals cover the run.
pub fn interval_length(run: Duration) -> Duration {
    Duration::from_secs(run.as_secs().div_ceil(INTERVALS_MAX as u64).max(1))
}

/// Which latency a sample belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LatencyKind {
    /// Planned send → acknowledgement; one sample a record (a request in a closed loop).
    Response,
    /// Actual send → acknowledgement; one sample a request.
    Service,
    /// Planned send → in the consumer's hand; one sample a record.
    EndToEnd,
    /// Fetch sent → answer complete; one sample a request that brought records.
    Fetch,
}

/// Latency in nanoseconds, one histogram per [`LatencyKind`] that has samples. Create them with [`latency_histogram`].
#[derive(Debug, Clone, Default, serde::Serialize, serde::Deserialize)]
pub struct LatencySet {
    /// From the planned send to the acknowledgement. In a closed loop it equals the service time.
    #[serde(with = "histogram_serde::optional")]
    pub produce_response: Option<Histogram<u64>>,
    /// From the actual send to the acknowledgement.
    #[serde(with = "histogram_serde::optional")]
    pub produce_service: Option<Histogram<u64>>,
    /// From the planned send to the consumer that has the record in hand.
    #[serde(with = "histogram_serde::optional")]
    pub end_to_end: Option<Histogram<u64>>,
    /// From a fetch request to its complete answer, for answers with records. It includes the time that the
    /// broker rightly waits for records, so it is shown only where nothing else was measured.
    #[serde(with = "histogram_serde::optional")]
    pub fetch: Option<Histogram<u64>>,
}

impl LatencySet {
    /// The samples of one clock.
    #[must_use]
    pub fn of(&self, clock: LatencyKind) -> Option<&Histogram<u64>> {
        match clock {
            LatencyKind::Response => self.produce_response.as_ref(),
            LatencyKind::Service => self.produce_service.as_ref(),
            LatencyKind::EndToEnd => self.end_to_end.as_ref(),
            LatencyKind::Fetch => self.fetch.as_ref(),
        }
    }

    /// Where its samples go.
    pub fn of_mut(&mut self, clock: LatencyKind) -> &mut Histogram<u64> {
        let of = match clock {
            LatencyKind::Response => &mut self.produce_response,
            LatencyKind::Service => &mut self.produce_service,
            LatencyKind::EndToEnd => &mut self.end_to_end,
            LatencyKind::Fetch => &mut self.fetch,
        };
        of.get_or_insert_with(latency_histogram)
    }

    /// Adds another set's samples: exact, so percentiles of the sum are percentiles of all samples.
    pub fn add(&mut self, other: &Self) {
        for (into, from) in [
            (&mut self.produce_response, &other.produce_response),
            (&mut self.produce_service, &other.produce_service),
            (&mut self.end_to_end, &other.end_to_end),
            (&mut self.fetch, &other.fetch),
        ] {
            let Some(from) = from else { continue };
            let into = into.get_or_insert_with(latency_histogram);
            into.add(from).expect("a growing histogram takes every value");
        }
    }
}

/// Picks one operation's histogram out of a set.
pub type SamplesOf = fn(&LatencySet) -> Option<&Histogram<u64>>;

/// The latency questions in words, the one that says most first.
pub const OPERATIONS: [(&str, SamplesOf); 4] = [
    ("produce response", |set| set.produce_response.as_ref()),
    ("end to end", |set| set.end_to_end.as_ref()),
    ("produce service", |set| set.produce_service.as_ref()),
    ("fetch", |set| set.fetch.as_ref()),
];

/// Counts over some stretch of time. Bytes are those of keys and values.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Counts {
    /// Records acknowledged (with acks=0: sent).
    pub records_in: u64,
    /// Their bytes.
    pub bytes_in: u64,
    /// Records read.
    pub records_out: u64,
    /// Their bytes.
    pub bytes_out: u64,
    /// Records that catch-up readers read; not in `records_out`.
    pub records_caught_up: u64,
    /// Their bytes.
    pub bytes_caught_up: u64,
    /// Produce requests sent.
    pub sends: u64,
    /// Sends later than planned by more than the allowance, although the connection was free.
    pub late_sends: u64,
    /// Changes of the consumers' backlog that the record counts miss: positive for reads that bring a group no further,
    /// and negative for records that expired unread.
    #[serde(default)]
    pub lag_correction: i64,
}

impl Counts {
    /// Adds another stretch.
    pub fn add(&mut self, other: &Counts) {
        self.records_in += other.records_in;
        self.bytes_in += other.bytes_in;
        self.records_out += other.records_out;
        self.bytes_out += other.bytes_out;
        self.records_caught_up += other.records_caught_up;
        self.bytes_caught_up += other.bytes_caught_up;
        self.sends += other.sends;
        self.late_sends += other.late_sends;
        self.lag_correction += other.lag_correction;
    }

    /// How much the number of unread records grew, summed over `groups` that each read everything.
    #[must_use]
    pub fn backlog_growth(&self, groups: usize) -> i64 {
        let due = self.records_in.saturating_mul(groups as u64);
        self.lag_correction.saturating_add_unsigned(due).saturating_sub_unsigned(self.records_out)
    }
}

/// One cut of the measured window.
#[derive(Debug, Clone, Default, serde::Serialize, serde::Deserialize)]
pub struct Interval {
    /// Start, from the start of the window.
    pub start: Duration,
    /// Length.
    pub length: Duration,
    /// What happened in it.
    pub counts: Counts,
    /// Latency of what ended in it.
    pub latency: LatencySet,
}

impl Interval {
    /// Its end, from the start of the window.
    #[must_use]
    pub fn end(&self) -> Duration {
        self.start.saturating_add(self.length)
    }

    /// Adds a simultaneous or adjacent interval, and extends this one to cover both.
    pub fn merge(&mut self, other: &Interval) {
        let end = self.end().max(other.end());
        self.start = self.start.min(other.start);
        self.length = end - self.start;
        self.add(other);
    }

    /// Adds what happened in another.
    pub fn add(&mut self, other: &Interval) {
        self.counts.add(&other.counts);
        self.latency.add(&other.latency);
    }
}

/// Intervals for drawing: neighbours are merged until at most [`INTERVALS_MAX`] are left, so that a
/// page stays within its size whatever it is given.
pub fn coarsened(intervals: &[Interval]) -> Cow<'_, [Interval]> {
    let step = intervals.len().div_ceil(INTERVALS_MAX);
    if step <= 1 {
        return Cow::Borrowed(intervals);
    }
    let merge = |group: &[Interval]| {
        let mut merged = group[0].clone();
        for next in &group[1..] {
            merged.length += next.length;
            merged.add(next);
        }
        merged
    };
    Cow::Owned(intervals.chunks(step).map(merge).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(start: u64) -> Interval {
        let mut histogram = latency_histogram();
        histogram.record(1_000 * (start + 1)).expect("in range");
        Interval {
            start: Duration::from_secs(start),
            length: Duration::from_secs(1),
            counts: Counts { records_in: 1, ..Counts::default() },
            latency: LatencySet { produce_response: Some(histogram), ..LatencySet::default() },
        }
    }

    #[test]
    fn a_long_run_is_cut_into_few_intervals() {
        assert_eq!(interval_length(Duration::from_secs(30)), Duration::from_secs(1));
        assert_eq!(interval_length(Duration::from_millis(200)), Duration::from_secs(1));
        assert_eq!(interval_length(Duration::from_secs(3_600)), Duration::from_secs(12));
    }

    #[test]
    fn merging_intervals_loses_no_sample() {
        let intervals: Vec<Interval> = (0..INTERVALS_MAX as u64 * 2 + 1).map(second).collect();
        let coarse = coarsened(&intervals);
        assert!(coarse.len() <= INTERVALS_MAX);
        assert_eq!(coarse.iter().map(|i| i.counts.records_in).sum::<u64>(), intervals.len() as u64);
        let samples = |i: &Interval| i.latency.produce_response.as_ref().map_or(0, |h| h.len());
        assert_eq!(coarse.iter().map(samples).sum::<u64>(), intervals.len() as u64);
        let last = coarse.last().expect("some");
        assert_eq!(last.start + last.length, Duration::from_secs(intervals.len() as u64));
    }
}
