//! Measurement data: latency histograms, counters, and the intervals into which the measurement is divided.

use std::borrow::Cow;
use std::time::Duration;

use hdrhistogram::Histogram;

pub use super::histogram_serde;

/// Maximum number of intervals per run. This bounds the size of the HTML page and the generator's memory on long runs
/// (see [`interval_length`]).
pub const INTERVALS_MAX: usize = 300;

/// Maximum recorded latency: one hour in nanoseconds. Higher values are clamped.
pub const LATENCY_NS_MAX: u64 = 3_600_000_000_000;

/// Creates an empty, auto-resizing histogram of nanoseconds with three significant digits.
pub fn latency_histogram() -> Histogram<u64> {
    let mut histogram = Histogram::new(3).expect("three digits are within the histogram's range");
    histogram.auto(true);
    histogram
}

/// Returns the interval length for a run: the fewest whole seconds, at least one, for which [`INTERVALS_MAX`]
/// intervals cover the run.
pub fn interval_length(run: Duration) -> Duration {
    Duration::from_secs(run.as_secs().div_ceil(INTERVALS_MAX as u64).max(1))
}

/// The kind of latency that a sample measures.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LatencyKind {
    /// From the scheduled send to the acknowledgement. One sample per record, or per request in a closed loop.
    Response,
    /// From the actual send to the acknowledgement. One sample per request.
    Service,
    /// From the scheduled send to receipt by a consumer. One sample per record.
    EndToEnd,
    /// From a fetch request to its complete response. One sample per response with records.
    Fetch,
}

/// Latencies in nanoseconds, with one histogram per [`LatencyKind`] that has samples. Create the histograms with
/// [`latency_histogram`].
#[derive(Debug, Clone, Default, serde::Serialize, serde::Deserialize)]
pub struct LatencySet {
    /// From the scheduled send to the acknowledgement. In a closed loop, this equals the service time.
    #[serde(with = "histogram_serde::optional")]
    pub produce_response: Option<Histogram<u64>>,
    /// From the actual send to the acknowledgement.
    #[serde(with = "histogram_serde::optional")]
    pub produce_service: Option<Histogram<u64>>,
    /// From the scheduled send to receipt by a consumer.
    #[serde(with = "histogram_serde::optional")]
    pub end_to_end: Option<Histogram<u64>>,
    /// From a fetch request to its complete response, for responses with records. This includes the broker's
    /// long-poll wait, so it is shown only if no other latency was measured.
    #[serde(with = "histogram_serde::optional")]
    pub fetch: Option<Histogram<u64>>,
}

impl LatencySet {
    /// Returns the histogram for one kind of latency.
    #[must_use]
    pub fn of(&self, clock: LatencyKind) -> Option<&Histogram<u64>> {
        match clock {
            LatencyKind::Response => self.produce_response.as_ref(),
            LatencyKind::Service => self.produce_service.as_ref(),
            LatencyKind::EndToEnd => self.end_to_end.as_ref(),
            LatencyKind::Fetch => self.fetch.as_ref(),
        }
    }

    /// Returns the histogram for one kind of latency, creating it if needed.
    pub fn of_mut(&mut self, clock: LatencyKind) -> &mut Histogram<u64> {
        let of = match clock {
            LatencyKind::Response => &mut self.produce_response,
            LatencyKind::Service => &mut self.produce_service,
            LatencyKind::EndToEnd => &mut self.end_to_end,
            LatencyKind::Fetch => &mut self.fetch,
        };
        of.get_or_insert_with(latency_histogram)
    }

    /// Merges another set's samples. Merging is lossless, so the resulting percentiles are those of all samples.
    pub fn add(&mut self, other: &Self) {
        for (into, from) in [
            (&mut self.produce_response, &other.produce_response),
            (&mut self.produce_service, &other.produce_service),
            (&mut self.end_to_end, &other.end_to_end),
            (&mut self.fetch, &other.fetch),
        ] {
            let Some(from) = from else { continue };
            let into = into.get_or_insert_with(latency_histogram);
            into.add(from).expect("the histogram grows as needed");
        }
    }
}

/// Selects one operation's histogram from a set.
pub type SamplesOf = fn(&LatencySet) -> Option<&Histogram<u64>>;

/// The name and selector of each kind of latency, most informative first.
pub const OPERATIONS: [(&str, SamplesOf); 4] = [
    ("produce response", |set| set.produce_response.as_ref()),
    ("end to end", |set| set.end_to_end.as_ref()),
    ("produce service", |set| set.produce_service.as_ref()),
    ("fetch", |set| set.fetch.as_ref()),
];

/// Counters for a period of time. Byte counts cover keys and values only.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Counts {
    /// Records acknowledged, or records sent if `acks=0`.
    pub records_in: u64,
    /// The bytes of the acknowledged records.
    pub bytes_in: u64,
    /// Records read.
    pub records_out: u64,
    /// The bytes of the records read.
    pub bytes_out: u64,
    /// Records read by catch-up consumers. These are not included in `records_out`.
    pub records_caught_up: u64,
    /// The bytes of the records that catch-up consumers read.
    pub bytes_caught_up: u64,
    /// Produce requests sent.
    pub sends: u64,
    /// Requests sent later than the allowed delay after their scheduled time, although the connection was free.
    pub late_sends: u64,
    /// A correction to the consumer lag that `records_in` and `records_out` imply. It is positive for reads that do
    /// not advance a group, such as redeliveries, and negative for records that expired unread.
    #[serde(default)]
    pub lag_correction: i64,
}

impl Counts {
    /// Adds the counters of another period.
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

    /// Returns how much the number of unread records grew, summed over `groups` consumer groups that each read all
    /// records.
    #[must_use]
    pub fn backlog_growth(&self, groups: usize) -> i64 {
        let due = self.records_in.saturating_mul(groups as u64);
        self.lag_correction.saturating_add_unsigned(due).saturating_sub_unsigned(self.records_out)
    }
}

/// One interval of the measurement.
#[derive(Debug, Clone, Default, serde::Serialize, serde::Deserialize)]
pub struct Interval {
    /// Start time, relative to the start of the measurement.
    pub start: Duration,
    /// The length of the interval.
    pub length: Duration,
    /// The interval's counters.
    pub counts: Counts,
    /// Latencies of the operations that completed in the interval.
    pub latency: LatencySet,
}

impl Interval {
    /// Returns the end of the interval, relative to the start of the window.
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

    /// Adds another interval's counters and latencies.
    pub fn add(&mut self, other: &Interval) {
        self.counts.add(&other.counts);
        self.latency.add(&other.latency);
    }
}

/// Merges adjacent intervals until at most [`INTERVALS_MAX`] remain, so that charts keep the page within its size
/// limit.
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
    fn interval_length_grows_with_the_run_length() {
        assert_eq!(interval_length(Duration::from_secs(30)), Duration::from_secs(1));
        assert_eq!(interval_length(Duration::from_millis(200)), Duration::from_secs(1));
        assert_eq!(interval_length(Duration::from_secs(3_600)), Duration::from_secs(12));
    }

    #[test]
    fn merging_intervals_loses_no_samples() {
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
