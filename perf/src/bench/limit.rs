//! Parses the limit of a search, such as `p99.9=5ms`.

use std::fmt;
use std::str::FromStr;

use hdrhistogram::Histogram;
use report::compare::metric;
use report::curve::CurveLimit;
use report::latency::percentile::Percentile;
use text::quantity::DurationArg;

use super::slo::Slo;

/// The value of `--limit`.
#[derive(Clone, PartialEq, Debug)]
pub enum SearchLimit {
    /// A limit on the produce response time, which must also hold in each half of a run.
    Response(LatencyLimit),
    /// A limit on any other metric.
    Other(Slo),
}

impl FromStr for SearchLimit {
    type Err = String;

    fn from_str(text: &str) -> Result<SearchLimit, String> {
        let name = text.split(['=', '<', '>']).next().unwrap_or_default();
        if response_percentile(name).is_some() {
            return text.parse().map(SearchLimit::Response);
        }
        let slo = if text.contains(['<', '>']) { text.to_string() } else { text.replacen('=', "<= ", 1) };
        slo.parse().map(SearchLimit::Other)
    }
}

fn response_percentile(name: &str) -> Option<Percentile> {
    let (_, spec) = metric::lookup(name.trim())?;
    spec.path.strip_prefix("produce.response_us.")?.parse().ok()
}

/// An upper bound on a response time percentile.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct LatencyLimit {
    /// The percentile.
    pub percentile: Percentile,
    /// The limit in microseconds.
    pub us: f64,
}

impl LatencyLimit {
    /// Converts the limit to its representation in `curve.json`.
    #[must_use]
    pub fn facts(self) -> CurveLimit {
        CurveLimit { percentile: self.percentile.key(), label: self.to_string(), us: self.us }
    }

    /// Whether these latencies meet the limit; `None` if there are too few for the percentile.
    #[must_use]
    pub fn holds(self, histogram: &Histogram<u64>) -> Option<bool> {
        self.percentile.us(histogram).map(|us| us <= self.us)
    }
}

impl FromStr for LatencyLimit {
    type Err = String;

    fn from_str(text: &str) -> Result<LatencyLimit, String> {
        let wrong = || format!("{text:?} is not a limit; write p99.9=5ms");
        let (label, time) = text.split_once(['=', '<']).ok_or_else(wrong)?;
        let percentile = response_percentile(label).ok_or_else(wrong)?;
        let us = time.trim_start_matches(['=', '<']).parse::<DurationArg>()?.0.as_secs_f64() * 1e6;
        if us > 0.0 { Ok(LatencyLimit { percentile, us }) } else { Err(wrong()) }
    }
}

impl fmt::Display for LatencyLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ≤ {} ms", self.percentile, self.us / 1e3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_on_another_metric_is_an_slo() {
        let slo = "end_to_end_us.p99 <= 5ms".parse().expect("an SLO");
        assert_eq!("end_to_end_p99=5ms".parse(), Ok(SearchLimit::Other(slo)));
        assert!(matches!("produce_p99<5ms".parse(), Ok(SearchLimit::Response(_))));
        assert!("speed=5ms".parse::<SearchLimit>().is_err());
    }

    #[test]
    fn limit_parses_any_percentile_and_a_duration() {
        let limit: LatencyLimit = "p99.9=5ms".parse().expect("a limit");
        assert_eq!((limit.percentile.quantile(), limit.us), (0.999, 5_000.0));
        assert_eq!("p95=5ms".parse::<LatencyLimit>().expect("a limit").to_string(), "p95 ≤ 5 ms");
        assert_eq!(limit.facts().percentile, "p999");
        assert_eq!(limit.to_string(), "p99.9 ≤ 5 ms");
        for same in ["produce_p999=5ms", "produce.response_us.p99.9 < 5ms", "p99.9<=5ms"] {
            assert_eq!(same.parse(), Ok(limit), "{same}");
        }
        for bad in ["p99.9", "p0=5ms", "p99=0ms", "p99=soon"] {
            assert!(bad.parse::<LatencyLimit>().is_err(), "{bad}");
        }
    }
}
