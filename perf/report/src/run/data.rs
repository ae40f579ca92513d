//! The settings, machine and broker details in a [`RunReport`](super::document::RunReport), and their display text.

pub use load::SetupTimes;
pub use load::interval::{
    Counts, INTERVALS_MAX, Interval, LATENCY_NS_MAX, LatencySet, OPERATIONS, SamplesOf, interval_length,
    latency_histogram,
};
pub use load::plan::Acks;
pub use load::warm::WarmEnd;
use serde::{Deserialize, Serialize};
use text::units;

use crate::broker::backlog::JournalBacklog;
use crate::broker::container::BrokerContainer;
use crate::broker::iops::IopsShortage;
use crate::broker::placement::ProcessPlacement;
use crate::broker::shards::BrokerShards;
use crate::broker::stages::{BrokerStages, NodeCores};

pub use crate::broker::profile::Profile;
pub use crate::host::disk::DiskUse;
pub use crate::host::floors::{Floor, FloorGroup, FloorRatio, FloorUnit, Floors, FloorsSource};

/// Schema version of `report.json`. It is incremented when a key is removed or changes its meaning.
pub const SCHEMA_VERSION: u32 = 1;

/// The overall verdict on a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The results are trustworthy.
    Valid,
    /// The schedule was missed or requests failed, so the results do not describe the requested load.
    Invalid,
    /// Records were lost, duplicated, reordered or corrupted.
    DataCheckFailed,
}

impl Verdict {
    /// Returns the exit code of `ringlog bench` for this verdict.
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Valid => 0,
            Self::DataCheckFailed => 5,
            Self::Invalid => 6,
        }
    }

    /// Returns the display text.
    pub fn word(self) -> &'static str {
        match self {
            Self::Valid => "VALID",
            Self::Invalid => "INVALID",
            Self::DataCheckFailed => "DATA CHECK FAILED",
        }
    }
}

/// A setting's effective value and its source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    /// The setting's full name, for example `load.record_bytes` or `log.segment.bytes`.
    pub name: String,
    /// The effective value as text.
    pub value: String,
    /// The source of the value.
    pub origin: Origin,
}

/// The source of a setting's value, in increasing order of precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// The built-in default.
    Default,
    /// The workload file or the embedded workload.
    Workload,
    /// The settings file.
    File,
    /// `--set name=value`.
    Set,
    /// An environment variable.
    Environment,
    /// A dedicated command-line flag.
    Flag,
    /// Computed by the tool, such as a free port or a plan adjusted to fit the disk.
    Derived,
}

impl Origin {
    /// Returns the display text.
    pub fn word(self) -> &'static str {
        match self {
            Self::Default => "default",
            Self::Workload => "workload",
            Self::File => "file",
            Self::Set => "--set",
            Self::Environment => "environment",
            Self::Flag => "flag",
            Self::Derived => "derived",
        }
    }
}

/// The results of an adaptive warm-up, which runs until two consecutive windows agree.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WarmUpFacts {
    /// The reason why the warm-up ended.
    pub end: WarmEnd,
    /// Number of partitions that had received no record by the end.
    pub untouched: u64,
    /// An earlier measurement of this load on this broker, with which the first window was compared.
    pub before: Option<WarmWindowFacts>,
    /// The windows in chronological order.
    pub windows: Vec<WarmWindowFacts>,
}

/// One window of a warm-up.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WarmWindowFacts {
    /// Start time, in seconds from the start of the load.
    pub start_s: f64,
    /// The length of the window in seconds.
    pub length_s: f64,
    /// Records acknowledged or read.
    pub records: u64,
    /// Throughput of keys and values, in MB/s (10^6 bytes).
    pub mb_per_s: f64,
    /// Median produce response time.
    pub p50_us: Option<f64>,
}

/// How producers paced their records.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(tag = "model", rename_all = "snake_case")]
pub enum Arrivals {
    /// An open loop with evenly spaced records.
    Fixed {
        /// Planned records per second over all producers.
        records_per_s: f64,
    },
    /// An open loop with exponentially distributed gaps.
    Poisson {
        /// Mean planned records per second over all producers.
        records_per_s: f64,
    },
    /// A closed loop: a new request is sent whenever one of the `depth` in-flight requests completes.
    Closed {
        /// Requests in flight per producer.
        depth: u32,
    },
}

impl Arrivals {
    /// Returns the planned rate of an open loop, over all producers.
    pub fn records_per_s(self) -> Option<f64> {
        match self {
            Self::Fixed { records_per_s } | Self::Poisson { records_per_s } => Some(records_per_s),
            Self::Closed { .. } => None,
        }
    }

