//! `report.json`: the versioned results of a run. `docs/reference/report-schema.md` describes each key.
//!
//! Latencies are microseconds with the nanoseconds as decimals; a percentile that the samples do
//! not carry is `null`. [`RunReport`] is also what terminal and page take their figures from, so they
//! cannot differ; [`Run`](super::Run) has the samples behind it.

use std::time::Duration;

use hdrhistogram::Histogram;
use load::check::DataCheckCounts;
use load::group::ShareStats;
use serde::{Deserialize, Serialize};

use super::attribution::Attribution;
use super::backlog::JournalBacklog;
use super::cluster::{Cluster, Failover};
use super::container::BrokerContainer;
use super::data::{
    BrokerFacts, CheckVerdict, DiskUse, DurabilityMode, FloorRatio, Floors, Interval, LatencySet,
    LoadSettings, MachineFingerprint, Profile, Setting, SetupTimes, SloResult, Verdict, WarmUpFacts,
    displayed_durability,
};
use super::events::TimelineEvent;
use super::faults::Faults;
use super::generator::GeneratorFacts;
use super::groups::ConsumerGroups;
use super::quantile::{LADDER, carried_ns};
use super::remote::RemoteCluster;
use super::tail::{BrokerLoad, ConsumerLag, SlowPartition};
use super::units;

/// The whole document.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RunReport {
    /// [`SCHEMA_VERSION`](super::data::SCHEMA_VERSION) of the writer.
    pub schema_version: u32,
    /// Names the run folder, for example `20261122-071200-7f3c`.
    pub run_id: String,
    /// Version and commit of the tool, for example `0.1.0 (a1b2c3d)`.
    pub tool_version: String,
    /// Name of the workload.
    pub workload: String,
    /// Start of the measured window, milliseconds since the epoch.
    pub started_unix_ms: u64,
    /// Planned length of the window; what was measured is in [`Rates::wall_s`].
    pub duration_s: f64,
    /// Load that ran before the window and counts in no figure.
    pub warm_up_s: f64,
    /// Its windows, where a rule ended it.
    pub warm_up: Option<WarmUpFacts>,
    /// Whether the figures cover only a part of the planned run.
    pub partial: bool,
    /// Why the report is partial, for example `interrupted`.
    #[serde(default)]
    pub partial_reasons: Vec<String>,
    /// `valid`, `invalid` or `data_check_failed`.
    pub verdict: Verdict,
    /// The command that repeats the run.
    pub command_line: String,
    /// What an acknowledgement meant.
    pub durability: Durability,
    /// The settings that decide what was measured.
    pub load: LoadSettings,
    /// What producers got acknowledged in the window (with `acks=0`: what they sent).
    pub throughput: Rates,
    /// What consumers read in it; `None` without consumers.
    pub throughput_read: Option<Rates>,
    /// What catch-up readers read, which `throughput_read` leaves out.
    pub catch_up: Option<Rates>,
    /// What making the topic ready took.
    pub setup: SetupTimes,
    /// Limits and whether they held.
    pub slo: Vec<SloResult>,
    /// Produce latency.
    pub produce: Produce,
    /// Planned send to the consumer that has the record.
    pub end_to_end_us: Option<Percentiles>,
    /// Fetch request to its complete answer.
    pub fetch_us: Option<Percentiles>,
    /// Load and latency by partition leader.
    #[serde(default)]
    pub per_broker: Vec<BrokerLoad>,
    /// The partitions with the highest mean response time, slowest first.
    #[serde(default)]
    pub slowest_partitions: Vec<SlowPartition>,
    /// `None` unless consumers followed the producers and every worker is included.
    #[serde(default)]
    pub consumer_lag: Option<ConsumerLag>,
    /// The marks on the timeline, in order of time.
    #[serde(default)]
    pub events: Vec<TimelineEvent>,
    /// What was committed, and what that cost; `None` without transactions.
    #[serde(default)]
    pub transactions: Option<Transactions>,
    /// Commits, lag and rebalances; `None` unless consumers joined groups.
    #[serde(default)]
    pub consumer_groups: Option<ConsumerGroups>,
    /// Deliveries and acknowledgements; `None` without share groups.
    #[serde(default)]
    pub share_groups: Option<ShareStats>,
    /// The generator's threads and workers.
    #[serde(default)]
    pub generator: GeneratorFacts,
    /// The cluster of a run with `--brokers`.
    #[serde(default)]
    pub remote: Option<RemoteCluster>,
    /// The causes of the worst intervals; `None` unless Ringlog brokers acknowledged records.
    #[serde(default)]
    pub attribution: Option<Attribution>,
    /// The data check.
    pub check: Check,
    /// Whether the generator kept its plan.
    pub validity: Validity,
    /// Several brokers of our own, and what replication takes; `None` with one.
    #[serde(default)]
    pub cluster: Option<Cluster>,
    /// The commands of `--at` and their effects; `None` without any.
    #[serde(default)]
    pub faults: Option<Faults>,
    /// Partitions that lost their leader under load; `None` if all kept it.
    #[serde(default)]
    pub failover: Option<Failover>,
    /// What the machine could do at that time; `None` when it was not measured.
    #[serde(default)]
    pub floors: Option<Floors>,
    /// Figures of this run beside the floors that bound them; empty without floors.
    #[serde(default)]
    pub share_of_floor: Vec<FloorRatio>,
    /// Where the broker's CPU time went; `None` unless asked for.
    #[serde(default)]
    pub profile: Option<Profile>,
    /// What the disk did; `None` when nobody watched it.
    #[serde(default)]
    pub disk: Option<DiskUse>,
    /// The broker under load.
    pub broker: BrokerFacts,
    /// Where it ran.
    pub machine: MachineFingerprint,
    /// Every setting with its origin.
    pub settings: Vec<Setting>,
    /// The window cut into intervals.
    pub intervals: Vec<IntervalDocument>,
}

