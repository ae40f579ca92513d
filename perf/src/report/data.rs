//! The settings, machine and broker details in a [`RunReport`](super::json::RunReport), and their display text.

pub use load::SetupTimes;
pub use load::interval::{
    Counts, INTERVALS_MAX, Interval, LATENCY_NS_MAX, LatencySet, OPERATIONS, SamplesOf, interval_length,
    latency_histogram,
};
pub use load::plan::Acks;
pub use load::warm::WarmEnd;
use serde::{Deserialize, Serialize};

use super::backlog::JournalBacklog;
use super::container::BrokerContainer;
pub use super::disk::DiskUse;
pub use super::floors::{Floor, FloorGroup, FloorRatio, FloorUnit, Floors, FloorsSource};
pub use super::profile::Profile;
use super::stages::BrokerStages;
use super::units;

/// The version of `report.json`. It rises when a key changes its meaning or goes away.
pub const SCHEMA_VERSION: u32 = 1;

/// The one word for a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// The figures say what they claim.
    Valid,
    /// The plan was missed or requests failed: the figures do not answer the question that was asked.
    Invalid,
    /// Records were lost, duplicated, reordered or changed.
    DataCheckFailed,
}

impl Verdict {
    /// The exit code of `ringlog bench`.
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Valid => 0,
            Self::DataCheckFailed => 5,
            Self::Invalid => 6,
        }
    }

    /// As printed.
    pub fn word(self) -> &'static str {
        match self {
            Self::Valid => "VALID",
            Self::Invalid => "INVALID",
            Self::DataCheckFailed => "DATA CHECK FAILED",
        }
    }
}

/// One setting in effect and where its value came from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Setting {
    /// The setting's full name, for example `load.record_bytes` or `log.segment.bytes`.
    pub name: String,
    /// The effective value as text.
    pub value: String,
    /// Where the value came from.
    pub origin: Origin,
}

/// Where a setting's value came from, lowest precedence first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// Built in.
    Default,
    /// The workload file or the embedded workload.
    Workload,
    /// The settings file.
    File,
    /// `--set name=value`.
    Set,
    /// An environment variable.
    Environment,
    /// A flag of its own.
    Flag,
    /// Worked out by the tool (a free port, the plan that fits the disk).
    Derived,
}

impl Origin {
    /// As printed.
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

/// A warm-up that lasted until two successive windows agreed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WarmUpFacts {
    /// Why it ended.
    pub end: WarmEnd,
    /// Partitions that had taken no record when it ended.
    pub untouched: u64,
    /// What the same load did on the same broker in a window measured before, which the first window was held against.
    #[serde(default)]
    pub before: Option<WarmWindowFacts>,
    /// Its windows, in order of time.
    pub windows: Vec<WarmWindowFacts>,
}

/// One window of a warm-up.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WarmWindowFacts {
    /// From the start of the load.
    pub start_s: f64,
    /// Length.
    pub length_s: f64,
    /// Records acknowledged or read.
    pub records: u64,
    /// Their keys and values, 10^6 bytes a second.
    pub mb_per_s: f64,
    /// Median produce response time.
    pub p50_us: Option<f64>,
}

/// When records are sent.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(tag = "model", rename_all = "snake_case")]
pub enum Arrivals {
    /// Open loop, evenly spaced planned times.
    Fixed {
        /// Planned records per second over all producers.
        records_per_s: f64,
    },
    /// Open loop, exponentially distributed gaps.
    Poisson {
        /// Mean planned records per second over all producers.
        records_per_s: f64,
    },
    /// Closed loop: the next request leaves when one of `depth` comes back.
    Closed {
        /// Requests in flight per producer.
        depth: u32,
    },
}

impl Arrivals {
    /// What an open loop planned, over all producers.
    pub fn records_per_s(self) -> Option<f64> {
        match self {
            Self::Fixed { records_per_s } | Self::Poisson { records_per_s } => Some(records_per_s),
            Self::Closed { .. } => None,
        }
    }

