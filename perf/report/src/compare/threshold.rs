//! The loss that matters for each metric.

use std::fmt;
use std::str::FromStr;

use text::quantity::Fraction;

use super::metric::{self, CAPACITY, CAPACITY_PATH};
use crate::latency::percentile::Percentile;

/// The default for throughput, medians and every other metric that is not a tail.
pub const DEFAULT: f64 = 0.1;

/// The default for tails. They depend on a few moments of a run, so on a shared machine they vary several times as much
/// as medians.
pub const TAIL_DEFAULT: f64 = 1.0;

/// One value of `--threshold`, such as `10%` or `p99=50%`.
#[derive(Debug, Clone, PartialEq)]
pub struct Threshold {
    /// The path in `report.json` of the only metric that it applies to.
    path: Option<String>,
    loss: f64,
    typed: String,
}

impl FromStr for Threshold {
    type Err = String;

    fn from_str(text: &str) -> Result<Threshold, String> {
        // A metric's path may contain `=` too.
        let (name, loss) = text.rsplit_once('=').map_or((None, text), |(name, loss)| (Some(name), loss));
        let path = match name {
            Some(CAPACITY) => Some(CAPACITY_PATH.to_owned()),
            Some(name) => Some(metric::resolve(name).map_err(|error| error.to_string())?.1.path),
            None => None,
        };

        let loss = match loss.trim().strip_suffix('%') {
            Some(percent) => percent.trim().parse::<f64>().ok().map(|percent| percent / 100.0),
            None => loss.trim().parse::<Fraction>().ok().map(|share| share.0).filter(|share| *share < 1.0),
        };
        let loss = loss.filter(|loss| loss.is_finite() && *loss >= 0.0);
        let loss = loss.ok_or("write the loss as a percentage, such as 10% or p99=50%")?;

        Ok(Threshold { path, loss, typed: text.to_owned() })
    }
}

impl fmt::Display for Threshold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.typed)
    }
}

/// The thresholds that the user gave.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Thresholds(pub Vec<Threshold>);

impl Thresholds {
    /// Returns the largest acceptable loss of the metric at `path`, as a fraction of the baseline.
    pub fn of(&self, path: &str) -> f64 {
        let given = |wanted| self.0.iter().rfind(|threshold| threshold.path.as_deref() == wanted);

        match given(Some(path)).or(given(None)) {
            Some(threshold) => threshold.loss,
            None if is_tail(path) => TAIL_DEFAULT,
            None => DEFAULT,
        }
    }
}

/// Whether the metric is a percentile above the median, or a longest time.
fn is_tail(path: &str) -> bool {
    let statistic = path.rsplit_once("_us.").map(|(_, statistic)| statistic);
    let percentile = statistic.and_then(|statistic| statistic.parse::<Percentile>().ok());

    percentile.is_some_and(|percentile| percentile.quantile() > 0.5)
        || statistic == Some("max")
        || path.ends_with("pause_ms")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn thresholds(given: &[&str]) -> [f64; 4] {
        let given = Thresholds(given.iter().map(|text| text.parse().unwrap()).collect());
        ["throughput", "p50", "p99", "end_to_end_p99.5"]
            .map(|name| given.of(&metric::lookup(name).unwrap().1.path))
    }

    #[test]
    fn a_named_threshold_overrides_a_general_one_which_overrides_the_defaults() {
        assert_eq!(thresholds(&[]), [0.1, 0.1, 1.0, 1.0]);
        assert_eq!(thresholds(&["produce_p99=250%"]), [0.1, 0.1, 2.5, 1.0]);
        assert_eq!(thresholds(&["p99=50%", "5%"]), [0.05, 0.05, 0.5, 0.05]);
    }

    #[test]
    fn an_ambiguous_or_impossible_threshold_is_refused() {
        for text in ["10", "1", "-5%", "NaN%", "inf%", "", "p99=", "p99", "speed=5%"] {
            assert!(text.parse::<Threshold>().is_err(), "{text}");
        }
    }
}
