//! The settings of a run: topics, clients, rate and duration.

use std::sync::Arc;
use std::time::Duration;

use base::record::Codec;
use client::access::ConnectionConfig;
use client::group::GroupProtocol;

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

/// The most workers in a run. Each reads the heartbeats of all others.
pub const WORKERS_MAX: usize = 256;

/// The most requests in flight on one connection.
pub const DEPTH_MAX: usize = 4_096;

/// The most requests that an idempotent producer may have in flight: brokers remember as many batches.
pub const IDEMPOTENT_DEPTH_MAX: usize = 5;

/// The most streams (a producer's records in one partition): the data check keeps state for each, per group.
pub const STREAMS_MAX: usize = 1 << 25;

/// The longest round trip that can be added. A run ends where nothing moves for ten seconds.
pub const RTT_MAX: Duration = Duration::from_secs(5);

/// The longest time that a transaction takes records: half of the time-out that Kafka's clients ask for.
pub const TRANSACTION_TIME_MAX: Duration = Duration::from_secs(30);

/// Kafka's default `group.share.record.lock.duration.ms`.
pub const RECORD_LOCK_DURATION: Duration = Duration::from_secs(30);

/// When a producer commits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransactionSize {
    /// After so many records, or [`TRANSACTION_TIME_MAX`].
    Records(u64),
    /// So long after the transaction began.
    Time(Duration),
}

/// What is measured.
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
    /// Whether producers run in the measured window.
    #[must_use]
    pub fn produces(self) -> bool {
        matches!(self, Mode::Both | Mode::Produce)
    }

    /// Whether consumers run in the measured window.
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

/// What producers wait for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub enum Acks {
    /// Every in-sync replica.
    #[default]
    #[serde(rename = "all")]
    All,
    /// The leader.
    #[serde(rename = "1")]
    Leader,
    /// Nothing: the broker never answers.
    #[serde(rename = "0")]
    None,
}

impl Acks {
    /// Kafka's word: `all`, `1` or `0`.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Acks::All => "all",
            Acks::Leader => "1",
            Acks::None => "0",
        }
    }

    /// As on the wire: −1, 1 or 0.
    #[must_use]
    pub fn code(self) -> i16 {
        match self {
            Acks::All => -1,
            Acks::Leader => 1,
            Acks::None => 0,
        }
    }
}

/// When records are sent.
#[derive(Clone, Copy, PartialEq, Debug, serde::Serialize, serde::Deserialize)]
pub enum Pace {
    /// Open loop: planned times, whatever the broker does.
    Open {
        /// Records a second over all producers.
        records_per_s: f64,
        /// How they spread.
        arrivals: Arrivals,
    },
    /// Open loop at a share of what a closed loop of [`super::CALIBRATION`] reaches first.
    OfMax {
        /// The share, above 0, at most 1.
        share: f64,
        /// How records spread.
        arrivals: Arrivals,
    },
    /// Closed loop: the next request leaves when one of `depth` comes back.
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

    /// Whether records have planned times.
    #[must_use]
    pub fn is_open(self) -> bool {
        self != Pace::Closed
    }
}

/// What an acknowledgement promises.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum TopicDurability {
    /// Flush before acknowledging, so that records survive a power loss.
    Durable,
    /// Flush later, as Kafka does by default; records survive a broker crash but not a power loss.
    Relaxed,
}

impl TopicDurability {
    /// The topic's `flush.messages` for it.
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

/// Where readers that run beside producers begin.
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

/// What values are filled with, behind their stamps.
#[derive(Clone, PartialEq, Debug)]
pub enum Payload {
    /// Random bytes, this share of them (0 to 1); the rest is one letter.
    Random {
        /// The share.
        share: f64,
    },
    /// These bytes, again and again; not empty.
    Bytes(Arc<[u8]>),
}

/// Sizes of record values, uniform between both ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sizes {
    /// Smallest, bytes.
    pub min: usize,
    /// Largest, bytes.
    pub max: usize,
}

impl Sizes {
    /// Whether all values have one size.
    #[must_use]
    pub fn fixed(self) -> bool {
        self.min == self.max
    }

    /// The mean, bytes.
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
    /// Each topic has its own group IDs, as OpenMessaging Benchmark's subscriptions do, and members subscribe to
    /// [`Plan::topics_of`]. Otherwise every member subscribes to all topics.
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
    /// Its share of the clients.
    pub slice: Slice,
    /// The same for all workers, and written into every record.
    pub run_id: u32,
    /// The earliest start of the warm-up on the common clock. The load also waits until all workers are ready.
    pub start_unix_ms: Option<i64>,
    /// Added to this host's wall clock to obtain the common clock.
    pub clock_offset_ns: i64,
}

