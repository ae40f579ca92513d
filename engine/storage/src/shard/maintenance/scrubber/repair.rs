//! Repairs corrupt ranges with batches from another replica.
//!
//! The caller finds the ranges with `SegmentVerifier::known_corruptions`, fetches their batches, and passes them to
//! [`Scrubber::repair`] in offset order, in pieces of any size. A range stays quarantined until its new bytes are
//! durable and have been read back, so a crash during repair only means repeating the work.

use std::collections::BTreeMap;

use base::io::{BLOCK, Disk, DiskError, DiskFault, DiskResult, FileName, IO_BYTES_MAX, Open};
use base::record::BatchHeader;
use base::{Offset, PartitionKey};

use super::state::Scrubber;
use crate::log::names::SegmentFile;
use crate::log::repair::{self, Patch, RepairMismatch};
use crate::log::timestamp_lookup::segment_for;
use crate::log::{CorruptRange, CorruptionCause};
use crate::partition::next_write::SegmentFailure;
use crate::shard::read::fetched::FetchError;
use crate::shard::read::segment_reader::source::{SegmentSource, short_file_error};
use crate::shard::read::verifier::quarantine::RangeVerification;
use crate::shard::write::backlog::read::Unreadable;

/// The most repair data that a core holds in memory until the next piece arrives.
const HELD_BYTES_MAX: usize = 8 << 20;

/// Why a repair failed. The range stays quarantined.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RepairError {
    /// The shard does not host the partition.
    #[error("the partition is not on this core")]
    UnknownPartition,
    /// No quarantined range starts at the first offset of the supplied batches.
    #[error("no corrupt range starts at offset {0}")]
    NotCorrupt(Offset),
    /// The supplied batches do not match the corrupt range.
    #[error(transparent)]
    Mismatch(#[from] RepairMismatch),
    /// The supplied batches cover only part of the corrupt range, but in this compacted log the range must be
    /// replaced all at once.
    #[error("the batches fill only part of the range, and may have been compacted differently")]
    Partial,
    /// Retention or the segment writer is using the segment. The caller can retry shortly.
    #[error("the segment is in use")]
    Busy,
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The batches were written, but failed verification when read back.
    #[error("the repaired data failed verification: {}", .0.name())]
    VerificationFailed(CorruptionCause),
}

impl<D: Disk> Scrubber<D> {
    /// Returns the corrupt ranges to repair, by partition. Ranges below the log start offset are included only for
    /// compacted topics, where they block compaction.
    pub fn ranges_to_repair(&self) -> BTreeMap<PartitionKey, Vec<CorruptRange>> {
        let mut ranges: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for partition in self.table.borrow().unhealthy_partitions().filter(|p| !p.health().is_incomplete()) {
            for range in partition.corrupt_ranges().as_slice() {
                if range.end > partition.offsets().log_start() || partition.settings().cleanup.compacts() {
                    ranges.entry(partition.key()).or_default().push(*range);
                }
            }
        }
        ranges
    }

    /// Returns those corrupt ranges of a partition that a fetch could still reach.
    pub fn corrupt_ranges(&self, key: PartitionKey) -> Vec<CorruptRange> {
        let Ok(partition) = self.table.hosted(key) else { return Vec::new() };
        partition
            .corrupt_ranges()
            .as_slice()
            .iter()
            .copied()
            .filter(|range| range.end > partition.offsets().log_start())
            .collect()
    }

    /// Like [`Self::corrupt_ranges`], but omits the segments whose records are all older than `timestamp`.
    #[must_use]
    pub fn corrupt_ranges_since(&self, key: PartitionKey, timestamp: i64) -> Vec<CorruptRange> {
        let mut ranges = self.corrupt_ranges(key);
        if let Ok(partition) = self.table.hosted(key) {
            ranges.retain(|range| {
                segment_for(partition.written(), range.first, timestamp)
                    .is_some_and(|found| found.base < range.end)
            });
        }
        ranges
    }

    /// Overwrites the start of a corrupt range with the batches in `piece`. Returns the part that is still needed, or
    /// `None` if the whole range is repaired. A piece that ends within an unreadable block stays quarantined, and is
    /// written together with the next piece.
    ///
    /// # Errors
    /// See [`RepairError`].
    pub async fn repair(&self, key: PartitionKey, piece: &[u8]) -> Result<Option<CorruptRange>, RepairError> {
        let first = BatchHeader::peek(piece).ok_or(RepairMismatch::Short)?.base_offset();
        let held = self
            .held_piece
            .borrow_mut()
            .take_if(|(partition, rest, _)| *partition == key && (rest.first..rest.end).contains(&first));
        let joined = held.map(|(_, _, earlier)| [earlier.as_slice(), piece].concat());
        let piece = joined.as_deref().unwrap_or(piece);
        let first = BatchHeader::peek(piece).ok_or(RepairMismatch::Short)?.base_offset();
        let guard = {
            let known = self.table.borrow().slot(key).is_some();
            if !known {
                return Err(RepairError::UnknownPartition);
            }
            self.table.try_lock_closed_segments(key).ok_or(RepairError::Busy)?
        };
        let slot = guard.slot();
        let repaired = self.repair_locked(slot, key, first, piece).await;
        if let Some(partition) = self.table.borrow_mut().partition(slot) {
            partition.files_mut().on_repair();
        }
        repaired
    }

