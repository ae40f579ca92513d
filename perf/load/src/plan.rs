//! The settings of a run: topics, clients, rate and duration.

use std::sync::Arc;
use std::time::Duration;

use base::record::Codec;
use client::connection_config::ConnectionConfig;
use client::group::GroupProtocol;

pub use super::fetch_limits::FetchLimits;
use super::group_plan::GroupPlan;
pub use super::keys::KeySpread;
pub use super::producer_limits::ProducerLimits;
use super::profile::TopicProfiles;
pub use super::schedule::{Arrivals, Stage};
pub use super::slice::Slice;
pub use super::validate::PlanError;
use super::warm::WarmRule;

/// The most consumers in a run, over all workers.
pub const CLIENTS_MAX: usize = 100_000;

/// The most producers in a run, over all workers.
pub const PRODUCERS_MAX: usize = 1_000_000;

/// The most partitions in a run, over all topics.
pub const PARTITIONS_MAX: usize = 100_000;

/// The most generator threads in one process.
pub const THREADS_MAX: usize = 1_024;

/// The maximum number of workers in a run. It is limited because each worker reads the heartbeats of all others.
pub const WORKERS_MAX: usize = 256;

/// Maximum number of in-flight requests per connection.
pub const DEPTH_MAX: usize = 4_096;

/// Maximum number of in-flight requests for an idempotent producer, because brokers deduplicate only the last five
/// batches.
pub const IDEMPOTENT_DEPTH_MAX: usize = 5;

/// The maximum number of (producer, partition) pairs in a run. It is limited because the data check keeps state for
/// each pair and consumer group.
pub const STREAMS_MAX: usize = 1 << 25;

/// Maximum added round-trip time. It must stay below the ten seconds without progress after which a run ends.
pub const RTT_MAX: Duration = Duration::from_secs(5);

/// Maximum time for which a transaction accepts records: half the default transaction timeout of Kafka's clients.
pub const TRANSACTION_TIME_MAX: Duration = Duration::from_secs(30);

/// Kafka's default `group.share.record.lock.duration.ms`.
pub const RECORD_LOCK_DURATION: Duration = Duration::from_secs(30);

/// Determines when a producer commits its transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransactionSize {
    /// After this many records, or after [`TRANSACTION_TIME_MAX`].
    Records(u64),
    /// This long after the transaction began.
    Time(Duration),
}

/// The operations that a run measures.
#[derive(
    Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    /// Produce and consume concurrently.
    #[default]
    Both,
    /// Produce only, then read the records back to verify them.
    Produce,
    /// Repeatedly read a small, recently written data set from the broker's memory.
    FetchHot,
    /// Read a data set larger than the broker's memory from disk.
    FetchCold,
}

impl Mode {
    /// Returns whether producers run during the measurement.
    #[must_use]
    pub fn produces(self) -> bool {
        matches!(self, Mode::Both | Mode::Produce)
    }

    /// Returns whether consumers run during the measurement.
    #[must_use]
    pub fn fetches(self) -> bool {
        self != Mode::Produce
    }
}

impl std::fmt::Display for Mode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Mode::Both => "both",
            Mode::Produce => "produce",
            Mode::FetchHot => "fetch-hot",
            Mode::FetchCold => "fetch-cold",
        })
    }
}

/// The producers' `acks` setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub enum Acks {
    /// Wait for all in-sync replicas.
    #[default]
    #[serde(rename = "all")]
    All,
    /// Wait only for the leader (`acks=1`).
    #[serde(rename = "1")]
    Leader,
    /// Do not wait. The broker sends no response.
    #[serde(rename = "0")]
    None,
}

impl std::str::FromStr for Acks {
    type Err = String;

    fn from_str(text: &str) -> Result<Acks, String> {
        match text.to_ascii_lowercase().as_str() {
            "all" | "-1" => Ok(Acks::All),
            "1" => Ok(Acks::Leader),
            "0" => Ok(Acks::None),
            _ => Err(format!("{text:?} is not all, 1 or 0")),
        }
    }
}

impl Acks {
    /// Returns the configuration value: `all`, `1` or `0`.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Acks::All => "all",
            Acks::Leader => "1",
            Acks::None => "0",
        }
    }

    /// Returns the protocol value: −1, 1 or 0.
    #[must_use]
    pub fn code(self) -> i16 {
        match self {
            Acks::All => -1,
            Acks::Leader => 1,
            Acks::None => 0,
        }
    }
}

