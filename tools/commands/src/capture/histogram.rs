//! Summarizes sizes or counts as the weighted value ranges that a workload file uses.

use std::collections::BTreeMap;

use load::plan::{Sizes, WeightedSize};
use load::profile::Distribution;

/// Each value below this limit gets its own bucket, because rounding such small values would shift their mean by
/// several percent.
const EXACT_BELOW: usize = 8;

#[derive(Clone, Copy, Debug)]
struct Bucket {
    weight: f64,
    sum: f64,
    min: usize,
    max: usize,
}

/// Weighted values in buckets of powers of two.
#[derive(Clone, Debug, Default)]
pub(super) struct Histogram(BTreeMap<usize, Bucket>);

impl Histogram {
    pub(super) fn add(&mut self, value: usize, weight: f64) {
        let key = if value < EXACT_BELOW { value } else { 1 << value.ilog2() };
        let bucket = self.0.entry(key).or_insert(Bucket { weight: 0.0, sum: 0.0, min: value, max: value });
        bucket.weight += weight;
        bucket.sum += weight * value as f64;
        (bucket.min, bucket.max) = (bucket.min.min(value), bucket.max.max(value));
    }

    /// Returns one value range per bucket, centred on the bucket's mean so that the overall mean is preserved. The
    /// weights are percentages.
    pub(super) fn distribution(&self) -> Option<Distribution> {
        let total: f64 = self.0.values().map(|bucket| bucket.weight).sum();
        let class = |bucket: &Bucket| {
            let twice_mean = (2.0 * bucket.sum / bucket.weight).round() as usize;
            let min = bucket.min.max(twice_mean.saturating_sub(bucket.max));
            WeightedSize {
                sizes: Sizes { min, max: twice_mean - min },
                weight: 100.0 * bucket.weight / total,
            }
        };
        (total > 0.0).then(|| Distribution(self.0.values().map(class).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_distribution_preserves_the_mean_and_the_modes_of_skewed_values() {
        let mut histogram = Histogram::default();
        for (value, weight) in [(130, 90.0), (250, 9.0), (50_000, 1.0)] {
            histogram.add(value, weight);
        }
        let distribution = histogram.distribution().unwrap();
        assert!((distribution.mean() - 639.5).abs() < 0.5, "{distribution:?}");
        assert_eq!(distribution.bounds(), Sizes { min: 130, max: 50_000 });
    }
}
