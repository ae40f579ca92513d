//! The data check's record of what a thread or worker sent and read. It can be stored, and merged in any order.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::backlog::BacklogBound;
use super::ledger::SentSequences;
use super::queue::{self, QueueEvidence};
use super::retention::{LegacyExpiry, Retention};
use super::sequence_set::SequenceSet;
use super::span::Span;
use super::verdict::{DataCheckCounts, PartitionCheck, ReadEnd, Scope};

/// Identifies a set of consumers that divide the partitions among them. The identifier is the same in every thread
/// and worker.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReaderGroup {
    /// A group that reads while the producers run.
    Tail {
        /// The group's index.
        index: usize,
        /// Whether the group skips the records that were written before the load.
        skips_prepared: bool,
    },
    /// A group that repeatedly reads the records that were written before the load.
    Repeat(usize),
    /// A group that reads all records once the load has ended.
    ReadBack,
    /// Like `Tail`, but its consumers form a share group.
    Share {
        /// The group's index.
        index: usize,
        /// Whether the group skips the records that were written before the load.
        skips_prepared: bool,
    },
}

impl ReaderGroup {
    /// The index of a group that reads while the producers run.
    pub(crate) fn index(self) -> Option<usize> {
        match self {
            ReaderGroup::Tail { index, .. } | ReaderGroup::Share { index, .. } => Some(index),
            ReaderGroup::Repeat(_) | ReaderGroup::ReadBack => None,
        }
    }

    fn scope(self) -> Scope {
        match self {
            ReaderGroup::Tail { skips_prepared: true, .. }
            | ReaderGroup::Share { skips_prepared: true, .. } => Scope::AfterPrepared,
            ReaderGroup::Tail { .. } | ReaderGroup::Share { .. } | ReaderGroup::ReadBack => Scope::All,
            ReaderGroup::Repeat(_) => Scope::Prepared,
        }
    }
}

/// The records that one consumer read from one partition between assignment and revocation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SessionEvidence {
    pub(super) group: ReaderGroup,
    pub(super) partition: u32,
    /// The offset at which the group began.
    pub(super) origin: i64,
    pub(super) spans: Vec<Span>,
    /// For a consumer that reads the same records repeatedly: each distinct result of a completed pass, and how often
    /// that result occurred.
    pub(super) passes: Vec<(Span, u64)>,
    pub(super) end: ReadEnd,
    #[serde(default)]
    pub(super) backlog: BacklogBound,
    /// When the consumer last skipped deleted offsets while it lagged by about `retention.ms` or more.
    #[serde(default)]
    pub(super) skipped_by_age_ns: u64,
}

/// The input of the data check from one or more threads.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Evidence {
    pub(super) expiry: Option<LegacyExpiry>,
    #[serde(default)]
    pub(super) retention: Retention,
    /// The length of the whole run, which no record's age exceeds.
    #[serde(default)]
    pub(super) elapsed_ns: u64,
    #[serde(default)]
    pub(super) ended_ns: u64,
    /// The sequence numbers that were sent, as (partition, producer, sequence numbers).
    pub(super) sent: Vec<(u32, u32, SentSequences)>,
    pub(super) groups: Vec<ReaderGroup>,
    /// The partitions of each group that reads only some topics, with the group's index.
    #[serde(default)]
    pub(super) subscriptions: Vec<(usize, SequenceSet)>,
    pub(super) sessions: Vec<SessionEvidence>,
    /// The deliveries to share consumers, by share group and partition.
    #[serde(default)]
    pub(super) queues: Vec<((ReaderGroup, u32), QueueEvidence)>,
    /// Whether reading ended because the broker delivered nothing more.
    #[serde(default)]
    pub(super) stalled: bool,
    /// Whether some thread may have read more than this evidence shows.
    pub(super) interrupted: bool,
}

/// The outcome of the data check.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Verdict {
    /// The result for all groups and partitions.
    pub total: DataCheckCounts,
    /// The result of each group that read while the producers ran, by its index.
    pub groups: BTreeMap<usize, DataCheckCounts>,
    /// The records missing from a complete read after the load, if there was one.
    pub read_back_lost: Option<u64>,
    /// Whether there were any consumers.
    pub checked: bool,
}

/// The sequence numbers that were sent, by partition and then by producer.
type SentByPartition<'a> = BTreeMap<u32, BTreeMap<u32, &'a SentSequences>>;

/// What all groups found in one partition, by the records that they had to read.
#[derive(Default)]
struct CountsByScope {
    all: DataCheckCounts,
    prepared: DataCheckCounts,
    after_prepared: DataCheckCounts,
}

impl CountsByScope {
    fn add(&mut self, scope: Scope, found: &DataCheckCounts) {
        let counts = match scope {
            Scope::All => &mut self.all,
            Scope::Prepared => &mut self.prepared,
            Scope::AfterPrepared => &mut self.after_prepared,
        };
        counts.add_passes(found, 1);
    }

    /// The prepared and the later records are disjoint, so together they make one pass over the partition.
    fn total(&self) -> DataCheckCounts {
        let mut total = self.prepared;
        total.add(&self.after_prepared);
        total.add_passes(&self.all, 1);
        total
    }
}