impl RunReport {
    /// The effective value of a setting, such as `load.threads`.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.settings.iter().find(|setting| setting.name == name).map(|setting| setting.value.as_str())
    }

    /// The CPU time of all brokers during the measurement; `None` unless it is known for each of them.
    pub fn broker_cpu_seconds(&self) -> Option<f64> {
        let remote = self.remote.as_ref().filter(|cluster| !cluster.brokers.is_empty());
        self.broker.cpu_seconds.or_else(|| remote?.brokers.iter().map(|broker| broker.cpu_seconds).sum())
    }

    /// What a passed data check proves about the records that were read. Share groups have no order.
    pub(super) fn verified_property(&self) -> &'static str {
        if self.share_groups.is_some() { "accepted unchanged" } else { "read back in order and unchanged" }
    }

    /// Labels the formatted count of reordered records. Share groups promise no order.
    pub(super) fn order_result(&self, count: &str) -> String {
        if self.share_groups.is_some() {
            "order not checked".to_string()
        } else {
            format!("{count} reordered")
        }
    }

    /// Why the report is partial; `None` if it is complete.
    pub fn partial_reason(&self) -> Option<String> {
        let reasons = &self.partial_reasons;
        self.partial.then(|| if reasons.is_empty() { "interrupted".to_string() } else { reasons.join("; ") })
    }

    /// Caveats that do not affect the verdict.
    pub(super) fn caveats(&self) -> Vec<String> {
        let clock = self.generator.clock_note().filter(|_| self.end_to_end_us.is_some());
        let omb = self.setting("load.omb-revision").map(|_| {
            "this OpenMessaging workload ran with its own topics and subscriptions; older reports, which lack \
             load.omb-revision, used one topic and no consumer groups"
                .to_string()
        });
        let backlog = self.broker.backlog.into_iter().flat_map(JournalBacklog::caveats);
        backlog.chain(BrokerContainer::caveat(&self.broker.containers)).chain(clock).chain(omb).collect()
    }
}

