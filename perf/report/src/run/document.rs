//! `report.json`: the versioned results of a run. `docs/reference/report-schema.md` describes each key.
//!
//! Latencies are in microseconds with nanosecond precision. A percentile with too few samples is `null`. The terminal
//! summary and the HTML page both take their values from [`RunReport`], so they cannot disagree. [`Run`](super::samples::Run)
//! holds the underlying samples.

use std::collections::BTreeMap;

use load::check::DataCheckCounts;
use load::group::ShareStats;
use serde::{Deserialize, Serialize};
use text::units;

use super::cause::{EarlyEnd, InvalidCause};
use super::data::{
    BrokerFacts, CheckVerdict, DiskUse, DurabilityMode, FloorRatio, Floors, Interval, LoadSettings,
    MachineFingerprint, Profile, Setting, SetupTimes, SloResult, Verdict, WarmUpFacts, displayed_durability,
};
use super::limit::LimitedBy;
use crate::broker::attribution::Attribution;
use crate::broker::backlog::{BacklogGrowth, JournalBacklog};
use crate::broker::cluster::{Cluster, Failover};
use crate::broker::container::BrokerContainer;
use crate::broker::iops::IopsShortage;
use crate::broker::observed::ObservedBroker;
use crate::broker::placement::ProcessPlacement;
use crate::broker::remote::RemoteCluster;
use crate::broker::replicas::ReplicaHealth;
use crate::broker::sent_bytes::SentBytes;
use crate::broker::topic::TopicDurability;
use crate::host::usage::{HostRole, HostUsage};
use crate::latency::figures::{Percentiles, Produce, Rates};
use crate::traffic::drain::BacklogDrain;
use crate::traffic::events::TimelineEvent;
use crate::traffic::faults::Faults;
use crate::traffic::generator::GeneratorFacts;
use crate::traffic::groups::{ConsumerGroups, GroupRow, TopicRow};
use crate::traffic::send_delay::SendDelay;
use crate::traffic::tail::{BrokerLoad, ConsumerLag, SlowPartition};

