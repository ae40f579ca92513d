//! Ties each metadata entry to the history that it continues.
//!
//! Raft compares only indexes and terms, which restored voters can reuse. Each entry therefore begins with the
//! fingerprint of the image before it, and a node refuses an entry whose fingerprint is not its own.

use base::io::Disk;
use cluster::quorum::{RaftMessage, RaftMessageBody, Voter};
use metadata::{EncodedEntry, HistoryRecord, Image, MetadataRecord, Position};

/// Returns the records of the entry that proposes `records` after `image`.
pub(super) fn with_base(image: &Image, records: &[MetadataRecord]) -> Vec<MetadataRecord> {
    // A voter change must be the only record of its entry.
    let has_base = image.sessions().len() > 1 && !matches!(records, [MetadataRecord::VotersChanged { .. }]);
    let base =
        has_base.then(|| MetadataRecord::History(HistoryRecord::Base { fingerprint: image.fingerprint() }));
    base.into_iter().chain(records.iter().cloned()).collect()
}

/// Returns whether `entries`, which follow `before`, continue another history from the position of `image`.
pub(super) fn has_other_base(image: &Image, before: Position, entries: &[EncodedEntry]) -> bool {
    fingerprint_at(image.position(), before, entries).is_some_and(|base| base != image.fingerprint())
}

/// Like [`has_other_base`], for a Raft message. Its entries may also follow the voter's uncommitted ones.
pub(super) fn appends_other_history<D: Disk>(voter: &Voter<D>, message: &RaftMessage) -> bool {
    let RaftMessageBody::Append { before, entries, .. } = &message.body else { return false };
    let is_unknown = |base: u32| {
        base != voter.image().fingerprint()
            && voter.log_end_image().is_ok_and(|end| base != end.fingerprint())
    };
    message.term >= voter.status().term
        && (has_other_base(voter.image(), *before, entries)
            || fingerprint_at(voter.last(), *before, entries).is_some_and(is_unknown))
}

fn fingerprint_at(position: Position, before: Position, entries: &[EncodedEntry]) -> Option<u32> {
    let mut positions = std::iter::once(before).chain(entries.iter().map(|entry| entry.position));
    EncodedEntry::base_fingerprint(&entries[positions.position(|known| known == position)?..])
}
