//! The partitions that a consumer reads, whether assigned manually or by its group.

use rustc_hash::FxHashMap;

use crate::check::SessionId;

/// The read position in one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    pub(crate) session: SessionId,
    /// The next offset to fetch.
    pub(crate) offset: i64,
    /// Where a repeating consumer starts over; `i64::MAX` for the others.
    pub(crate) until: i64,
}

/// A flat partition index and the session in which it was assigned. It becomes invalid on revocation, so a late Fetch
/// response is ignored even if the partition has been assigned again.
pub(crate) type PartitionHandle = (usize, SessionId);

/// Positions by flat partition index.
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

    pub(crate) fn unroute(&mut self, handle: PartitionHandle) {
        self.unrouted.push(handle);
    }

    /// Offers each unrouted partition to `route`, which returns whether a connection took it.
    pub(crate) fn route(&mut self, mut route: impl FnMut(PartitionHandle) -> bool) {
        self.unrouted.retain(|handle| !route(*handle));
    }
}
