//! Load options. Each has one name as a flag, a workload file key and a setting in the report.

use std::fmt;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use client::group::GroupProtocol;
use load::plan::{Arrivals, KeySpread, Mode, StartAt, TopicDurability};
use serde::Deserialize;
use text::quantity::{Bytes, CodecArg, DurationArg, Fraction, SettingArg};

use super::faults::{FaultList, ScheduledCommand};
use super::named_group::{self, GroupArg};
use super::slo::{self, Slo};
use super::topic_profile::TopicProfileArg;
use crate::quantity::{AcksArg, RatePlan, RecordSizes, ThreadsArg, TransactionSizeArg, pairs};
pub use report::run::data::PACES;

/// Options that define the load. `super::resolve` supplies the defaults.
#[derive(clap::Args, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
#[command(next_help_heading = "Load")]
pub struct LoadOptions {
    /// Workload files only: the name shown in reports.
    #[arg(skip)]
    pub name: Option<String>,
    /// Workload files only: a one-line description.
    #[arg(skip)]
    pub about: Option<String>,
    /// Operations to measure [default: both]
    #[arg(long, value_enum)]
    pub mode: Option<Mode>,
    /// How long to measure, excluding the warm-up [default: 30s, or until 30s after the last fault]
    #[arg(long, value_name = "TIME")]
    pub duration: Option<DurationArg>,
    /// Warm-up time; its records are verified but not measured [default: 5s]
    #[arg(long, value_name = "TIME")]
    pub warmup: Option<DurationArg>,
    /// Warm up until two consecutive windows differ by at most this fraction, such as 0.05 for 5 % [default: use only
    /// --warmup]
    #[arg(long, value_name = "SHARE")]
    pub warmup_tolerance: Option<f64>,
    /// Length of the windows that --warmup-tolerance compares [default: 5s]
    #[arg(long, value_name = "TIME")]
    pub warmup_window: Option<DurationArg>,
    /// Longest warm-up with --warmup-tolerance, even if results are not yet stable [default: 2m]
    #[arg(long, value_name = "TIME")]
    pub warmup_max: Option<DurationArg>,
    /// The report.json of a warmed-up run of this load on the same broker; the warm-up can end as soon as its first
    /// window matches that run
    #[arg(long, value_name = "FILE", requires = "warmup_tolerance")]
    pub warmup_like: Option<String>,
    /// Records per second across all producers (open loop); 0 sends as fast as the broker responds (closed loop)
    /// [default: 20000, unless --depth is given]
    #[arg(long, value_name = "N", alias = "throughput", allow_negative_numbers = true, value_parser = rate)]
    pub rate: Option<f64>,
    /// Send rate in MB (10^6 bytes) of keys and values per second
    #[arg(long, value_name = "MB", conflicts_with = "rate")]
    pub mb_rate: Option<f64>,
    /// Measure the maximum rate first, then send at this fraction of it, such as 50%
    #[arg(long, value_name = "SHARE", conflicts_with_all = ["rate", "mb_rate"])]
    pub rate_of_max: Option<Fraction>,
    /// A sequence of rates that repeats throughout the measurement, such as "5000 for 10s, 40000 for 1s"
    #[arg(long, value_name = "STAGES", conflicts_with_all = ["rate", "mb_rate", "rate_of_max"])]
    pub rate_plan: Option<RatePlan>,
    /// Number of records that a producer schedules at the same instant [default: 1]
    #[arg(long, value_name = "N")]
    pub batch_records: Option<u32>,
    /// Distribution of the time between sends [default: poisson]
    #[arg(long, value_enum)]
    pub arrivals: Option<Arrivals>,
    /// Requests in flight per connection; selects a closed loop if no rate is given [default: 5]
    #[arg(long, value_name = "N")]
    pub depth: Option<usize>,
    /// Size of each record value, a range such as 100..2000, or sizes with weights such as 100:90,1KiB..4KiB:10; at
    /// least 24 bytes [default: 1KiB]
    #[arg(long, value_name = "SIZE")]
    pub record_size: Option<RecordSizes>,
    /// Send a batch when it reaches this size, like batch.size [default: 16KiB]
    #[arg(long, value_name = "SIZE")]
    pub batch_size: Option<Bytes>,
    /// Send a batch this long after its first record was scheduled, like linger.ms [default: 0s]
    #[arg(long, value_name = "TIME")]
    pub linger: Option<DurationArg>,
    /// Send the batches of many partitions in one request of up to this size, like max.request.size in Java's producer
    /// [default: one batch per request]
    #[arg(long, value_name = "SIZE")]
    pub request_size: Option<Bytes>,
    /// Bytes of unsent batches that each producer may queue, like buffer.memory [default: 32MiB; more than 16 producers
    /// share 512MiB]
    #[arg(long, value_name = "SIZE")]
    pub buffer_memory: Option<Bytes>,
    /// Look for new leaders when a broker of a cluster has not responded for this long, like request.timeout.ms
    /// [default: 30s]
    #[arg(long, value_name = "TIME")]
    pub request_timeout: Option<DurationArg>,
    /// Give up a batch that is still waiting to be sent or retried after this long, like delivery.timeout.ms
    /// [default: 120s]
    #[arg(long, value_name = "TIME")]
    pub delivery_timeout: Option<DurationArg>,
    /// Number of load generator threads on each host; auto uses the free CPUs [default: 1]
    #[arg(long, value_name = "N|auto")]
    pub threads: Option<ThreadsArg>,
    /// Number of topics; the producers are divided among them [default: 1]
    #[arg(long, value_name = "N")]
    pub topics: Option<usize>,
    /// Number of partitions per topic [default: 6]
    #[arg(long, value_name = "N")]
    pub partitions: Option<usize>,
    /// Add a topic with its own load, such as "partitions=12 weight=3"; repeat it for each topic. The other keys are
    /// name, partition-weights, producers, record-size, batch-records, burst-batches, compression and random-share
    #[arg(long, value_name = "KEY=VALUE ...")]
    #[serde(default)]
    pub topic_profile: Vec<TopicProfileArg>,
    /// Number of producers, each with its own connection [default: 4]
    #[arg(long, value_name = "N", visible_alias = "connections")]
    pub producers: Option<usize>,
    /// Number of consumers per group, each with its own connection [default: 2]
    #[arg(long, value_name = "N")]
    pub consumers: Option<usize>,
    /// Number of consumer groups; each group reads every record [default: 1]
    #[arg(long, value_name = "N")]
    pub groups: Option<usize>,
    /// Add a named consumer group with its own row in the report, such as "name=analytics members=3
    /// processing-time=5ms"; repeat it for each group. The other keys are topics, protocol, start-delay, restart-every,
    /// commit-on-restart, commit-interval, max-poll-records, release-fraction and the fetch sizes and wait
    #[arg(long, value_name = "KEY=VALUE ...")]
    #[serde(default, deserialize_with = "named_group::table")]
    pub group: Vec<GroupArg>,
    /// Make consumers join their groups with this protocol, and commit offsets or acknowledge records [default: none]
    #[arg(long, value_enum, ignore_case = true, value_name = "PROTOCOL")]
    pub group_protocol: Option<GroupProtocolArg>,
    /// Time between offset commits with --group-protocol; 0s commits after every fetch [default: 5s]
    #[arg(long, value_name = "TIME")]
    pub commit_interval: Option<DurationArg>,
    /// With --group-protocol: give each topic its own groups and divide --consumers among the topics
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub group_per_topic: Option<bool>,
    /// With --group-protocol share: simulated time that a consumer spends on each record [default: 0s]
    #[arg(long, value_name = "TIME")]
    pub processing_time: Option<DurationArg>,
    /// With --group-protocol share: records per fetch, like max.poll.records [default: 500]
    #[arg(long, value_name = "N")]
    pub max_poll_records: Option<usize>,
    /// With --group-protocol share: release this fraction of first deliveries, such as 1%, so that they are redelivered
    /// [default: 0%]
    #[arg(long, value_name = "FRACTION")]
    pub release_fraction: Option<Fraction>,
    /// Where consumers start when --preload is used [default: end]
    #[arg(long, value_enum)]
    pub start_at: Option<StartAt>,
    /// Number of consumers in an extra group that repeatedly reads the preloaded records during the run [default: 0]
    #[arg(long, value_name = "N")]
    pub catch_up: Option<usize>,
    /// Start the --catch-up consumers this long after the measurement begins [default: 0s]
    #[arg(long, value_name = "TIME")]
    pub catch_up_after: Option<DurationArg>,
    /// Stop the --catch-up consumers after one pass, and report the drain rate and the produce latency before and
    /// during the drain
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub catch_up_once: Option<bool>,
    /// Number of distinct keys, which determine the partition; 0 sends no keys [default: 0, or 10000 with a
    /// timed fault]
    #[arg(long, value_name = "N")]
    pub keys: Option<u64>,
    /// Key distribution [default: uniform]
    #[arg(long, value_enum)]
    pub key_spread: Option<KeySpread>,
    /// Fraction of each value that is random; the rest is a repeated letter [default: 100%, or 50% with compression]
    #[arg(long, value_name = "SHARE", conflicts_with = "payload_file")]
    pub random_share: Option<Fraction>,
    /// Repeat values after this many records of a batch, which inflates compression [default: compressed values never
    /// repeat]
    #[arg(long, value_name = "N")]
    pub payload_pool: Option<usize>,
    /// Fill record values with the contents of this file, repeated as needed
    #[arg(long, value_name = "FILE")]
    pub payload_file: Option<String>,
    /// Producer acks setting: all, 1 or 0 [default: all]
    #[arg(long, value_name = "all|1|0", allow_negative_numbers = true)]
    pub acks: Option<AcksArg>,
    /// Compression codec: none, gzip, snappy, lz4 or zstd [default: none]
    #[arg(long, value_name = "CODEC")]
    pub compression: Option<CodecArg>,
    /// Use idempotent producers [default: true with --brokers, --nodes or --transactional, if --acks and --depth allow
    /// it]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub idempotence: Option<bool>,
    /// Produce in transactions and consume with read_committed. Commit after a record count (1000) or a time (10ms);
    /// 100ms if no value is given
    #[arg(long, value_name = "N|TIME", num_args = 0..=1, default_missing_value = "100ms")]
    pub transactional: Option<TransactionSizeArg>,
    /// Durability mode of the topic, set through flush.messages, which Redpanda ignores [default: the broker's setting]
    #[arg(long, value_enum, conflicts_with = "relaxed")]
    pub promise: Option<TopicDurability>,
    /// Acknowledge records before they are flushed, by setting flush.messages=N; without N, never flush by count
    #[arg(long, value_name = "N", num_args = 0..=1, default_missing_value = "9223372036854775807")]
    pub relaxed: Option<i64>,
    /// Replication factor of the topic; -1 uses the broker's default [default: -1, or up to 3 with --nodes
    /// or --broker-hosts]
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub replication_factor: Option<i16>,
    /// Number of local brokers to start: 1, 3 or 5. With 3 or 5, the topic has three replicas and the report shows the
    /// cost of replication [default: 1]
    #[arg(long, value_name = "N")]
    pub nodes: Option<usize>,
    /// Faults at times after the warm-up, such as kill@30s,restart@60s: kill, stop, freeze, restart, resume,
    /// rolling-restart, or down for the whole run. kill:2 and kill:controller name the victim [default victim: the
    /// broker that leads the most partitions]
    #[arg(long, value_name = "FAULT@TIME,…", help_heading = "Faults")]
    pub fault: Option<FaultList>,
    /// Kill one broker halfway through; the same as --fault kill
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", conflicts_with = "fault", help_heading = "Faults")]
    pub kill_one: Option<bool>,
    /// Connect with TLS; a local broker gets a temporary certificate
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub tls: Option<bool>,
    /// Consumer fetch.max.bytes setting [default: 1MiB, or 50MiB with --max-partition-fetch-bytes]
    #[arg(long, value_name = "SIZE")]
    pub fetch_max_bytes: Option<Bytes>,
    /// Consumer max.partition.fetch.bytes setting; share groups have no such limit [default: --fetch-max-bytes]
    #[arg(long, value_name = "SIZE")]
    pub max_partition_fetch_bytes: Option<Bytes>,
    /// Consumer fetch.min.bytes setting [default: 1]
    #[arg(long, value_name = "SIZE")]
    pub fetch_min_bytes: Option<Bytes>,
    /// Consumer fetch.max.wait.ms setting [default: 500ms]
    #[arg(long, value_name = "TIME")]
    pub fetch_max_wait: Option<DurationArg>,
    /// Use incremental fetch sessions (KIP-227), as Java consumers do; ignored for share groups [default: false]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub fetch_sessions: Option<bool>,
    /// Simulated network round-trip time between clients and broker, half in each direction [default: 0s]
    #[arg(long, value_name = "TIME")]
    pub rtt: Option<DurationArg>,
    /// Amount of data to write before the run for consumers to read [default: 16MiB for fetch-hot, 8GiB for fetch-cold,
    /// otherwise 0]
    #[arg(long, value_name = "SIZE")]
    pub preload: Option<Bytes>,
    /// Start the run only when tiered storage has removed the preload from the leaders' disks. Local brokers get a
    /// temporary directory as their bucket, unless --set gives a tiering.url
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub preload_remote: Option<bool>,
    /// Stop early after writing this many bytes of keys and values [default: no limit]
    #[arg(long, value_name = "SIZE")]
    pub bytes: Option<Bytes>,
    /// Topic setting, using Kafka's name; may be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    #[serde(default, deserialize_with = "pairs")]
    pub topic_config: Vec<SettingArg>,
    /// Workload files only: settings for the local broker, equivalent to --set.
    #[arg(skip)]
    #[serde(default, deserialize_with = "pairs")]
    pub broker_config: Vec<SettingArg>,
    /// Limit on a metric or a path in report.json, such as "produce_p99 < 3ms"; exits with 99 if it is not met. May be
    /// repeated
    #[arg(long, value_name = "METRIC<LIMIT")]
    #[serde(default, deserialize_with = "slo::table")]
    pub slo: Vec<Slo>,
    /// Name of the topic that the run creates and deletes; several topics are NAME-0, NAME-1 and so on [default: generated]
    #[arg(long, value_name = "NAME")]
    pub topic: Option<String>,
    /// Write test records to the existing --topic on --brokers, and leave the topic and the records in place
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    pub existing_topic: Option<bool>,
    /// Random seed for arrival times, sizes, keys and payloads [default: 1]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// The values of `--at`, which only a single run accepts.
    #[arg(skip)]
    #[serde(skip)]
    pub commands: Vec<ScheduledCommand>,
    /// The number of `--broker-hosts` on which the benchmark starts a broker.
    #[arg(skip)]
    #[serde(skip)]
    pub broker_hosts: Option<usize>,
    /// Options from client properties, which take precedence over this workload's own.
    #[arg(skip)]
    #[serde(skip)]
    pub properties: Option<Box<LoadOptions>>,
    /// The limit that librdkafka's properties put on the batch size, in bytes.
    #[arg(skip)]
    #[serde(skip)]
    pub batch_size_max: Option<u64>,
    /// Makes idempotence the default where `acks` and `depth` allow it.
    #[arg(skip)]
    #[serde(skip)]
    pub prefer_idempotence: bool,
    /// The revision of the rules that translated an OpenMessaging Benchmark workload into these options.
    #[arg(skip)]
    #[serde(skip)]
    pub omb_revision: Option<u32>,
    /// How a captured workload differs from its source.
    #[arg(skip)]
    #[serde(skip)]
    pub approximations: Vec<String>,
}

