//! The data check of share groups: every acknowledged record is accepted, and no acceptance is confirmed twice.
//!
//! Delivery is unordered, so this check keeps sets of offsets instead of spans.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::sequence_set::SequenceSet;
use super::span::{Streams, count, pairs};
use super::verdict::{DataCheckCounts, PartitionCheck};
use crate::load::plan::Expiry;
use crate::load::stamp::Stamp;

/// The result of accepting records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Acceptance {
    /// The broker must never deliver them again.
    Confirmed,
    /// The broker may or may not have stored it.
    Unknown,
    /// The consumer no longer held the records.
    Refused,
}

/// What the consumers of one thread and share group did with one partition.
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
}

impl QueueEvidence {
    pub(super) fn deliver(&mut self, offset: u64, stamp: Stamp) {
        self.deliveries += 1;
        self.delivered_offsets.insert(offset..offset.saturating_add(1));
        self.seen.entry(stamp.producer).or_default().insert(stamp.sequence..stamp.sequence.saturating_add(1));
    }

    pub(super) fn accept(&mut self, offsets: &SequenceSet, acceptance: Acceptance) {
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

/// Judges one partition by the evidence of all threads.
pub(super) fn judge(check: &PartitionCheck<'_>, parts: &[&QueueEvidence], stalled: bool) -> DataCheckCounts {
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
    let (expired, lost, unchecked) = match check.expiry {
        _ if !check.has_all_reads => (0, 0, missing + unknown),
        _ if stalled => (0, missing, unknown),
        // The group has no lag, so the broker has finished the records with an unknown result.
        Expiry::Never => (0, missing, 0),
        Expiry::FromTheStart | Expiry::Superseded => (missing, 0, 0),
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

fn merge_streams(parts: &[&QueueEvidence]) -> Streams {
    let mut by_producer: BTreeMap<u32, Vec<&SequenceSet>> = BTreeMap::new();
    for (producer, sequences) in parts.iter().flat_map(|part| &part.seen) {
        by_producer.entry(*producer).or_default().push(sequences);
    }
    by_producer.into_iter().map(|(producer, sets)| (producer, SequenceSet::union(sets))).collect()
}
