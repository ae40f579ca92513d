//! Compares what one group read from one partition with what was sent to it.
//!
//! If the run reached a retention limit, a consumer that skipped n offsets may miss n records, which count as
//! expired. Compaction can remove any record, so all gaps in a compacted topic count as expired. Any other gap is a loss,
//! including one that DeleteRecords made.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::backlog::BacklogBound;
use super::ledger::SentSequences;
use super::retention::TopicRetention;
use super::sequence_set::SequenceSet;
use super::span::{Span, Streams, best_cover, count};

/// The result of the data check. A fault counts once, however many groups or passes find it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DataCheckCounts {
    /// Records of this run that were read, excluding redeliveries.
    pub read: u64,
    /// Records that were acknowledged, but deleted by the topic's retention or compaction before being read.
    pub expired: u64,
    /// Records that were acknowledged, but never read or, in a share group, never accepted.
    pub lost: u64,
    /// Additional copies of a record at other offsets, and repeated acceptances that the broker confirmed.
    pub duplicate: u64,
    /// Records that were stored after a later record of the same producer and partition.
    pub reordered: u64,
    /// Batches with a bad CRC or format, and records of unknown origin in a topic that the run created.
    pub corrupt: u64,
    /// Records that could not be verified, because reading ended early or a worker's result is missing.
    #[serde(default)]
    pub unchecked: u64,
    /// Records that were read again at the same offset after a rebalance, a release or a lost lock. At-least-once
    /// delivery allows this.
    #[serde(default)]
    pub redelivered: u64,
    /// Records that other clients wrote to an existing topic.
    #[serde(default)]
    pub foreign: u64,
}

impl DataCheckCounts {
    /// Adds the counts of other records, such as those of another partition.
    pub(super) fn add(&mut self, other: &DataCheckCounts) {
        self.add_reads(other, 1);
        self.lost += other.lost;
        self.duplicate += other.duplicate;
        self.reordered += other.reordered;
        self.corrupt += other.corrupt;
    }

    /// Adds `times` further passes over the same partition. They find the same faults, so the worst pass counts.
    pub(super) fn add_passes(&mut self, pass: &DataCheckCounts, times: u64) {
        self.add_reads(pass, times);
        self.lost = self.lost.max(pass.lost);
        self.duplicate = self.duplicate.max(pass.duplicate);
        self.reordered = self.reordered.max(pass.reordered);
        self.corrupt = self.corrupt.max(pass.corrupt);
    }

    fn add_reads(&mut self, other: &DataCheckCounts, times: u64) {
        self.read += other.read * times;
        self.expired += other.expired * times;
        self.unchecked += other.unchecked * times;
        self.redelivered += other.redelivered * times;
        self.foreign += other.foreign * times;
    }

    /// Whether no fault was found. This says nothing about `unchecked` records.
    #[must_use]
    pub fn clean(&self) -> bool {
        self.lost == 0 && self.duplicate == 0 && self.reordered == 0 && self.corrupt == 0
    }
}

/// Why consumers stopped reading.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReadEnd {
    /// The consumers were stopped, or producers may still be running. Records after the consumers' positions are
    /// unchecked.
    #[default]
    Interrupted,
    /// All producers finished, but the broker did not deliver the log up to its end.
    Stalled,
    /// All producers finished and the consumers reached the end of the log.
    CaughtUp,
}

/// The records that a group is expected to read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Scope {
    #[default]
    All,
    Prepared,
    AfterPrepared,
}

impl Scope {
    fn of(self, sent: &SentSequences) -> Range<u64> {
        match self {
            Scope::All => 0..sent.next,
            Scope::Prepared => 0..sent.prepared,
            Scope::AfterPrepared => sent.prepared..sent.next,
        }
    }
}

/// The expectations for one partition and group.
pub(super) struct PartitionCheck<'a> {
    /// The sequences that each producer sent.
    pub(super) sent: &'a BTreeMap<u32, &'a SentSequences>,
    pub(super) scope: Scope,
    pub(super) retention: TopicRetention,
    /// The offsets that may have been written during the run.
    pub(super) written: Range<u64>,
    /// Whether `sent` includes the producers of every worker.
    pub(super) has_all_ledgers: bool,
    /// The offset at which the group began.
    pub(super) origin: i64,
    /// Whether the results of all consumers are available. Otherwise a consumer with missing results may have read
    /// the offsets between the known ranges.
    pub(super) has_all_reads: bool,
}

