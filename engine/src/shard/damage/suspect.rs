//! A segment after a flush that failed.
//!
//! The kernel, or the device, may have dropped what the flush should have made durable, and no later flush
//! says so. What was written since the last good one is therefore read from the disk, held against its
//! checksums and written anew, so that the next flush covers it. The journal keeps all of it until then.
//!
//! | what the disk gives back | what becomes of the partition |
//! |---|---|
//! | what was written | it is written again, and the partition takes appends |
//! | an error | it stays offline; another try follows |
//! | something else | it stays offline and no checkpoint passes it: a restart replays the journal, which has it |

use super::examine::Look;
use crate::base::Offset;
use crate::io::{Disk, DiskError, DiskOp, DiskResult, IO_BYTES_MAX};
use crate::log::Cause;
use crate::log::names::SegmentFile;
use crate::shard::reads::fetched::FetchError;
use crate::shard::reads::source::SegmentSource;
use crate::shard::state::Shard;

impl<D: Disk> Shard<D> {
    /// Writes again what failed flushes left in doubt. Whoever calls it holds the partition.
    pub(crate) async fn rewrite_suspect(&self, slot: u32) -> DiskResult<()> {
        if !self.inner.state.borrow_mut().partition(slot).is_some_and(|p| p.suspect) {
            return Ok(());
        }
        let Some(file) = self.open_active(slot).await? else { return Ok(()) };
        let (log, mut at, end, doubts, dropped) = {
            let mut state = self.inner.state.borrow_mut();
            let Some(partition) = state.partition(slot) else { return Ok(()) };
            let log = partition.file_key(SegmentFile::Log);
            let segment = &partition.segment;
            (log, segment.flushed, segment.aligned, partition.doubts, partition.dropped)
        };
        let lost = || DiskError::found(DiskOp::Read, log.name());
        if at < end && (dropped || !self.holds_what_was_written(slot, at).await?) {
            return Err(lost());
        }
        while at < end {
            let bytes = (end - at).min(IO_BYTES_MAX as u64) as usize;
            let chunk = self.inner.disk.read(&file, at, bytes).await?;
            if chunk.len() < bytes {
                return Err(lost());
            }
            self.inner.disk.write(&file, at, chunk).await?;
            at += bytes as u64;
        }
        let mut state = self.inner.state.borrow_mut();
        if let Some(partition) = state.partition(slot) {
            // Another flush failed meanwhile: what was just written may be what it dropped.
            if partition.doubts != doubts {
                return Err(lost());
            }
            partition.suspect = false;
        }
        state.segments.wrote(log, &file);
        Ok(())
    }

    /// Whether the disk still has every batch of the active segment that ends behind `flushed`. What is damaged below
    /// it is no business of this flush: it is fenced when it is read.
    async fn holds_what_was_written(&self, slot: u32, flushed: u64) -> DiskResult<bool> {
        let (key, base, name) = {
            let mut state = self.inner.state.borrow_mut();
            let Some(partition) = state.partition(slot) else { return Ok(true) };
            let (key, base) = (partition.key, partition.segment.index.base());
            let name = partition.segment_file(SegmentFile::Log);
            // What is held in memory says nothing about the disk.
            state.forget_read(key);
            (key, base, name)
        };
        let failed = || DiskError::found(DiskOp::Read, name.clone());
        let source = self.source(key, base).await.map_err(|_| failed())?;
        let (mut position, mut next) = self.batch_before(&source, flushed).await.map_err(|_| failed())?;
        loop {
            let look = self.look(&source, position, next, |_, _| false).await.map_err(|_| failed())?;
            let Look::Flawed { position: flaw, next: due, cause } = look else { return Ok(true) };
            let known = {
                let state = self.inner.state.borrow();
                let Some(partition) = state.by_key(key) else { return Ok(true) };
                partition.damages.at(base, flaw).copied()
            };
            let damage = match known {
                None if flaw < flushed => {
                    let range = self.damaged_range(&source, flaw, due, cause).await.map_err(|_| failed())?;
                    let below = u64::from(range.end_position) <= flushed;
                    // Where it ends could not be found out yet.
                    if !below && range.cause == Cause::Unreadable {
                        return Err(failed());
                    }
                    below.then_some(range)
                }
                known => known,
            };
            if let Some(range) = damage {
                (position, next) = (u64::from(range.end_position), range.end);
                continue;
            }
            if cause == Cause::Unreadable {
                return Err(failed());
            }
            let mut state = self.inner.state.borrow_mut();
            if let Some(partition) = state.partition(slot) {
                partition.dropped = true;
                state.segments.any_dropped = true;
            }
            tracing::error!(
                partition = %key,
                position = flaw,
                ?cause,
                "a failed flush dropped what was written: it takes no appends until the broker is started again, \
                 which brings it back from the journal"
            );
            return Ok(false);
        }
    }

    /// The last batch that the index names before a position and that holds: where it begins, and its first offset.
    async fn batch_before(
        &self,
        source: &SegmentSource<D>,
        position: u64,
    ) -> Result<(u64, Offset), FetchError> {
        // Positions rise with offsets.
        let (mut low, mut high) = (source.base, source.end_offset);
        while low < high {
            let middle = Offset(i64::midpoint(low.0, high.0));
            match self.indexed_entry(source, middle).await? {
                Some(entry) if u64::from(entry.position) >= position => high = middle,
                _ => low = middle.plus(1),
            }
        }
        let found = self.sound_start(source, low.plus(-1)).await?;
        // What a damaged index names may lie behind it: then everything is looked at.
        Ok(if found.0 <= position { found } else { (0, source.base) })
    }
}
