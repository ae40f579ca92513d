//! Finds out from a partition's segment files how far compaction has rewritten them, if no checkpoint records that.

use std::collections::{BTreeMap, BTreeSet};

use base::Offset;
use base::io::{Disk, DiskResult, FileName};

use super::evidence::PartitionEvidence;
use super::source::SegmentSource;

/// Returns the offset after the last batch of the last segment that compaction has visibly rewritten, or zero if there
/// is none. `files` has the length of each segment file.
///
/// Compaction works from the start of the log and only on durable segments, so the files up to that offset are
/// complete. A later segment may have lost only its last batches to compaction, which looks like an unfinished write.
/// Restoring those from the journal is harmless, because the records that superseded them are kept or restored too.
pub(super) async fn compacted_end<D: Disk>(
    disk: &D,
    dir: &FileName,
    evidence: &PartitionEvidence,
    files: &BTreeMap<Offset, u64>,
) -> DiskResult<Offset> {
    let mut bases: BTreeSet<Offset> = files.keys().copied().collect();
    bases.extend(evidence.batches.values().map(|batch| batch.place.segment));
    bases.extend(evidence.state.iter().map(|state| state.segments.active().base));

    let no_evidence = PartitionEvidence::default();
    for (&base, &len) in files.iter().rev() {
        // The active segment is never compacted.
        let Some(&next_base) = bases.range(base.plus(1)..).next() else { continue };
        let limit = files.range(base.plus(1)..).next().map_or(Offset(i64::MAX), |(next, _)| *next);
        let mut source = SegmentSource::open(disk, dir, &no_evidence, base..limit, true).await?;

        let (mut end, mut valid_bytes, mut is_rewritten) = (base, 0, false);
        while let Some(batch) = source.next().await? {
            let (first, bytes) = (batch.header.base_offset(), batch.bytes.len());
            let differs_from_journal = evidence.batches.get(&first).is_some_and(|entry| {
                entry.place.position != batch.position || (!entry.is_extent && entry.payload.1 != bytes)
            });
            let (follows_gap, is_merged) = (first > end, first >= next_base);
            is_rewritten |= follows_gap || is_merged || differs_from_journal;

            end = batch.header.next_offset();
            valid_bytes += bytes as u64;
        }

        let is_closed = bases.range(end..).next().is_some();
        if is_rewritten && is_closed && valid_bytes == len {
            return Ok(end);
        }
    }
    Ok(Offset::ZERO)
}
