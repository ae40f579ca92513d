//! What an image knows about unclean shutdowns, and about the history that led to it.
//!
//! Voters that are restored from a backup write other entries at the lost indexes, with another term or fingerprint.
//! The changes of those two therefore identify a history even after a snapshot has replaced its entries.

use std::sync::Arc;

use base::NodeId;

use super::{Image, Position, State};
use crate::history::{HistoryMark, HistoryRecord};
use crate::record::MetadataRecord;

/// The number of marks that are remembered while no broker is fenced.
const MARKS_MAX: usize = 1024;

impl Image {
    /// Returns whether an unclean shutdown may have shortened a broker's logs without any node noticing.
    #[must_use]
    pub fn has_unchecked_logs(&self, node: NodeId) -> bool {
        self.0.unchecked.contains(&node)
    }

    /// Returns a checksum of the registered incarnations, which are random.
    #[must_use]
    pub fn fingerprint(&self) -> u32 {
        self.0.fingerprint()
    }

    /// Returns the mark of the last applied entry.
    #[must_use]
    pub fn mark(&self) -> HistoryMark {
        self.0.mark()
    }

    /// Returns whether this image is known to have had another entry at the index of `earlier`.
    #[must_use]
    pub fn contradicts(&self, earlier: HistoryMark) -> bool {
        let ends = || self.0.history.marks.iter().copied().chain([self.mark()]);
        ends().next().is_some_and(|oldest| oldest.index <= earlier.index)
            && ends()
                .find(|end| end.index >= earlier.index)
                .is_some_and(|end| (end.term, end.fingerprint) != (earlier.term, earlier.fingerprint))
    }

    /// Returns the records with which a snapshot keeps the marks.
    pub(crate) fn mark_records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.0.history.marks.iter().map(|&mark| MetadataRecord::History(HistoryRecord::Mark(mark)))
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
            HistoryRecord::Mark(mark) => Arc::make_mut(&mut self.history.marks).push(mark),
            // A node compares it before it stores the entry.
            HistoryRecord::Base { .. } => {}
        }
    }

    pub(super) fn advance(&mut self, next: Position) {
        let (last, fingerprint) = (self.mark(), self.fingerprint());
        (self.position, self.history.fingerprint) = (next, fingerprint);
        if last.index == 0 || (last.term, last.fingerprint) == (next.term, fingerprint) {
            return;
        }
        let marks = Arc::make_mut(&mut self.history.marks);
        marks.push(last);
        // A fenced broker may return with metadata of any age.
        if self.sessions.values().all(|session| !session.is_fenced) {
            let excess = marks.len().saturating_sub(MARKS_MAX);
            marks.drain(..excess);
        }
    }

    fn mark(&self) -> HistoryMark {
        let Position { index, term } = self.position;
        HistoryMark { index, term, fingerprint: self.history.fingerprint }
    }

    fn fingerprint(&self) -> u32 {
        self.sessions
            .values()
            .fold(0, |crc, session| crc32c::crc32c_append(crc, session.incarnation.as_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::BrokerSession;

    fn register(mut image: Image, incarnation: u128, is_fenced: bool) -> Image {
        let incarnation = Uuid::from_u128(incarnation);
        let session = BrokerSession { directory: Uuid::nil(), incarnation, cores: 1, is_fenced };
        Arc::make_mut(&mut image.0).sessions.insert(NodeId(1), session);
        image.advance(Position { index: image.position().index + 1, term: 1 });
        image
    }

    #[test]
    fn another_history_is_recognized_for_as_long_as_a_broker_is_fenced() {
        let backup = register(Image::default(), 1, true);
        let (lost, restored) = (register(backup.clone(), 2, true), register(backup, 3, true));
        let later = (4..2 * MARKS_MAX as u128).fold(restored.clone(), |image, id| register(image, id, true));
        assert!(later.contradicts(lost.mark()) && !later.contradicts(restored.mark()));
        assert_eq!(register(later, 0, false).0.history.marks.len(), MARKS_MAX);
    }
}
