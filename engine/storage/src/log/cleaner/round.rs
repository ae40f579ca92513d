//! The inputs that decide which records a compaction round keeps.

use base::record::BatchHeader;
use base::{Bug, Offset, WallMs, planted};
use rustc_hash::FxHashMap;

use super::map::{KeyHash, OffsetMap};
use crate::log::{LeaderEpochs, ProducerTable};

/// Identifies a producer's last batch, which compaction must keep.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct LastBatch {
    /// The last offset of the producer's last data batch, or `None` if only markers are known.
    offset: Option<Offset>,
    epoch: i16,
}

/// The offset map, producer state and time limits of one compaction round.
#[derive(Clone, Debug)]
pub struct Round {
    map: OffsetMap,
    producers: FxHashMap<i64, LastBatch>,
    now: WallMs,
    delete_retention_ms: u64,
    /// Tombstones and transaction markers at or above this offset are kept even if their delete horizon has passed,
    /// because followers still need them.
    removable_end: Offset,
    /// The offsets at which one leader epoch ends and the next begins, in ascending order.
    epoch_boundaries: Vec<Offset>,
}

impl Round {
    /// Creates a compaction round for the offsets below the end of `map`. `delete_retention_ms` is the topic's
    /// `delete.retention.ms`.
    #[must_use]
    pub fn new(map: OffsetMap, producers: &ProducerTable, now: WallMs, delete_retention_ms: u64) -> Round {
        let last = |entry: &crate::log::producers::ProducerEntry| LastBatch {
            offset: entry.last().map(|batch| batch.last_offset),
            epoch: entry.epoch,
        };
        let producers = producers.sorted().map(|(id, entry)| (id, last(&entry))).collect();
        let (removable_end, epoch_boundaries) = (Offset(i64::MAX), Vec::new());
        Round { map, producers, now, delete_retention_ms, removable_end, epoch_boundaries }
    }

    /// Makes the round keep the data that followers still need: tombstones and markers from `removable_end` on, and
    /// the batch headers on both sides of each leader epoch boundary. Followers learn the epochs from batch headers,
    /// and replicas that disagree on the epochs appear to have diverged.
    pub fn keep_for_followers(&mut self, removable_end: Offset, epochs: &LeaderEpochs) {
        self.removable_end = removable_end;
        self.epoch_boundaries = epochs.as_slice().iter().skip(1).map(|epoch| epoch.start).collect();
    }

    /// Returns whether a batch is the first or the last of its leader epoch in a replicated log. Followers need the
    /// headers of such batches to learn where epochs change.
    pub(super) fn is_at_epoch_boundary(&self, header: &BatchHeader) -> bool {
        let is_boundary = |offset| self.epoch_boundaries.binary_search(&offset).is_ok();
        is_boundary(header.base_offset()) || is_boundary(header.next_offset())
    }

    /// Returns the exclusive end of the offset range that this round compacts.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.map.end()
    }

    /// Hashes a key for lookups in the offset map.
    pub(super) fn hash(&self, key: &[u8]) -> KeyHash {
        self.map.hash(key)
    }

    /// Returns whether a batch is its producer's last known batch.
    pub(super) fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        let Some(last) = self.producers.get(&header.producer_id()) else { return false };
        match last.offset {
            Some(offset) => header.last_offset() == offset,
            None => header.attributes().is_control() && header.producer_epoch() == last.epoch,
        }
    }

    /// Returns whether the batch's tombstones or marker must still be kept: its delete horizon has not passed, or
    /// followers still need it.
    pub(super) fn before_horizon(&self, header: &BatchHeader) -> bool {
        let is_expired = header.delete_horizon().is_some_and(|horizon| self.now.0 >= horizon);
        let is_removable = is_expired && header.next_offset() <= self.removable_end;
        !is_removable && !planted(Bug::DropTombstonesEarly)
    }

    /// Returns the delete horizon that this round assigns to batches with tombstones or obsolete markers, in Unix
    /// milliseconds.
    pub(super) fn horizon(&self) -> i64 {
        self.now.0.saturating_add(i64::try_from(self.delete_retention_ms).unwrap_or(i64::MAX))
    }

    /// Returns whether a data record is kept. `wanted` is false for an expired tombstone.
    pub(super) fn stays(&self, key: Option<KeyHash>, offset: Offset, wanted: bool) -> bool {
        if offset >= self.map.end() {
            return true;
        }
        let Some(key) = key else { return false };
        let is_older = |latest| offset < latest || (offset == latest && planted(Bug::DropLatest));
        wanted && !self.map.get(key).is_some_and(is_older)
    }
}
