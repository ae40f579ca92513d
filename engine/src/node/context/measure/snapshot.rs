//! Compact copies of a core's histograms for the admin endpoint.
//!
//! A core's histograms take about 400 KiB, and most of their buckets are empty. A snapshot holds only the others, so
//! that it is cheap to clone and to read.

use hdrhistogram::Histogram;

use super::stages::{Histograms, Stage};

/// The non-empty buckets of one histogram.
#[derive(Clone, Default, Debug)]
pub struct HistogramSnapshot {
    buckets: Vec<(u64, u64)>,
    samples: u64,
    sum: f64,
}

impl HistogramSnapshot {
    /// The highest value and the number of samples of each non-empty bucket, in ascending order.
    #[must_use]
    pub fn buckets(&self) -> &[(u64, u64)] {
        &self.buckets
    }

    /// The sum of all samples, each taken as the middle of its bucket.
    #[must_use]
    pub fn sum(&self) -> f64 {
        self.sum
    }

    fn copy_from(&mut self, source: &Histogram<u64>) {
        // Samples are never removed, so an unchanged count means an unchanged histogram.
        if self.samples == source.len() {
            return;
        }
        self.buckets.clear();
        (self.samples, self.sum) = (source.len(), 0.0);

        // `iter_recorded` would start at zero and compute quantiles on the way.
        let (mut lowest, max) = (source.lowest_equivalent(source.min()), source.max());
        let mut width = source.equivalent_range(lowest);
        while lowest <= max {
            let count = source.count_at(lowest);
            if count > 0 {
                self.buckets.push((lowest + width - 1, count));
                self.sum += (lowest + width / 2) as f64 * count as f64;
            }

            lowest += width;
            if lowest.is_power_of_two() {
                width = source.equivalent_range(lowest);
            }
        }
    }

    fn add_to(&self, target: &mut Histogram<u64>) {
        for &(value, count) in &self.buckets {
            target.record_n(value, count).expect("equal bounds");
        }
    }
}

/// A snapshot of each of a core's [`Histograms`].
#[derive(Clone, Default, Debug)]
pub struct HistogramSnapshots {
    /// See [`Histograms::stages`].
    pub stages: [HistogramSnapshot; Stage::COUNT],
    /// See [`Histograms::flush_bytes`].
    pub flush_bytes: HistogramSnapshot,
    /// See [`Histograms::acks_per_flush`].
    pub acks_per_flush: HistogramSnapshot,
}

impl HistogramSnapshots {
    /// Updates the snapshots, reusing their memory. Every call must pass the histograms of the same core.
    pub fn copy_from(&mut self, histograms: &Histograms) {
        let snapshots = self.stages.iter_mut().chain([&mut self.flush_bytes, &mut self.acks_per_flush]);
        for (snapshot, source) in snapshots.zip(histograms.all()) {
            snapshot.copy_from(source);
        }
    }

    /// Rebuilds the full histograms.
    #[must_use]
    pub fn to_histograms(&self) -> Histograms {
        let mut histograms = Histograms::default();
        for (snapshot, target) in self.stages.iter().zip(&mut histograms.stages) {
            snapshot.add_to(target);
        }
        self.flush_bytes.add_to(&mut histograms.flush_bytes);
        self.acks_per_flush.add_to(&mut histograms.acks_per_flush);
        histograms
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::node::StageClocks;

    fn recorded(histogram: &Histogram<u64>) -> Vec<(u64, u64)> {
        histogram.iter_recorded().map(|step| (step.value_iterated_to(), step.count_at_value())).collect()
    }

    fn assert_same(snapshot: &HistogramSnapshot, source: &Histogram<u64>) {
        let expected = recorded(source);
        let sum: u64 = expected.iter().map(|&(value, count)| source.median_equivalent(value) * count).sum();
        assert_eq!(snapshot.buckets(), expected.as_slice());
        assert_eq!(snapshot.sum() as u64, sum);
    }

    #[test]
    fn a_snapshot_holds_exactly_the_recorded_buckets() {
        let rising: Vec<u64> = (0..38).flat_map(|bit| [(1_u64 << bit) - 1, 1 << bit, 3 << bit]).collect();
        let falling: Vec<u64> = rising.iter().rev().copied().collect();

        for values in [rising, falling] {
            let (clocks, mut snapshots) = (StageClocks::default(), HistogramSnapshots::default());
            for value in values {
                clocks.record_many(Stage::ProduceParse, Duration::from_nanos(value), 3);
                clocks.record_flush(value);
                clocks.with(|live| {
                    snapshots.copy_from(live);
                    assert_same(&snapshots.stages[0], &live.stages[0]);
                    assert_same(&snapshots.flush_bytes, &live.flush_bytes);
                });
            }

            let rebuilt = snapshots.to_histograms();
            clocks.with(|live| assert!(rebuilt.all().map(recorded).eq(live.all().map(recorded))));
        }
    }
}
