//! CPU, disk and network usage of the hosts of a run, for any broker.

use serde::{Deserialize, Serialize};
use text::units;

/// The maximum number of intervals in a host's timeline.
pub const TIMELINE_POINTS_MAX: u32 = 120;

/// What a host did in a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HostRole {
    /// It ran a broker.
    #[default]
    Broker,
    /// It generated load.
    Client,
    /// It ran a broker and generated load.
    BrokerAndClient,
}

impl HostRole {
    /// The role in words.
    pub fn label(self) -> &'static str {
        match self {
            HostRole::Broker => "broker",
            HostRole::Client => "client",
            HostRole::BrokerAndClient => "broker and client",
        }
    }
}

/// A host's mean usage over a period. A figure that the host does not provide is `None`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct HostRates {
    /// The busy fraction (0 to 1) of all CPUs, without I/O wait and steal time.
    pub cpu_share: f64,
    /// The busy fraction of the busiest CPU, which reveals a bottleneck in one thread or interrupt queue.
    pub busiest_cpu_share: f64,
    /// The fraction of time that the hypervisor took from the two most affected CPUs in use.
    pub steal_share: f64,
    /// MB/s written to [`HostUsage::disks`].
    pub disk_write_mb_per_s: Option<f64>,
    /// MB/s read from these disks.
    pub disk_read_mb_per_s: Option<f64>,
    /// Reads and writes per second.
    pub disk_iops: Option<f64>,
    /// The fraction of time in which the busiest disk had requests in flight.
    pub disk_busy_share: Option<f64>,
    /// MB/s received on [`HostUsage::interfaces`].
    pub network_in_mb_per_s: Option<f64>,
    /// MB/s sent on these interfaces.
    pub network_out_mb_per_s: Option<f64>,
}

/// One point of a host's timeline.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct HostInterval {
    /// Start time, in seconds from the start of the measurement.
    pub start_s: f64,
    /// The length of the interval in seconds.
    pub length_s: f64,
    /// The usage in the interval.
    #[serde(flatten)]
    pub rates: HostRates,
}

/// The usage of the broker's process on a host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct BrokerProcessUsage {
    /// User and system CPU time during [`HostUsage::window_s`].
    pub cpu_seconds: f64,
    /// The number of CPUs that the process may use.
    pub cpus_available: usize,
    /// The largest sampled resident set size.
    pub rss_bytes: u64,
}

/// One host's usage during the measurement.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct HostUsage {
    /// The SSH destination, or `local` for the host that ran the command.
    pub host: String,
    /// What the host did.
    pub role: HostRole,
    /// The number of online CPUs.
    pub cpus: usize,
    /// The block devices that the disk figures cover.
    pub disks: Vec<String>,
    /// The interfaces that the network figures cover.
    pub interfaces: Vec<String>,
    /// The time between the first and the last sample.
    pub window_s: f64,
    /// The usage over `window_s`.
    #[serde(flatten)]
    pub mean: HostRates,
    /// `None` unless the broker's process is known and was sampled throughout the measurement.
    pub broker_process: Option<BrokerProcessUsage>,
    /// The usage over time. Longer runs have longer intervals.
    pub timeline: Vec<HostInterval>,
}

impl HostUsage {
    /// Whether the samples span a measurement of `wall_s` seconds, to within a tenth or one second.
    pub fn covers(&self, wall_s: f64) -> bool {
        (self.window_s - wall_s).abs() <= (wall_s / 10.0).max(1.0)
    }

    /// Summarizes the usage in one line.
    pub fn sentence(&self) -> String {
        let mean = &self.mean;
        let pair = |a: Option<f64>, b: Option<f64>| Some((units::significant(a?), units::significant(b?)));
        let disk = pair(mean.disk_write_mb_per_s, mean.disk_read_mb_per_s)
            .map_or_else(String::new, |(written, read)| {
                format!(" · disk {written} MB/s written, {read} read")
            });
        let network = pair(mean.network_in_mb_per_s, mean.network_out_mb_per_s)
            .map_or_else(String::new, |(received, sent)| {
                format!(" · network {received} MB/s in, {sent} out")
            });
        format!(
            "{} ({}): {} of {}{disk}{network}",
            self.host,
            self.role.label(),
            units::percent(mean.cpu_share),
            units::counted(self.cpus as u64, "CPU"),
        )
    }
}

/// Drops meaningless digits, which would make up much of the timelines in `report.json`.
pub fn rounded(value: f64) -> f64 {
    (value * 1e4).round() / 1e4
}
