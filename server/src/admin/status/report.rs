//! The status query and a broker's report. Brokers of different releases exchange them as JSON, so field names are
//! part of the inter-broker protocol, and every field has a default.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A query that limits a broker's report to one topic or group, and requests the details of that topic or group.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StatusQuery {
    pub(crate) topic: Option<String>,
    pub(crate) group: Option<String>,
}

impl StatusQuery {
    pub(crate) fn wants_topic(&self, name: &str) -> bool {
        self.topic.as_deref().is_none_or(|topic| topic == name)
    }

    pub(crate) fn wants_group(&self, name: &str) -> bool {
        self.group.as_deref().is_none_or(|group| group == name)
    }
}

/// The part of the status that only this broker knows.
#[derive(Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct BrokerReport {
    pub(crate) version: String,
    pub(crate) faults: Vec<String>,
    pub(crate) warnings: Vec<String>,
    pub(crate) connections: usize,
    /// The free space of the fullest log directory.
    pub(crate) disk_free_bytes: u64,
    pub(crate) traffic: Traffic,
    pub(crate) topics: BTreeMap<String, TopicTotals>,
    /// The partitions that belong to the queried topic and that the broker leads.
    pub(crate) partitions: BTreeMap<i32, PartitionLog>,
    /// The tiers of those partitions, if the topic is tiered.
    pub(crate) tiers: BTreeMap<i32, PartitionTiers>,
    /// The groups that the broker coordinates.
    pub(crate) groups: BTreeMap<String, GroupReport>,
    /// Whether groups or offsets are missing, because of a limit or a coordinator that is loading.
    pub(crate) omits_groups: bool,
}

/// Counters since startup, from which the browser computes rates and percentiles.
#[derive(Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Traffic {
    /// The broker's monotonic clock.
    pub(crate) at_ms: u64,
    pub(crate) produced_records: u64,
    pub(crate) produced_bytes: u64,
    pub(crate) fetched_bytes: u64,
    pub(crate) replicated_bytes: u64,
    pub(crate) produce_latency: LatencyBuckets,
    pub(crate) fetch_latency: LatencyBuckets,
}

/// Request counts by the upper bound of their latency in microseconds.
pub(crate) type LatencyBuckets = BTreeMap<u64, u64>;

#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TopicTotals {
    /// The number of partitions that the broker leads.
    pub(crate) led: usize,
    /// The number of offsets in the partitions that the broker leads. It includes transaction markers and records
    /// removed by compaction.
    pub(crate) records: u64,
    /// The size of all local replicas.
    pub(crate) bytes: u64,
    /// The size in the bucket of the partitions that the broker leads.
    pub(crate) remote_bytes: u64,
    /// The size of the closed segments that await their upload, and the longest wait.
    pub(crate) upload_lag_bytes: u64,
    pub(crate) upload_lag_seconds: u64,
}

#[derive(Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PartitionLog {
    pub(crate) start: i64,
    pub(crate) high_watermark: i64,
    pub(crate) bytes: u64,
}

#[derive(Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PartitionTiers {
    pub(crate) local_start: i64,
    /// The first and last offset in the bucket, unless it has none.
    pub(crate) remote: Option<(i64, i64)>,
    pub(crate) remote_bytes: u64,
    pub(crate) upload_lag_bytes: u64,
    pub(crate) upload_lag_seconds: u64,
}

#[derive(Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct GroupReport {
    pub(crate) state: String,
    pub(crate) protocol: String,
    /// The number of committed offsets.
    pub(crate) partitions: usize,
    /// The number of committed offsets whose lag is unknown, and which `lag` therefore excludes.
    pub(crate) unknown: usize,
    pub(crate) lag: i64,
    pub(crate) age_ms: Option<i64>,
    /// The group's members. Empty unless the query names this group.
    pub(crate) members: Vec<MemberReport>,
    /// The group's offsets by topic. Empty unless the query names this group.
    pub(crate) offsets: BTreeMap<String, Vec<OffsetReport>>,
}

#[derive(Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MemberReport {
    pub(crate) id: String,
    pub(crate) client_id: String,
    pub(crate) host: String,
    pub(crate) partitions: usize,
}

#[derive(Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct OffsetReport {
    pub(crate) partition: i32,
    pub(crate) committed: i64,
    pub(crate) lag: Option<i64>,
    pub(crate) age_ms: Option<i64>,
}
