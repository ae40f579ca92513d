//! Decides whether a follower can append the leader's batches or must discard its log first. The follower's log is
//! known to end at the request's start offset.

use base::record::BatchHeader;
use base::{Bug, Offset, Tombstones, planted};

use super::messages::ReplicatePartition;

/// How a follower handles the batches of a replication request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Continuity {
    /// Appends the batches.
    Append,
    /// The follower restarts its log at this offset, where the first batch begins, and appends the batches there.
    /// This is needed when the leader's log start offset lies inside that batch, because batches are stored whole.
    RestartAt(Offset),
    /// The follower discards its log and asks for the leader's log from the start.
    Rebuild,
}

impl Continuity {
    /// Decides how a follower must handle `request`. `is_copied_from_leader` returns whether the follower's whole log
    /// came from this leader in this epoch. In that case, the leader has kept every tombstone and marker that the
    /// follower needs.
    #[must_use]
    pub fn of(request: &ReplicatePartition, is_copied_from_leader: impl FnOnce() -> bool) -> Continuity {
        let Some(first) = BatchHeader::peek(&request.records) else { return Continuity::Append };
        let base = first.base_offset();
        let overlaps = (Offset::ZERO..request.from).contains(&base)
            && request.from <= first.last_offset()
            && !planted(Bug::RefuseOverlappingBatch);
        if overlaps && base <= request.log_start {
            return Continuity::RestartAt(base);
        }
        let may_be_stale = request.tombstones != Tombstones::Complete
            && skips_offsets(request)
            && !is_copied_from_leader()
            && !planted(Bug::KeepStaleReplica);
        // The first batch can also overlap the follower's log if it is an empty batch that covers a compacted range,
        // or if an earlier leader had a higher log start offset. Both cases need a rebuild.
        if overlaps || may_be_stale { Continuity::Rebuild } else { Continuity::Append }
    }
}

/// Whether compaction removed any record from the offsets that the request covers.
fn skips_offsets(request: &ReplicatePartition) -> bool {
    let (mut rest, mut next) = (&request.records[..], request.from);
    while let Some(header) = BatchHeader::peek(rest) {
        if header.base_offset() > next || header.is_compacted() {
            return true;
        }
        next = header.next_offset();
        rest = header.total_bytes().and_then(|bytes| rest.get(bytes..)).unwrap_or_default();
    }
    false
}

#[cfg(test)]
mod tests {
    use base::record::{BatchBuilder, Codec, gap_batch};
    use base::{LeaderEpoch, PartitionKey, TopicId};

    use super::Continuity::{Append, Rebuild, RestartAt};
    use super::Tombstones::{Complete, MayBeMissing};
    use super::*;
    use crate::replica::ReplicateMode;

    const EPOCH: LeaderEpoch = LeaderEpoch(1);

    fn batch(base: i64, end: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        for _ in base..end {
            builder.push(0, None, None, &[]);
        }
        let mut batch = builder.finish();
        BatchHeader::peek_mut(&mut batch).expect("a batch").stamp(Offset(base), EPOCH);
        batch
    }

    #[test]
    fn a_follower_discards_its_log_only_if_the_leaders_batches_cannot_continue_it() {
        let gap = |base, end| gap_batch(Offset(base), Offset(end), EPOCH);
        let cases = [
            (vec![], MayBeMissing, false, Append),
            (vec![batch(10, 12), batch(12, 13)], MayBeMissing, false, Append),
            (vec![batch(10, 12), batch(13, 14)], MayBeMissing, false, Rebuild),
            (vec![gap(10, 11)], MayBeMissing, false, Rebuild),
            (vec![batch(11, 12)], MayBeMissing, true, Append),
            (vec![batch(11, 12)], Complete, false, Append),
            (vec![batch(4, 12)], Complete, false, RestartAt(Offset(4))),
            (vec![gap(8, 12)], Complete, false, Rebuild),
        ];
        for (case, (batches, tombstones, is_copied, expected)) in cases.into_iter().enumerate() {
            let request = ReplicatePartition {
                key: PartitionKey { topic: TopicId::ZERO, index: 0 },
                epoch: EPOCH,
                attempt: 0,
                mode: ReplicateMode::Append,
                from: Offset(10),
                previous_epoch: EPOCH,
                high_watermark: Offset(20),
                log_start: Offset(5),
                tombstones,
                producers: None,
                records: batches.concat().into(),
            };
            assert_eq!(Continuity::of(&request, || is_copied), expected, "case {case}");
        }
    }
}
