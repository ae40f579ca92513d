//! The intervals of a run in bounded memory.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::interval::{INTERVALS_MAX, Interval};

/// Stores a run's intervals in at most [`INTERVALS_MAX`] buckets. The bucket width doubles when the run outgrows
/// them, so no sample is dropped.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Timeline {
    width: Duration,
    buckets: BTreeMap<u64, PackedInterval>,
}

/// An interval in its serialised form, which takes a few KiB of memory instead of several hundred KiB.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(from = "Interval", into = "Interval")]
struct PackedInterval(Box<[u8]>);

impl From<Interval> for PackedInterval {
    fn from(interval: Interval) -> PackedInterval {
        PackedInterval(serde_json::to_vec(&interval).expect("an interval is serialisable").into())
    }
}

impl From<PackedInterval> for Interval {
    fn from(packed: PackedInterval) -> Interval {
        serde_json::from_slice(&packed.0).expect("it was packed from an interval")
    }
}

impl Timeline {
    pub(super) fn new(width: Duration) -> Timeline {
        Timeline { width, buckets: BTreeMap::new() }
    }

    /// Adds an interval from any thread or worker. Intervals may arrive in any order.
    pub(super) fn add(&mut self, mut interval: Interval) {
        while self.bucket(&interval) >= INTERVALS_MAX as u128 {
            self.widen(self.width.saturating_mul(2).max(Duration::from_nanos(1)));
        }
        let bucket = self.bucket(&interval) as u64;
        if let Some(present) = self.buckets.remove(&bucket) {
            interval.merge(&present.into());
        }
        self.buckets.insert(bucket, interval.into());
    }

    pub(super) fn merge(&mut self, other: &Timeline) {
        if other.width > self.width {
            self.widen(other.width);
        }
        other.intervals().for_each(|interval| self.add(interval));
    }

    /// Returns the intervals in chronological order.
    pub(super) fn intervals(&self) -> impl Iterator<Item = Interval> {
        self.buckets.values().cloned().map(Interval::from)
    }

    fn bucket(&self, interval: &Interval) -> u128 {
        interval.start.as_nanos() / self.width.as_nanos().max(1)
    }

    fn widen(&mut self, width: Duration) {
        let narrow = std::mem::replace(self, Timeline::new(width));
        self.merge(&narrow);
    }
}

#[cfg(test)]
mod tests {
    use super::super::interval::{Counts, LatencyKind};
    use super::super::recorder::Measurements;
    use super::*;

    fn timeline(seconds: u64) -> Timeline {
        let length = Duration::from_secs(1);
        let mut timeline = Timeline::new(length);
        for second in 0..seconds {
            let counts = Counts { records_in: 1, ..Counts::default() };
            let mut interval =
                Interval { start: Duration::from_secs(second), length, counts, ..Interval::default() };
            interval.latency.of_mut(LatencyKind::Response).record(second).expect("in range");
            timeline.add(interval);
        }
        timeline
    }

    #[test]
    fn timelines_of_different_lengths_merge_losslessly_within_the_bucket_limit() {
        let mut merged = timeline(6);
        merged.merge(&timeline(601));
        let measured = Measurements::of(merged.intervals().collect());
        assert_eq!((measured.intervals.len(), measured.wall.as_secs()), (151, 601));
        let first = measured.intervals[..3]
            .iter()
            .map(|i| (i.start.as_secs(), i.length.as_secs(), i.counts.records_in));
        assert_eq!(first.collect::<Vec<_>>(), [(0, 4, 8), (4, 4, 6), (8, 4, 4)]);
        let response = measured.latency.produce_response.expect("samples");
        assert_eq!((response.len(), response.max()), (607, 600));
    }
}