/// A whole run. Client counts, rates and byte limits are totals over all workers.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Bootstrap addresses, `host:port`.
    pub brokers: Vec<String>,
    /// How connections to them are made.
    pub access: ConnectionConfig,
    /// The topic's name, or the prefix of several topics.
    pub topic: String,
    /// The number of topics.
    pub topics: usize,
    /// The topics exist already. Consumers start at their end offsets and ignore other clients' records.
    pub existing_topic: bool,
    /// Configs of the topic, under Kafka's names.
    pub topic_configs: Vec<(String, String)>,
    /// Partitions per topic.
    pub partitions: usize,
    /// Set if the topics differ. `partitions` and `sizes` are then bounds over all topics.
    pub profiles: Option<Arc<TopicProfiles>>,
    /// Its replicas; −1 lets the broker choose.
    pub replication: i16,
    /// What is measured.
    pub mode: Mode,
    /// When records are sent.
    pub pace: Pace,
    /// In an open loop: rates one after the other, again and again from the start of the window. Empty: one rate.
    pub stages: Vec<Stage>,
    /// In an open loop: records of one producer that are due at the same moment.
    pub batch_records: u32,
    /// Requests in flight on one connection: the loop's depth when closed, a bound when open.
    pub depth: usize,
    /// Sizes of values.
    pub sizes: Sizes,
    /// If not empty, sizes are drawn from these classes, which all lie within `sizes`.
    pub size_weights: Vec<WeightedSize>,
    /// What values are filled with.
    pub payload: Payload,
    /// The number of distinct random payloads.
    pub payload_pool: usize,
    /// Distinct keys; 0 sends none. With keys, a record's key chooses its partition.
    pub keys: u64,
    /// How often each key comes, in an open loop.
    pub key_spread: KeySpread,
    /// A batch is sent when this many bytes are in it …
    pub batch_bytes: usize,
    /// … or when its first record was planned this long ago.
    pub linger: Duration,
    /// Kafka's `max.request.size`: a request carries batches of many partitions up to this size. `None` sends one batch each.
    pub request_bytes: Option<usize>,
    /// The buffer size and timeouts of each producer.
    pub limits: ProducerLimits,
    /// Producers, each with a connection per leader.
    pub producers: usize,
    /// Consumers of a group, each with a connection per leader; partitions are dealt to them in turn.
    pub consumers: usize,
    /// Groups of consumers; each reads everything.
    pub groups: usize,
    /// Makes them real consumer groups. `None` assigns partitions manually and commits nothing.
    pub membership: Option<Membership>,
    /// Makes them share groups instead.
    pub queue: Option<QueueSettings>,
    /// In mode `both`: where they begin.
    pub start_at: StartAt,
    /// In mode `both`: readers of one more group that reads the preload from its start, again and again.
    pub catch_up: usize,
    /// When these begin, from the start of the window.
    pub catch_up_after: Duration,
    /// What producers wait for.
    pub acks: Acks,
    /// How batches are compressed.
    pub codec: Codec,
    /// Whether producers ask for an id and number their batches.
    pub idempotence: bool,
    /// Producers send in transactions of this size, and consumers read what is committed.
    pub transaction: Option<TransactionSize>,
    /// Load before the window, not measured but checked; with a rule, its least length.
    pub warm_up: Duration,
    /// When the broker counts as warm; `None`: after `warm_up`.
    pub warm_rule: Option<WarmRule>,
    /// The measured window.
    pub duration: Duration,
    /// The window is cut into intervals of this length.
    pub interval: Duration,
    /// The load stops after this many bytes of keys and values; what is written before it does not count.
    pub bytes_max: u64,
    /// Bytes written before the load: what the fetch modes read, or a backlog.
    pub preload_bytes: u64,
    /// `fetch.max.bytes` of consumers.
    pub fetch_bytes: usize,
    /// What is added to each round trip between the load and its broker, half of it in each direction.
    pub rtt: Duration,
    /// How long answers may take after the window, whatever trickles in.
    pub answers_max: Duration,
    /// In mode `produce`: whether everything is read back after the window.
    pub read_back: bool,
    /// Seed of arrivals, sizes, keys and payloads.
    pub seed: u64,
    /// Generator threads in this process.
    pub threads: usize,
    /// Thread `i` is pinned to `cpus[i]` and busy-polls. A thread without an entry sleeps when idle.
    pub cpus: Vec<usize>,
    /// Set if this process runs only a slice of the workload.
    pub worker: Option<Worker>,
}

impl Plan {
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

    /// The most threads that would each have a client in this process.
    #[must_use]
    pub fn useful_threads(&self) -> usize {
        let consumers = if self.mode.fetches() { self.groups.saturating_mul(self.consumers) } else { 0 };
        let producers = if self.mode.produces() { self.producers } else { 0 };
        self.slice().clients(producers.saturating_add(consumers)).len().clamp(1, THREADS_MAX)
    }

    /// The CPU of the first generator thread.
    #[must_use]
    pub fn core(&self) -> Option<usize> {
        self.cpus.first().copied()
    }

    /// Whether all batches have the same layout and payloads, so that a buffer can be reused by patching its stamps.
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

    /// Bytes of keys and values that a record has in the mean.
    #[must_use]
    pub fn record_bytes_mean(&self) -> f64 {
        self.value_bytes_mean() + if self.keys > 0 { super::batch_template::KEY_BYTES as f64 } else { 0.0 }
    }
}
