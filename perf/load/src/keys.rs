//! Key distributions for generated records.

use super::random::Random;

/// Maximum number of keys in a skewed distribution, whose lookup table takes 8 bytes per key.
pub(super) const SKEWED_KEYS_MAX: usize = 1 << 20;

/// Zipf's exponent, as in YCSB.
const EXPONENT: f64 = 0.99;

/// The distribution of record keys.
#[derive(
    Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "kebab-case")]
pub enum KeySpread {
    /// Choose keys at random with equal probability.
    #[default]
    Uniform,
    /// Cycle through the keys in order.
    RoundRobin,
    /// A few hot keys: the frequency of key n is proportional to 1 / n^0.99.
    Zipf,
}

impl KeySpread {
    /// Returns the maximum number of keys that this distribution supports.
    #[must_use]
    pub fn keys_max(self) -> usize {
        if self == KeySpread::Zipf { SKEWED_KEYS_MAX } else { usize::MAX }
    }
}

impl std::fmt::Display for KeySpread {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            KeySpread::Uniform => "uniform",
            KeySpread::RoundRobin => "round-robin",
            KeySpread::Zipf => "zipf",
        })
    }
}

/// A distribution over keys 0 .. n.
#[derive(Debug)]
pub(super) struct Keys {
    keys: u64,
    spread: KeySpread,
    /// For a skewed distribution, the cumulative probability of each key.
    shares: Vec<f64>,
}

impl Keys {
    /// Creates a distribution over `keys` keys. 0 means that records have no keys.
    pub(super) fn new(keys: u64, spread: KeySpread) -> Keys {
        assert!(keys as usize <= spread.keys_max(), "the plan was checked");
        let mut shares = Vec::new();
        if spread == KeySpread::Zipf {
            let mut sum = 0.0;
            shares.extend((1..=keys).map(|n| {
                sum += (n as f64).powf(-EXPONENT);
                sum
            }));
            shares.iter_mut().for_each(|share| *share /= sum);
        }
        Keys { keys, spread, shares }
    }

    /// Returns the next key for a producer that has drawn `drawn` keys so far.
    pub(super) fn draw(&self, drawn: u64, random: &mut Random) -> u64 {
        if self.keys == 0 {
            return 0;
        }
        match self.spread {
            KeySpread::Uniform => random.below(self.keys),
            KeySpread::RoundRobin => drawn % self.keys,
            KeySpread::Zipf => {
                let share = random.unit();
                (self.shares.partition_point(|s| *s < share) as u64).min(self.keys - 1)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(spread: KeySpread) -> Vec<u64> {
        let (keys, mut random, mut counts) = (Keys::new(100, spread), Random::new(5), vec![0; 100]);
        (0..100_000).for_each(|drawn| counts[keys.draw(drawn, &mut random) as usize] += 1);
        counts
    }

    #[test]
    fn each_key_distribution_has_the_expected_frequencies() {
        assert!(counts(KeySpread::RoundRobin).iter().all(|n| *n == 1_000));
        assert!(counts(KeySpread::Uniform).iter().all(|n| (850..1_150).contains(n)));
        let zipf = counts(KeySpread::Zipf);
        let ratio = zipf[0] as f64 / zipf[9] as f64;
        assert!((8.0..12.0).contains(&ratio), "the first comes 10^0.99 times as often as the tenth: {ratio}");
        assert!(zipf[99] > 0, "no key is left out");
        assert_eq!(Keys::new(0, KeySpread::Uniform).draw(7, &mut Random::new(1)), 0);
    }
}
