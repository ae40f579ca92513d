//! Tracks transactions during compaction, to find aborted data and obsolete markers.
//!
//! Aborted data is removed immediately. A marker is kept until all batches of its transaction are gone, and then for
//! another `delete.retention.ms`, so that a consumer that has read part of the transaction learns its outcome. Open
//! transactions never appear here, because they are not below the last stable offset.

use std::collections::VecDeque;

use base::record::{BatchHeader, EndMarker};
use base::{Bug, Offset, planted};
use rustc_hash::{FxHashMap, FxHashSet};

/// An aborted transaction from the log's transaction index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Aborted {
    /// The producer ID.
    pub producer: i64,
    /// The offset of the transaction's first record.
    pub first: Offset,
    /// The offset of the transaction's abort marker.
    pub marker: Offset,
}

/// Tracks the transactions of a log that is read in offset order. Each of a round's two passes uses its own instance.
#[derive(Clone, Debug, Default)]
pub struct Transactions {
    /// Aborted transactions that the scan has not reached yet, sorted by first offset.
    to_come: VecDeque<Aborted>,
    /// For each producer, the marker offset of its latest aborted transaction, and whether a batch of that
    /// transaction was seen. Later batches are compared with this offset, because a scan that starts after the marker
    /// never sees the marker itself.
    aborted: FxHashMap<i64, (Offset, bool)>,
    /// Producers with transactional batches that were seen and are not known to be aborted.
    committed: FxHashSet<i64>,
}

impl Transactions {
    /// Creates a tracker from the log's aborted transactions, which may be in any order.
    #[must_use]
    pub fn new(mut aborted: Vec<Aborted>) -> Transactions {
        aborted.sort_by_key(|transaction| transaction.first);
        Transactions { to_come: aborted.into(), ..Transactions::default() }
    }

    /// Processes a data batch. Returns whether it belongs to an aborted transaction.
    pub fn on_data(&mut self, header: &BatchHeader) -> bool {
        self.reach(header.last_offset());
        if !header.attributes().is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&header.producer_id()) {
            Some((marker, seen))
                if header.base_offset() < *marker || planted(Bug::RememberCompactedAborts) =>
            {
                *seen = true;
                true
            }
            _ => {
                self.committed.insert(header.producer_id());
                false
            }
        }
    }

    /// Processes a control batch. Returns true if no batch of its transaction remains, so that the marker is
    /// obsolete.
    pub fn on_control(&mut self, header: &BatchHeader, payload: &[u8]) -> bool {
        self.reach(header.last_offset());
        match EndMarker::read(header, payload) {
            Some(EndMarker { committed: false, .. }) => {
                !self.aborted.remove(&header.producer_id()).is_some_and(|(_, seen)| seen)
            }
            Some(_) => !self.committed.remove(&header.producer_id()),
            // An emptied control batch only carries its producer's epoch, so it is obsolete. Unknown control records
            // are kept.
            None => header.record_count() == 0,
        }
    }

    fn reach(&mut self, offset: Offset) {
        while let Some(next) = self.to_come.pop_front_if(|next| next.first <= offset) {
            self.aborted.insert(next.producer, (next.marker, false));
        }
    }
}