    /// Returns the display text.
    pub fn label(self) -> String {
        match self {
            Self::Fixed { records_per_s } => {
                format!("open loop, {} records/s, fixed gaps", units::grouped(records_per_s.round() as u64))
            }
            Self::Poisson { records_per_s } => {
                format!("open loop, {} records/s, Poisson", units::grouped(records_per_s.round() as u64))
            }
            Self::Closed { depth } => format!("closed loop, depth {depth}"),
        }
    }
}

/// The settings that define the load.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LoadSettings {
    /// How producers paced their records.
    pub arrivals: Arrivals,
    /// Value size in bytes, or the mean if sizes vary.
    pub record_bytes: u64,
    /// Target size of a record batch.
    pub batch_bytes: u64,
    /// How long a producer may wait to fill a batch, in milliseconds.
    pub linger_ms: f64,
    /// Simulated network latency added to each round trip, in milliseconds.
    pub rtt_ms: f64,
    /// The number of topics.
    pub topics: u32,
    /// The number of partitions per topic. With topic profiles, it is that of the largest topic.
    pub partitions: u32,
    /// Partitions of all topics. `None` without topic profiles.
    pub total_partitions: Option<u32>,
    /// Number of producers.
    pub producers: u32,
    /// Number of consumers per group.
    pub consumers: u32,
    /// Number of consumer groups. Each group reads all records.
    pub groups: u32,
    /// Number of distinct keys, or 0 for records without keys.
    pub keys: u64,
    /// Number of records that each producer scheduled at the same instant.
    pub batch_records: u32,
    /// The sequence of rates, in the workload file's syntax.
    pub rate_plan: Option<String>,
    /// With `--rate-of-max`, the maximum rate that the initial closed loop measured.
    pub max_records_per_s: Option<f64>,
    /// The producers' `acks` setting.
    pub acks: Acks,
    /// The compression codec: `none`, `gzip`, `snappy`, `lz4` or `zstd`.
    pub compression: String,
    /// Whether producers are idempotent.
    pub idempotence: bool,
    /// The transaction size, as a record count or a duration with its unit. `None` without transactions.
    pub transaction: Option<String>,
    /// The security protocol: `SSL`, `SASL_PLAINTEXT` or `SASL_SSL`. `None` for unauthenticated plaintext.
    pub security: Option<String>,
    /// Random seed for arrivals, sizes, keys and payloads.
    pub seed: u64,
}

impl LoadSettings {
    /// Describes the topic layout, such as `6 partitions` or `20 topics × 6 partitions`.
    #[must_use]
    pub fn layout(&self) -> String {
        let partitions = units::counted(self.total_partitions.unwrap_or(self.partitions).into(), "partition");
        match self.topics {
            1 => partitions,
            topics if self.total_partitions.is_some() => {
                format!("{}, {partitions}", units::counted(topics.into(), "topic"))
            }
            topics => format!("{} × {partitions}", units::counted(topics.into(), "topic")),
        }
    }

    /// Describes the linger, such as `linger 5 ms`.
    #[must_use]
    pub fn linger(&self) -> String {
        format!("linger {} ms", units::significant_trimmed(self.linger_ms))
    }

    /// Returns the transaction and security settings as a suffix for a summary line, each preceded by ` · `. Empty if
    /// the load uses neither.
    #[must_use]
    pub fn extras(&self) -> String {
        let unit = |size: &str| if size.ends_with(char::is_alphabetic) { "" } else { " records" };
        let transactions =
            self.transaction.iter().map(|size| format!(" · transactions of {size}{}", unit(size)));
        transactions.chain(self.security.iter().map(|protocol| format!(" · {protocol}"))).collect()
    }
}

/// The durability that an acknowledgement guaranteed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "mode", rename_all = "snake_case")]
pub enum DurabilityMode {
    /// Records were written and flushed to disk before the acknowledgement.
    Flushed {
        /// The producers' `acks` setting.
        acks: Acks,
    },
    /// Written to the page cache or device without a flush per acknowledgement.
    Relaxed {
        /// The producers' `acks` setting.
        acks: Acks,
        /// Effective `flush.messages`.
        flush_messages: i64,
        /// Effective `flush.ms`.
        flush_ms: i64,
    },
    /// The broker did not report its flush settings.
    Unknown {
        /// The producers' `acks` setting.
        acks: Acks,
    },
}

/// A suffix of the stored durability label, which is used to match saved reports. It is stored for
/// every broker, although only Ringlog flushes this way.
const FLUSH_METHOD: &str = " (fdatasync per group)";

