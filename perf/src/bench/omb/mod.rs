//! Translates workload and driver files of the OpenMessaging Benchmark (OMB) and of its forks into load options.
//!
//! A setting without an equivalent is either rejected or reported in a note.
//!
//! | File | Purpose |
//! |---|---|
//! | `yaml` | Parsing, with errors that name the key and line |
//! | `clients` | A driver's client properties |
//! | `sizes`, `rates` | `messageSizeDistribution` and `producerRateList` |

mod clients;
mod rates;
mod sizes;
#[cfg(test)]
mod tests;
mod yaml;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use load::plan::{Arrivals, FetchLimits, KeySpread, Mode, StartAt, TransactionSize};
use load::stamp::STAMP_BYTES;
use serde::Deserialize;
use text::quantity::{Bytes, DurationArg, Fraction, SettingArg, SizeRange};
use yaml::parse;

use super::load_options::{GroupProtocolArg, LoadOptions};
use super::topic_profile::TopicProfileArg;
use crate::quantity::TransactionSizeArg;

/// Maximum size of a workload or driver file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Number of distinct keys that OMB's key distributors use.
const KEYS: u64 = 10_000;

/// Rates at or above this value mean "as fast as possible". OMB's `max-rate-*.yaml` workloads use 10,000,000.
const UNTHROTTLED: f64 = 10_000_000.0;

/// The revision of the rules that translate OMB files. Reports record it, so that comparisons can warn if the same
/// file produced different loads. Runs without a revision combined all topics into one and used no consumer groups.
/// Revision 2 used Poisson arrivals.
const REVISION: u32 = 3;

/// The default `max.request.size` of Java's producer.
const REQUEST_BYTES: u64 = 1 << 20;

/// The time between offset commits in Redpanda's driver.
const REDPANDA_COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// The load options from an OpenMessaging Benchmark (OMB) workload and driver file.
#[derive(Clone, Debug, Default)]
pub struct Omb {
    /// The translated load options.
    pub load_options: LoadOptions,
    /// Whether to search for the highest sustainable rate, as `producerRate: 0` requests.
    pub search: bool,
    /// One sentence for each way in which the translated load differs from the OMB files.
    pub notes: Vec<String>,
    /// The workload's `payloadFile`, if it was not found.
    missing_payload: Option<PathBuf>,
}

/// A workload file, with OMB's names and defaults.
#[derive(Deserialize, Clone, Debug)]
#[serde(rename_all = "camelCase")]
struct Workload {
    name: Option<String>,
    topics: u32,
    #[serde(default)]
    partitions_per_topic: u32,
    partitions_per_topic_list: Option<Vec<u32>>,
    #[serde(default)]
    key_distributor: KeyDistributor,
    message_size: Option<u64>,
    message_size_distribution: Option<BTreeMap<String, u32>>,
    #[serde(default)]
    use_randomized_payloads: bool,
    #[serde(default)]
    random_bytes_ratio: f64,
    randomized_payload_pool_size: Option<usize>,
    payload_file: Option<PathBuf>,
    subscriptions_per_topic: u32,
    #[serde(default)]
    producers_per_topic: u32,
    producers_per_topic_list: Option<Vec<u32>>,
    consumer_per_subscription: u32,
    producer_rate: Option<f64>,
    producer_rate_list: Option<Vec<Vec<u32>>>,
    #[serde(default, rename = "consumerBacklogSizeGB")]
    consumer_backlog_size_gb: u64,
    backlog_drain_ratio: Option<f64>,
    test_duration_minutes: u64,
    #[serde(default = "one")]
    warmup_duration_minutes: u64,
}

impl Workload {
    fn check_counts(&self) -> anyhow::Result<()> {
        ensure!(self.topics > 0, "topics must be at least 1");
        for (key, count, list) in [
            ("partitionsPerTopic", self.partitions_per_topic, &self.partitions_per_topic_list),
            ("producersPerTopic", self.producers_per_topic, &self.producers_per_topic_list),
        ] {
            match list {
                Some(list) => {
                    ensure!(list.len() == self.topics as usize, "{key}List needs one entry per topic")
                }
                None => ensure!(count > 0, "{key} is missing or 0"),
            }
        }
        Ok(())
    }

