//! What an image knows about unclean shutdowns, and about the Raft terms that led to it.
//!
//! Voters that are restored from a backup write other entries at the lost indexes, but in other terms. The ends of
//! the terms therefore identify a history even after a snapshot has replaced its entries.

use std::sync::Arc;

use base::NodeId;

use super::{Image, Position, State};
use crate::history::HistoryRecord;
use crate::record::MetadataRecord;
use crate::versions::{METADATA_VERSION, REPLICA_CORES_LEVEL};

/// The number of finished terms that are remembered.
const TERMS_MAX: usize = 1024;

impl Image {
    /// Returns whether an unclean shutdown may have shortened a broker's logs without any node noticing. Older metadata
    /// versions do not record this, so it then holds for every broker.
    #[must_use]
    pub fn has_unchecked_logs(&self, node: NodeId) -> bool {
        !self.records_history() || self.0.unchecked.contains(&node)
    }

    /// Returns whether the metadata version allows a [`HistoryRecord`].
    #[must_use]
    pub fn records_history(&self) -> bool {
        self.feature(METADATA_VERSION) >= Some(REPLICA_CORES_LEVEL.into())
    }

    /// Returns whether this image is known to have had another entry at the index of `earlier`.
    #[must_use]
    pub fn contradicts(&self, earlier: Position) -> bool {
        let ends = || self.0.history.term_ends.iter().chain([&self.0.position]);
        ends().next().is_some_and(|oldest| oldest.index <= earlier.index)
            && ends().find(|end| end.index >= earlier.index).is_some_and(|end| end.term != earlier.term)
    }

    /// Returns the records with which a snapshot keeps the ends of the terms.
    pub(crate) fn term_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let ends = self.0.history.term_ends.iter().filter(|_| self.records_history());
        ends.map(|&Position { index, term }| MetadataRecord::History(HistoryRecord::TermEnd { index, term }))
    }
}

impl State {
    pub(super) fn apply_history(&mut self, record: HistoryRecord) {
        match record {
            HistoryRecord::UncheckedLogs { node, is_unchecked: true } => {
                self.unchecked.insert(node);
            }
            HistoryRecord::UncheckedLogs { node, is_unchecked: false } => {
                self.unchecked.remove(&node);
            }
            HistoryRecord::TermEnd { index, term } => self.end_term(Position { index, term }),
        }
    }

    pub(super) fn advance(&mut self, next: Position) {
        let last = std::mem::replace(&mut self.position, next);
        if last.index == 0 || last == next {
            return;
        }
        if next.index.checked_sub(last.index) != Some(1) {
            // The terms of the skipped entries are unknown.
            self.history.term_ends = Arc::default();
        } else if next.term != last.term {
            self.end_term(last);
        }
    }

    fn end_term(&mut self, end: Position) {
        let ends = Arc::make_mut(&mut self.history.term_ends);
        if ends.len() == TERMS_MAX {
            ends.remove(0);
        }
        ends.push(end);
    }
}
