//! Statistics for comparisons: computes a ratio, its confidence interval and a finding from paired values.
//!
//! Each sample is a pair of consecutive runs. It contributes the logarithm of `second / first`, so that doubling and
//! halving have equal weight and drift that affects both runs cancels out.
//!
//! The estimate is the median of these log-ratios. Its interval is a percentile bootstrap over the pairs, with
//! [`DRAWS`] draws from a fixed seed. The levels are widened for small samples with Hesterberg's expanded
//! percentiles, which use Student's t instead of the normal quantile and a factor of n/(n−1). Without that, seven
//! pairs of identical runs would be reported as different in one of eight comparisons instead of one in twenty. With
//! five pairs, the interval cannot be wider than their range, which contains the true median with probability 1 −
//! 2/2⁵ = 93.75 %.

use load::random::Random;

/// Minimum number of pairs for a verdict.
pub const PAIRS_MIN: usize = 5;

/// Number of bootstrap resamples per interval.
pub const DRAWS: usize = 10_000;

/// Fixed bootstrap seed, so that the same pairs always give the same interval.
const SEED: u64 = 0x7269_6e67_6c6f_6721;

/// Log-ratios are clamped to ±20, so that a value of zero does not dominate the others.
const LOG_RATIO_MAX: f64 = 20.0;

/// Two-sided 95 % quantiles of Student's t for 1 to 30 degrees of freedom.
const STUDENT_95: [f64; 30] = [
    12.706, 4.303, 3.182, 2.776, 2.571, 2.447, 2.365, 2.306, 2.262, 2.228, 2.201, 2.179, 2.160, 2.145, 2.131,
    2.120, 2.110, 2.101, 2.093, 2.086, 2.080, 2.074, 2.069, 2.064, 2.060, 2.056, 2.052, 2.048, 2.045, 2.042,
];
/// Approximate quantile for more than 30 degrees of freedom, slightly above the normal quantile of 1.96.
const NORMAL_95: f64 = 1.980;

/// The estimate of `second / first` from paired values.
#[derive(Debug, Clone, Copy, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct Comparison {
    /// Number of pairs in which both values were usable.
    pub pairs: usize,
    /// Number of pairs excluded because a value was missing, negative or NaN.
    pub left_out: usize,
    /// Median of `second / first`, or 1 if there are no pairs.
    pub median_ratio: f64,
    /// Lower bound of the median's 95 % confidence interval. With fewer than [`PAIRS_MIN`] pairs, this is the
    /// smallest ratio.
    pub low: f64,
    /// Upper bound of the interval. With fewer than [`PAIRS_MIN`] pairs, this is the largest ratio.
    pub high: f64,
}

/// The direction in which a metric improves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BetterDirection {
    /// Higher is better, as for throughput.
    Higher,
    /// Lower is better, as for latency, CPU time and memory.
    Lower,
}

/// The verdict of a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Finding {
    /// The second side is better: the interval excludes 1 and the median change exceeds the noise floor.
    Faster,
    /// The second side is worse, by the same criteria.
    Slower,
    /// No change was detected. [`Comparison::smallest_seen`] gives the detection limit.
    NoChange,
    /// There are fewer than [`PAIRS_MIN`] pairs, so there is no verdict.
    TooFewPairs,
    /// The candidate does not meet an SLO. Only a whole comparison has this finding.
    Failed,
}

/// Compares the `(first, second)` values of paired runs. Pairs with a negative or NaN value are excluded and counted.
/// Zero is treated as much smaller than any other value.
pub fn pairs(figures: &[(f64, f64)]) -> Comparison {
    compared(figures, DRAWS)
}

fn compared(figures: &[(f64, f64)], draws: usize) -> Comparison {
    let mut logs: Vec<f64> =
        figures.iter().filter_map(|(first, second)| log_ratio(*first, *second)).collect();
    logs.sort_by(f64::total_cmp);
    let left_out = figures.len() - logs.len();
    let (Some(smallest), Some(largest)) = (logs.first(), logs.last()) else {
        return Comparison { pairs: 0, left_out, median_ratio: 1.0, low: 1.0, high: 1.0 };
    };
    let (low, high) =
        if logs.len() < PAIRS_MIN { (*smallest, *largest) } else { interval_of_median(&logs, draws) };
    Comparison {
        pairs: logs.len(),
        left_out,
        median_ratio: middle(&logs).exp(),
        low: low.exp(),
        high: high.exp(),
    }
}

impl Comparison {
    /// Returns whether there are enough pairs for a verdict.
    pub fn is_enough(&self) -> bool {
        self.pairs >= PAIRS_MIN
    }