/// The contents of `report.json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RunReport {
    /// [`SCHEMA_VERSION`](super::data::SCHEMA_VERSION) of the writer.
    pub schema_version: u32,
    /// The run's ID, which is also its directory name, for example `20261122-071200-7f3c`.
    pub run_id: String,
    /// Version and commit of the tool, for example `0.1.0 (a1b2c3d)`.
    pub tool_version: String,
    /// Name of the workload.
    pub workload: String,
    /// The values of `--label`, by name.
    pub labels: BTreeMap<String, String>,
    /// The built-in workload that the run used; `None` for any other workload, or an edited copy.
    pub builtin_workload: Option<String>,
    /// How a captured workload differs from its source.
    pub workload_approximations: Vec<String>,
    /// Start of the measurement, in milliseconds since the Unix epoch.
    pub started_unix_ms: u64,
    /// Planned duration of the measurement. [`Rates::wall_s`] has the actual duration.
    pub duration_s: f64,
    /// Duration of the warm-up, which is excluded from the measurements.
    pub warm_up_s: f64,
    /// Details of the warm-up, if it was adaptive.
    pub warm_up: Option<WarmUpFacts>,
    /// Whether the figures cover only a part of the planned run.
    pub partial: bool,
    /// Why the report is partial, for example `interrupted`.
    pub partial_reasons: Vec<String>,
    /// `valid`, `invalid` or `data_check_failed`.
    pub verdict: Verdict,
    /// The result of [`Self::limited_by()`], for readers of `report.json`.
    pub limited_by: Option<LimitedBy>,
    /// The command line that reproduces the run.
    pub command_line: String,
    /// The durability that an acknowledgement guaranteed.
    pub durability: Durability,
    /// The settings that define the load.
    pub load: LoadSettings,
    /// Acknowledged throughput, or sent throughput if `acks=0`.
    pub throughput: Rates,
    /// Consumer throughput, or `None` without consumers.
    pub throughput_read: Option<Rates>,
    /// Throughput of the catch-up consumers, which `throughput_read` excludes.
    pub catch_up: Option<Rates>,
    /// The backlog drain; `None` without `--catch-up-once`.
    pub drain: Option<BacklogDrain>,
    /// The time taken to prepare the topic.
    pub setup: SetupTimes,
    /// The result of each service level objective.
    pub slo: Vec<SloResult>,
    /// Produce latency.
    pub produce: Produce,
    /// Latency from the scheduled send to receipt by a consumer.
    pub end_to_end_us: Option<Percentiles>,
    /// Latency from a fetch request to its complete response.
    pub fetch_us: Option<Percentiles>,
    /// Load and latency by partition leader.
    pub per_broker: Vec<BrokerLoad>,
    /// Latency, lag and rebalances of each named group.
    #[serde(default)]
    pub per_group: Vec<GroupRow>,
    /// Latency, lag and rebalances of each named topic.
    #[serde(default)]
    pub per_topic: Vec<TopicRow>,
    /// The partitions with the highest mean response time, slowest first.
    pub slowest_partitions: Vec<SlowPartition>,
    /// The consumer lag over time. `None` unless consumers read the records as they were produced and the report
    /// includes every worker.
    pub consumer_lag: Option<ConsumerLag>,
    /// Whether the followers kept up; `None` unless the topics are replicated.
    pub replicas: Option<ReplicaHealth>,
    /// The marks on the timeline, in order of time.
    pub events: Vec<TimelineEvent>,
    /// Transaction throughput and latency, or `None` without transactions.
    pub transactions: Option<Transactions>,
    /// Commits, lag and rebalances; `None` unless consumers joined groups.
    pub consumer_groups: Option<ConsumerGroups>,
    /// Deliveries and acknowledgements; `None` without share groups.
    pub share_groups: Option<ShareStats>,
    /// Incremental and full fetches; `None` unless consumers asked for fetch sessions.
    pub fetch_sessions: Option<load::FetchSessionCounts>,
    /// The throttling by client quotas; `None` if it was not measured.
    pub throttling: Option<load::Throttling>,
    /// The size of the batches before compression, divided by their size as sent; `None` without compression.
    pub compression_ratio: Option<f64>,
    /// The generator's threads and workers.
    pub generator: GeneratorFacts,
    /// The effective settings of the run's topics.
    pub topic: TopicDurability,
    /// What was observed of each broker, by ID.
    pub brokers: Vec<ObservedBroker>,
    /// The cluster of a run with `--brokers`.
    pub remote: Option<RemoteCluster>,
    /// The usage of each host; empty unless the run used SSH hosts.
    pub hosts: Vec<HostUsage>,
    /// What could not be observed of the hosts, the replicas and the journal backlog.
    pub monitoring_notes: Vec<String>,
    /// The causes of the worst intervals; `None` unless Ringlog brokers acknowledged records.
    pub attribution: Option<Attribution>,
    /// The results of the data check.
    pub check: Check,
    /// Whether the run followed its schedule, and is therefore valid.
    pub validity: Validity,
    /// The local cluster and its replication cost, or `None` for a single broker.
    pub cluster: Option<Cluster>,
    /// The faults of `--fault`, the commands of `--at` and their effects; `None` without any.
    pub faults: Option<Faults>,
    /// The effect of leader loss during the run, or `None` if no partition lost its leader.
    pub failover: Option<Failover>,
    /// The machine's hardware limits, or `None` if they were not measured.
    pub floors: Option<Floors>,
    /// This run's metrics compared with the hardware limits. Empty without `floors`.
    pub share_of_floor: Vec<FloorRatio>,
    /// The broker's CPU profile, or `None` unless it was requested.
    pub profile: Option<Profile>,
    /// Disk activity, or `None` if the disk was not monitored.
    pub disk: Option<DiskUse>,
    /// The broker under test.
    pub broker: BrokerFacts,
    /// The machine that ran the benchmark.
    pub machine: MachineFingerprint,
    /// Every effective setting and its source.
    pub settings: Vec<Setting>,
    /// The results per interval.
    pub intervals: Vec<IntervalDocument>,
}