/// Returns a stored durability label for display, without the suffix that applies only to Ringlog, and with a
/// short name for relaxed topics that have no flush limit.
pub fn displayed_durability(label: &str) -> &str {
    const NEVER_FLUSHED: [&str; 3] = [
        "acks=0, relaxed (no flush limit)",
        "acks=1, relaxed (no flush limit)",
        "acks=all, relaxed (no flush limit)",
    ];
    label
        .split_once("(flush.messages=never, flush.ms=never;")
        .and_then(|(mode, _)| NEVER_FLUSHED.into_iter().find(|text| text.starts_with(mode)))
        .or_else(|| label.strip_suffix(FLUSH_METHOD))
        .unwrap_or(label)
}

impl DurabilityMode {
    /// The label that reports store.
    pub fn label(&self) -> String {
        match self {
            Self::Flushed { acks } => format!("acks={}, flushed{FLUSH_METHOD}", acks.word()),
            Self::Relaxed { acks, flush_messages, flush_ms } => {
                let count = if *flush_messages == i64::MAX {
                    "never".to_string()
                } else {
                    flush_messages.to_string()
                };
                let time = if *flush_ms == i64::MAX { "never".to_string() } else { flush_ms.to_string() };
                let lost = match (*flush_messages, *flush_ms) {
                    (i64::MAX, i64::MAX) => "; what a power cut takes is unbounded",
                    _ => "",
                };
                format!("acks={}, relaxed (flush.messages={count}, flush.ms={time}{lost})", acks.word())
            }
            Self::Unknown { acks } => format!("acks={}, flush unknown (not our broker)", acks.word()),
        }
    }
}

/// Whether the broker's buffers were registered with io_uring.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BufferMode {
    /// The buffers were registered, so the kernel pinned them only once.
    Registered,
    /// Not registered: the memlock limit is too small, or the broker uses epoll.
    Unregistered,
    /// The broker does not report it.
    #[default]
    Unknown,
}

impl BufferMode {
    /// Returns the display text.
    pub fn word(self) -> &'static str {
        match self {
            Self::Registered => "registered",
            Self::Unregistered => "unregistered (memlock limit)",
            Self::Unknown => "unknown",
        }
    }
}

/// The available information about the broker under test.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct BrokerFacts {
    /// Name and version, for example `ringlog 0.1.0`, or `unknown`.
    pub name: String,
    /// Bootstrap address.
    pub address: String,
    /// The process ID, if this run started the broker.
    pub pid: Option<u32>,
    /// The CPUs that the broker was pinned to.
    pub cores: Vec<u32>,
    /// Where the local brokers and their load generator ran.
    pub placement: Vec<ProcessPlacement>,
    /// User and system CPU time during the measurement, in seconds.
    pub cpu_seconds: Option<f64>,
    /// The number of CPUs on which the local broker processes could work.
    pub cpus_available: Option<usize>,
    /// The time that their threads ran or waited for a CPU, as a fraction (0 to 1) of the time of those CPUs.
    pub runnable_share: Option<f64>,
    /// Highest resident memory seen, in bytes.
    pub rss_bytes_max: Option<u64>,
    /// Configured buffer pool, in bytes.
    pub pool_bytes: Option<u64>,
    /// Whether the broker's buffers were registered with io_uring.
    pub buffers: BufferMode,
    /// The brokers' I/O backend, such as `io_uring` or `epoll`.
    pub io_backend: Option<String>,
    /// Time from the start until every broker listed all brokers, in milliseconds.
    pub ready_ms: Option<f64>,
    /// How long the benchmark waited for the brokers that it started to zero-fill their journals, in seconds.
    pub journal_fill_wait_s: Option<f64>,
    /// What those brokers had left to fill when the wait ended, in bytes.
    pub journal_unfilled_bytes: Option<u64>,
    /// The stages of a single broker, copied from the report's `brokers`, which is what readers use.
    pub stages: Option<BrokerStages>,
    /// The load per core of several brokers, likewise copied from `brokers`.
    pub nodes: Vec<NodeCores>,
    /// The journal backlog, summed over the brokers that reported one.
    pub backlog: Option<JournalBacklog>,
    /// The shards of each local or remote Ringlog broker.
    pub shards: Vec<BrokerShards>,
    /// Set if a known IOPS limit is too low for the number of shards.
    pub iops_shortage: Option<IopsShortage>,
    /// The Ringlog brokers that have cgroup limits, by node ID.
    pub containers: Vec<BrokerContainer>,
    /// The failed checks of the `--broker-hosts`, each with the hosts that it applies to.
    pub host_warnings: Vec<String>,
    /// How the benchmark set up the brokers on `--broker-hosts`.
    pub tuning: Option<String>,
    /// Whether the benchmark started a JVM and measured it before its throughput was stable.
    pub cold_jvm: bool,
}

impl BrokerFacts {
    /// The name of a broker that could not be identified.
    pub const UNKNOWN: &str = "unknown";

    /// The name of the I/O backend that does not use io_uring.
    pub const EPOLL: &str = "epoll";

