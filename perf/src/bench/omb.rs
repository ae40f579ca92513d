//! Translates workload and driver files of the OpenMessaging Benchmark (OMB) and of Redpanda's fork into load options.
//!
//! A setting without an equivalent is either rejected or reported in a note.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail};
use engine::record::Codec;
use serde::Deserialize;

use super::load_options::{GroupProtocolArg, LoadOptions};
use super::properties;
use super::quantity::{Bytes, DurationArg, Fraction, SettingArg, SizeRange};
use super::workload::nearest;
use crate::load::plan::{KeySpread, Mode, StartAt, TransactionSize};
use crate::text;

/// The longest file that is read.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Keys that OMB's key distributors choose from.
const KEYS: u64 = 10_000;

/// A rate from which on OMB's workloads mean *as fast as possible*: `max-rate-*.yaml` say 10,000,000.
const UNTHROTTLED: f64 = 10_000_000.0;

/// Recorded in reports, so that comparisons can warn when the same file produced different loads. A report without a
/// revision combined all topics into one and used no consumer groups.
const REVISION: u32 = 2;

/// The default `max.request.size` of Java's producer.
const REQUEST_BYTES: u64 = 1 << 20;

/// The time between offset commits in Redpanda's driver.
const REDPANDA_COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// What an OMB workload and driver ask for.
#[derive(Clone, Debug, Default)]
pub struct Omb {
    /// The load.
    pub knobs: LoadOptions,
    /// `producerRate: 0`: the highest sustainable rate is to be found.
    pub search: bool,
    /// One sentence for each deviation from the files.
    pub notes: Vec<String>,
}

/// A workload file, with OMB's names and defaults.
#[derive(Deserialize, Clone, Debug)]
#[serde(rename_all = "camelCase")]
struct Workload {
    name: Option<String>,
    topics: u32,
    partitions_per_topic: u32,
    #[serde(default)]
    key_distributor: KeyDistributor,
    message_size: u64,
    #[serde(default)]
    use_randomized_payloads: bool,
    #[serde(default)]
    random_bytes_ratio: f64,
    randomized_payload_pool_size: Option<usize>,
    payload_file: Option<PathBuf>,
    subscriptions_per_topic: u32,
    producers_per_topic: u32,
    consumer_per_subscription: u32,
    producer_rate: f64,
    #[serde(default, rename = "consumerBacklogSizeGB")]
    consumer_backlog_size_gb: u64,
    backlog_drain_ratio: Option<f64>,
    test_duration_minutes: u64,
    #[serde(default = "one")]
    warmup_duration_minutes: u64,
}

