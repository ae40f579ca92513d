//! The cumulative figures of a slice, and how those of several slices add up.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::breakdown::Breakdown;
use super::cluster_events::EventLog;
use super::group::GroupStats;
use super::recorder::Commits;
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
    /// The index of its worker; 0 without workers.
    pub worker: usize,
    /// The CPU that it was pinned to.
    pub cpu: Option<usize>,
    /// The fraction of time in which it had work. Idle polling does not count; being preempted during work does.
    pub busy_share: f64,
    /// Its CPU time, including idle polling.
    pub cpu_seconds: f64,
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
    /// In an open loop: records scheduled within the window.
    pub records_planned: u64,
    /// The part of `records_planned` that was still unsent at the end of the window although the buffer had space.
    #[serde(default)]
    pub records_missed: u64,
    /// The start of the window, once it is known.
    pub started_unix_ms: Option<i64>,
    /// The transaction protocol, 1 or 2, and the commits within the window.
    pub transactions: Option<(u8, Commits)>,
    /// Present with real consumer groups.
    pub groups: Option<GroupStats>,
    /// Present with share groups.
    pub share_groups: Option<ShareStats>,
    /// Partitions that lost their leader, each with the longest wait for an acknowledgement in nanoseconds.
    pub failovers: BTreeMap<usize, u64>,
    /// The longest wait of a batch that was given up. Its leader may be found to have failed later, or by another slice.
    #[serde(default)]
    pub abandoned_wait_ns: u64,
    /// One entry per generator thread.
    pub threads: Vec<ThreadUsage>,
    /// The topic setup times, which only the slice that wrote the first records has.
    pub setup: Option<SetupTimes>,
    /// The calibrated maximum of all slices together.
    pub max_records_per_s: Option<f64>,
    /// The window per broker and per partition.
    #[serde(default)]
    pub breakdown: Breakdown,
    /// Leader changes and rebalances within the window.
    #[serde(default)]
    pub events: EventLog,
    /// Unread records at the start of the window, summed over groups; `None` unless consumers follow the producers. It is
    /// negative for a slice that reads more than it writes.
    #[serde(default)]
    pub start_backlog: Option<i64>,
}

impl Totals {
    /// Adds another slice of the same run.
    pub(super) fn add(&mut self, other: &Totals) {
        self.records_sent += other.records_sent;
        self.records_acked += other.records_acked;
        self.unanswered += other.unanswered;
        self.records_planned += other.records_planned;
        self.records_missed += other.records_missed;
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
        if let Some(groups) = &other.groups {
            self.groups.get_or_insert_default().add(groups);
        }
        if let Some(groups) = &other.share_groups {
            self.share_groups.get_or_insert_default().add(groups);
        }
        self.breakdown.add(&other.breakdown);
        self.events.add(&other.events);
        self.start_backlog =
            self.start_backlog.into_iter().chain(other.start_backlog).reduce(i64::saturating_add);
        self.threads.extend(&other.threads);
        self.started_unix_ms = self.started_unix_ms.or(other.started_unix_ms);
        self.setup = self.setup.or(other.setup);
        self.max_records_per_s = self.max_records_per_s.or(other.max_records_per_s);
    }
}