/// The value of `--group-protocol`.
#[derive(clap::ValueEnum, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub enum GroupProtocolArg {
    /// Assign partitions statically and commit no offsets.
    None,
    /// The classic protocol, with client-side assignment.
    Classic,
    /// The KIP-848 protocol, with broker-side assignment.
    Consumer,
    /// A share group (KIP-932), whose members acknowledge individual records.
    Share,
}

impl GroupProtocolArg {
    pub(super) fn protocol(self) -> Option<GroupProtocol> {
        match self {
            GroupProtocolArg::None | GroupProtocolArg::Share => None,
            GroupProtocolArg::Classic => Some(GroupProtocol::Classic),
            GroupProtocolArg::Consumer => Some(GroupProtocol::Consumer),
        }
    }
}

impl fmt::Display for GroupProtocolArg {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.protocol() {
            Some(protocol) => write!(f, "{protocol}"),
            None if *self == GroupProtocolArg::Share => f.write_str("share"),
            None => f.write_str("none"),
        }
    }
}

impl LoadOptions {
    /// Returns whether any of the rate options in [`PACES`] is set.
    #[must_use]
    pub fn is_paced(&self) -> bool {
        let LoadOptions { rate, mb_rate, rate_of_max, rate_plan, .. } = self;
        rate.is_some() || mb_rate.is_some() || rate_of_max.is_some() || rate_plan.is_some()
    }

