//! The data check of share groups: consumers accept every record that was acknowledged to a producer, and the broker
//! confirms no acceptance twice.
//!
//! Delivery is unordered, so this check keeps sets of offsets instead of the contiguous ranges that it keeps for
//! other consumers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::backlog::BacklogBound;
use super::sequence_set::SequenceSet;
use super::span::{Streams, count, pairs};
use super::verdict::{DataCheckCounts, PartitionCheck};
use crate::plan::RECORD_LOCK_DURATION;
use crate::stamp::Stamp;

/// The outcome of a share consumer's request to acknowledge records as accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Acceptance {
    /// The broker confirmed the acceptance, and must never deliver the records again.
    Confirmed,
    /// The broker may or may not have stored the acceptance.
    Unknown,
    /// The acceptance did not take effect, because the consumer no longer held the records' locks.
    Refused,
}

/// The data check's record of one share group's activity on one partition, for the consumers of one thread.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct QueueEvidence {
    deliveries: u64,
    pub(super) corrupt: u64,
    pub(super) foreign: u64,
    #[serde(with = "pairs")]
    seen: Streams,
    delivered_offsets: SequenceSet,
    confirmed_offsets: SequenceSet,
    unknown_offsets: SequenceSet,
    confirmations: u64,
    /// The scheduled send time of the last record delivered.
    #[serde(skip)]
    position_ns: u64,
    /// The maximum lag in time: the greatest age that a delivered record reached before the next record was
    /// delivered.
    #[serde(default)]
    lag_max_ns: u64,
    #[serde(default)]
    backlog: BacklogBound,
    /// The time of the last ShareFetch response with neither records nor an error.
    #[serde(skip)]
    pub(super) empty_ns: u64,
    /// Whether the partition counts as unavailable, because no successful, empty ShareFetch response arrived shortly
    /// before the end of the run.
    #[serde(default)]
    pub(super) unavailable: bool,
}

impl QueueEvidence {
    pub(super) fn new(began_ns: u64, offset: u64) -> QueueEvidence {
        QueueEvidence { position_ns: began_ns, backlog: BacklogBound::at(offset), ..QueueEvidence::default() }
    }

    /// Updates the maximum lag, and makes the record that was scheduled at `position_ns` the last one delivered.
    pub(super) fn advance(&mut self, position_ns: u64, now_ns: u64) {
        self.lag_max_ns = self.lag_max_ns.max(now_ns.saturating_sub(self.position_ns));
        self.position_ns = position_ns;
    }

    pub(super) fn deliver(&mut self, offset: u64, stamp: Stamp, now_ns: u64) {
        self.backlog.read(offset, stamp.planned_ns, now_ns);
        self.deliveries += 1;
        self.delivered_offsets.insert(offset..offset.saturating_add(1));
        self.seen.entry(stamp.producer).or_default().insert(stamp.sequence..stamp.sequence.saturating_add(1));
    }

    pub(super) fn accept(&mut self, offsets: &SequenceSet, acceptance: Acceptance) {
        if !offsets.is_empty() {
            self.backlog.held(offsets.start());
        }
        match acceptance {
            Acceptance::Confirmed => {
                self.confirmations += offsets.count();
                self.confirmed_offsets.add(offsets);
            }
            Acceptance::Unknown => self.unknown_offsets.add(offsets),
            Acceptance::Refused => {}
        }
    }
}

/// Runs the data check for one partition of a share group, using the deliveries that all threads recorded.
pub(super) fn judge(
    check: &PartitionCheck<'_>,
    parts: &[&QueueEvidence],
    stalled: bool,
    elapsed_ns: u64,
    ended_ns: u64,
) -> DataCheckCounts {
    let sum = |of: fn(&QueueEvidence) -> u64| parts.iter().map(|part| of(part)).sum::<u64>();
    let union =
        |of: fn(&QueueEvidence) -> &SequenceSet| SequenceSet::union(parts.iter().map(|part| of(part)));
    let (delivered, confirmed) =
        (union(|part| &part.delivered_offsets), union(|part| &part.confirmed_offsets));
    let seen = merge_streams(parts);
    let (_, undelivered) = check.missing(&seen, &Streams::default());
    let unconfirmed = delivered.without(&confirmed);
    let unaccepted = unconfirmed.without(&union(|part| &part.unknown_offsets)).count();
    let missing = undelivered + unaccepted;
    let unknown = unconfirmed.count() - unaccepted;
    // Retention can also delete delivered records that were released or whose lock expired, so count those as old
    // too.
    let old = check.expirable_by_age(&seen, ended_ns) + unaccepted;
    let expired = missing.min(expired_max(check, parts, old, elapsed_ns));
    let is_unavailable = stalled && parts.iter().all(|part| part.unavailable);
    let (expired, lost, unchecked) = if !check.has_all_reads || is_unavailable {
        (0, 0, missing + unknown)
    } else if stalled {
        // Records that retention could have deleted may instead be stuck in the share group, so they count as
        // unchecked rather than expired.
        (0, missing - expired, expired + unknown)
    } else {
        // The group has no lag, so the broker did store the acceptances whose result the consumers never learned.
        (expired, missing - expired, 0)
    };
    let stored_twice = delivered.count().saturating_sub(count(&seen));
    let accepted_twice = sum(|part| part.confirmations).saturating_sub(confirmed.count());
    DataCheckCounts {
        read: delivered.count(),
        expired,
        lost,
        duplicate: stored_twice + accepted_twice,
        reordered: 0,
        corrupt: sum(|part| part.corrupt),
        unchecked,
        redelivered: sum(|part| part.deliveries).saturating_sub(delivered.count()),
        foreign: sum(|part| part.foreign),
    }
}

/// Returns the maximum number of missing records that retention or compaction can explain. It has to be estimated,
/// because a broker skips deleted records without notifying the share group.
fn expired_max(check: &PartitionCheck<'_>, parts: &[&QueueEvidence], old: u64, elapsed_ns: u64) -> u64 {
    if check.retention.compacted {
        return u64::MAX;
    }
    let readers = || parts.iter().filter(|part| part.deliveries > 0);
    let whole_log = readers().next().is_none().then(BacklogBound::default);
    let by_size = check.expirable_by_size(readers().map(|part| part.backlog).chain(whole_log));
    let lag_ns = readers().map(|part| part.lag_max_ns).max().unwrap_or(elapsed_ns);
    // Add the lock duration, because a locked record keeps ageing while later records are delivered.
    let age_ns = lag_ns.saturating_add(RECORD_LOCK_DURATION.as_nanos() as u64).min(elapsed_ns);
    by_size.saturating_add(if check.retention.expires_at_age(age_ns) { old } else { 0 })
}

fn merge_streams(parts: &[&QueueEvidence]) -> Streams {
    let mut by_producer: BTreeMap<u32, Vec<&SequenceSet>> = BTreeMap::new();
    for (producer, sequences) in parts.iter().flat_map(|part| &part.seen) {
        by_producer.entry(*producer).or_default().push(sequences);
    }
    by_producer.into_iter().map(|(producer, sets)| (producer, SequenceSet::union(sets))).collect()
}
