//! The state in which a benchmark found a broker host.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The results of checking a broker host before the benchmark.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostHealth {
    /// Direct 4 KiB writes per second on the data disk, or `None` if they were not measured.
    pub write_iops: Option<u64>,
    /// What could distort the results, each with its remedy.
    pub warnings: Vec<String>,
}

/// Lists each warning once, after the names of the hosts that have it.
pub fn warnings_of<'a>(hosts: impl IntoIterator<Item = (&'a str, &'a HostHealth)>) -> Vec<String> {
    let mut hosts_by_warning = BTreeMap::<&str, Vec<&str>>::new();
    for (host, health) in hosts {
        for warning in &health.warnings {
            hosts_by_warning.entry(warning).or_default().push(host);
        }
    }

    hosts_by_warning.iter().map(|(warning, hosts)| format!("{}: {warning}", hosts.join(", "))).collect()
}

/// The result of waiting for an idle disk before a run.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct DiskIdleWait {
    /// Total duration of the wait, including the wait for free space.
    pub seconds: f64,
    /// Whether the disk became idle. If false, the wait timed out.
    pub reached: bool,
    /// Bytes of dirty memory and memory under writeback at the end of the wait.
    pub dirty_bytes: u64,
    /// Bytes written to the disk between the last two polls.
    pub written_bytes: u64,
    /// Free space at the end of the wait.
    pub free_bytes: u64,
    /// Whether the previous run's space had been freed.
    pub space_back: bool,
}

impl DiskIdleWait {
    /// Combines the results of two hosts into the worse value of each field.
    #[must_use]
    pub fn worst(self, other: DiskIdleWait) -> DiskIdleWait {
        DiskIdleWait {
            seconds: self.seconds.max(other.seconds),
            reached: self.reached && other.reached,
            dirty_bytes: self.dirty_bytes.max(other.dirty_bytes),
            written_bytes: self.written_bytes.max(other.written_bytes),
            free_bytes: self.free_bytes.min(other.free_bytes),
            space_back: self.space_back && other.space_back,
        }
    }
}
