//! Saves the end of a log before it is truncated. The manifest is written last, and the log is truncated only after that.

use std::ops::Range;
use std::time::Duration;

use base::io::{BLOCK, Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, IO_BYTES_MAX, Open};
use base::record::BatchHeader;
use base::{Offset, PartitionKey};

use super::state::{SetAside, SetAsideError, log_entry};
use crate::log::names::{DELETED_SUFFIX, SegmentFile};
use crate::log::set_aside::{MANIFEST_FILE, SetAsideManifest, SetAsideReason};
use crate::partition::health::UnreadablePart;
use crate::shard::disk::space::admission::AppendPurpose;
use crate::shard::read::fetched::{FetchError, ReaderKind};

/// The size at which copied records continue in a new file, because positions in a segment have 32 bits.
const FILE_BYTES_MAX: u64 = 1 << 30;

/// How long an unreadable block fails a copy before it is left out. The error may be transient.
const UNREADABLE_GRACE: Duration = Duration::from_secs(10);

impl<D: Disk> SetAside<D> {
    /// Copies the records that `manifest` describes to `set-aside/`. The records must be durable. They are read as
    /// for a fetch, so it does not matter whether they are in memory, in the journal or in a segment.
    pub(super) async fn write_entry(
        &self,
        manifest: &SetAsideManifest,
        purpose: AppendPurpose,
    ) -> Result<(), SetAsideError> {
        let (disk, dir) = (&self.env.disk, manifest.directory());
        disk.make_dir(&dir).await?;
        let mut next = manifest.first;
        while next < manifest.end {
            self.copy_file(manifest, purpose, &mut next).await?;
        }
        if disk.list(&dir).await?.is_empty() {
            return Ok(disk.remove(&dir).await?);
        }
        self.finish_entry(manifest, &dir).await
    }

    /// Writes one segment file, and advances `next` past its records.
    async fn copy_file(
        &self,
        manifest: &SetAsideManifest,
        purpose: AppendPurpose,
        next: &mut Offset,
    ) -> Result<(), SetAsideError> {
        let (disk, mut pending, mut position) = (&self.env.disk, Vec::new(), 0);
        let skip = |part, error| self.skip_unreadable(manifest.key, part, error);
        *next = self.read_batches(manifest, *next, &mut pending, &skip).await?;
        let Some(base) = BatchHeader::peek(&pending).map(BatchHeader::base_offset) else { return Ok(()) };
        let file = disk.open(&manifest.directory().join(SegmentFile::Log.name(base)), Open::OrCreate).await?;
        while *next < manifest.end && position < FILE_BYTES_MAX {
            let aligned = pending.len() / BLOCK * BLOCK;
            self.write(purpose, &file, position, &pending[..aligned]).await?;
            pending.drain(..aligned);
            position += aligned as u64;
            *next = self.read_batches(manifest, *next, &mut pending, &skip).await?;
        }
        self.write(purpose, &file, position, &pending).await?;
        disk.truncate(&file, position + pending.len() as u64).await?;
        Ok(disk.flush(&file).await?)
    }

    /// Appends some batches to `out`, and returns the offset at which to continue. Records that fail with an I/O error
    /// are left out if `on_unreadable` succeeds.
    pub(super) async fn read_batches(
        &self,
        manifest: &SetAsideManifest,
        from: Offset,
        out: &mut Vec<u8>,
        on_unreadable: &impl Fn(UnreadablePart, DiskError) -> DiskResult<()>,
    ) -> Result<Offset, SetAsideError> {
        let (reader, key) = (ReaderKind::Replica(manifest.end), manifest.key);
        let mut error = match self.reader.read_as(reader, key, from, (IO_BYTES_MAX, true)).await {
            Ok(fetched) if fetched.next > from => {
                fetched.slices.iter().for_each(|slice| out.extend_from_slice(slice));
                return Ok(fetched.next);
            }
            Ok(_) => return Err(SetAsideError::Changed),
            Err(error) => error,
        };
        if error.may_be_corruption()
            || matches!(error, FetchError::Quarantined(range) if !range.cause.is_lasting())
        {
            let salvage = async || self.reader.salvage_batches(key, from..manifest.end, on_unreadable).await;
            match Box::pin(self.reader.read_at_stable_revision(key, salvage)).await {
                // Retention may have reused the segment's file during the read.
                Ok((batches, next)) if next > from && self.table.bounds(key)?.log_start <= from => {
                    out.extend(batches);
                    return Ok(next);
                }
                Ok(_) => return Err(SetAsideError::Changed),
                Err(failed) => error = failed,
            }
        }
        // Batches that are still in memory follow the last segment.
        let segment_end = {
            let partition = self.table.hosted(key)?;
            let bases = partition.written().iter().map(|segment| segment.base);
            bases.chain([partition.written().end()]).find(|base| *base > from).unwrap_or(manifest.end)
        };
        let next = match error {
            FetchError::OutOfRange(bounds) if bounds.log_start > from => return Ok(bounds.log_start),
            FetchError::Quarantined(range) => range.end,
            _ if error.is_data_lost() => segment_end,
            FetchError::Disk(error @ DiskError { op: DiskOp::Open, fault: DiskFault::Io, .. }) => {
                on_unreadable(UnreadablePart::Records { first: from, end: segment_end }, error)?;
                return Ok(segment_end);
            }
            error => return Err(error.into()),
        };
        tracing::error!(topic = manifest.topic, partition = %key, from = from.0, next = next.0, %error, "unreadable records cannot be set aside; skipping them");
        Ok(next)
    }