impl PartitionCheck<'_> {
    /// Counts the lost, duplicate, reordered and corrupt records in the partition. `retention.bytes` explains up to
    /// `by_size` missing records, and `retention.ms` explains those that were old enough at time `skipped_ns`.
    pub(super) fn judge(
        &self,
        spans: &[Span],
        end: ReadEnd,
        by_size: u64,
        skipped_ns: u64,
    ) -> DataCheckCounts {
        let cover = best_cover(spans);
        let mut log = Span::default();
        cover.iter().for_each(|span| log.append(span));
        let mut seen = Streams::default();
        for (producer, sequences) in spans.iter().flat_map(|span| &span.seen) {
            seen.entry(*producer).or_default().add(sequences);
        }
        // Take the maximum over all offset ranges that were read, so that a fault counts even if only a redelivery
        // showed it.
        let worst = |of: fn(&Span) -> u64| spans.iter().map(of).fold(of(&log), u64::max);
        let duplicate = worst(Span::duplicates);
        let read = count(&seen) + duplicate;
        let (missing, unread) = self.missing(&seen, &self.passed(&cover, end));
        let expired = if self.retention.compacted && end != ReadEnd::Stalled {
            missing
        } else {
            let by_age = worst(|span| span.skipped_by_age).min(self.expirable_by_age(&seen, skipped_ns));
            missing.min(worst(|span| span.skipped)).min(by_age.saturating_add(by_size))
        };
        let without_ledger = seen.iter().filter(|(producer, _)| !self.sent.contains_key(producer));
        DataCheckCounts {
            read,
            expired,
            lost: missing - expired,
            duplicate,
            // Taken alone, an offset range mistakes a duplicate of a record from an earlier range for a reordering.
            // If there are duplicates, use only the combined log.
            reordered: if log.duplicates() > 0 {
                self.reordered(&log)
            } else {
                spans.iter().map(|span| self.reordered(span)).fold(self.reordered(&log), u64::max)
            },
            corrupt: worst(|span| span.corrupt),
            unchecked: unread + without_ledger.map(|(_, sequences)| sequences.count()).sum::<u64>(),
            redelivered: spans.iter().map(|span| span.records).sum::<u64>().saturating_sub(read),
            foreign: worst(|span| span.foreign),
        }
    }

    /// Counts the records that are out of order, except those that their producer's own retry explains.
    fn reordered(&self, span: &Span) -> u64 {
        let counts = span.reordered.iter().map(|(producer, late)| match self.sent.get(producer) {
            Some(sent) => late.without(&sent.unordered).count(),
            None => late.count(),
        });
        counts.sum()
    }

    /// Returns the maximum number of records that `retention.bytes` may have deleted before consumers read them,
    /// given the consumers' lag bounds in `backlogs`.
    pub(super) fn expirable_by_size(&self, mut backlogs: impl Iterator<Item = BacklogBound>) -> u64 {
        let sum = |of: fn(&SentSequences) -> u64| {
            self.sent.values().map(|sent| of(sent)).fold(0, u64::saturating_add)
        };
        let sent = if self.has_all_ledgers { sum(|sent| sent.next) } else { u64::MAX };
        let acknowledged = sum(|sent| sent.next.saturating_sub(sent.unsure.count()));
        let foreign = self.written.end.saturating_sub(self.written.start).saturating_sub(acknowledged);
        self.retention
            .kept_records(foreign)
            .filter(|kept| backlogs.any(|backlog| backlog.up_to(self.written.end) > *kept))
            .map_or(0, |kept| sent.saturating_sub(kept))
    }

    /// Counts the acknowledged records that were not read and may have reached `retention.ms` by `now_ns`.
    pub(super) fn expirable_by_age(&self, seen: &Streams, now_ns: u64) -> u64 {
        let is_young = |sent_ns: u64| !self.retention.expires_at_age(now_ns.saturating_sub(sent_ns));
        let mut old = Streams::default();
        for (producer, sent) in self.sent {
            let first_young = sent.send_times.iter().find(|(sent_ns, _)| is_young(*sent_ns));
            old.entry(*producer)
                .or_default()
                .insert(0..first_young.map_or(sent.next, |(_, sequence)| *sequence));
        }
        self.missing(seen, &old).0
    }

    /// Returns, for each producer, the sequence numbers that the consumers must have read if those records are in the
    /// log.
    fn passed(&self, cover: &[&Span], end: ReadEnd) -> Streams {
        let origin = Span::at(self.origin);
        let cover = [&[&origin], cover].concat();
        let chains: Vec<_> = cover.chunk_by(|a, b| self.has_all_reads || b.start <= a.end).collect();
        let mut passed = Streams::default();
        for (index, chain) in chains.iter().enumerate() {
            let reaches_end = chains.len() == 1 && end != ReadEnd::Interrupted;
            for producer in self.sent.keys() {
                let seen = || chain.iter().filter_map(|span| span.seen.get(producer));
                let from = if index == 0 { Some(0) } else { seen().map(SequenceSet::start).min() };
                let to = if reaches_end { Some(u64::MAX) } else { seen().map(SequenceSet::end).max() };
                if let (Some(from), Some(to)) = (from, to) {
                    passed.entry(*producer).or_default().insert(from..to);
                }
            }
        }
        passed
    }

    /// Counts the acknowledged records that were not read. Returns the number that are in `passed`, which the
    /// consumers should have found, and the number that are not.
    pub(super) fn missing(&self, seen: &Streams, passed: &Streams) -> (u64, u64) {
        let none = SequenceSet::default();
        let (mut missing, mut unread) = (0, 0);
        for (producer, sent) in self.sent {
            let absent = sent.unsure.gaps(self.scope.of(sent)).without(seen.get(producer).unwrap_or(&none));
            let not_passed = absent.without(passed.get(producer).unwrap_or(&none)).count();
            missing += absent.count() - not_passed;
            unread += not_passed;
        }
        (missing, unread)
    }
}