    /// As printed.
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

/// The settings that decide what was measured.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LoadSettings {
    /// When records are sent.
    pub arrivals: Arrivals,
    /// Bytes of one record's value (the mean where sizes vary).
    pub record_bytes: u64,
    /// Target size of a record batch.
    pub batch_bytes: u64,
    /// How long a producer may wait to fill a batch, in milliseconds.
    pub linger_ms: f64,
    /// What was added to each round trip between the load and the broker, in milliseconds.
    #[serde(default)]
    pub rtt_ms: f64,
    /// The number of topics.
    #[serde(default = "one_topic")]
    pub topics: u32,
    /// Partitions of each topic; with topic profiles, of the largest.
    pub partitions: u32,
    /// Partitions of all topics. `None` without topic profiles.
    #[serde(default)]
    pub total_partitions: Option<u32>,
    /// Producer connections.
    pub producers: u32,
    /// Consumers of each group.
    pub consumers: u32,
    /// Groups of consumers; each reads everything.
    pub groups: u32,
    /// Distinct keys; 0: records have none.
    pub keys: u64,
    /// Records of a producer that were due at the same moment.
    pub batch_records: u32,
    /// The rates that followed each other, as written in the workload.
    pub rate_plan: Option<String>,
    /// The rate of the closed loop that was run first, where the rate is a share of it.
    pub max_records_per_s: Option<f64>,
    /// What the producers wait for.
    pub acks: Acks,
    /// `none`, `gzip`, `snappy`, `lz4` or `zstd`.
    pub compression: String,
    /// Whether producers are idempotent.
    pub idempotence: bool,
    /// When producers commit: a number of records, or a time with its unit. `None` without transactions.
    #[serde(default)]
    pub transaction: Option<String>,
    /// `SSL`, `SASL_PLAINTEXT` or `SASL_SSL`; `None` for plain text without a login.
    #[serde(default)]
    pub security: Option<String>,
    /// Seed of arrivals, sizes, keys and payloads.
    pub seed: u64,
}

fn one_topic() -> u32 {
    1
}

impl LoadSettings {
    /// `6 partitions`, or `20 topics × 6 partitions`.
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

    /// Transactions and security for a line of words, each behind ` · `; empty for a load without them.
    #[must_use]
    pub fn extras(&self) -> String {
        let unit = |size: &str| if size.ends_with(char::is_alphabetic) { "" } else { " records" };
        let transactions =
            self.transaction.iter().map(|size| format!(" · transactions of {size}{}", unit(size)));
        transactions.chain(self.security.iter().map(|protocol| format!(" · {protocol}"))).collect()
    }
}

/// What an acknowledgement meant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "mode", rename_all = "snake_case")]
pub enum DurabilityMode {
    /// On disk: written and flushed before the acknowledgement.
    Flushed {
        /// What the producers waited for.
        acks: Acks,
    },
    /// Written to the page cache or device without a flush per acknowledgement.
    Relaxed {
        /// What the producers waited for.
        acks: Acks,
        /// Effective `flush.messages`.
        flush_messages: i64,
        /// Effective `flush.ms`.
        flush_ms: i64,
    },
    /// The broker did not report its flush settings.
    Unknown {
        /// What the producers waited for.
        acks: Acks,
    },
}

/// Saved reports and noise floors are matched by a label that ends with this, although it is true only of Ringlog.
const FLUSH_METHOD: &str = " (fdatasync per group)";

/// A stored durability label as pages and summaries show it, for any broker.
pub(crate) fn displayed_durability(label: &str) -> &str {
    label.strip_suffix(FLUSH_METHOD).unwrap_or(label)
}

impl DurabilityMode {
    /// The label that reports and noise floors store.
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

/// Whether the broker's buffers were registered with the kernel's rings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BufferMode {
    /// Registered: the kernel pinned them once.
    Registered,
    /// Not registered: the memlock limit is too small, or the broker uses epoll.
    Unregistered,
    /// Not our broker.
    Unknown,
}

impl BufferMode {
    /// As printed.
    pub fn word(self) -> &'static str {
        match self {
            Self::Registered => "registered",
            Self::Unregistered => "unregistered (memlock limit)",
            Self::Unknown => "unknown",
        }
    }
}