    /// The number of CPUs on which the brokers could work, if it is known.
    pub fn cpu_count(&self) -> Option<usize> {
        self.cpus_available.or(Some(self.cores.len())).filter(|count| *count > 0)
    }

    /// Whether the broker ran without io_uring.
    pub fn uses_epoll(&self) -> bool {
        self.io_backend.as_deref() == Some(Self::EPOLL)
    }

    /// Returns the buffer mode for display. With epoll, the text omits the memlock limit, because that limit is not
    /// why buffers are unregistered.
    pub fn buffers_text(&self) -> &'static str {
        if self.uses_epoll() { "unregistered" } else { self.buffers.word() }
    }

    /// Creates the description of a broker that this run did not start.
    pub fn foreign(address: impl Into<String>) -> Self {
        Self {
            name: Self::UNKNOWN.to_string(),
            address: address.into(),
            pid: None,
            cores: Vec::new(),
            placement: Vec::new(),
            cpu_seconds: None,
            cpus_available: None,
            runnable_share: None,
            rss_bytes_max: None,
            pool_bytes: None,
            buffers: BufferMode::Unknown,
            io_backend: None,
            ready_ms: None,
            journal_fill_wait_s: None,
            journal_unfilled_bytes: None,
            stages: None,
            nodes: Vec::new(),
            backlog: None,
            shards: Vec::new(),
            iops_shortage: None,
            containers: Vec::new(),
            host_warnings: Vec::new(),
            tuning: None,
            cold_jvm: false,
        }
    }
}

/// The machine properties that can affect results. Created by [`crate::host::machine::fingerprint`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
// Also read from the `/host` page of a remote broker, which may be of any version.
#[serde(default)]
pub struct MachineFingerprint {
    /// An eight-digit hexadecimal hash of the properties that must match for two runs to be comparable.
    pub hardware_id: String,
    /// Processor name.
    pub cpu_model: String,
    /// Number of online CPUs.
    pub cores: u32,
    /// Main memory in bytes.
    pub memory_bytes: u64,
    /// Kernel release and architecture.
    pub kernel: String,
    /// Name of the operating system distribution.
    pub os: String,
    /// File system type of the data directory.
    pub filesystem: String,
    /// The block device that holds the data directory.
    pub device: String,
    /// The device's model, if known.
    pub device_model: String,
    /// I/O scheduler of the device.
    pub scheduler: String,
    /// `write back` or `write through`, as the kernel sees the device's cache.
    pub write_cache: String,
    /// Logical block size in bytes; 0 when unknown.
    pub logical_block_bytes: u32,
    /// Where the file system is mounted.
    pub mount_point: String,
    /// Mount options.
    pub mount_options: String,
    /// Kernel clock source.
    pub clocksource: String,
    /// Memlock limit in bytes, or `None` if unlimited.
    pub memlock_bytes: Option<u64>,
    /// CPU frequency governor, if any.
    pub governor: String,
    /// Kernel command line.
    pub kernel_command_line: String,
}

impl MachineFingerprint {
    /// Describes the machine's size, such as `8 CPUs, 32 GiB`.
    pub fn size(&self) -> String {
        format!("{}, {}", units::counted(self.cores.into(), "CPU"), units::bytes(self.memory_bytes))
    }
}

/// The result of one service level objective.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SloResult {
    /// The metric's name as the user wrote it. `None` in the reports of earlier releases.
    pub name: Option<String>,
    /// The metric's path in `report.json`.
    pub key: String,
    /// The limit as written, for example `< 3ms`.
    pub limit: String,
    /// The metric's value in its own unit. `None` if it was not measured or has too few samples.
    pub value: Option<f64>,
    /// Whether the limit was met. False if the figure was not measured or the run is partial.
    pub held: bool,
    /// Whether the limit lies between the figure's bounds.
    pub open: Option<bool>,
}

/// The verdict of the data check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CheckVerdict {
    /// Every acknowledged record was read back once, in order, byte for byte.
    Passed,
    /// At least one record was lost, duplicated, reordered or corrupted.
    Failed,
    /// Nothing was read back, or only a part could be verified and that part had no fault.
    #[default]
    NotChecked,
}

/// A run is marked as generator-bound if it reaches this fraction of the generator's maximum throughput.
pub const GENERATOR_SHARE_MAX: f64 = 0.5;

/// A run is flagged if processes other than the broker and the generator use at least this fraction of all CPU time.
pub const OTHERS_SHARE_MAX: f64 = 0.25;

/// The share by which a valid run may miss the planned rate.
pub const RATE_TOLERANCE: f64 = 0.01;

/// The options that set the send rate. Each one overrides the others.
pub const PACES: [&str; 4] = ["rate", "mb-rate", "rate-of-max", "rate-plan"];
