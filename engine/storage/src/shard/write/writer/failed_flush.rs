//! Recovers the active segment after a failed flush.
//!
//! The kernel or device may have dropped the unflushed data, and a later flush would not report that. All data written
//! since the last successful flush is therefore read back, verified and written again, so that the next flush covers
//! it. The journal retains the data until then.
//!
//! | Result of reading back | Effect on the partition |
//! |---|---|
//! | valid data | the data is rewritten and the partition accepts appends again |
//! | an error | it stays offline and the check is retried |
//! | invalid data | it stays offline and holds back checkpoints until a restart replays the journal |

use base::Offset;
use base::io::{Disk, DiskError, DiskOp, DiskResult, IO_BYTES_MAX};
use futures_util::FutureExt;

use super::state::SegmentWriter;
use crate::log::CorruptionCause;
use crate::log::names::SegmentFile;
use crate::shard::read::fetched::FetchError;
use crate::shard::read::segment_reader::source::SegmentSource;
use crate::shard::read::verifier::quarantine::RangeVerification;

impl<D: Disk> SegmentWriter<D> {
    /// Rewrites the data that failed flushes may have dropped. The caller must be the partition's only segment writer.
    pub(super) async fn rewrite_after_failed_flush(&self, slot: u32) -> DiskResult<()> {
        if !self.table.borrow_mut().partition(slot).is_some_and(|p| p.health().needs_rewrite()) {
            return Ok(());
        }
        let Some(file) = self.open_active(slot).boxed_local().await? else { return Ok(()) };
        let (log, at, end, flush_failures, dropped) = {
            let mut table = self.table.borrow_mut();
            let Some(partition) = table.partition(slot) else { return Ok(()) };
            let log = partition.file_key(SegmentFile::Log);
            let segment = partition.segment();
            (
                log,
                segment.flushed,
                segment.aligned,
                partition.health().flush_failures(),
                partition.health().has_lost_writes(),
            )
        };
        let lost = || DiskError::found(DiskOp::Read, log.name());
        if at < end && (dropped || !self.verify_unflushed_batches(slot, at).boxed_local().await?) {
            return Err(lost());
        }
        let written =
            self.table.borrow_mut().partition(slot).map(|p| p.deferred().written_parts(log.base, at..end));
        for part in written.unwrap_or_default() {
            for at in part.clone().step_by(IO_BYTES_MAX) {
                let bytes = (part.end - at).min(IO_BYTES_MAX as u64) as usize;
                let chunk = self.env.disk.read(&file, at, bytes).await?;
                if chunk.len() < bytes {
                    return Err(lost());
                }
                self.env.disk.write(&file, at, chunk).await?;
            }
        }
        let mut table = self.table.borrow_mut();
        if table.partition(slot).is_some_and(|p| !p.complete_rewrite(flush_failures)) {
            return Err(lost());
        }
        self.files.mark_rewritten(log, &file);
        Ok(())
    }

    /// Whether every batch of the active segment that ends after position `flushed` is valid on disk. Earlier
    /// corruption is unrelated to this flush, and is quarantined when a reader reaches it.
    async fn verify_unflushed_batches(&self, slot: u32, flushed: u64) -> DiskResult<bool> {
        let (key, base, name) = {
            let mut table = self.table.borrow_mut();
            let Some(partition) = table.partition(slot) else { return Ok(true) };
            let (key, base) = (partition.key(), partition.segment().index.base());
            let name = partition.segment_file(SegmentFile::Log);
            // Drop the read caches, so that the verification reads what is on disk.
            self.segment_reader.invalidate_read_caches(key);
            (key, base, name)
        };
        let failed = || DiskError::found(DiskOp::Read, name.clone());
        let source = self.segment_reader.open_source(key, base).await.map_err(|_| failed())?;
        let (mut position, mut next) =
            self.valid_batch_before(&source, flushed).await.map_err(|_| failed())?;
        loop {
            let result = self
                .verifier
                .verify_range(&source, position, next, |_, _| false)
                .await
                .map_err(|_| failed())?;
            let RangeVerification::Corrupt { position: corrupt_at, next: expected, cause } = result else {
                return Ok(true);
            };
            let known = {
                let table = self.table.borrow();
                let Some(partition) = table.by_key(key) else { return Ok(true) };
                partition.corrupt_ranges().at(base, corrupt_at).copied()
            };
            let unrelated = match known {
                None if corrupt_at < flushed => {
                    let range = self
                        .verifier
                        .find_corrupt_range(&source, corrupt_at, expected, cause)
                        .boxed_local()
                        .await
                        .map_err(|_| failed())?;
                    let below = u64::from(range.end_position) <= flushed;
                    // Fail for now, because the end of an unreadable range is not known yet.
                    if !below && range.cause == CorruptionCause::Unreadable {
                        return Err(failed());
                    }
                    below.then_some(range)
                }
                known => known,
            };
            if let Some(range) = unrelated {
                (position, next) = (u64::from(range.end_position), range.end);
                continue;
            }
            if cause == CorruptionCause::Unreadable {
                return Err(failed());
            }
            let mut state = self.state.borrow_mut();
            let mut table = self.table.borrow_mut();
            if let Some(partition) = table.partition(slot) {
                partition.health_mut().on_writes_lost();
                state.any_dropped = true;
            }
            tracing::error!(
                topic = %self.env.topic_name(key),
                partition = %key,
                position = corrupt_at,
                ?cause,
                "a failed flush lost segment data and the partition rejects appends; restart the broker \
                 to restore the data from the journal"
            );
            return Ok(false);
        }
    }

    /// Returns the file position and base offset of the last valid indexed batch before `position`.
    async fn valid_batch_before(
        &self,
        source: &SegmentSource<D>,
        position: u64,
    ) -> Result<(u64, Offset), FetchError> {
        // File positions increase with offsets, so a binary search over offsets works.
        let (mut low, mut high) = (source.base, source.end_offset);
        while low < high {
            let middle = Offset(i64::midpoint(low.0, high.0));
            match self.segment_reader.search_offset_index(source, middle).boxed_local().await? {
                Some(entry) if u64::from(entry.position) >= position => high = middle,
                _ => low = middle.plus(1),
            }
        }
        let found = self.verifier.find_valid_start(source, low.plus(-1)).await?;
        // A corrupt index may point past `position`. Verify the whole segment in that case.
        Ok(if found.0 <= position { found } else { (0, source.base) })
    }
}