/// How producers pace their records.
#[derive(Clone, Copy, PartialEq, Debug, serde::Serialize, serde::Deserialize)]
pub enum Pace {
    /// An open loop: records follow a schedule, regardless of the broker's progress.
    Open {
        /// Records per second, over all producers.
        records_per_s: f64,
        /// The distribution of arrival times.
        arrivals: Arrivals,
    },
    /// An open loop at a fraction of the maximum rate. The run first measures that maximum with a closed loop that
    /// lasts for [`super::CALIBRATION`].
    OfMax {
        /// The fraction of the maximum rate, above 0 and at most 1.
        share: f64,
        /// The distribution of arrival times.
        arrivals: Arrivals,
    },
    /// A closed loop: a new request is sent whenever one of the `depth` in-flight requests completes.
    Closed,
}

impl Pace {
    /// Turns a fraction of the maximum into a rate, once the maximum is known.
    pub(super) fn resolved(self, max_records_per_s: Option<f64>) -> Pace {
        match (self, max_records_per_s) {
            (Pace::OfMax { share, arrivals }, Some(max)) => {
                Pace::Open { records_per_s: max * share, arrivals }
            }
            _ => self,
        }
    }

    /// Returns whether this is an open loop, in which records have scheduled times.
    #[must_use]
    pub fn is_open(self) -> bool {
        self != Pace::Closed
    }
}

/// The durability that an acknowledgement guarantees.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum TopicDurability {
    /// Flush before acknowledging, so that records survive a power loss.
    Durable,
    /// Flush later, as Kafka does by default; records survive a broker crash but not a power loss.
    Relaxed,
}

impl TopicDurability {
    /// Returns the `flush.messages` value that gives a topic this durability.
    #[must_use]
    pub fn flush_messages(self) -> i64 {
        match self {
            TopicDurability::Durable => 1,
            TopicDurability::Relaxed => i64::MAX,
        }
    }
}

impl std::fmt::Display for TopicDurability {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            TopicDurability::Durable => "durable",
            TopicDurability::Relaxed => "relaxed",
        })
    }
}

/// The start position of consumers that run concurrently with the producers.
#[derive(
    Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "kebab-case")]
pub enum StartAt {
    /// After the preloaded records.
    #[default]
    End,
    /// At the start of the log, so that the preloaded records form a backlog.
    Start,
}

impl std::fmt::Display for StartAt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            StartAt::End => "end",
            StartAt::Start => "start",
        })
    }
}

/// The contents of record values after the 24-byte prefix that identifies each record.
#[derive(Clone, PartialEq, Debug)]
pub enum Payload {
    /// This fraction (0 to 1) of the bytes is random, and the rest is one repeated letter.
    Random {
        /// The random fraction of each value.
        share: f64,
    },
    /// These bytes, repeated as needed. Must not be empty.
    Bytes(Arc<[u8]>),
}

/// A uniform range of record value sizes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sizes {
    /// Minimum size in bytes.
    pub min: usize,
    /// Maximum size in bytes.
    pub max: usize,
}

impl Sizes {
    /// Returns whether all values have the same size.
    #[must_use]
    pub fn fixed(self) -> bool {
        self.min == self.max
    }

    /// Returns the mean size in bytes.
    #[must_use]
    pub fn mean(self) -> f64 {
        (self.min + self.max) as f64 / 2.0
    }
}

/// One class of a weighted size distribution.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct WeightedSize {
    /// The sizes in this class.
    pub sizes: Sizes,
    /// Its frequency relative to the other classes; above 0.
    pub weight: f64,
}

/// How consumers join their groups and commit offsets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Membership {
    /// The rebalance protocol.
    pub protocol: GroupProtocol,
    /// Time between commits; zero commits after every fetch that returned records.
    pub commit_interval: Duration,
    /// If set, each topic has its own group IDs, like OpenMessaging Benchmark's subscriptions, and members subscribe
    /// to [`Plan::topics_of`]. Otherwise every member subscribes to all topics.
    pub per_topic: bool,
}

/// How the members of share groups process records.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct QueueSettings {
    /// The time that a consumer spends on each record.
    pub processing_time: Duration,
    /// Kafka's `max.poll.records`. A broker may exceed it to complete a batch.
    pub max_poll_records: usize,
    /// The fraction of first deliveries that are released instead of accepted.
    pub release_fraction: f64,
}