impl RunReport {
    /// The effective value of a setting, such as `load.threads`.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.settings.iter().find(|setting| setting.name == name).map(|setting| setting.value.as_str())
    }

    /// The CPU time of all brokers during the measurement; `None` unless it is known for each of them.
    pub fn broker_cpu_seconds(&self) -> Option<f64> {
        let reported: Option<f64> = self.brokers.iter().map(|broker| broker.cpu_seconds).sum();
        self.broker.cpu_seconds.or(reported.filter(|_| !self.brokers.is_empty()))
    }

    /// Returns what was observed of the broker `id`.
    pub fn observed(&self, id: i32) -> Option<&ObservedBroker> {
        self.brokers.iter().find(|broker| broker.id == id)
    }

    /// The bytes that took each way to a socket, summed over the brokers that reported their counters.
    pub fn sent_bytes(&self) -> SentBytes {
        let mut total = SentBytes::default();
        for sent in self.brokers.iter().filter_map(|broker| broker.stages.as_ref()?.sent_bytes) {
            total.copied = total.copied.saturating_add(sent.copied);
            total.sendmsg_zc = total.sendmsg_zc.saturating_add(sent.sendmsg_zc);
            total.spliced = total.spliced.saturating_add(sent.spliced);
        }
        total
    }

    /// The monitored hosts that ran a broker.
    pub fn broker_hosts(&self) -> impl Iterator<Item = &HostUsage> {
        self.hosts.iter().filter(|host| host.role != HostRole::Client)
    }

    /// Describes what a passed data check guarantees. For share groups, that excludes ordering.
    pub fn verified_property(&self) -> &'static str {
        if self.checks_order() { "read back in order and unchanged" } else { "accepted unchanged" }
    }

    /// Whether the data check covers the order of records. Share groups promise no order.
    pub fn checks_order(&self) -> bool {
        self.share_groups.is_none() || self.per_group.iter().any(|group| group.protocol != "share")
    }

    /// Labels the formatted count of reordered records.
    pub fn order_result(&self, count: &str) -> String {
        if self.checks_order() { format!("{count} reordered") } else { "order not checked".to_string() }
    }

    /// Why the report is partial; `None` if it is complete.
    pub fn partial_reason(&self) -> Option<String> {
        let reasons = &self.partial_reasons;
        self.partial.then(|| if reasons.is_empty() { "interrupted".to_string() } else { reasons.join("; ") })
    }

    /// The growth of the journal backlog, if the results depend on it.
    pub fn backlog_growth(&self) -> Option<BacklogGrowth> {
        self.broker.backlog?.growth(self.throughput.bytes, self.throughput.wall_s)
    }

    /// How the replicas fell behind, if they did.
    pub fn lagging_replicas(&self) -> Option<String> {
        self.replicas.as_ref()?.fell_behind.clone()
    }

    /// Whether a fault or command was scheduled during the measurement.
    pub fn has_timed_faults(&self) -> bool {
        self.faults.as_ref().is_some_and(|faults| faults.timed().next().is_some())
    }

    /// Describes replicas that fell behind at any time. In a failure test, only those that did not recover count.
    pub fn replicas_caveat(&self) -> Option<String> {
        if self.faults.is_some() { self.lagging_replicas() } else { self.replicas.as_ref()?.caveat() }
    }

    /// Describes work that the brokers left undone, which makes the results better than they can sustain.
    pub fn deferred_work(&self) -> Option<String> {
        let backlog = self.backlog_growth().map(|growth| format!("the result {}", growth.brief()));
        self.lagging_replicas().into_iter().chain(backlog).reduce(|a, b| format!("{a}; {b}"))
    }

    /// Caveats that do not affect the verdict.
    pub fn caveats(&self) -> Vec<String> {
        let clock = self.generator.clock_note().filter(|_| self.end_to_end_us.is_some());
        let omb = self
            .setting("load.omb-revision")
            .map(|_| "this OpenMessaging workload ran with its own topics and subscriptions".to_string());
        let backlog = self.broker.backlog.into_iter().flat_map(JournalBacklog::caveats);
        let growth = self.backlog_growth().map(|growth| format!("the result {}", growth.sentence()));
        let replicas = self.replicas_caveat().into_iter();
        let disk =
            replicas.chain(growth).chain(backlog).chain(self.broker.iops_shortage.map(IopsShortage::advice));
        self.throttling_note()
            .into_iter()
            .chain(disk)
            .chain(self.shard_advice())
            .chain(BrokerContainer::caveat(&self.broker.containers))
            .chain(self.broker.host_warnings.iter().cloned())
            .chain(ProcessPlacement::caveat(&self.broker.placement))
            .chain(clock)
            .chain(self.drain.and_then(BacklogDrain::caveat))
            .chain(omb)
            .chain(self.monitoring_notes.iter().cloned())
            .collect()
    }
}