    async fn repair_locked(
        &self,
        slot: u32,
        key: PartitionKey,
        first: Offset,
        piece: &[u8],
    ) -> Result<Option<CorruptRange>, RepairError> {
        let (range, patch, is_deferred) = {
            let table = self.table.borrow();
            let partition = table.by_key(key).ok_or(RepairError::UnknownPartition)?;
            let quarantined = partition
                .corrupt_ranges()
                .holding(first)
                .filter(|range| range.first == first || partition.may_have_gaps());
            let range = *quarantined.ok_or(RepairError::NotCorrupt(first))?;
            let patch = repair::fit(&range, piece, partition.may_have_gaps(), partition.epochs())?;
            // In a compacted log, only batches that fill the range exactly show that the other replica compacted it
            // in the same way.
            if partition.may_have_gaps()
                && patch.rest.is_some()
                && !is_independent_of_compaction(piece, range.first)
            {
                return Err(RepairError::Partial);
            }
            let deferred =
                partition.deferred().overlapping(range.segment, patch.position..patch.end_position);
            (range, patch, !deferred.is_empty())
        };
        if range.cause == CorruptionCause::Missing {
            self.recreate_segment_file(key, range.segment).await?;
        }
        // Backfill first. Repaired bytes inside a deferred range would never be read, because reads use the journal
        // there, and a later backfill would overwrite them.
        if is_deferred {
            self.backfiller.backfill_partition(slot, Unreadable::Zero).await?;
        }
        let mut source =
            self.segment_reader.open_source(key, range.segment).await.map_err(to_repair_error)?;
        let written = self.write_patch(slot, &source, &patch, piece).await;
        self.segment_reader.invalidate_read_caches(key);
        if !written? {
            *self.held_piece.borrow_mut() = patch.rest.map(|rest| (key, rest, piece.to_vec()));
            return Ok(patch.rest);
        }

        // Read back only the patch, because the header after it may be in another corrupt range.
        source.end_at(patch.end_position);
        let verified = self.verifier.verify_range(&source, patch.position, range.first, |_, _| false).await;
        match verified.map_err(to_repair_error)? {
            RangeVerification::Corrupt { cause, .. } => Err(RepairError::VerificationFailed(cause)),
            RangeVerification::Valid { .. } => {
                self.mark_range_repaired(slot, &range, &patch);
                Ok(patch.rest)
            }
        }
    }

    /// Recreates a missing segment file and syncs its directory.
    async fn recreate_segment_file(&self, key: PartitionKey, base: Offset) -> DiskResult<()> {
        let dir = FileName::partition_dir(key);
        let name = dir.join(SegmentFile::Log.name(base));
        match self.env.disk.open(&name, Open::Existing).await {
            Err(error) if error.fault == DiskFault::NotFound => {}
            opened => return opened.map(drop),
        }
        self.env.disk.make_dir(&dir).await?;
        self.env.disk.open(&name, Open::OrCreate).await?;
        self.env.disk.sync_dir(&dir).await
    }