/// The accepted keys of a workload file, including those that do not affect the load.
const WORKLOAD_KEYS: [&str; 20] = [
    "name",
    "topics",
    "partitionsPerTopic",
    "keyDistributor",
    "messageSize",
    "useRandomizedPayloads",
    "randomBytesRatio",
    "randomizedPayloadPoolSize",
    "payloadFile",
    "subscriptionsPerTopic",
    "producersPerTopic",
    "consumerPerSubscription",
    "producerRate",
    "consumerBacklogSizeGB",
    "backlogDrainRatio",
    "testDurationMinutes",
    "warmupDurationMinutes",
    "logIntervalMillis",
    "sampleRateMillis",
    "topicSuffix",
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

/// Whether a path is a file of OMB's rather than one of ours.
#[must_use]
pub fn is_omb(path: &Path) -> bool {
    // Windows and mail programs write `W.YAML`.
    path.extension().is_some_and(|end| end.eq_ignore_ascii_case("yaml") || end.eq_ignore_ascii_case("yml"))
}

/// Reads a workload and an optional driver. `replicas_max` caps the driver's replication settings.
///
/// # Errors
/// The first setting that is invalid or unsupported.
pub fn read(workload: &Path, driver: Option<&Path>, replicas_max: Option<i16>) -> anyhow::Result<Omb> {
    let place = |path: &Path| path.display().to_string();
    let text = text::read(workload, FILE_BYTES_MAX)?;
    let mut omb = Omb::default();
    let parsed: Workload = parse(&text, &WORKLOAD_KEYS).with_context(|| place(workload))?;
    omb.take_workload(&parsed, workload).with_context(|| place(workload))?;
    if let Some(path) = driver {
        let parsed: Driver =
            parse(&text::read(path, FILE_BYTES_MAX)?, &DRIVER_KEYS).with_context(|| place(path))?;
        omb.take_driver(&parsed, replicas_max).with_context(|| place(path))?;
    }
    let compressed = omb.knobs.compression.is_some_and(|codec| codec.0 != Codec::None);
    if compressed && parsed.payload_file.is_some() && omb.knobs.payload_file.is_none() {
        bail!(
            "{}: the payload file was not found; it is required because results depend on how well it \
             compresses",
            place(workload)
        );
    }
    Ok(omb)
}

/// Reads YAML whose keys are all among `keys`.
fn parse<T: serde::de::DeserializeOwned>(text: &str, keys: &[&str]) -> anyhow::Result<T> {
    let value: serde_json::Value = serde_saphyr::from_str(text)?;
    let fields = value.as_object().context("expected a YAML mapping of keys to values")?;
    if let Some(key) = fields.keys().find(|key| !keys.contains(&key.as_str())) {
        if key.starts_with("existing") && key.ends_with("TopicList") {
            bail!("{key} is not supported; set topics instead and pass --topic NAME --existing-topic");
        }
        match nearest(key, keys.iter().copied()) {
            Some(near) => bail!("unknown key {key}; did you mean {near}?"),
            None => bail!("unknown OpenMessaging Benchmark key {key}"),
        }
    }
    Ok(serde_json::from_value(value)?)
}

impl Omb {
    fn note(&mut self, text: impl Into<String>) {
        self.notes.push(text.into());
    }

    fn take_workload(&mut self, w: &Workload, path: &Path) -> anyhow::Result<()> {
        if w.producers_per_topic == 0 || w.topics == 0 || w.partitions_per_topic == 0 {
            bail!("a workload needs at least one topic, partition and producer");
        }
        let minutes = |n: u64| Some(DurationArg(Duration::from_secs(n.saturating_mul(60))));
        let stem = path.file_stem().map(|stem| stem.to_string_lossy().into_owned());
        let all = |n: u32| (n as usize).saturating_mul(w.topics as usize);
        let groups = w.subscriptions_per_topic as usize;
        let reads = groups > 0 && w.consumer_per_subscription > 0;
        self.knobs = LoadOptions {
            name: w.name.clone().or(stem),
            mode: Some(if reads { Mode::Both } else { Mode::Produce }),
            topics: Some(w.topics as usize),
            group_per_topic: (w.topics > 1).then_some(true),
            partitions: Some(w.partitions_per_topic as usize),
            producers: Some(all(w.producers_per_topic)),
            consumers: reads.then(|| all(w.consumer_per_subscription)),
            groups: reads.then_some(groups),
            record_size: Some(SizeRange { min: w.message_size, max: w.message_size }.into()),
            // OMB's Kafka driver uses Java clients with their defaults, and commits after every poll.
            group_protocol: Some(GroupProtocolArg::Classic),
            commit_interval: Some(DurationArg(Duration::ZERO)),
            request_size: Some(Bytes(REQUEST_BYTES)),
            prefer_idempotence: true,
            omb_revision: Some(REVISION),
            duration: minutes(w.test_duration_minutes),
            warmup: minutes(w.warmup_duration_minutes),
            ..LoadOptions::default()
        };
        self.take_rate(w);
        self.take_payload(w, path);
        if w.consumer_backlog_size_gb > 0 {
            if !reads {
                bail!("consumerBacklogSizeGB requires at least one consumer");
            }
            // OMB's GB are 2^30.
            self.knobs.preload = Some(Bytes(w.consumer_backlog_size_gb.saturating_mul(1 << 30)));
            self.knobs.start_at = Some(StartAt::Start);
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

    fn take_rate(&mut self, w: &Workload) {
        let unthrottled = w.producer_rate >= UNTHROTTLED;
        if unthrottled {
            self.knobs.depth = Some(5);
            self.note(format!("producerRate {} is treated as unlimited (closed loop)", w.producer_rate));
        } else if w.producer_rate == 0.0 {
            self.search = true;
        } else {
            self.knobs.rate = Some(w.producer_rate);
        }
        match w.key_distributor {
            KeyDistributor::NoKey => {}
            KeyDistributor::RandomNano => self.knobs.keys = Some(KEYS),
            KeyDistributor::KeyRoundRobin => {
                self.knobs.keys = Some(KEYS);
                if unthrottled {
                    self.note(
                        "in a closed loop, partitions are filled round-robin and keys are chosen at random \
                         within each partition",
                    );
                } else {
                    self.knobs.key_spread = Some(KeySpread::RoundRobin);
                }
            }
        }
    }

    fn take_payload(&mut self, w: &Workload, path: &Path) {
        if w.use_randomized_payloads {
            self.knobs.random_share = Some(Fraction(w.random_bytes_ratio.clamp(0.0, 1.0)));
            self.knobs.payload_pool = w.randomized_payload_pool_size.filter(|size| *size > 0);
        } else if let Some(file) = &w.payload_file {
            // The path is relative to the root of OMB's checkout.
            let folders = path.ancestors().skip(1).chain([Path::new("")]);
            match folders.map(|folder| folder.join(file)).find(|path| path.is_file()) {
                Some(found) => self.knobs.payload_file = Some(found.to_string_lossy().into_owned()),
                None => {
                    self.note(format!("payload file {} was not found; using random bytes", file.display()))
                }
            }
        }
    }

    fn take_driver(&mut self, d: &Driver, replicas_max: Option<i16>) -> anyhow::Result<()> {
        self.take_driver_class(d)?;
        self.knobs.replication_factor =
            d.replication_factor.map(|n| self.cap_replicas("replicationFactor", n, replicas_max));
        for (name, mut value) in properties::read(&d.topic_config) {
            if name == "min.insync.replicas" {
                let replicas = value.parse().with_context(|| format!("{name}={value}"))?;
                value = self.cap_replicas(&name, replicas, replicas_max).to_string();
            }
            self.knobs.topic_config.push(SettingArg { name, value });
        }
        let ignored =
            properties::apply(&mut self.knobs, &d.common_config, &d.producer_config, &d.consumer_config)?;
        if !ignored.is_empty() {
            self.note(format!(
                "ignored client settings that do not apply to this load generator: {}",
                ignored.join(" ")
            ));
        }
        Ok(())
    }

    /// Applies the behavior that a driver's code fixes, whatever its properties are.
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
        self.knobs.commit_interval = Some(DurationArg(REDPANDA_COMMIT_INTERVAL));
        if class.ends_with(".tx.RedpandaBenchmarkDriver") {
            // Despite its name, the setting counts records.
            let records =
                d.requests_per_transaction.context("this driverClass requires requestsPerTransaction")?;
            self.knobs.transactional = Some(TransactionSize::Records(records));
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::resolve::settle;
    use crate::load::plan::{Acks, GroupProtocol, Pace, Plan};

    fn file(name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/omb").join(name)
    }

    fn plan(omb: &Omb) -> Plan {
        let plan = settle(&LoadOptions::default(), &omb.knobs, String::new()).plan;
        assert_eq!(plan.check(), Ok(()));
        plan
    }

    #[test]
    fn a_backlog_and_a_driver_are_taken_as_they_are() {
        let driver = file("driver-kafka/kafka-latency.yaml");
        let omb = read(&file("workloads/backlog.yaml"), Some(&driver), Some(1)).expect("OMB's files");
        let p = plan(&omb);
        assert!(matches!(p.pace, Pace::Open { records_per_s: 50_000.0, .. }), "{:?}", p.pace);
        assert_eq!((p.partitions, p.producers, p.consumers, p.groups), (16, 1, 1, 2));
        assert_eq!((p.preload_bytes, p.start_at), (100 << 30, StartAt::Start));
        assert_eq!((p.keys, p.key_spread), (10_000, KeySpread::RoundRobin));
        assert_eq!((p.acks, p.codec, p.batch_bytes, p.depth), (Acks::All, Codec::Lz4, 131_072, 3));
        assert_eq!((p.linger, p.warm_up), (Duration::from_millis(1), Duration::from_secs(60)));
        assert_eq!((p.fetch_bytes, p.replication, p.duration.as_secs()), (10_485_760, 1, 300));
        let configs: Vec<String> = p.topic_configs.iter().map(|(n, v)| format!("{n}={v}")).collect();
        assert_eq!(configs, ["min.insync.replicas=1", "flush.messages=1", "flush.ms=0"]);
        assert!(omb.knobs.payload_file.is_some_and(|file| file.ends_with("payload-1Kb.data")));
        let notes = omb.notes.join("\n");
        for said in ["replicationFactor 3", "min.insync.replicas 2", "bootstrap.servers", "auto.offset.reset"]
        {
            assert!(notes.contains(said), "{said} in {notes}");
        }
        let foreign = read(&file("workloads/backlog.yaml"), Some(&driver), None).expect("OMB's files");
        assert_eq!(foreign.knobs.replication_factor, Some(3));
        assert!(foreign.knobs.topic_config.iter().any(|pair| pair.name == "min.insync.replicas"));
    }

    #[test]
    fn a_file_that_windows_has_saved_again_is_the_same() {
        let source = std::fs::read_to_string(file("workloads/max-rate.yaml")).expect("a file");
        let plain = read(&file("workloads/max-rate.yaml"), None, Some(1)).expect("OMB's file").knobs;
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("max-rate.YAML");
        let windows = format!("\u{feff}{}", source.replace('\n', "\r\n"));
        let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [windows.clone().into_bytes(), utf16] {
            std::fs::write(&path, bytes).expect("written");
            assert!(is_omb(&path));
            let again = read(&path, None, Some(1)).expect("the same file").knobs;
            assert_eq!(format!("{again:?}"), format!("{plain:?}"));
        }
    }

    #[test]
    fn a_max_rate_workload_is_a_closed_loop_that_keeps_its_topics_and_subscriptions() {
        let omb = read(&file("workloads/max-rate.yaml"), None, Some(1)).expect("OMB's file");
        let p = plan(&omb);
        assert_eq!((p.pace, p.partitions, p.producers, p.consumers), (Pace::Closed, 1, 10, 10));
        let groups = p.membership.expect("consumer groups");
        assert_eq!((p.topics, groups.per_topic, p.payload_pool), (10, true, 1000));
        assert_eq!((groups.protocol, groups.commit_interval), (GroupProtocol::Classic, Duration::ZERO));
        let settings = settle(&LoadOptions::default(), &omb.knobs, String::new()).settings;
        assert!(settings.iter().any(|setting| setting.name == "load.omb-revision"));
        assert_eq!(omb.knobs.random_share, Some(Fraction(0.5)));
        assert_eq!(omb.notes.len(), 1, "{:?}", omb.notes);
        assert!(read(&file("workloads/search.yaml"), None, Some(1)).expect("OMB's file").search);
    }

    #[test]
    fn what_cannot_be_honoured_is_refused_in_one_sentence() {
        let dir = tempfile::tempdir().expect("a directory");
        let (workload, driver) = (dir.path().join("w.yaml"), dir.path().join("d.yaml"));
        let base = std::fs::read_to_string(file("workloads/search.yaml")).expect("a file");
        let kafka = "driverClass: io.openmessaging.benchmark.driver.kafka.KafkaBenchmarkDriver\n";
        let refused = |more: &str, of_driver: &str| {
            std::fs::write(&workload, format!("{base}{more}")).expect("written");
            std::fs::write(&driver, of_driver).expect("written");
            let error = read(&workload, Some(&driver), Some(1)).expect_err("it cannot be honoured");
            let text = format!("{error:#}");
            assert!(!text.contains('\n'), "{text}");
            text
        };
        assert!(refused("partitonsPerTopic: 3\n", kafka).contains("did you mean partitionsPerTopic?"));
        assert!(refused("", "driverClass: io.x.PulsarBenchmarkDriver\n").contains("PulsarBenchmarkDriver"));
        let producer = |setting: &str| refused("", &format!("{kafka}producerConfig: |\n  {setting}\n"));
        assert!(producer("transactional.id=a").contains("--transactional"));
        assert!(producer("security.protocol=SASL_SSL").contains("--command-config"));
        assert!(producer("acks=two").contains("acks=two"));
    }

    /// The plan for a driver file on three brokers.
    fn driver_plan(class: &str, body: &str) -> Plan {
        let driver = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&driver, format!("driverClass: io.driver.{class}BenchmarkDriver\n{body}"))
            .expect("written");
        plan(&read(&file("workloads/search.yaml"), Some(driver.path()), Some(3)).expect("a valid driver"))
    }

    #[test]
    fn replication_and_producer_settings_follow_the_driver() {
        let p = driver_plan("Kafka", "replicationFactor: 2\ntopicConfig: min.insync.replicas=2");
        assert_eq!((p.replication, p.topic_configs[0].1.as_str(), p.idempotence), (2, "2", true));
        let p = driver_plan(
            "Redpanda",
            "replicationFactor: 5\ntopicConfig: |\n\nproducerConfig: |\n  acks=1\n  max.request.size=70000",
        );
        assert_eq!((p.replication, p.idempotence, p.request_bytes), (3, false, Some(70_000)));
        let p = driver_plan("tx.Redpanda", "requestsPerTransaction: 2");
        assert_eq!(p.transaction, Some(TransactionSize::Records(2)));
    }

    #[test]
    fn consumer_groups_follow_the_driver() {
        for (class, properties, millis) in [
            ("Kafka", "auto.commit.interval.ms=70\n  enable.auto.commit=false", 0),
            ("Kafka", "auto.commit.interval.ms=70\n  enable.auto.commit=true", 70),
            ("Kafka", "enable.auto.commit=true", 5_000),
            ("Kafka", "offsetCommitLingerMs=30", 30),
            ("Redpanda", "enable.auto.commit=false", 5_000),
            ("swarm.Redpanda", "enable.auto.commit=false", 0),
        ] {
            let p =
                driver_plan(class, &format!("consumerConfig: |\n  group.protocol=CONSUMER\n  {properties}"));
            let groups = p.membership.expect("consumer groups");
            assert_eq!(groups.commit_interval.as_millis(), millis, "{class} {properties}");
            assert_eq!(groups.protocol, GroupProtocol::Consumer);
        }
    }
}
