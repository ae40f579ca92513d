//! The cgroup limits of a Ringlog broker, and its CPU throttling during the measurement.

use serde::{Deserialize, Serialize};
use text::units;

/// The report warns if at least this fraction of CPU quota periods was throttled, because throttling can then
/// determine p99 latency.
const THROTTLED_SHARE_NOTED: f64 = 0.01;

/// The cgroup limits and CPU throttling of one broker. If a limit changed during the run, its lowest value is
/// reported.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct BrokerContainer {
    /// The node ID.
    pub broker: i32,
    /// The CPU quota, in CPUs.
    pub cpu_limit: Option<f64>,
    /// The memory limit.
    pub memory_limit_bytes: Option<u64>,
    /// Quota periods in which the container was runnable.
    pub periods: u64,
    /// Quota periods in which the container used up its CPU quota.
    pub throttled_periods: u64,
    /// The time for which the container was throttled, summed over CPUs.
    pub throttled_s: f64,
}

impl BrokerContainer {
    /// Formats the CPU quota, if there is one.
    pub fn cpus(&self) -> Option<String> {
        let unit = if self.cpu_limit? == 1.0 { "CPU" } else { "CPUs" };
        Some(format!("{} {unit}", units::significant_trimmed(self.cpu_limit?)))
    }

    /// Describes the throttling, such as `125 of 126 periods`.
    pub fn throttling(&self) -> Option<String> {
        let (throttled, all) = (units::grouped(self.throttled_periods), units::grouped(self.periods));
        (self.periods > 0).then(|| format!("{throttled} of {all} periods"))
    }

    /// Returns a warning about the most throttled broker, because CPU use alone can make a throttled broker look
    /// idle.
    pub fn caveat(containers: &[BrokerContainer]) -> Option<String> {
        let shares =
            containers.iter().map(|c| (c.throttled_periods as f64 / c.periods.max(1) as f64, c.broker));
        let (share, broker) = shares.max_by(|a, b| a.0.total_cmp(&b.0))?;
        (share >= THROTTLED_SHARE_NOTED).then(|| {
            format!(
                "broker {broker} reached its container's CPU limit in {} of the quota periods; raise the limit to \
                 measure the broker itself",
                units::percent(share)
            )
        })
    }
}
