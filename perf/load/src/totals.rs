//! The cumulative figures of one thread or worker, and how to add up those of several.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use super::backlog_drain::DrainStats;
use super::breakdown::Breakdown;
use super::cluster_events::EventLog;
use super::group::GroupStats;
use super::interval::latency_histogram;
use super::named_stats::NamedStats;
use super::recorder::Commits;
use super::throttle::Throttling;
use crate::group::ShareStats;

/// How long it took to prepare the topics, in milliseconds from the request that creates them.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct SetupTimes {
    /// The time until the CreateTopics response.
    pub created_ms: f64,
    /// Milliseconds until every partition had a leader.
    pub led_ms: f64,
    /// Milliseconds until one record was acknowledged in every partition.
    pub touched_ms: f64,
}

/// How busy one generator thread was during the measured window.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct ThreadUsage {
    /// The index of the thread's worker, or 0 in a run without workers.
    pub worker: usize,
    /// The CPU that the thread was pinned to.
    pub cpu: Option<usize>,
    /// The fraction of time in which the thread had work. Idle polling does not count as work, but being preempted
    /// during work does.
    pub busy_share: f64,
    /// The thread's CPU time, including idle polling.
    pub cpu_seconds: f64,
}

/// The Fetch responses within the measurement window, for consumers that ask for fetch sessions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FetchSessionCounts {
    /// Fetches within a session.
    pub incremental_fetches: u64,
    /// Fetches that listed all partitions, because the consumer had no session.
    pub full_fetches: u64,
    /// Fetches that failed with a session error, for example after an eviction.
    pub resets: u64,
}

/// Figures since the start of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Totals {
    /// Records sent, including the warm-up.
    pub records_sent: u64,
    /// Records acknowledged, including the warm-up.
    pub records_acked: u64,
    /// Records that received no response.
    pub unanswered: u64,
    /// Rejected records by Kafka error code.
    pub errors: BTreeMap<i16, u64>,
    /// In an open loop, the number of records scheduled within the measurement window.
    pub records_planned: u64,
    /// The part of `records_planned` that was still unsent at the end of the window although the buffer had space.
    #[serde(default)]
    pub records_missed: u64,
    /// In an open loop, the nanoseconds for which the generator delayed each measured record.
    #[serde(default, with = "super::histogram_serde::optional")]
    pub send_delay: Option<Histogram<u64>>,
    /// The start of the measurement window in Unix milliseconds, once it is known.
    pub started_unix_ms: Option<i64>,
    /// The transaction protocol version (1 or 2), and the commits within the measurement window.
    pub transactions: Option<(u8, Commits)>,
    /// The consumer group measurements, if the consumers joined real consumer groups.
    pub groups: Option<GroupStats>,
    /// The share group measurements, if the run used share groups.
    pub share_groups: Option<ShareStats>,
    /// All zero unless the consumers ask for fetch sessions.
    #[serde(default)]
    pub fetch_sessions: FetchSessionCounts,
    /// The throttling within the measurement window.
    #[serde(default)]
    pub throttling: Throttling,
    /// Whether a quota throttled the producers before the measurement, for example during calibration.
    #[serde(default)]
    pub was_throttled_earlier: bool,
    /// The size of the measured batches before compression.
    #[serde(default)]
    pub plain_batch_bytes: u64,
    /// The size of the same batches as they were sent.
    #[serde(default)]
    pub encoded_batch_bytes: u64,
    /// Partitions that lost their leader, each with the longest wait for an acknowledgement in nanoseconds.
    pub failovers: BTreeMap<usize, u64>,
    /// The longest time that a batch waited before its producer gave up on it. It is kept apart from `failovers`,
    /// because the leader's failure may be detected only later, or by another thread or worker.
    #[serde(default)]
    pub abandoned_wait_ns: u64,
    /// One entry per generator thread.
    pub threads: Vec<ThreadUsage>,
    /// The topic setup times. Only the thread that wrote the first record to each partition has them.
    pub setup: Option<SetupTimes>,
    /// The maximum rate that calibration measured for all threads and workers together, in records per second.
    pub max_records_per_s: Option<f64>,
    /// The results of the measurement window per broker and per partition.
    #[serde(default)]
    pub breakdown: Breakdown,
    /// The results per named group and named topic. Like those per partition, they exist only once a generator
    /// thread has finished.
    #[serde(default)]
    pub named: Option<NamedStats>,
    /// Leader changes and rebalances within the window.
    #[serde(default)]
    pub events: EventLog,
    /// The number of unread records at the start of the measurement window, summed over groups. `None` unless
    /// consumers read concurrently with the producers. It is negative for a thread or worker that reads more than it
    /// writes.
    #[serde(default)]
    pub start_backlog: Option<i64>,
    /// The backlog drain, if the plan has one and its start time is known.
    #[serde(default)]
    pub drain: Option<DrainStats>,
}

impl Totals {
    /// Adds the totals of another thread or worker of the same run.
    pub(super) fn add(&mut self, other: &Totals) {
        self.records_sent += other.records_sent;
        self.records_acked += other.records_acked;
        self.unanswered += other.unanswered;
        self.records_planned += other.records_planned;
        self.records_missed += other.records_missed;
        self.plain_batch_bytes += other.plain_batch_bytes;
        self.encoded_batch_bytes += other.encoded_batch_bytes;
        self.abandoned_wait_ns = self.abandoned_wait_ns.max(other.abandoned_wait_ns);
        for (code, records) in &other.errors {
            *self.errors.entry(*code).or_default() += records;
        }
        for (partition, wait_ns) in &other.failovers {
            let longest = self.failovers.entry(*partition).or_default();
            *longest = (*longest).max(*wait_ns);
        }
        if let Some((protocol, commits)) = &other.transactions {
            self.transactions.get_or_insert_with(|| (*protocol, Commits::new())).1.add(commits);
        }
        if let Some(delays) = &other.send_delay {
            let sum = self.send_delay.get_or_insert_with(latency_histogram);
            sum.add(delays).expect("the histogram grows as needed");
        }
        if let Some(groups) = &other.groups {
            self.groups.get_or_insert_default().add(groups);
        }
        if let Some(groups) = &other.share_groups {
            self.share_groups.get_or_insert_default().add(groups);
        }
        self.fetch_sessions.incremental_fetches += other.fetch_sessions.incremental_fetches;
        self.fetch_sessions.full_fetches += other.fetch_sessions.full_fetches;
        self.fetch_sessions.resets += other.fetch_sessions.resets;
        self.throttling.add(&other.throttling);
        self.was_throttled_earlier |= other.was_throttled_earlier;
        self.breakdown.add(&other.breakdown);
        if let Some(named) = &other.named {
            self.named.get_or_insert_default().add(named);
        }
        self.events.add(&other.events);
        self.start_backlog =
            self.start_backlog.into_iter().chain(other.start_backlog).reduce(i64::saturating_add);
        self.drain = self.drain.take().into_iter().chain(other.drain.clone()).reduce(DrainStats::merged);
        self.threads.extend(&other.threads);
        self.started_unix_ms = self.started_unix_ms.or(other.started_unix_ms);
        self.setup = self.setup.or(other.setup);
        self.max_records_per_s = self.max_records_per_s.or(other.max_records_per_s);
    }
}