    /// Returns one profile per topic, or none if all topics are alike. All of OMB's producers send at the same rate.
    fn topic_profiles(&self) -> Vec<TopicProfileArg> {
        let (partitions, producers) =
            (self.partitions_per_topic_list.as_ref(), self.producers_per_topic_list.as_ref());
        let profile = |topic: usize| TopicProfileArg {
            partitions: partitions.map(|list| list[topic] as usize),
            producers: producers.map(|list| list[topic] as usize),
            weight: producers.map(|list| f64::from(list[topic])),
            ..TopicProfileArg::default()
        };
        (0..partitions.or(producers).map_or(0, Vec::len)).map(profile).collect()
    }

    fn size_distribution(&self) -> Option<&BTreeMap<String, u32>> {
        self.message_size_distribution.as_ref().filter(|weights| !weights.is_empty())
    }
}

/// The accepted keys of a workload file, including those that do not affect the load.
const WORKLOAD_KEYS: [&str; 25] = [
    "name",
    "topics",
    "partitionsPerTopic",
    "partitionsPerTopicList",
    "keyDistributor",
    "messageSize",
    "messageSizeDistribution",
    "useRandomizedPayloads",
    "randomBytesRatio",
    "randomizedPayloadPoolSize",
    "payloadFile",
    "subscriptionsPerTopic",
    "producersPerTopic",
    "producersPerTopicList",
    "consumerPerSubscription",
    "producerRate",
    "producerRateList",
    "consumerBacklogSizeGB",
    "backlogDrainRatio",
    "testDurationMinutes",
    "warmupDurationMinutes",
    "logIntervalMillis",
    "sampleRateMillis",
    "topicSuffix",
    "randomTopicNames",
];

#[derive(Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum KeyDistributor {
    #[default]
    NoKey,
    KeyRoundRobin,
    RandomNano,
}

/// A driver file for Kafka or Redpanda.
#[derive(Deserialize, Clone, Debug, Default)]
#[serde(rename_all = "camelCase", default)]
struct Driver {
    driver_class: String,
    replication_factor: Option<i16>,
    requests_per_transaction: Option<u64>,
    topic_config: String,
    common_config: String,
    producer_config: String,
    consumer_config: String,
}

const DRIVER_KEYS: [&str; 11] = [
    "name",
    "driverClass",
    "replicationFactor",
    "requestsPerTransaction",
    "reset",
    "topicConfig",
    "commonConfig",
    "producerConfig",
    "consumerConfig",
    "zoneAwareWorkers",
    "configTopics",
];

fn one() -> u64 {
    1
}

/// Reads a workload and an optional driver. `replicas_max` caps the driver's replication settings.
///
/// # Errors
/// The first setting that is invalid or unsupported.
pub fn read(workload: &Path, driver: Option<&Path>, replicas_max: Option<i16>) -> anyhow::Result<Omb> {
    let place = |path: &Path| path.display().to_string();
    let text = text::input::read(workload, FILE_BYTES_MAX)?;
    let mut omb = Omb::default();
    let parsed: Workload = parse(&text, &WORKLOAD_KEYS).with_context(|| place(workload))?;
    omb.take_workload(&parsed, workload).with_context(|| place(workload))?;
    if let Some(path) = driver {
        let parsed: Driver =
            parse(&text::input::read(path, FILE_BYTES_MAX)?, &DRIVER_KEYS).with_context(|| place(path))?;
        omb.take_driver(&parsed, replicas_max).with_context(|| place(path))?;
    }
    Ok(omb)
}

impl Omb {
    /// Fails if the workload's payload file is missing, unless the command's `flags` choose other record values.
    pub(crate) fn check_payload(&self, flags: &LoadOptions) -> anyhow::Result<()> {
        let Some(file) = &self.missing_payload else { return Ok(()) };

        ensure!(
            flags.payload_file.is_some() || flags.random_share.is_some(),
            "the workload's payloadFile {} was not found in its directory, any parent or the working directory; copy \
             it from the OpenMessaging Benchmark, or choose the values with --payload-file or --random-share",
            file.display()
        );
        Ok(())
    }

