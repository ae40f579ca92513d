//! Tracks a partition's open and completed transactions, from which its last stable offset follows.
//!
//! ```text
//!   offset   10    11    12    13    14    15    16 = high watermark
//!            a     b     a     ABORT c     COMMIT
//!                              of a        of c          b is open: the last stable offset is 11
//! ```
//!
//! A transaction is *settled* once its marker is below the high watermark. Until then, a new leader might not have
//! the marker.
//!
//! Recently completed transactions are kept with the producer state that they replaced, so that the state can be
//! rolled back for a checkpoint or a truncation. Partitions that never had a transaction store nothing.

use std::collections::{BTreeSet, VecDeque};

use base::{Bug, Offset, planted};

use super::marker::CompletedTxn;
use crate::log::index::AbortedTxn;

/// The number of completed transactions that stay in memory even after their markers are in segments and below the
/// high watermark. Consumers near the log end then need no `.txnindex` read, and a truncating follower can restore
/// its open transactions.
const ENDS_KEPT: usize = 256;

/// The transactions of one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Transactions {
    /// The first offsets of the open transactions.
    open: BTreeSet<Offset>,
    /// The first offsets of completed transactions whose marker is not below the high watermark yet.
    unsettled: BTreeSet<Offset>,
    /// Recently completed transactions, sorted by marker offset.
    ended: VecDeque<CompletedTxn>,
    /// The number of leading entries of `ended` whose marker is below the high watermark.
    settled: usize,
    /// The offset from which `ended` is complete: it includes every transaction marker at or above this offset.
    known_from: Offset,
}

impl Transactions {
    /// Returns the number of open transactions.
    pub(super) fn open_len(&self) -> usize {
        self.open.len()
    }

    pub(super) fn begin(&mut self, first: Offset) {
        self.open.insert(first);
    }

    /// Records an appended marker, and fills in `ended.last_stable`.
    pub(super) fn end(&mut self, mut ended: CompletedTxn) {
        if let Some(first) = ended.first {
            self.open.remove(&first);
            if !planted(Bug::SettleTooEarly) {
                self.unsettled.insert(first);
            }
        }
        ended.last_stable = self.open.first().copied().unwrap_or(ended.marker.plus(1));
        self.ended.push_back(ended);
    }

    /// Advances to a new `high_watermark`, so that transactions with a marker below it no longer hold back the last
    /// stable offset. Also forgets old transactions below `written`, the end of the data in segments.
    ///
    /// Returns the first offset of the earliest transaction that is open, or whose marker is not below the high
    /// watermark yet.
    pub(super) fn settle(&mut self, high_watermark: Offset, written: Offset) -> Option<Offset> {
        while let Some(ended) = self.ended.get(self.settled).filter(|ended| ended.marker < high_watermark) {
            if let Some(first) = &ended.first {
                self.unsettled.remove(first);
            }
            self.settled += 1;
        }
        while self.ended.len() > ENDS_KEPT
            && self.settled > 0
            && let Some(oldest) = self.ended.pop_front_if(|oldest| oldest.marker < written)
        {
            self.known_from = oldest.marker.plus(1);
            self.settled -= 1;
        }
        self.first_undecided()
    }

    pub(super) fn first_undecided(&self) -> Option<Offset> {
        let (open, unsettled) = (self.open.first(), self.unsettled.first());
        open.into_iter().chain(unsettled).min().copied()
    }

    /// Treats the markers of all completed transactions as not yet replicated. Call this when the progress of the
    /// other replicas is no longer known.
    pub(super) fn unsettle(&mut self) {
        self.settled = 0;
        self.unsettled = self.ended.iter().filter_map(|ended| ended.first).collect();
    }

    /// Returns the offset from which all completed transactions are in memory.
    pub(super) fn known_from(&self) -> Offset {
        self.known_from
    }

    /// Returns the completed transactions in memory whose marker is at or above `offset`.
    pub(super) fn ended_from(&self, offset: Offset) -> impl Iterator<Item = &CompletedTxn> {
        self.ended.range(self.ended.partition_point(|ended| ended.marker < offset)..)
    }

    /// Returns the aborted transactions in memory whose marker is at or above `offset`.
    pub(super) fn aborted_from(&self, offset: Offset) -> impl Iterator<Item = AbortedTxn> {
        self.ended_from(offset).filter_map(CompletedTxn::aborted)
    }

    /// Stops reporting the aborted transactions for whose marker offset `is_compacted` returns true. Their markers
    /// are kept, as if no transaction had been open.
    pub(super) fn forget_aborts(&mut self, is_compacted: impl Fn(Offset) -> bool) {
        for ended in self.ended.iter_mut().filter(|ended| !ended.committed && is_compacted(ended.marker)) {
            if let Some(first) = ended.first.take() {
                self.unsettled.remove(&first);
            }
        }
    }

    /// Returns the state as it was before `offset`. `open` yields the first offsets of the transactions that were
    /// open then.
    pub(super) fn below(&self, offset: Offset, open: impl Iterator<Item = Offset>) -> Transactions {
        let count = self.ended.partition_point(|ended| ended.marker < offset);
        let ended: VecDeque<CompletedTxn> = self.ended.range(..count).copied().collect();
        let settled = self.settled.min(count);
        Transactions {
            open: open.collect(),
            unsettled: ended.range(settled..).filter_map(|ended| ended.first).collect(),
            ended,
            settled,
            known_from: self.known_from.min(offset),
        }
    }

    /// Returns the data that a checkpoint stores: the completed transactions whose marker is not below the high
    /// watermark yet, and the offset from which that list is complete. Open transactions are stored with their
    /// producers.
    pub(super) fn to_store(&self) -> (Offset, impl ExactSizeIterator<Item = &CompletedTxn>) {
        let last_settled = self.settled.checked_sub(1).map(|last| self.ended[last].marker.plus(1));
        (last_settled.unwrap_or(self.known_from), self.ended.range(self.settled..))
    }

    /// Rebuilds the state from the output of `to_store` and the first offsets of the open transactions.
    pub(super) fn restored(
        open: impl Iterator<Item = Offset>,
        known_from: Offset,
        ended: VecDeque<CompletedTxn>,
    ) -> Transactions {
        let mut transactions =
            Transactions { open: open.collect(), known_from, ended, ..Transactions::default() };
        transactions.unsettle();
        transactions
    }
}