    /// Writes and flushes the segment blocks that contain the replacement batches in `patch`. Returns false if the last
    /// block cannot be written without the next piece.
    async fn write_patch(
        &self,
        slot: u32,
        source: &SegmentSource<D>,
        patch: &Patch,
        piece: &[u8],
    ) -> Result<bool, RepairError> {
        // Bytes after `on_disk` are still in memory, and the segment writer will write them.
        let end = patch.end_position.min(source.on_disk);
        let begin = patch.position / BLOCK as u64 * BLOCK as u64;
        let blocks_end = end.next_multiple_of(BLOCK as u64);
        let active = {
            let mut table = self.table.borrow_mut();
            let partition = table.partition(slot).ok_or(RepairError::UnknownPartition)?;
            let active = partition.segment().index.base() == source.base;
            if active && (partition.health().needs_rewrite() || blocks_end > partition.segment().flushed) {
                return Err(RepairError::Busy);
            }
            active
        };
        let mut at = begin;
        while at < blocks_end {
            let len = (blocks_end - at).min(IO_BYTES_MAX as u64) as usize;
            let mut buffer = self.buffer.acquire_io_buffer(len).await;
            buffer[..len].fill(0);
            let (start, stop) = (patch.position.max(at), end.min(at + len as u64));
            // Preserve the surrounding bytes in the first and last block.
            if start > at {
                let (part, existing) = ((start - at) as usize, self.read_block_at(source, at).await?);
                let existing = existing.get(..part).ok_or_else(|| short_file_error(source))?;
                buffer[..part].copy_from_slice(existing);
            }
            if stop < at + len as u64 {
                let last = (stop / BLOCK as u64) * BLOCK as u64;
                match self.read_block_at(source, last).await {
                    Ok(existing) => {
                        let (from, to) = ((stop - last) as usize, existing.len());
                        let into = (last - at) as usize;
                        if from < to {
                            buffer[into + from..into + to].copy_from_slice(&existing[from..to]);
                        }
                    }
                    // The block may become readable again, and the rest of it may be the only intact copy.
                    Err(error)
                        if error.fault == DiskFault::Io
                            && patch.rest.is_some()
                            && piece.len() <= HELD_BYTES_MAX =>
                    {
                        return Ok(false);
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            let from = (start - patch.position) as usize;
            let bytes = &piece[from..from + (stop - start) as usize];
            buffer[(start - at) as usize..(stop - at) as usize].copy_from_slice(bytes);
            let written = self.env.disk.write(source.file()?, at, self.env.disk.seal(buffer, len)).await;
            if let Err(error) = written {
                self.recycler.record_if_timed_out(&error);
                return Err(error.into());
            }
            at += len as u64;
        }
        if !active && patch.rest.is_none() && self.env.disk.len(source.file()?).await? > source.end {
            let truncated = self.env.disk.truncate(source.file()?, source.end).await;
            truncated.inspect_err(|error| self.recycler.record_if_timed_out(error))?;
        }
        if let Err(error) = self.env.disk.flush(source.file()?).await {
            if active {
                self.writer.segment_failed(slot, &error, SegmentFailure::Flush);
            }
            return Err(error.into());
        }
        Ok(true)
    }

    /// Reads one block, which may be short at the end of the file.
    async fn read_block_at(&self, source: &SegmentSource<D>, at: u64) -> DiskResult<Vec<u8>> {
        self.segment_reader.free_memory_for_read(&self.env.disk);
        let chunk = self.env.disk.read(source.file()?, at, BLOCK).await?;
        Ok(chunk.to_vec())
    }

    /// Removes the repaired part of a range from quarantine.
    fn mark_range_repaired(&self, slot: u32, range: &CorruptRange, patch: &Patch) {
        let mut table = self.table.borrow_mut();
        let Some(partition) = table.partition(slot) else { return };
        let key = partition.key();
        if partition.corrupt_ranges_mut().remove(range.first).is_some()
            && let Some(rest) = patch.rest
        {
            partition.corrupt_ranges_mut().add(rest);
        }
        self.env.stats().repaired_bytes += patch.end_position - patch.position;
        tracing::info!(
            topic = %self.env.topic_name(key),
            partition = %key,
            first_offset = range.first.0,
            end_offset = patch.next.0,
            whole = patch.rest.is_none(),
            "repaired corrupt records from another replica; the range was put back into service"
        );
    }
}

/// Whether these batches are non-transactional and contain every offset from `next` on, so that compaction cannot
/// have changed them. Batches that fail this test may lack a tombstone or marker that this replica still needs, or
/// hold aborted records that this replica's transaction index no longer lists.
fn is_independent_of_compaction(mut batches: &[u8], mut next: Offset) -> bool {
    while let Some(header) = BatchHeader::peek(batches) {
        next = next.plus(header.record_count().into());
        if header.attributes().is_transactional() || header.next_offset() != next {
            return false;
        }
        batches = header.total_bytes().and_then(|bytes| batches.get(bytes..)).unwrap_or_default();
    }
    true
}

/// Converts an error from opening or reading the segment.
fn to_repair_error(error: FetchError) -> RepairError {
    match error {
        FetchError::Disk(error) => RepairError::Disk(error),
        // Retention deleted the segment, or the partition is gone.
        _ => RepairError::UnknownPartition,
    }
}

#[cfg(test)]
mod tests {
    use base::record::{BatchBuilder, Codec, gap_batch};
    use base::{LeaderEpoch, ProducerEpoch, ProducerId};

    use super::*;

    fn batch(offset: i64, is_transactional: bool) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(1), ProducerEpoch(0), 0);
        builder.set_transactional(is_transactional);
        builder.push(1, Some(b"key"), None, &[]);
        let mut batch = builder.finish();
        BatchHeader::peek_mut(&mut batch).unwrap().stamp(Offset(offset), LeaderEpoch(0));
        batch
    }

    #[test]
    fn partial_repair_rejects_offset_gaps_and_transactional_batches() {
        let emptied = gap_batch(Offset(6), Offset(7), LeaderEpoch(0));
        for (second, fits) in
            [(batch(6, false), true), (batch(7, false), false), (batch(6, true), false), (emptied, false)]
        {
            assert_eq!(is_independent_of_compaction(&[batch(5, false), second].concat(), Offset(5)), fits);
        }
    }
}