    fn note(&mut self, text: impl Into<String>) {
        self.notes.push(text.into());
    }

    fn take_workload(&mut self, w: &Workload, path: &Path) -> anyhow::Result<()> {
        w.check_counts()?;
        let minutes = |n: u64| Some(DurationArg(Duration::from_secs(n.saturating_mul(60))));
        let stem = path.file_stem().map(|stem| stem.to_string_lossy().into_owned());
        let all = |n: u32| (n as usize).saturating_mul(w.topics as usize);
        let groups = w.subscriptions_per_topic as usize;
        let reads = groups > 0 && w.consumer_per_subscription > 0;
        self.load_options = LoadOptions {
            name: w.name.clone().or(stem),
            mode: Some(if reads { Mode::Both } else { Mode::Produce }),
            topics: Some(w.topics as usize),
            group_per_topic: (w.topics > 1).then_some(true),
            topic_profile: w.topic_profiles(),
            partitions: Some(w.partitions_per_topic.max(1) as usize),
            producers: Some(all(w.producers_per_topic.max(1))),
            consumers: reads.then(|| all(w.consumer_per_subscription)),
            groups: reads.then_some(groups),
            arrivals: Some(Arrivals::Fixed),
            // OMB's Kafka driver uses Java clients with their defaults, and commits after every poll.
            group_protocol: Some(GroupProtocolArg::Classic),
            commit_interval: Some(DurationArg(Duration::ZERO)),
            request_size: Some(Bytes(REQUEST_BYTES)),
            max_partition_fetch_bytes: Some(Bytes(FetchLimits::JAVA.partition_max_bytes as u64)),
            fetch_sessions: Some(true),
            prefer_idempotence: true,
            omb_revision: Some(REVISION),
            duration: minutes(w.test_duration_minutes),
            warmup: minutes(w.warmup_duration_minutes),
            ..LoadOptions::default()
        };
        self.take_rate(w)?;
        self.take_sizes(w)?;
        self.take_payload(w, path);
        if w.consumer_backlog_size_gb > 0 {
            if !reads {
                bail!("consumerBacklogSizeGB requires at least one consumer");
            }
            // In OMB, a GB is 2^30 bytes.
            self.load_options.preload = Some(Bytes(w.consumer_backlog_size_gb.saturating_mul(1 << 30)));
            self.load_options.start_at = Some(StartAt::Start);
            self.note("the backlog is written at full speed before the run, not at producerRate with paused consumers");
            if w.backlog_drain_ratio.is_some_and(|ratio| ratio < 1.0) {
                self.note(
                    "backlogDrainRatio is ignored: the run lasts testDurationMinutes even if a backlog \
                     remains",
                );
            }
        }
        Ok(())
    }

    fn take_sizes(&mut self, w: &Workload) -> anyhow::Result<()> {
        let Some(weights) = w.size_distribution() else {
            let size = w.message_size.context("messageSize or messageSizeDistribution is missing")?;
            self.load_options.record_size = Some(SizeRange { min: size, max: size }.into());
            return Ok(());
        };
        let (sizes, raised) = sizes::record_sizes(weights).context("messageSizeDistribution")?;
        self.load_options.record_size = Some(sizes);
        if raised {
            self.note(format!("the smallest records are raised to {STAMP_BYTES} bytes for the data check"));
        }
        Ok(())
    }

    fn take_rate(&mut self, w: &Workload) -> anyhow::Result<()> {
        match (&w.producer_rate_list, w.producer_rate) {
            (Some(entries), _) => {
                self.load_options.rate_plan = Some(rates::rate_plan(entries).context("producerRateList")?);
                self.note(format!(
                    "producerRateList starts with the measurement, whatever the time of day, and each ramp has {} steps",
                    rates::RAMP_STEPS
                ));
            }
            (None, Some(rate)) if rate >= UNTHROTTLED => {
                self.load_options.depth = Some(5);
                self.note(format!("producerRate {rate} is treated as unlimited (closed loop)"));
            }
            (None, Some(0.0)) => self.search = true,
            (None, Some(rate)) => self.load_options.rate = Some(rate),
            (None, None) => bail!("producerRate or producerRateList is missing"),
        }
        let unthrottled = self.load_options.depth.is_some();
        match w.key_distributor {
            KeyDistributor::NoKey => {}
            KeyDistributor::RandomNano => self.load_options.keys = Some(KEYS),
            KeyDistributor::KeyRoundRobin => {
                self.load_options.keys = Some(KEYS);
                if unthrottled {
                    self.note(
                        "in a closed loop, partitions are filled round-robin and keys are chosen at random \
                         within each partition",
                    );
                } else {
                    self.load_options.key_spread = Some(KeySpread::RoundRobin);
                }
            }
        }
        Ok(())
    }

