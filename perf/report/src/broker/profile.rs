//! The broker's CPU profile, from a sampling profiler.

use serde::{Deserialize, Serialize};

/// Maximum number of functions to keep.
pub const HOT_MAX: usize = 30;

/// A CPU profile of the broker's threads during the measurement.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Profile {
    /// Samples per second of CPU time.
    pub hertz: u32,
    /// Name of the profiler's output file in the report directory.
    pub file: String,
    /// Up to [`HOT_MAX`] functions with the most samples, in descending order.
    pub hot: Vec<HotFunction>,
}

/// One function in a CPU profile.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct HotFunction {
    /// The function's fraction (0 to 1) of all samples, excluding its callees.
    pub share: f64,
    /// The executable, library or kernel that contains the function.
    pub module: String,
    /// The symbol name.
    pub symbol: String,
}
