//! The observed figures of one broker, local or remote.

use serde::{Deserialize, Serialize};
use text::units;

use super::backlog::JournalBacklog;
use super::iops::IopsShortage;
use super::shards::BrokerShards;
use super::stages::BrokerStages;
use crate::host::disk::per_s;
use crate::run::data::{BufferMode, DiskUse, MachineFingerprint};

/// One broker. All but its id, address and round trip come from Ringlog's admin endpoint.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ObservedBroker {
    /// The broker's node ID.
    pub id: i32,
    /// The broker's advertised address.
    pub address: String,
    /// The round trip of a Metadata request while the run was being set up.
    pub round_trip_us: Option<f64>,
    /// The address of the broker's admin endpoint.
    pub admin: Option<String>,
    /// Product and version, for example `ringlog 0.1.0 (a1b2c3d)`.
    pub version: Option<String>,
    /// The broker's I/O backend, such as `io_uring` or `epoll`.
    pub io_backend: Option<String>,
    /// Whether the broker's buffers were registered with io_uring.
    pub buffers: BufferMode,
    /// The size of the broker's buffer pool.
    pub pool_bytes: Option<u64>,
    /// Whether `server.busy_poll_us` is set, so that CPU time says little about the load.
    pub busy_polls: bool,
    /// The broker's hardware.
    pub machine: Option<MachineFingerprint>,
    /// CPU time of the broker's process during the measurement.
    pub cpu_seconds: Option<f64>,
    /// The broker's resident memory at the last sample.
    pub rss_bytes: Option<u64>,
    /// The broker's stage latencies and per-core CPU utilization.
    pub stages: Option<BrokerStages>,
    /// The mean time that Produce requests waited for journal commits.
    pub commit_wait_us: Option<f64>,
    /// The mean time from the commit to the response, which includes the wait for followers.
    pub acknowledge_us: Option<f64>,
    /// The broker's journal backlog.
    pub backlog: Option<JournalBacklog>,
    /// The broker's shards, which the report lists under `broker`.
    #[serde(skip)]
    pub shards: Option<BrokerShards>,
    /// Set if a known IOPS limit is too low for the number of shards.
    pub iops_shortage: Option<IopsShortage>,
    /// The activity of the disk that holds the broker's data directory.
    pub disk: Option<DiskUse>,
    /// A note on broker information that could not be obtained.
    pub note: Option<String>,
}

impl ObservedBroker {
    /// Stores the stages, and the mean waits that follow from them.
    pub fn set_stages(&mut self, stages: Option<BrokerStages>) {
        self.commit_wait_us = stages.as_ref().and_then(BrokerStages::commit_wait_us);
        self.acknowledge_us = stages.as_ref().and_then(|stages| Some(stages.produce("acknowledge")?.mean));
        self.stages = stages;
    }

    /// Returns the highest CPU utilization among the broker's cores.
    pub fn busiest_core(&self) -> Option<f64> {
        self.stages.as_ref()?.cores.iter().map(|core| core.busy_share).reduce(f64::max)
    }

    /// Returns the write rate of the broker's process, or of the whole disk if the kernel has no per-process I/O
    /// counters.
    pub fn written_mb_per_s(&self) -> Option<f64> {
        let disk = self.disk.as_ref()?;
        Some(per_s(disk.broker_written_bytes.unwrap_or(disk.total.written_bytes), disk.window_s) / 1e6)
    }

    /// The p99 of one stage of Produce requests.
    pub fn produce_p99_us(&self, stage: &str) -> Option<f64> {
        self.stages.as_ref()?.produce(stage)?.p99
    }

    /// The sum of the p99 of journal writes and of flushes. On a write-through device, the write does the flush's work.
    pub fn flush_p99_us(&self) -> Option<f64> {
        Some(self.produce_p99_us("journal")? + self.produce_p99_us("flush")?)
    }

    /// Formats the broker's main figures as one line. Returns `None` if there are none.
    pub fn sentence(&self) -> Option<String> {
        let parts = [
            self.version.clone(),
            self.io_backend.clone(),
            self.machine.as_ref().map(MachineFingerprint::size),
            Some(format!("busiest core {}", units::percent(self.busiest_core()?))),
            self.written_mb_per_s().map(|rate| format!("disk {} MB/s", units::significant(rate))),
            self.flush_p99_us().map(|us| format!("write + flush p99 {}", units::latency((us * 1e3) as u64))),
        ];
        Some(format!("broker {}: {}", self.id, parts.into_iter().flatten().collect::<Vec<_>>().join(" · ")))
    }
}