    fn take_payload(&mut self, w: &Workload, path: &Path) {
        if w.use_randomized_payloads {
            self.load_options.random_share = Some(Fraction(w.random_bytes_ratio.clamp(0.0, 1.0)));
            self.load_options.payload_pool = w.randomized_payload_pool_size.filter(|size| *size > 0);
        } else if w.size_distribution().is_some() {
            // With a size distribution, OMB ignores the payload file and sends zeros.
            self.load_options.random_share = Some(Fraction(0.0));
        } else if let Some(file) = &w.payload_file {
            // The path is relative to the root of OMB's checkout.
            let folders = path.ancestors().skip(1).chain([Path::new("")]);
            match folders.map(|folder| folder.join(file)).find(|path| path.is_file()) {
                Some(found) => self.load_options.payload_file = Some(found.to_string_lossy().into_owned()),
                None => self.missing_payload = Some(file.clone()),
            }
        }
    }

    fn take_driver(&mut self, d: &Driver, replicas_max: Option<i16>) -> anyhow::Result<()> {
        self.take_driver_class(d)?;
        self.load_options.replication_factor =
            d.replication_factor.map(|n| self.cap_replicas("replicationFactor", n, replicas_max));
        for (name, mut value) in clients::read(&d.topic_config) {
            if name == "min.insync.replicas" {
                let replicas = value.parse().with_context(|| format!("{name}={value}"))?;
                value = self.cap_replicas(&name, replicas, replicas_max).to_string();
            }
            self.load_options.topic_config.push(SettingArg { name, value });
        }
        let ignored =
            clients::apply(&mut self.load_options, &d.common_config, &d.producer_config, &d.consumer_config)?;
        self.notes.extend(super::properties::depth_note(&self.load_options));
        if !ignored.is_empty() {
            self.note(format!(
                "ignored client settings that do not apply to this load generator: {}",
                ignored.join(", ")
            ));
        }
        Ok(())
    }

    /// Applies the behavior that is hard-coded in the OMB driver class and that its properties cannot change.
    fn take_driver_class(&mut self, d: &Driver) -> anyhow::Result<()> {
        let class = &d.driver_class;
        if class.ends_with(".KafkaBenchmarkDriver") || class.ends_with(".swarm.RedpandaBenchmarkDriver") {
            return Ok(());
        }
        if !class.ends_with(".RedpandaBenchmarkDriver") {
            bail!(
                "driverClass {class} is not a Kafka or Redpanda driver; only the Kafka protocol is supported"
            );
        }
        self.load_options.commit_interval = Some(DurationArg(REDPANDA_COMMIT_INTERVAL));
        if class.ends_with(".tx.RedpandaBenchmarkDriver") {
            // Despite its name, `requestsPerTransaction` counts records.
            let records =
                d.requests_per_transaction.context("this driverClass requires requestsPerTransaction")?;
            self.load_options.transactional = Some(TransactionSizeArg(TransactionSize::Records(records)));
            self.note(
                "consumers use read_committed, so end-to-end latency includes the transaction's commit",
            );
        }
        Ok(())
    }

    fn cap_replicas(&mut self, name: &str, replicas: i16, max: Option<i16>) -> i16 {
        let Some(max) = max.filter(|max| *max < replicas) else { return replicas };
        self.note(format!(
            "{name} {replicas} is lowered to {max}, the most that --nodes and --replication-factor allow"
        ));
        max
    }
}