/// This process's role in a run with several workers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Worker {
    /// The worker's share of the clients.
    pub slice: Slice,
    /// The run ID, which is the same for all workers and is written into every record.
    pub run_id: u32,
    /// The earliest start of the warm-up, on the clock that all workers share. The load also waits until all workers
    /// are ready.
    pub start_unix_ms: Option<i64>,
    /// The offset that is added to this host's wall clock to obtain the clock that all workers share.
    pub clock_offset_ns: i64,
}

/// The settings of a whole run. Client counts, rates and byte limits are totals over all workers.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Bootstrap addresses as `host:port`.
    pub brokers: Vec<String>,
    /// TLS and SASL settings for broker connections.
    pub access: ConnectionConfig,
    /// The topic's name, or the prefix of several topics.
    pub topic: String,
    /// The number of topics.
    pub topics: usize,
    /// Whether the topics exist already. If so, consumers start at the topics' end offsets and ignore other clients'
    /// records.
    pub existing_topic: bool,
    /// Topic settings, by their Kafka names.
    pub topic_configs: Vec<(String, String)>,
    /// Partitions per topic.
    pub partitions: usize,
    /// Per-topic settings, if the topics differ from each other. `partitions` and `sizes` are then bounds over all
    /// topics.
    pub profiles: Option<Arc<TopicProfiles>>,
    /// The replication factor, or −1 for the broker's default.
    pub replication: i16,
    /// The operations to measure.
    pub mode: Mode,
    /// How producers pace their records.
    pub pace: Pace,
    /// For an open loop, a sequence of rates that repeats from the start of the measurement. Empty for a constant
    /// rate.
    pub stages: Vec<Stage>,
    /// For an open loop, the number of records that each producer schedules at the same instant.
    pub batch_records: u32,
    /// In-flight requests per connection. A closed loop keeps this many in flight, and an open loop at most this
    /// many.
    pub depth: usize,
    /// The range of value sizes.
    pub sizes: Sizes,
    /// If not empty, sizes are drawn from these classes, which all lie within `sizes`.
    pub size_weights: Vec<WeightedSize>,
    /// The contents of record values.
    pub payload: Payload,
    /// The number of distinct random payloads. With `None`, payloads never repeat within a compressed batch.
    pub payload_pool: Option<usize>,
    /// Number of distinct keys, or 0 for records without keys. A record's key determines its partition.
    pub keys: u64,
    /// The key distribution in an open loop.
    pub key_spread: KeySpread,
    /// A batch is sent once it reaches this size in bytes, or once `linger` expires.
    pub batch_bytes: usize,
    /// Maximum time that a batch waits to fill, counted from its first record's scheduled time.
    pub linger: Duration,
    /// Kafka's `max.request.size`: a request carries batches of many partitions up to this size. With `None`, each
    /// request carries one batch.
    pub request_bytes: Option<usize>,
    /// The buffer size and timeouts of each producer.
    pub limits: ProducerLimits,
    /// Number of producers. Each has one connection per leader.
    pub producers: usize,
    /// Number of consumers per group. Each has one connection per leader, and partitions are assigned round-robin.
    pub consumers: usize,
    /// Number of consumer groups. Unless they are named, each group reads all records.
    pub groups: usize,
    /// If not empty, the settings of each of the `groups`. They replace `consumers`, `membership`, `queue` and `fetch`.
    pub named_groups: Vec<GroupPlan>,
    /// Makes the consumers join real consumer groups. `None` assigns partitions manually and commits nothing.
    pub membership: Option<Membership>,
    /// If set, the consumers join share groups instead of consumer groups.
    pub queue: Option<QueueSettings>,
    /// In mode `both`, the consumers' start position.
    pub start_at: StartAt,
    /// In mode `both`, the number of consumers in an extra group that repeatedly reads the preloaded records.
    pub catch_up: usize,
    /// When the catch-up consumers start, relative to the start of the measurement.
    pub catch_up_after: Duration,
    /// Whether the catch-up consumers stop after one pass over the preloaded records.
    pub catch_up_once: bool,
    /// The producers' `acks` setting.
    pub acks: Acks,
    /// The compression codec.
    pub codec: Codec,
    /// Whether producers are idempotent.
    pub idempotence: bool,
    /// If set, producers use transactions of this size and consumers use `read_committed`.
    pub transaction: Option<TransactionSize>,
    /// Duration of the warm-up, whose records are verified but not measured. With a `warm_rule`, this is the minimum.
    pub warm_up: Duration,
    /// The rule for an adaptive warm-up. If `None`, the warm-up lasts exactly `warm_up`.
    pub warm_rule: Option<WarmRule>,
    /// Duration of the measurement.
    pub duration: Duration,
    /// Length of the intervals into which the measurement is divided.
    pub interval: Duration,
    /// The load stops after this many bytes of keys and values. Data written during setup, such as the preload, does
    /// not count.
    pub bytes_max: u64,
    /// Bytes to write before the load starts, as data for the fetch modes or as a consumer backlog.
    pub preload_bytes: u64,
    /// Whether the load starts only when the preload is in remote storage and has left the leaders' disks.
    pub preload_remote: bool,
    /// The consumers' fetch sizes and wait time.
    pub fetch: FetchLimits,
    /// Whether consumers ask for fetch sessions (KIP-227).
    pub fetch_sessions: bool,
    /// Simulated network latency added to each round trip, half in each direction.
    pub rtt: Duration,
    /// Maximum time to wait for outstanding responses after the measurement, even if some are still arriving.
    pub answers_max: Duration,
    /// In mode `produce`, whether to read all records back after the measurement.
    pub read_back: bool,
    /// Random seed for arrivals, sizes, keys and payloads.
    pub seed: u64,
    /// Generator threads in this process.
    pub threads: usize,
    /// Thread `i` is pinned to `cpus[i]` and busy-polls. A thread without an entry sleeps when idle.
    pub cpus: Vec<usize>,
    /// Set if this process is one of several workers and runs only its share of the workload.
    pub worker: Option<Worker>,
}

