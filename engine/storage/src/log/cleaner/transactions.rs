//! What compaction knows of transactions: which data was aborted, and which markers nobody needs.
//!
//! A marker stays until all batches of its transaction are gone, and then for `delete.retention.ms` more,
//! so that a reader who has seen a part of the transaction learns how it ended. Data of an aborted
//! transaction goes at once. Nothing of an open transaction is ever seen here: it lies above the last
//! stable offset.

use std::collections::VecDeque;

use base::record::{BatchHeader, EndMarker};
use base::{Bug, Offset, planted};
use rustc_hash::{FxHashMap, FxHashSet};

/// An aborted transaction, as the log's transaction index has it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Aborted {
    /// Whose it was.
    pub producer: i64,
    /// The offset of its first record.
    pub first: Offset,
    /// The offset of its abort marker.
    pub marker: Offset,
}

/// Follows the transactions of a log while it is read in order. A map and the rewriting that is decided
/// by it each walk the log once, each with its own.
#[derive(Clone, Debug, Default)]
pub struct Transactions {
    /// Those not reached yet, by first offset.
    to_come: VecDeque<Aborted>,
    /// Per producer, the marker offset of its latest aborted transaction, and whether a batch of it was seen. The offset ends
    /// the transaction, because a walk that starts after the marker never visits it.
    aborted: FxHashMap<i64, (Offset, bool)>,
    /// Producers of which batches were seen that are not known to be aborted.
    committed: FxHashSet<i64>,
}

impl Transactions {
    /// Of a log in which these transactions were aborted, in any order.
    #[must_use]
    pub fn new(mut aborted: Vec<Aborted>) -> Transactions {
        aborted.sort_by_key(|transaction| transaction.first);
        Transactions { to_come: aborted.into(), ..Transactions::default() }
    }

    /// Passes a data batch. True if it was aborted.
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

    /// Passes a control batch. True if no batch of its transaction is left before it.
    pub fn on_control(&mut self, header: &BatchHeader, payload: &[u8]) -> bool {
        self.reach(header.last_offset());
        match EndMarker::read(header, payload) {
            Some(EndMarker { committed: false, .. }) => {
                !self.aborted.remove(&header.producer_id()).is_some_and(|(_, seen)| seen)
            }
            Some(_) => !self.committed.remove(&header.producer_id()),
            // Without its record it tells only its producer's epoch; any other record stays.
            None => header.record_count() == 0,
        }
    }

    fn reach(&mut self, offset: Offset) {
        while let Some(next) = self.to_come.pop_front_if(|next| next.first <= offset) {
            self.aborted.insert(next.producer, (next.marker, false));
        }
    }
}