    /// Returns these options with all rate options in [`PACES`] cleared.
    #[must_use]
    pub fn unpaced(self) -> LoadOptions {
        LoadOptions { rate: None, mb_rate: None, rate_of_max: None, rate_plan: None, ..self }
    }

    /// Parses flags that are all load options.
    pub(crate) fn matches(flags: &[String]) -> Result<ArgMatches, clap::Error> {
        let command = LoadOptions::augment_args(Command::new("load"));
        command.no_binary_name(true).disable_help_flag(true).try_get_matches_from(flags)
    }

    /// Applies the flags in `matches`. Each one replaces the options that have the same effect.
    pub(crate) fn override_with(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        let overrides = LoadOptions::from_arg_matches(matches)?;
        if overrides.is_paced() {
            *self = std::mem::take(self).unpaced();
        }
        if overrides.promise.is_some() || overrides.relaxed.is_some() {
            self.promise = None;
            self.relaxed = None;
        }

        let mut kept = std::mem::take(&mut self.topic_config);
        kept.retain(|old| overrides.topic_config.iter().all(|new| new.name != old.name));
        self.update_from_arg_matches(matches)?;
        self.topic_config.splice(0..0, kept);
        Ok(())
    }

    /// Adds a topic setting, unless these options already have one of that name.
    pub(crate) fn default_topic_config(&mut self, name: &str, value: &str) {
        if self.topic_config.iter().all(|setting| setting.name != name) {
            self.topic_config.push(SettingArg { name: name.to_owned(), value: value.to_owned() });
        }
    }
}