/// Transactions whose commits were answered within the window.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Transactions {
    /// 1, or 2 for that of KIP-890.
    pub protocol: u8,
    /// How many.
    pub commits: u64,
    /// The same over the window's wall clock.
    pub commits_per_s: f64,
    /// Records in them.
    pub records: u64,
    /// The same over the window's wall clock.
    pub records_per_s: f64,
    /// Requests that were sent again, mostly because the transaction before was not complete yet.
    pub retries: u64,
    /// From EndTxn to its answer.
    pub commit_us: Option<Percentiles>,
    /// From the moment that a transaction takes no more records to that answer: what `commitTransaction` takes.
    pub pause_us: Option<Percentiles>,
    /// The share of their time that producers spent in these pauses, 0 to 1.
    pub pause_share: f64,
}

impl Transactions {
    /// Its latencies: name, figures and meaning.
    pub fn rows(&self) -> impl Iterator<Item = (&'static str, Percentiles, &'static str)> {
        let rows =
            [("commit", self.commit_us, "EndTxn→committed"), ("pause", self.pause_us, "full→committed")];
        rows.into_iter().filter_map(|(name, figures, meaning)| Some((name, figures?, meaning)))
    }

    /// The rest in one line.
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

/// What an acknowledgement meant, and its sentence.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Durability {
    /// Identifies the mode in comparisons and noise floors.
    pub label: String,
    /// `mode`, `acks` and what belongs to the mode.
    #[serde(flatten)]
    pub mode: DurabilityMode,
}

impl Durability {
    /// The text for pages and summaries.
    pub(crate) fn displayed(&self) -> &str {
        displayed_durability(&self.label)
    }
}

impl From<DurabilityMode> for Durability {
    fn from(mode: DurabilityMode) -> Self {
        Self { label: mode.label(), mode }
    }
}

/// Work over wall clock. Rates are computed, never averaged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct Rates {
    /// Records.
    pub records: u64,
    /// Bytes of keys and values.
    pub bytes: u64,
    /// Wall clock.
    pub wall_s: f64,
    /// `records / wall_s`.
    pub records_per_s: f64,
    /// `bytes / wall_s / 10^6`.
    pub mb_per_s: f64,
    /// `bytes / wall_s / 2^20`.
    pub mib_per_s: f64,
}

impl Rates {
    /// Of so many records with so many bytes of keys and values; 0 a second for an empty window.
    pub fn of(records: u64, bytes: u64, wall: Duration) -> Self {
        let wall_s = wall.as_secs_f64();
        let per_s = |amount: u64| if wall_s > 0.0 { amount as f64 / wall_s } else { 0.0 };
        Self {
            records,
            bytes,
            wall_s,
            records_per_s: per_s(records),
            mb_per_s: per_s(bytes) / 1e6,
            mib_per_s: per_s(bytes) / (1 << 20) as f64,
        }
    }
}

/// Produce latency from both starting points.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Produce {
    /// From the planned send.
    pub response_us: Option<Percentiles>,
    /// From the actual send.
    pub service_us: Option<Percentiles>,
}

impl Produce {
    /// Out of the samples.
    pub fn of(latency: &LatencySet) -> Self {
        Self {
            response_us: Percentiles::of(latency.produce_response.as_ref()),
            service_us: Percentiles::of(latency.produce_service.as_ref()),
        }
    }
}

/// One histogram in figures, microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Percentiles {
    /// Samples.
    pub count: u64,
    /// Mean.
    pub mean: f64,
    /// Smallest sample.
    pub min: f64,
    /// Median.
    pub p50: Option<f64>,
    /// 90th percentile.
    pub p90: Option<f64>,
    /// 99th percentile.
    pub p99: Option<f64>,
    /// 99.9th percentile.
    pub p999: Option<f64>,
    /// 99.99th percentile.
    pub p9999: Option<f64>,
    /// Largest sample.
    pub max: f64,
}

impl Percentiles {
    /// Of nanoseconds, in microseconds. `None` for an empty or absent histogram.
    pub fn of(histogram: Option<&Histogram<u64>>) -> Option<Self> {
        Self::in_units(histogram, 1e3)
    }

