//! The histogram operations that visit every bucket.
//!
//! The methods of [`Histogram`] are generic, so they are compiled with their caller's optimisation level. The
//! unoptimised `perf` crate calls these functions instead, which are compiled here.

use std::io::Read;

use hdrhistogram::serialization::{DeserializeError, Deserializer};
use hdrhistogram::{AdditionError, Histogram, SubtractionError};

/// Adds the samples of `more` to `sum`.
pub fn add(sum: &mut Histogram<u64>, more: &Histogram<u64>) -> Result<(), AdditionError> {
    sum.add(more)
}

/// Removes the samples of `part` from `whole`.
pub fn subtract(whole: &mut Histogram<u64>, part: &Histogram<u64>) -> Result<(), SubtractionError> {
    whole.subtract(part)
}

/// The value at a quantile between 0 and 1.
pub fn value_at_quantile(histogram: &Histogram<u64>, quantile: f64) -> u64 {
    histogram.value_at_quantile(quantile)
}

/// The number of samples that are not greater than `value`.
pub fn count_up_to(histogram: &Histogram<u64>, value: u64) -> u64 {
    histogram.count_between(0, value)
}

/// The mean of the samples.
pub fn mean(histogram: &Histogram<u64>) -> f64 {
    histogram.mean()
}

/// The standard deviation of the samples.
pub fn stdev(histogram: &Histogram<u64>) -> f64 {
    histogram.stdev()
}

/// The highest value and the sample count of each bucket that has samples.
pub fn recorded(histogram: &Histogram<u64>) -> Vec<(u64, u64)> {
    histogram.iter_recorded().map(|bucket| (bucket.value_iterated_to(), bucket.count_at_value())).collect()
}

/// Reads a histogram in the V2 encoding, which may be compressed.
pub fn deserialize(mut encoded: &mut dyn Read) -> Result<Histogram<u64>, DeserializeError> {
    Deserializer::new().deserialize(&mut encoded)
}