    /// Allows a copy to leave out `part`, or returns `error` until the retries of that part have had their time.
    pub(super) fn skip_unreadable(
        &self,
        key: PartitionKey,
        part: UnreadablePart,
        error: DiskError,
    ) -> DiskResult<()> {
        let (now, mut table) = (self.env.disk.now(), self.table.borrow_mut());
        let partition = table.slot(key).and_then(|slot| table.partition(slot));
        if partition.is_none_or(|p| now.since(p.health_mut().on_copy_blocked(part, now)) < UNREADABLE_GRACE) {
            return Err(error);
        }
        tracing::error!(topic = %self.env.topic_name(key), partition = %key, ?part, %error, "unreadable records cannot be set aside; skipping them");
        Ok(())
    }

    /// Copies the segment data beyond the end of a quarantined log to `set-aside/`, because lifting the quarantine
    /// would delete that data.
    pub async fn keep_unrecovered(&self, key: PartitionKey) -> Result<(), SetAsideError> {
        let active =
            self.table.borrow().by_key(key).filter(|p| p.health().is_quarantined()).map(|partition| {
                (partition.written().active().base, u64::from(partition.written().active().bytes))
            });
        let Some((log, (active, active_bytes))) = self.describe(key, SetAsideReason::Unrecovered).zip(active)
        else {
            return Ok(());
        };
        let (disk, manifest) = (&self.env.disk, SetAsideManifest { first: log.end, ..log });
        // Include the leader epoch in the directory name. A log can be quarantined at the same offset twice, but not
        // within one leader epoch.
        let epoch = self.table.leader_epoch(key).unwrap_or_default();
        let (dir, mut is_needed) = (FileName::new(format!("{}.{}", manifest.directory(), epoch.0)), false);
        for file in disk.list(&FileName::partition_dir(key)).await? {
            // An interrupted compaction may have left records only in the segments that it was replacing.
            let replaced = file.name.base().strip_suffix(DELETED_SUFFIX);
            let name = replaced.unwrap_or(file.name.base());
            let Some((base, SegmentFile::Log)) = SegmentFile::parse(name) else { continue };
            if replaced.is_none() && (base, file.len) <= (active, active_bytes) {
                continue;
            }
            is_needed = true;
            disk.make_dir(&dir).await?;
            if replaced.is_none() && base == active {
                // The recovered batches stay in the log, so they are left out if space is short.
                let start = if self.admit_whole(file.len).await.is_ok() { 0 } else { active_bytes };
                self.copy_bytes(key, &file.name, &dir.join(file.name.base()), start..file.len).await?;
            } else {
                disk.rename(&file.name, &dir.join(file.name.base())).await?;
            }
        }
        if is_needed { self.finish_entry(&manifest, &dir).await } else { Ok(()) }
    }

    async fn copy_bytes(
        &self,
        key: PartitionKey,
        from: &FileName,
        to: &FileName,
        range: Range<u64>,
    ) -> Result<(), SetAsideError> {
        let (len, skipped) = (range.end - range.start, range.start as usize % BLOCK);
        let purpose = self.admit_whole(len).await?;
        let disk = &self.env.disk;
        let (source, target) = (disk.open(from, Open::Existing).await?, disk.open(to, Open::OrCreate).await?);
        let mut skips = Ok(());
        for position in (0..len).step_by(IO_BYTES_MAX - BLOCK) {
            let aligned = range.start + position - skipped as u64;
            let mut bytes = match disk.read(&source, aligned, IO_BYTES_MAX).await {
                Err(error) if error.fault == DiskFault::Io => {
                    let blocks = aligned..range.end.min(aligned + IO_BYTES_MAX as u64);
                    self.read_by_block(key, &source, blocks, &mut skips).await?
                }
                read => read?.to_vec(),
            };
            bytes.drain(..skipped.min(bytes.len()));
            bytes.truncate(IO_BYTES_MAX - BLOCK);
            if skips.is_ok() {
                self.write(purpose, &target, position, &bytes).await?;
            }
        }
        skips?;
        disk.truncate(&target, len).await?;
        Ok(disk.flush(&target).await?)
    }

    /// Reads `range`, with zeros in place of its unreadable blocks. Sets `skips` to an error if one needs a retry.
    async fn read_by_block(
        &self,
        key: PartitionKey,
        file: &D::File,
        range: Range<u64>,
        skips: &mut DiskResult<()>,
    ) -> DiskResult<Vec<u8>> {
        let mut bytes = Vec::new();
        for position in range.step_by(BLOCK) {
            match self.env.disk.read(file, position, BLOCK).await {
                Err(error) if error.fault == DiskFault::Io => {
                    let part = UnreadablePart::UnrecoveredBlock { position };
                    if let Err(error) = self.skip_unreadable(key, part, error) {
                        *skips = Err(error);
                    }
                    bytes.extend([0; BLOCK]);
                }
                read => bytes.extend_from_slice(&read?),
            }
        }
        Ok(bytes)
    }

    async fn write(
        &self,
        purpose: AppendPurpose,
        file: &D::File,
        position: u64,
        bytes: &[u8],
    ) -> Result<(), SetAsideError> {
        if !self.space.admits(purpose, bytes.len() as u64) {
            return Err(SetAsideError::NoSpace);
        }
        self.space.record_admitted(bytes.len() as u64);
        Ok(self.buffer.write_padded(file, position, bytes).await?)
    }

    async fn finish_entry(&self, manifest: &SetAsideManifest, dir: &FileName) -> Result<(), SetAsideError> {
        self.env.disk.sync_dir(dir).await?;
        self.env.disk.replace(&dir.join(MANIFEST_FILE), manifest.encode()).await?;
        log_entry(manifest, dir);
        Ok(())
    }
}
