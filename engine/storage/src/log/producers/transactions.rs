//! The transactions of a partition: which are open, which have ended, and what is below all that are undecided.
//!
//! ```text
//!   offset   10    11    12    13    14    15    16 = high watermark
//!            a     b     a     ABORT c     COMMIT
//!                              of a        of c          b is open: the last stable offset is 11
//! ```
//!
//! A transaction counts as ended once its marker is below the high watermark: until then another leader may come that does not have it.
//!
//! What ended lately is remembered with what it changed, so that the state before it is known: a checkpoint holds the state at the end of
//! the segments, and a log may be cut. Nothing is kept of partitions that never had a transaction.

use std::collections::{BTreeSet, VecDeque};

use base::{Bug, Offset, planted};

use super::marker::CompletedTxn;
use crate::log::index::AbortedTxn;

/// Ends remembered although they are in their segments and below the high watermark: readers near the end of the log ask no file for
/// what was aborted there, and a follower whose log is cut knows what is open then.
const ENDS_KEPT: usize = 256;

/// All of a partition's.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Transactions {
    /// Where those begin that have no marker.
    open: BTreeSet<Offset>,
    /// Where those begin whose marker is not below the high watermark.
    unsettled: BTreeSet<Offset>,
    /// Ascending by marker.
    ended: VecDeque<CompletedTxn>,
    /// How many of them are below the high watermark.
    settled: usize,
    /// Every end from there on is among them.
    known_from: Offset,
}

impl Transactions {
    /// How many have no marker.
    pub(super) fn open_len(&self) -> usize {
        self.open.len()
    }

    pub(super) fn begin(&mut self, first: Offset) {
        self.open.insert(first);
    }

    /// A marker is appended. Its `last_stable` is set here.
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

    /// The log is shown below `high_watermark`, and in its segments below `written`. Gives where the first undecided transaction begins.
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

    /// Nobody knows any more how far other replicas are.
    pub(super) fn unsettle(&mut self) {
        self.settled = 0;
        self.unsettled = self.ended.iter().filter_map(|ended| ended.first).collect();
    }

    /// Every end at or above is remembered.
    pub(super) fn known_from(&self) -> Offset {
        self.known_from
    }

    /// The ends that are remembered from `offset` on.
    pub(super) fn ended_from(&self, offset: Offset) -> impl Iterator<Item = &CompletedTxn> {
        self.ended.range(self.ended.partition_point(|ended| ended.marker < offset)..)
    }

    /// What was aborted by the markers that are remembered from `offset` on.
    pub(super) fn aborted_from(&self, offset: Offset) -> impl Iterator<Item = AbortedTxn> {
        self.ended_from(offset).filter_map(CompletedTxn::aborted)
    }

    /// Treats the aborts whose marker offset `is_compacted` as markers without a transaction.
    pub(super) fn forget_aborts(&mut self, is_compacted: impl Fn(Offset) -> bool) {
        for ended in self.ended.iter_mut().filter(|ended| !ended.committed && is_compacted(ended.marker)) {
            if let Some(first) = ended.first.take() {
                self.unsettled.remove(&first);
            }
        }
    }

    /// The same as if nothing at or above `offset` had been appended, with what was open there.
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

    /// What a checkpoint has of it, beside where open ones begin: from where on ends are known, and those that are not settled.
    pub(super) fn to_store(&self) -> (Offset, impl ExactSizeIterator<Item = &CompletedTxn>) {
        let last_settled = self.settled.checked_sub(1).map(|last| self.ended[last].marker.plus(1));
        (last_settled.unwrap_or(self.known_from), self.ended.range(self.settled..))
    }

    /// The other way round.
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