/// The broker under load, as far as it could be seen.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct BrokerFacts {
    /// Name and version, for example `ringlog 0.1.0`, or `unknown`.
    pub name: String,
    /// Bootstrap address.
    pub address: String,
    /// Process id when the broker is a child of this run.
    pub pid: Option<u32>,
    /// Cores that it was pinned to.
    pub cores: Vec<u32>,
    /// User and system CPU seconds within the measured window.
    pub cpu_seconds: Option<f64>,
    /// Highest resident memory seen, in bytes.
    pub rss_bytes_max: Option<u64>,
    /// Configured buffer pool, in bytes.
    pub pool_bytes: Option<u64>,
    /// Whether its buffers were registered.
    pub buffers: BufferMode,
    /// The I/O backend of a local broker, such as `io_uring` or `epoll`.
    pub io_backend: Option<String>,
    /// Time from start to the `ready` line, in milliseconds.
    pub ready_ms: Option<f64>,
    /// What its own clocks said of the window; `None` unless it has an admin endpoint that we know.
    pub stages: Option<BrokerStages>,
    /// The journal backlog, summed over the brokers that reported one.
    pub backlog: Option<JournalBacklog>,
    /// The Ringlog brokers that have cgroup limits, by node ID.
    #[serde(default)]
    pub containers: Vec<BrokerContainer>,
}

impl BrokerFacts {
    /// The name of a broker that could not be identified.
    pub const UNKNOWN: &str = "unknown";

    /// The name of the I/O backend that does not use io_uring.
    pub const EPOLL: &str = "epoll";

    /// Whether the broker ran without io_uring.
    pub fn uses_epoll(&self) -> bool {
        self.io_backend.as_deref() == Some(Self::EPOLL)
    }

    /// The buffer mode as displayed. On epoll, the memlock limit is not the reason for it.
    pub fn buffers_text(&self) -> &'static str {
        if self.uses_epoll() { "unregistered" } else { self.buffers.word() }
    }

    /// What is known of a broker that this run did not start.
    pub fn foreign(address: impl Into<String>) -> Self {
        Self {
            name: Self::UNKNOWN.to_string(),
            address: address.into(),
            pid: None,
            cores: Vec::new(),
            cpu_seconds: None,
            rss_bytes_max: None,
            pool_bytes: None,
            buffers: BufferMode::Unknown,
            io_backend: None,
            ready_ms: None,
            stages: None,
            backlog: None,
            containers: Vec::new(),
        }
    }
}

/// The machine, as far as it can change a figure. Filled by [`super::machine::fingerprint`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MachineFingerprint {
    /// Eight hexadecimal digits over what must be equal for two runs to be comparable.
    pub hardware_id: String,
    /// Processor name.
    pub cpu_model: String,
    /// Processors online.
    pub cores: u32,
    /// Main memory in bytes.
    pub memory_bytes: u64,
    /// Kernel release and architecture.
    pub kernel: String,
    /// Distribution.
    pub os: String,
    /// File system type of the data directory.
    pub filesystem: String,
    /// Device below the data directory.
    pub device: String,
    /// The device's model, when it has one.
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
    /// Memlock limit in bytes; `None` is unlimited.
    pub memlock_bytes: Option<u64>,
    /// CPU frequency governor, when there is one.
    pub governor: String,
    /// Kernel command line.
    pub kernel_command_line: String,
}

impl MachineFingerprint {
    /// `8 CPUs, 32 GiB`.
    pub(super) fn size(&self) -> String {
        format!("{}, {}", units::counted(self.cores.into(), "CPU"), units::bytes(self.memory_bytes))
    }
}

/// One limit and whether it held.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SloResult {
    /// The figure, as its path in `report.json`.
    pub key: String,
    /// The limit as written, for example `< 3ms`.
    pub limit: String,
    /// The figure in its own unit; `None`: not measured, or refused for want of samples.
    pub value: Option<f64>,
    /// Whether it kept the limit. False if the figure was not measured or the run is partial.
    pub held: bool,
}

/// The word for a data check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CheckVerdict {
    /// Every acknowledged record was read back once, in order, byte for byte.
    Passed,
    /// Some record was lost, duplicated, reordered or changed.
    Failed,
    /// Nothing was read back, or only a part could be verified and that part had no fault.
    #[default]
    NotChecked,
}

/// From this share of the generator's own ceiling on, a run is marked.
pub const GENERATOR_SHARE_MAX: f64 = 0.5;

/// From this share of all CPU time on, used neither by broker nor generator, a run is marked.
pub const OTHERS_SHARE_MAX: f64 = 0.25;
