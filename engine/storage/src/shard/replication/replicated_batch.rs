//! Validates the offsets of batches from a leader, and fills the gaps that compaction left between them.

use base::record::{BatchHeader, gap_batch};
use base::{LeaderEpoch, Offset};

use crate::shard::write::append::outcome::AppendError;

/// The maximum offset span of one replication request. Compaction leaves gaps of any length, and the follower must
/// write a filler batch for every 2^31 missing offsets.
const REPLICATE_OFFSET_SPAN_MAX: i64 = 1 << 40;

/// Parses and range-checks the header of a batch in a replication request that starts at `from`.
pub(in crate::shard) fn replicated_batch_header(
    batch: &[u8],
    from: Offset,
) -> Result<&BatchHeader, AppendError> {
    let is_valid = |header: &&BatchHeader| {
        header.last_offset_delta() >= 0 && header.base_offset() < from.plus(REPLICATE_OFFSET_SPAN_MAX)
    };
    BatchHeader::peek(batch).filter(is_valid).ok_or(AppendError::NonContiguous)
}

/// Builds the next empty filler batch if there is a gap between the log `end` and the batch with `header`. `last` is
/// the leader epoch of the log's last record.
pub(in crate::shard) fn gap_before(
    header: &BatchHeader,
    end: Offset,
    last: Option<LeaderEpoch>,
) -> Option<Vec<u8>> {
    let gap_end = header.base_offset().min(end.plus(i64::from(i32::MAX)));
    // Give the filler batch the epoch of the log's last record if possible, because the next batch's epoch may start
    // only after the gap.
    let epoch = last.filter(|last| last.0 >= 0).unwrap_or(header.leader_epoch());
    (end < gap_end).then(|| gap_batch(end, gap_end, epoch))
}
