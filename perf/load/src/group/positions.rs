//! The partitions that a consumer reads, whether assigned manually or by its group.

use client::metadata::NO_LEADER_EPOCH;
use rustc_hash::FxHashMap;

use crate::check::SessionId;

/// The read position in one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    pub(crate) session: SessionId,
    /// The next offset to fetch.
    pub(crate) offset: i64,
    /// The epoch of the leader that the partition is fetched from. A former leader that has become a follower rejects
    /// it. Without an epoch, that follower would go on serving the consumer, from a high watermark that lags.
    pub(crate) leader_epoch: i32,
    /// The offset at which a consumer that rereads old records starts over. `i64::MAX` for other consumers.
    pub(crate) until: i64,
    /// The number of this run's records that were read since the last successful commit. `committing` counts those
    /// that the commit in flight covers.
    pub(crate) uncommitted: u64,
    pub(super) committing: u64,
}

impl Position {
    pub(crate) fn new(session: SessionId, offset: i64, until: i64) -> Position {
        Position { session, offset, leader_epoch: NO_LEADER_EPOCH, until, uncommitted: 0, committing: 0 }
    }
}

/// Identifies one assignment of a partition to a consumer, by the partition's index across all topics and a session
/// ID. The handle becomes invalid on revocation, so a late Fetch response is ignored even if the partition has been
/// assigned again.
pub(crate) type PartitionHandle = (usize, SessionId);

/// A consumer's read positions, by partition index across all topics.
#[derive(Debug, Default)]
pub(crate) struct Positions {
    by_partition: FxHashMap<usize, Position>,
    /// Partitions that no connection fetches, because they are new or lost their leader.
    unrouted: Vec<PartitionHandle>,
}

impl Positions {
    pub(crate) fn insert(&mut self, partition: usize, position: Position) {
        self.by_partition.insert(partition, position);
        self.unrouted.push((partition, position.session));
    }

    /// Removes and returns the partitions for which `keep` is false.
    pub(super) fn revoke_except(&mut self, keep: impl Fn(usize) -> bool) -> Vec<(usize, Position)> {
        self.by_partition.extract_if(|partition, _| !keep(*partition)).collect()
    }

    pub(crate) fn get(&self, (partition, session): PartitionHandle) -> Option<&Position> {
        self.by_partition.get(&partition).filter(|position| position.session == session)
    }

    pub(crate) fn get_mut(&mut self, (partition, session): PartitionHandle) -> Option<&mut Position> {
        self.by_partition.get_mut(&partition).filter(|position| position.session == session)
    }

    pub(super) fn contains(&self, partition: usize) -> bool {
        self.by_partition.contains_key(&partition)
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (usize, Position)> + '_ {
        self.by_partition.iter().map(|(partition, position)| (*partition, *position))
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut Position> {
        self.by_partition.values_mut()
    }

    pub(crate) fn unroute(&mut self, handle: PartitionHandle) {
        self.unrouted.push(handle);
    }

    /// Offers each partition that no connection fetches to `route`. If a connection takes the partition, `route`
    /// returns the epoch of its leader.
    pub(crate) fn route(&mut self, mut route: impl FnMut(PartitionHandle) -> Option<i32>) {
        let mut unrouted = std::mem::take(&mut self.unrouted);
        unrouted.retain(|&handle| {
            let Some(position) = self.get_mut(handle) else { return false };
            let Some(leader_epoch) = route(handle) else { return true };

            position.leader_epoch = leader_epoch;
            false
        });
        self.unrouted = unrouted;
    }
}