    /// Returns the verdict. A change counts only if the interval excludes 1 **and** the median change exceeds
    /// `noise_floor`. That is a fraction (0.03 means ±3 %), or 0 if unknown.
    pub fn finding(&self, better: BetterDirection, noise_floor: f64) -> Finding {
        if !self.is_enough() {
            return Finding::TooFewPairs;
        }
        let excluded = self.low > 1.0 || self.high < 1.0;
        if !excluded || self.median_ratio.ln().abs() <= log_of(noise_floor) {
            return Finding::NoChange;
        }
        if (self.median_ratio > 1.0) == (better == BetterDirection::Higher) {
            Finding::Faster
        } else {
            Finding::Slower
        }
    }

    /// Returns the smallest detectable change as a fraction (0.03 means ±3 %). It is the longer half of the
    /// confidence interval, or the noise floor if that is larger.
    pub fn smallest_seen(&self, noise_floor: f64) -> f64 {
        let middle = self.median_ratio.ln();
        let arm = (self.high.ln() - middle).max(middle - self.low.ln());
        arm.max(log_of(noise_floor)).exp_m1()
    }
}

/// Estimates the noise floor of a comparison of `pairs` pairs, as a fraction, from the identical runs in `figures`.
/// It is the 95th percentile of the absolute median log-ratio, over seeded resamples that put either run of a pair
/// first. Returns `None` with fewer than [`PAIRS_MIN`] usable pairs.
pub fn noise_floor(figures: &[(f64, f64)], pairs: usize) -> Option<f64> {
    let logs: Vec<f64> = figures.iter().filter_map(|(first, second)| log_ratio(*first, *second)).collect();
    if logs.len() < PAIRS_MIN || pairs == 0 {
        return None;
    }
    let mut random = Random::new(SEED);
    let mut draw = vec![0.0; pairs];
    let mut medians: Vec<f64> = (0..DRAWS)
        .map(|_| {
            for slot in &mut draw {
                let log = logs[random.below(logs.len() as u64) as usize];
                *slot = if random.next_u64() & 1 == 0 { log } else { -log };
            }
            draw.sort_by(f64::total_cmp);
            middle(&draw).abs()
        })
        .collect();
    medians.sort_by(f64::total_cmp);
    Some(at_share(&medians, 0.95).exp_m1())
}

fn log_ratio(first: f64, second: f64) -> Option<f64> {
    let usable = |figure: f64| figure.is_finite() && figure >= 0.0;
    if !usable(first) || !usable(second) {
        return None;
    }
    if first == second {
        return Some(0.0);
    }
    Some((second.ln() - first.ln()).clamp(-LOG_RATIO_MAX, LOG_RATIO_MAX))
}

/// Returns `ln(1 + share)`.
fn log_of(share: f64) -> f64 {
    share.max(0.0).ln_1p()
}

/// Returns the median, or `None` if there are no values.
pub fn median(values: impl IntoIterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    (!values.is_empty()).then(|| middle(&values))
}

/// Returns the median of a sorted, non-empty slice.
fn middle(sorted: &[f64]) -> f64 {
    let middle = sorted.len() / 2;
    if sorted.len() % 2 == 1 { sorted[middle] } else { (sorted[middle - 1] + sorted[middle]) / 2.0 }
}

fn interval_of_median(sorted: &[f64], draws: usize) -> (f64, f64) {
    let mut random = Random::new(SEED);
    let mut draw = vec![0.0; sorted.len()];
    let mut medians: Vec<f64> = (0..draws)
        .map(|_| {
            draw.fill_with(|| sorted[random.below(sorted.len() as u64) as usize]);
            draw.sort_by(f64::total_cmp);
            middle(&draw)
        })
        .collect();
    medians.sort_by(f64::total_cmp);
    let level = expanded_level(sorted.len());
    (at_share(&medians, level), at_share(&medians, 1.0 - level))
}

/// Returns the fraction of the bootstrap distribution to exclude at each end, for `n` pairs.
fn expanded_level(n: usize) -> f64 {
    let student = STUDENT_95.get(n.saturating_sub(2)).copied().unwrap_or(NORMAL_95);
    normal_below(-student * (n as f64 / (n as f64 - 1.0)).sqrt())
}

/// Returns the quantile `share` of the sorted values.
fn at_share(sorted: &[f64], share: f64) -> f64 {
    let last = sorted.len() - 1;
    sorted[((share * last as f64).round() as usize).min(last)]
}