impl Plan {
    /// Whether catch-up consumers drain the preload once.
    #[must_use]
    pub fn drains_backlog(&self) -> bool {
        self.catch_up > 0 && self.catch_up_once
    }

    /// The share of the workload that this process runs.
    #[must_use]
    pub fn slice(&self) -> Slice {
        self.worker.map_or(Slice::WHOLE, |worker| worker.slice)
    }

    /// The earliest start of the load on the common clock; 0 if there is none.
    pub(super) fn earliest_start_ns(&self) -> u64 {
        let unix_ms = self.worker.and_then(|worker| worker.start_unix_ms).unwrap_or(0);
        unix_ms.max(0).saturating_mul(1_000_000) as u64
    }

    /// Returns the largest thread count at which every thread of this process still has a client.
    #[must_use]
    pub fn useful_threads(&self) -> usize {
        let consumers = if self.mode.fetches() { self.total_consumers() } else { 0 };
        let producers = if self.mode.produces() { self.producers } else { 0 };
        self.slice().clients(producers.saturating_add(consumers)).len().clamp(1, THREADS_MAX)
    }

    /// The CPU of the first generator thread.
    #[must_use]
    pub fn core(&self) -> Option<usize> {
        self.cpus.first().copied()
    }

    /// Returns the random share of `payload` if its values must differ within a batch, because a producer or the
    /// broker compresses them. Other loads repeat one payload, which stays in the CPU cache.
    #[must_use]
    pub fn distinct_share(&self) -> Option<f64> {
        let (Payload::Random { share }, None) = (&self.payload, self.payload_pool) else { return None };

        let broker_compresses = self.topic_configs.iter().any(|(name, value)| {
            name == "compression.type" && !matches!(value.as_str(), "producer" | "uncompressed")
        });
        let compresses = |codec: Codec| broker_compresses || codec != Codec::None;
        let is_compressed = self.profiles.as_ref().map_or(compresses(self.codec), |profiles| {
            profiles
                .topics()
                .iter()
                .any(|topic| topic.weight > 0.0 && topic.random_share.is_none() && compresses(topic.codec))
        });
        is_compressed.then_some(*share)
    }

    /// Returns whether all batches have the same layout and payloads, so that a batch buffer can be reused by
    /// rewriting only each record's identifying prefix.
    pub(super) fn has_uniform_records(&self) -> bool {
        self.sizes.fixed() && self.profiles.is_none()
    }

    /// The mean size of a record's value, in bytes.
    #[must_use]
    pub fn value_bytes_mean(&self) -> f64 {
        if let Some(profiles) = &self.profiles {
            return profiles.value_bytes_mean();
        }
        if self.size_weights.is_empty() {
            return self.sizes.mean();
        }
        let total: f64 = self.size_weights.iter().map(|size| size.weight).sum();
        self.size_weights.iter().map(|size| size.sizes.mean() * size.weight).sum::<f64>() / total
    }

    /// Returns the mean size of a record's key and value, in bytes.
    #[must_use]
    pub fn record_bytes_mean(&self) -> f64 {
        self.value_bytes_mean() + if self.keys > 0 { super::batch_template::KEY_BYTES as f64 } else { 0.0 }
    }
}
