//! The unit of a metric.

use text::quantity::{Bytes, DurationArg, Fraction};

use crate::compare::metric::without_selectors;

/// A metric's unit, derived from its path in `report.json`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the variants are the units' names")]
pub enum MetricUnit {
    Microseconds,
    Milliseconds,
    Seconds,
    Bytes,
    Share,
    Number,
}

impl MetricUnit {
    /// Returns the unit of the metric at `path`.
    pub fn of(path: &str) -> MetricUnit {
        let path = without_selectors(path).replace("[]", "");
        let says = |end: &str| path.split('.').any(|part| part.ends_with(end) && !part.ends_with("_per_s"));
        match () {
            () if path.ends_with(".count") => MetricUnit::Number,
            () if says("_us") => MetricUnit::Microseconds,
            () if says("_ms") => MetricUnit::Milliseconds,
            () if says("_s") || says("_seconds") => MetricUnit::Seconds,
            () if says("bytes") || says("bytes_max") => MetricUnit::Bytes,
            () if says("share") => MetricUnit::Share,
            () => MetricUnit::Number,
        }
    }

    /// The length of a unit of time.
    pub fn microseconds(self) -> Option<f64> {
        match self {
            MetricUnit::Microseconds => Some(1.0),
            MetricUnit::Milliseconds => Some(1e3),
            MetricUnit::Seconds => Some(1e6),
            MetricUnit::Bytes | MetricUnit::Share | MetricUnit::Number => None,
        }
    }

    pub(super) fn read(self, text: &str) -> Result<f64, String> {
        let seconds = || text.parse::<DurationArg>().map(|span| span.0.as_secs_f64());
        match self {
            MetricUnit::Microseconds => seconds().map(|s| s * 1e6),
            MetricUnit::Milliseconds => seconds().map(|s| s * 1e3),
            MetricUnit::Seconds => seconds(),
            MetricUnit::Bytes => text.parse::<Bytes>().map(|bytes| bytes.0 as f64),
            MetricUnit::Share => text.parse::<Fraction>().map(|share| share.0),
            MetricUnit::Number => {
                text.replace('_', "").parse().map_err(|_| format!("{text:?} is not a number"))
            }
        }
    }
}
