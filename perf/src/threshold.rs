//! The `--threshold` option of every command that compares runs.

use report::compare::threshold::{Threshold, Thresholds};

/// The loss that matters.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct ThresholdArgs {
    /// Largest acceptable loss, for all metrics (5%) or for one (p99=50%); may be repeated [default: 10%, and 100% for
    /// percentiles above p50]
    #[arg(long, value_name = "[METRIC=]PERCENT")]
    pub threshold: Vec<Threshold>,
}

impl ThresholdArgs {
    /// Returns the given thresholds.
    pub fn thresholds(&self) -> Thresholds {
        Thresholds(self.threshold.clone())
    }
}