/// Parses a rate such as `5000`, `20k` or `1.5M`. -1, which means unlimited in `kafka-producer-perf-test`, becomes 0.
pub(crate) fn rate(text: &str) -> Result<f64, String> {
    let scaled = [('k', 1e3), ('K', 1e3), ('M', 1e6)]
        .into_iter()
        .find_map(|(suffix, factor)| Some((text.strip_suffix(suffix)?, factor)));
    let (number, factor) = scaled.unwrap_or((text, 1.0));
    let wrong = |_| format!("{text:?} is not a number of records per second; write 5000, 20k or 1.5M");
    let rate = number.replace('_', "").parse::<f64>().map_err(wrong)? * factor;
    Ok(if rate == -1.0 { 0.0 } else { rate })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_accept_decimal_suffixes() {
        assert_eq!(["1k", "1.5M", "2_000", "1e3"].map(rate), [1e3, 1.5e6, 2e3, 1e3].map(Ok));
        assert!(rate("5MB").is_err_and(|error| error.contains("20k")));
    }

    #[test]
    fn kafka_producer_perf_test_options_are_accepted() {
        let line = ["bench", "--throughput", "-1", "--acks", "-1"];
        let matches = LoadOptions::augment_args(Command::new("bench")).get_matches_from(line);
        let load_options = LoadOptions::from_arg_matches(&matches).expect("load_options");
        assert_eq!((load_options.rate, load_options.acks), (Some(0.0), "all".parse().ok()));
    }
}