/// The standard normal CDF (Abramowitz and Stegun 26.2.17, accurate to 7.5 × 10⁻⁸).
fn normal_below(x: f64) -> f64 {
    const FACTORS: [f64; 5] = [0.319_381_530, -0.356_563_782, 1.781_477_937, -1.821_255_978, 1.330_274_429];
    let t = 1.0 / (1.0 + 0.231_641_9 * x.abs());
    let series = FACTORS.iter().rev().fold(0.0, |sum, factor| (sum + factor) * t);
    let beyond = series * (-x * x / 2.0).exp() / std::f64::consts::TAU.sqrt();
    if x < 0.0 { beyond } else { 1.0 - beyond }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Generates `n` pairs whose log-ratios are `shift` plus normal noise with standard deviation `deviation`.
    fn simulated(seed: u64, n: usize, deviation: f64, shift: f64) -> Vec<(f64, f64)> {
        let mut random = Random::new(seed);
        // Both runs of a pair share a drift that is ten times the noise.
        (0..n)
            .map(|_| {
                let drift = 10.0 * deviation * random.normal();
                (100.0 * drift.exp(), 100.0 * (drift + shift + deviation * random.normal()).exp())
            })
            .collect()
    }

    fn share_of_changes(n: usize, shift: f64, floor: f64) -> f64 {
        const WORLDS: u64 = 300;
        // Use a tenth of the bootstrap draws. That changes the interval's bounds by less than their sampling noise.
        const FEW_DRAWS: usize = DRAWS / 10;
        let found = (0..WORLDS)
            .filter(|world| {
                let comparison = compared(&simulated(1_000 + world, n, 0.02, shift), FEW_DRAWS);
                comparison.finding(BetterDirection::Higher, floor) != Finding::NoChange
            })
            .count();
        found as f64 / WORLDS as f64
    }

    #[test]
    fn identical_runs_are_rarely_reported_as_different() {
        for n in [5, 7, 10] {
            let share = share_of_changes(n, 0.0, 0.0);
            // Allow the expected false positive rate of 5 % (6.25 % at five pairs), plus three standard deviations
            // for 300 trials.
            assert!(share <= 0.105, "{n} pairs: {share}");
        }
        let floor = noise_floor(&simulated(1, 40, 0.02, 0.0), 5).expect("pairs enough");
        let share = share_of_changes(5, 0.0, floor);
        assert!(share <= 0.06, "with the noise floor {floor}: {share}");
    }

    #[test]
    fn change_of_four_standard_deviations_is_detected() {
        assert!(share_of_changes(5, 0.08, 0.0) > 0.99);
        assert!(share_of_changes(10, 0.04, 0.0) > 0.95);
    }

    #[test]
    fn interval_contains_the_median_and_is_deterministic() {
        let figures = simulated(3, 9, 0.05, 0.1);
        let comparison = pairs(&figures);
        assert!(comparison.low < comparison.median_ratio && comparison.median_ratio < comparison.high);
        assert_eq!(comparison, pairs(&figures));
        let back: Vec<(f64, f64)> = figures.iter().map(|(a, b)| (*b, *a)).collect();
        assert!((pairs(&back).median_ratio * comparison.median_ratio - 1.0).abs() < 1e-12);
    }

    #[test]
    fn known_pairs_give_the_expected_ratio_and_interval() {
        let comparison = pairs(&[(100.0, 110.0), (100.0, 120.0), (200.0, 260.0), (10.0, 14.0), (50.0, 75.0)]);
        assert!((comparison.median_ratio - 1.3).abs() < 1e-12);
        assert!((comparison.low - 1.1).abs() < 1e-12, "five pairs: the interval is their range");
        assert!((comparison.high - 1.5).abs() < 1e-12);
        assert_eq!(comparison.finding(BetterDirection::Higher, 0.0), Finding::Faster);
        assert_eq!(comparison.finding(BetterDirection::Lower, 0.0), Finding::Slower);
        assert_eq!(
            comparison.finding(BetterDirection::Higher, 0.31),
            Finding::NoChange,
            "within the noise floor"
        );
        assert!((comparison.smallest_seen(0.0) - (1.3 / 1.1 - 1.0)).abs() < 1e-12);
        assert!((comparison.smallest_seen(0.5) - 0.5).abs() < 1e-12);
    }

    #[test]
    fn too_few_pairs_give_no_verdict() {
        let comparison = pairs(&[(1.0, 2.0), (1.0, 3.0), (1.0, 2.5), (1.0, 2.0)]);
        assert_eq!(comparison.finding(BetterDirection::Higher, 0.0), Finding::TooFewPairs);
        assert!((comparison.low - 2.0).abs() < 1e-12 && (comparison.high - 3.0).abs() < 1e-12);
        assert_eq!(pairs(&[]).finding(BetterDirection::Higher, 0.0), Finding::TooFewPairs);
    }

    #[test]
    fn invalid_values_are_excluded_and_counted_but_zero_is_kept() {
        let comparison = pairs(&[(1.0, f64::NAN), (-1.0, 1.0), (0.0, 0.0), (2.0, 0.0)]);
        assert_eq!((comparison.pairs, comparison.left_out), (2, 2));
        assert!(comparison.low > 0.0 && comparison.low < 1e-8);
        assert_eq!(comparison.high, 1.0);
    }

    #[test]
    fn normal_cdf_matches_reference_values() {
        for (x, expected) in [(0.0, 0.5), (-1.96, 0.025), (1.0, 0.841_344_7), (-3.0, 0.001_349_9)] {
            assert!((normal_below(x) - expected).abs() < 1e-5, "{x}");
        }
        assert!(expanded_level(5) < expanded_level(20) && expanded_level(20) < 0.025);
    }
}
