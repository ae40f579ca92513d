//! A percentile that the user names, such as `p99.95`. Its value comes from a histogram.

use std::fmt;
use std::str::FromStr;

use hdrhistogram::Histogram;

use super::quantile::{PercentileSpec, SAMPLES_BEYOND_MIN, value_ns};

/// The maximum number of decimals in a percentile. p99.999999 already needs a billion samples.
const DECIMALS_MAX: usize = 6;
const UNITS_PER_PERCENT: u64 = 10_u64.pow(DECIMALS_MAX as u32);
const UNITS_MAX: u64 = 100 * UNITS_PER_PERCENT;

/// A percentile above 0 and up to 100. It is stored in fixed point, so that its name and its minimum sample count are
/// exact.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Percentile(u64);

impl Percentile {
    /// Returns the percentile as a fraction: 0.999 for p99.9.
    pub fn quantile(self) -> f64 {
        self.0 as f64 / UNITS_MAX as f64
    }

    /// Returns the percentile's JSON key, which omits the decimal point after the second digit: `p999` for p99.9.
    pub fn key(self) -> String {
        format!("p{:02}{}", self.0 / UNITS_PER_PERCENT, self.decimals())
    }

    /// Returns the percentile's value in the histogram's unit, or `None` if too few samples lie above it. p100 is the
    /// maximum.
    pub fn value(self, histogram: &Histogram<u64>) -> Option<u64> {
        (histogram.len() >= self.samples_needed()).then(|| value_ns(histogram, self.quantile()))
    }

    /// The fewest samples from which the percentile is reported.
    pub fn samples_needed(self) -> u64 {
        match UNITS_MAX - self.0 {
            0 => 1,
            beyond => (SAMPLES_BEYOND_MIN * UNITS_MAX).div_ceil(beyond),
        }
    }

    /// [`Percentile::value`] of a latency histogram, in microseconds.
    pub fn us(self, histogram: &Histogram<u64>) -> Option<f64> {
        self.value(histogram).map(|ns| ns as f64 / 1e3)
    }

    fn decimals(self) -> String {
        format!("{:0DECIMALS_MAX$}", self.0 % UNITS_PER_PERCENT).trim_end_matches('0').to_string()
    }

    fn parse(text: &str) -> Option<Percentile> {
        let number = text.strip_prefix('p')?;
        let (whole, decimals) = match number.split_once('.') {
            Some(parts) => parts,
            // JSON keys never have trailing zeros in their decimals, so do not read `p150` as p15.0.
            None if number.len() <= 2 || number.ends_with('0') => (number, ""),
            None => number.split_at_checked(2)?,
        };
        let units = format!("{whole}{decimals:0<DECIMALS_MAX$}").parse().ok()?;
        let well_formed = whole.starts_with(|c: char| c.is_ascii_digit()) && decimals.len() <= DECIMALS_MAX;
        (well_formed && (1..=UNITS_MAX).contains(&units)).then_some(Percentile(units))
    }
}

impl From<PercentileSpec> for Percentile {
    fn from(spec: PercentileSpec) -> Percentile {
        Percentile(UNITS_MAX - UNITS_MAX / spec.one_in)
    }
}

/// Accepts the displayed form and the [key](Percentile::key).
impl FromStr for Percentile {
    type Err = String;

    fn from_str(text: &str) -> Result<Percentile, String> {
        Percentile::parse(text).ok_or_else(|| {
            format!("{text:?} is not a percentile; write p95 or p99.95, with at most {DECIMALS_MAX} decimals")
        })
    }
}

impl fmt::Display for Percentile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(format!("p{}.{}", self.0 / UNITS_PER_PERCENT, self.decimals()).trim_end_matches('.'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::data::latency_histogram;

    #[test]
    fn the_displayed_name_and_the_json_key_parse_to_the_same_percentile() {
        for (label, key) in [("p95", "p95"), ("p99.95", "p9995"), ("p7.5", "p075"), ("p100", "p100")] {
            let percentile: Percentile = label.parse().unwrap();
            assert_eq!((percentile.to_string().as_str(), percentile.key().as_str()), (label, key));
            assert_eq!(key.parse(), Ok(percentile));
        }
        for bad in ["95", "p", "p0", "p.5", "p+5", "p150", "p100.1", "p9.9999999", "p9.9.9", "p9é", "pNaN"] {
            assert!(bad.parse::<Percentile>().is_err(), "{bad}");
        }
    }

    #[test]
    fn a_percentile_needs_ten_samples_above_it() {
        let p95: Percentile = "p95".parse().unwrap();
        let mut histogram = latency_histogram();
        (1..200).for_each(|ns| histogram.record(ns).unwrap());
        assert_eq!(p95.value(&histogram), None);
        histogram.record(200).unwrap();
        assert_eq!(p95.value(&histogram), Some(190));
    }
}