/// Statistics of the transactions whose commit completed during the measurement.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Transactions {
    /// The transaction protocol version: 1, or 2 for KIP-890.
    pub protocol: u8,
    /// The number of committed transactions.
    pub commits: u64,
    /// Commits per second of wall-clock time.
    pub commits_per_s: f64,
    /// Number of committed records.
    pub records: u64,
    /// Committed records per second of wall-clock time.
    pub records_per_s: f64,
    /// Number of retried requests, mostly because the previous transaction had not completed yet.
    pub retries: u64,
    /// Latency from EndTxn to its response.
    pub commit_us: Option<Percentiles>,
    /// Time from when a transaction stops accepting records to the EndTxn response. This corresponds to the duration
    /// of `commitTransaction`.
    pub pause_us: Option<Percentiles>,
    /// Fraction (0 to 1) of the producers' time that was spent in the commit pauses of `pause_us`.
    pub pause_share: f64,
}

impl Transactions {
    /// Returns the name, percentiles and description of each transaction latency.
    pub fn rows(&self) -> impl Iterator<Item = (&'static str, Percentiles, &'static str)> {
        let rows =
            [("commit", self.commit_us, "EndTxn→committed"), ("pause", self.pause_us, "full→committed")];
        rows.into_iter().filter_map(|(name, figures, meaning)| Some((name, figures?, meaning)))
    }

    /// Summarizes the statistics other than latencies in one line.
    #[must_use]
    pub fn sentence(&self) -> String {
        format!(
            "{} records/s committed · {} commits/s · producers pause {} of the time · {} retries · \
             protocol {}",
            units::grouped(self.records_per_s.round() as u64),
            units::significant(self.commits_per_s),
            units::percent(self.pause_share),
            units::grouped(self.retries),
            self.protocol,
        )
    }
}

/// A durability mode and its human-readable description.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Durability {
    /// Identifies the mode in comparisons.
    pub label: String,
    /// The `mode`, `acks` and mode-specific fields.
    #[serde(flatten)]
    pub mode: DurabilityMode,
}

impl Durability {
    /// The text for pages and summaries.
    pub fn displayed(&self) -> &str {
        displayed_durability(&self.label)
    }
}

impl From<DurabilityMode> for Durability {
    fn from(mode: DurabilityMode) -> Self {
        Self { label: mode.label(), mode }
    }
}

/// The results of the data check.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// `passed`, `failed` or `not_checked`.
    pub verdict: CheckVerdict,
    /// Records sent.
    pub sent: u64,
    /// Records acknowledged.
    pub acked: u64,
    /// The counts of records read, lost, duplicated and so on.
    #[serde(flatten)]
    pub found: DataCheckCounts,
}

impl Check {
    /// Whether the check began and found no fault, but could not cover every record.
    pub fn is_incomplete(&self) -> bool {
        self.verdict == CheckVerdict::NotChecked && (self.found.read > 0 || self.found.unchecked > 0)
    }

