//! The cluster of a run with `--brokers`, as it describes itself.

use serde::{Deserialize, Serialize};
use text::units;

use super::backlog::JournalBacklog;
use super::iops::IopsShortage;
use super::shards::BrokerShards;
use super::stages::BrokerStages;
use crate::host::disk::per_s;
use crate::run::data::{Acks, DiskUse, DurabilityMode, MachineFingerprint};

/// A cluster that the benchmark did not start.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct RemoteCluster {
    /// The cluster id from Metadata.
    pub cluster_id: Option<String>,
    /// The effective settings of the run's topics.
    pub topic: TopicDurability,
    /// The brokers, by id.
    pub brokers: Vec<RemoteBroker>,
    /// Notes on cluster information that could not be obtained.
    pub notes: Vec<String>,
}

/// The topic settings that determine the durability of an acknowledgement. If topics differ, each field has the least
/// durable value. A field is `None` if the broker did not report it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicDurability {
    /// The number of replicas of a partition.
    pub replication_factor: Option<i64>,
    /// `min.insync.replicas`.
    pub min_insync_replicas: Option<i64>,
    /// `flush.messages`.
    pub flush_messages: Option<i64>,
    /// `flush.ms`.
    pub flush_ms: Option<i64>,
    /// Redpanda's `write.caching`.
    pub write_caching: Option<bool>,
}

/// One broker of a remote cluster. All but its id, address and round trip come from Ringlog's admin endpoint.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct RemoteBroker {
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

impl TopicDurability {
    /// The name and displayed value of each setting.
    pub fn rows(&self) -> [(&'static str, String); 4] {
        let text = |value| match value {
            None => "unknown".to_string(),
            Some(i64::MAX) => "never".to_string(),
            Some(number) => number.to_string(),
        };
        let flush_rule = match self.write_caching {
            Some(is_caching) => ("write.caching", is_caching.to_string()),
            None => ("flush.messages", text(self.flush_messages)),
        };
        [
            ("replication factor", text(self.replication_factor)),
            ("min.insync.replicas", text(self.min_insync_replicas)),
            flush_rule,
            ("flush.ms", text(self.flush_ms)),
        ]
    }
}

impl RemoteBroker {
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

impl RemoteCluster {
    /// Derives the durability mode from the topic settings. Without `flush.messages` or `write.caching` it is unknown,
    /// because brokers that lack those settings have their own flush rules.
    pub fn durability(&self, acks: Acks) -> DurabilityMode {
        let flush_ms = self.topic.flush_ms.unwrap_or(i64::MAX);
        if let Some(is_caching) = self.topic.write_caching {
            // Redpanda never flushes by count, and waits for a flush only with `acks=all`.
            return if !is_caching && acks == Acks::All {
                DurabilityMode::Flushed { acks }
            } else {
                DurabilityMode::Relaxed { acks, flush_messages: i64::MAX, flush_ms }
            };
        }

        // `flush.ms=0` means a flush before the acknowledgement only in Ringlog. Kafka applies `flush.ms` in a
        // background task.
        let is_ringlog = self.versions().is_some();
        match self.topic.flush_messages {
            Some(1) => DurabilityMode::Flushed { acks },
            Some(_) if is_ringlog && flush_ms == 0 => DurabilityMode::Flushed { acks },
            Some(flush_messages @ 2..) => DurabilityMode::Relaxed { acks, flush_messages, flush_ms },
            _ => DurabilityMode::Unknown { acks },
        }
    }

    /// The distinct versions of the brokers; `None` if none is known.
    pub fn versions(&self) -> Option<String> {
        let mut versions: Vec<&str> =
            self.brokers.iter().filter_map(|broker| broker.version.as_deref()).collect();
        versions.sort_unstable();
        versions.dedup();
        if versions.len() > 1 {
            // Drop bare product names, which come from brokers whose admin endpoint is unavailable.
            versions.retain(|version| version.contains(' '));
        }
        (!versions.is_empty()).then(|| versions.join(", "))
    }

    /// The cluster's size and the topic settings in one line.
    pub fn sentence(&self) -> String {
        let size = (!self.brokers.is_empty()).then(|| units::counted(self.brokers.len() as u64, "broker"));
        let settings = self.topic.rows().map(|(name, value)| format!("{name} {value}"));
        size.into_iter().chain(settings).collect::<Vec<_>>().join(" · ")
    }

    /// The notes of the cluster and its brokers. Brokers with the same note share a line.
    pub fn all_notes(&self) -> Vec<String> {
        let mut grouped: Vec<(&str, Vec<String>)> = Vec::new();
        for broker in &self.brokers {
            let Some(note) = broker.note.as_deref() else { continue };
            match grouped.iter_mut().find(|(known, _)| *known == note) {
                Some((_, ids)) => ids.push(broker.id.to_string()),
                None => grouped.push((note, vec![broker.id.to_string()])),
            }
        }
        let of_brokers = grouped.iter().map(|(note, ids)| {
            format!("{} {}: {note}", if ids.len() == 1 { "broker" } else { "brokers" }, ids.join(", "))
        });
        self.notes.iter().cloned().chain(of_brokers).collect()
    }
}
