//! The rules for which producers may be evicted.

use base::Offset;

use super::entry::ProducerEntry;

/// An eviction frees `1 / EVICTED_SHARE` of a limit at once, to avoid a scan for every new producer.
pub(crate) const EVICTED_SHARE: usize = 16;

/// Selects the producers that may be evicted. A producer with an open transaction never qualifies.
///
/// Activity is measured in offsets, because clients choose the timestamps of their records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Evictable {
    /// Producers whose last batch or marker is below this offset.
    IdleBelow(Offset),
    /// Non-transactional producers that have written only their first batch, which is below this offset. The table
    /// still recognizes a retry of that batch after the eviction.
    OneBatchBelow(Offset),
    /// All producers.
    Any,
}

impl Evictable {
    pub(super) fn includes(self, entry: &ProducerEntry) -> bool {
        let is_below = |offset| last_offset(entry) < Some(offset);
        entry.txn_first_offset.is_none()
            && match self {
                Evictable::IdleBelow(offset) => is_below(offset),
                Evictable::OneBatchBelow(offset) => {
                    let has_one_batch = matches!(&entry.batches[..], [only] if only.first_sequence() == 0);
                    has_one_batch && entry.marker.is_none() && is_below(offset)
                }
                Evictable::Any => true,
            }
    }
}

pub(super) fn last_offset(entry: &ProducerEntry) -> Option<Offset> {
    entry.batches.last().map(|batch| batch.last_offset).max(entry.last_marker())
}