    /// Of any values, as they are. `None` for an empty or absent histogram.
    pub fn plain(histogram: Option<&Histogram<u64>>) -> Option<Self> {
        Self::in_units(histogram, 1.0)
    }

    fn in_units(histogram: Option<&Histogram<u64>>, unit: f64) -> Option<Self> {
        let histogram = histogram.filter(|histogram| !histogram.is_empty())?;
        let [p50, p90, p99, p999, p9999] =
            LADDER.map(|rung| carried_ns(histogram, rung).map(|value| value as f64 / unit));
        Some(Self {
            count: histogram.len(),
            mean: (histogram.mean()).round() / unit,
            min: histogram.min() as f64 / unit,
            p50,
            p90,
            p99,
            p999,
            p9999,
            max: histogram.max() as f64 / unit,
        })
    }

    /// The percentiles in the order of [`LADDER`].
    pub fn ladder(&self) -> [Option<f64>; LADDER.len()] {
        [self.p50, self.p90, self.p99, self.p999, self.p9999]
    }
}

/// What the data check found.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// `passed`, `failed` or `not_checked`.
    pub verdict: CheckVerdict,
    /// Records sent.
    pub sent: u64,
    /// Records acknowledged.
    pub acked: u64,
    /// What became of them.
    #[serde(flatten)]
    pub found: DataCheckCounts,
}

impl Check {
    /// Whether the check began and found no fault, but could not cover every record.
    pub fn is_incomplete(&self) -> bool {
        self.verdict == CheckVerdict::NotChecked && (self.found.read > 0 || self.found.unchecked > 0)
    }

    /// The nonzero counts that are not faults, such as `12 expired`.
    pub(super) fn other_counts(&self) -> Vec<String> {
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

/// Whether the run counts.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Validity {
    /// `reasons` is empty.
    pub valid: bool,
    /// Share of sends that left later than planned by more than the allowance, 0 to 1.
    pub late_share: f64,
    /// Achieved over planned rate; 1 in a closed loop.
    pub achieved_share: f64,
    /// The rate is off by more than the tolerance only because of records in flight at the edges of the measurement.
    #[serde(default)]
    pub explained_by_in_flight: bool,
    /// Records that were rejected or received no response, over the planned records; 0 in a closed loop.
    #[serde(default)]
    pub failed_share: f64,
    /// What the generator reached on a broker that keeps nothing, same load, same cores, 10^6 bytes
    /// of keys and values per second; `None` when it was not measured.
    #[serde(default)]
    pub generator_ceiling_mb_per_s: Option<f64>,
    /// The run's throughput over that ceiling.
    #[serde(default)]
    pub generator_ceiling_share: Option<f64>,
    /// The share is [`GENERATOR_SHARE_MAX`](super::data::GENERATOR_SHARE_MAX) or more: the figure says as much about
    /// the generator as about the broker. Never set on a run whose denominator the ceiling is.
    #[serde(default)]
    pub generator_bound: bool,
    /// CPU time of the window that the machine's host gave to others, over all of it; `None` when nobody looked.
    #[serde(default)]
    pub steal_share: Option<f64>,
    /// CPU time that neither broker nor generator used: other programs, and the kernel's own threads.
    #[serde(default)]
    pub others_share: Option<f64>,
    /// Why the run does not count; empty for a valid run. One sentence each.
    pub reasons: Vec<String>,
}

/// One interval.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct IntervalDocument {
    /// From the start of the window.
    pub start_s: f64,
    /// Length.
    pub length_s: f64,
    /// Records acknowledged.
    pub records_in: u64,
    /// Bytes acknowledged.
    pub bytes_in: u64,
    /// Records read.
    pub records_out: u64,
    /// Bytes read.
    pub bytes_out: u64,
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
            late_sends: interval.counts.late_sends,
            produce: Produce::of(&interval.latency),
            end_to_end_us: Percentiles::of(interval.latency.end_to_end.as_ref()),
            fetch_us: Percentiles::of(interval.latency.fetch.as_ref()),
        }
    }
}