impl Evidence {
    /// Adds what another thread or worker of the same run sent and read.
    pub fn merge(&mut self, other: Evidence) {
        self.expiry = self.expiry.or(other.expiry);
        self.retention.merge(other.retention);
        self.ended_ns = self.ended_ns.max(other.ended_ns);
        self.elapsed_ns = self.elapsed_ns.max(other.elapsed_ns);
        self.sent.extend(other.sent);
        self.groups.extend(other.groups);
        self.groups.sort_unstable();
        self.groups.dedup();
        // Every thread declares the same subscriptions.
        if self.subscriptions.is_empty() {
            self.subscriptions = other.subscriptions;
        }
        self.sessions.extend(other.sessions);
        self.queues.extend(other.queues);
        self.stalled |= other.stalled;
        self.interrupted |= other.interrupted;
    }

    /// Runs the data check. `all_slices` must be true only if the results of every thread and worker have been merged
    /// into `self`.
    #[must_use]
    pub fn verdict(&self, all_slices: bool) -> Verdict {
        let mut sent = SentByPartition::new();
        for (partition, producer, ledger) in &self.sent {
            sent.entry(*partition).or_default().insert(*producer, ledger);
        }
        let mut sessions: BTreeMap<_, Vec<&SessionEvidence>> = BTreeMap::new();
        for session in &self.sessions {
            sent.entry(session.partition).or_default();
            sessions.entry((session.group, session.partition)).or_default().push(session);
        }
        let mut queues: BTreeMap<_, Vec<&QueueEvidence>> = BTreeMap::new();
        for ((group, partition), queue) in &self.queues {
            sent.entry(*partition).or_default();
            queues.entry((*group, *partition)).or_default().push(queue);
        }
        let has_all_reads = all_slices && !self.interrupted;
        let mut verdict = Verdict { checked: !self.groups.is_empty(), ..Verdict::default() };
        let mut by_partition: BTreeMap<u32, CountsByScope> = BTreeMap::new();

        for group in &self.groups {
            let mut counts = DataCheckCounts::default();
            let subscription = self.subscriptions.iter().find(|(index, _)| group.index() == Some(*index));
            for (partition, sent) in &sent {
                if subscription.is_some_and(|(_, partitions)| !partitions.contains(u64::from(*partition))) {
                    continue;
                }

                let sessions = sessions.get(&(*group, *partition)).map_or(&[][..], Vec::as_slice);
                let check = PartitionCheck {
                    sent,
                    scope: group.scope(),
                    retention: self.expiry.map_or_else(|| self.retention.of(*partition), Into::into),
                    written: self.retention.written(*partition),
                    has_all_ledgers: all_slices,
                    origin: sessions.iter().map(|session| session.origin).min().unwrap_or(0),
                    has_all_reads,
                };
                let found = match group {
                    ReaderGroup::Share { .. } => {
                        let parts = queues.get(&(*group, *partition)).map_or(&[][..], Vec::as_slice);
                        queue::judge(&check, parts, self.stalled, self.elapsed_ns, self.ended_ns)
                    }
                    _ => judge_sessions(&check, sessions),
                };
                counts.add(&found);
                by_partition.entry(*partition).or_default().add(check.scope, &found);
            }
            verdict.groups.extend(group.index().map(|index| (index, counts)));
            if *group == ReaderGroup::ReadBack && has_all_reads && counts.unchecked == 0 {
                verdict.read_back_lost = Some(counts.lost);
            }
        }

        by_partition.values().for_each(|counts| verdict.total.add(&counts.total()));
        verdict
    }
}

fn judge_sessions(check: &PartitionCheck<'_>, sessions: &[&SessionEvidence]) -> DataCheckCounts {
    let spans: Vec<Span> = sessions.iter().flat_map(|session| session.spans.iter().cloned()).collect();
    let has_skipped = |session: &SessionEvidence| {
        session.spans.iter().chain(session.passes.iter().map(|(pass, _)| pass)).any(|span| span.skipped > 0)
    };
    let overtaken = sessions.iter().filter(|session| has_skipped(session));
    let by_size = check.expirable_by_size(overtaken.map(|session| session.backlog));
    let skipped_ns = sessions.iter().map(|session| session.skipped_by_age_ns).max().unwrap_or(0);
    let judge = |spans: &[Span], end| check.judge(spans, end, by_size, skipped_ns);
    if check.scope != Scope::Prepared {
        // A consumer that resumed at the end of the log read nothing, so its reaching the end does not show that the
        // earlier offsets were read.
        let vouches = |session: &SessionEvidence| {
            check.has_all_reads || session.spans.iter().any(|s| s.start < s.end || s.start == session.origin)
        };
        let end = sessions.iter().filter(|session| vouches(session)).map(|session| session.end).max();
        return judge(&spans, end.unwrap_or_default());
    }
    // A consumer that reads the log repeatedly is expected to stop in the middle of a pass, so the rest of that pass
    // does not count as unchecked.
    let mut counts = DataCheckCounts { unchecked: 0, ..judge(&spans, ReadEnd::Interrupted) };
    for (pass, times) in sessions.iter().flat_map(|session| &session.passes) {
        counts.add_passes(&judge(std::slice::from_ref(pass), ReadEnd::CaughtUp), *times);
    }
    counts
}