    /// The nonzero counts that are not faults, such as `12 expired`.
    pub fn other_counts(&self) -> Vec<String> {
        let DataCheckCounts { expired, redelivered, foreign, unchecked, .. } = self.found;
        [
            (expired, "expired"),
            (redelivered, "redelivered"),
            (foreign, "from other clients"),
            (unchecked, "unchecked"),
        ]
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, name)| format!("{} {name}", units::grouped(count)))
        .collect()
    }
}

/// Whether a run is valid, and the supporting evidence.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Validity {
    /// True if `reasons` is empty.
    pub valid: bool,
    /// Fraction (0 to 1) of sends that were later than the allowed delay after their scheduled time.
    pub late_share: f64,
    /// The generator's send delay and the resulting error bounds. `None` in a closed loop.
    pub send_delay: Option<SendDelay>,
    /// The achieved rate divided by the planned rate, or 1 in a closed loop.
    pub achieved_share: f64,
    /// The rate is off by more than the tolerance only because of records in flight at the edges of the measurement.
    pub explained_by_in_flight: bool,
    /// The fraction of planned records that were rejected or received no response; 0 in a closed loop.
    pub failed_share: f64,
    /// The number of records that brokers rejected.
    pub rejected_records: Option<u64>,
    /// The generator's maximum throughput in MB/s of keys and values, measured against a null broker with the same
    /// load and CPUs. `None` if it was not measured.
    pub generator_ceiling_mb_per_s: Option<f64>,
    /// The run's throughput as a fraction of the generator's maximum.
    pub generator_ceiling_share: Option<f64>,
    /// Whether `generator_ceiling_share` is at least [`GENERATOR_SHARE_MAX`](super::data::GENERATOR_SHARE_MAX), so
    /// that the generator may have limited the results. Never set with `--share-of-limit`.
    pub generator_bound: bool,
    /// Fraction of time that the hypervisor took from the two most affected CPUs in use; `None` if not monitored.
    pub steal_share: Option<f64>,
    /// Fraction of the time of the CPUs in use that went to other programs and kernel threads.
    pub others_share: Option<f64>,
    /// The reasons why the run is invalid, one sentence each. Empty for a valid run.
    pub reasons: Vec<String>,
    /// The cause of each reason.
    pub causes: Vec<InvalidCause>,
    /// Why the run is partial.
    pub early_end: Option<EarlyEnd>,
}

/// The results of one interval.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct IntervalDocument {
    /// Start time, in seconds from the start of the measurement.
    pub start_s: f64,
    /// The length of the interval in seconds.
    pub length_s: f64,
    /// Records acknowledged.
    pub records_in: u64,
    /// Bytes acknowledged.
    pub bytes_in: u64,
    /// Records read.
    pub records_out: u64,
    /// Bytes read.
    pub bytes_out: u64,
    /// Bytes read by catch-up consumers, which `bytes_out` excludes.
    pub bytes_caught_up: u64,
    /// Late sends.
    pub late_sends: u64,
    /// Produce latency.
    pub produce: Produce,
    /// End-to-end latency.
    pub end_to_end_us: Option<Percentiles>,
    /// Fetch latency.
    pub fetch_us: Option<Percentiles>,
}

impl From<&Interval> for IntervalDocument {
    fn from(interval: &Interval) -> Self {
        Self {
            start_s: interval.start.as_secs_f64(),
            length_s: interval.length.as_secs_f64(),
            records_in: interval.counts.records_in,
            bytes_in: interval.counts.bytes_in,
            records_out: interval.counts.records_out,
            bytes_out: interval.counts.bytes_out,
            bytes_caught_up: interval.counts.bytes_caught_up,
            late_sends: interval.counts.late_sends,
            produce: Produce::of(&interval.latency),
            end_to_end_us: Percentiles::of(interval.latency.end_to_end.as_ref()),
            fetch_us: Percentiles::of(interval.latency.fetch.as_ref()),
        }
    }
}
