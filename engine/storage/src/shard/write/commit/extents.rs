//! Writes extents. An extent is the part of one or more adjacent large batches that fills complete 4 KiB blocks, and
//! it goes directly to the segment. The journal frame stores only a reference to the extent and the unaligned ends of
//! each batch.
//!
//! An extent lies after everything that the segment writer can write before the batch is acknowledged, so no block
//! has two writers. The segment must be open, have a durable directory entry, and have the blocks allocated;
//! otherwise the batch is journaled in full. A roll waits for the preceding batches, so a segment is never truncated
//! or closed while an extent is in flight.
//!
//! | target blocks | minimum bytes | made durable by |
//! |---|---|---|
//! | reused, and overwritten in place | [`ShardSettings::extent_bytes_min_reused`] | the frame's flush |
//! | allocated but never written | [`ShardSettings::extent_bytes_min`] | a concurrent flush of the segment |

use std::cell::{Cell, OnceCell};

use base::PartitionKey;
use base::io::{BLOCK, Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, IO_BYTES_MAX, Open};
use futures_util::FutureExt;
use futures_util::future::join_all;
use smallvec::SmallVec;

use super::state::Committer;
use crate::journal::{BatchPlacement, BlockSplit, Extent, ExtentView, FRAME_BYTES_MAX};
use crate::log::names::SegmentFile;
use crate::log::segments::BatchLocation;
use crate::partition::hosted::Partition;
use crate::partition::next_write::SegmentFailure;
use crate::partition::segment_file::SegmentHandle;
use crate::shard::context::settings::ShardSettings;
use crate::shard::disk::transfer::write_chunks;
use crate::shard::write::journal::flight::ExtentWrite;

/// The number of attempts to read a block before an I/O error is reported.
const READ_ATTEMPTS_MAX: u32 = 5;

impl<D: Disk> Partition<D> {
    /// Whether the partition's last batch was large enough to be an extent in a reused segment file.
    pub(crate) fn benefits_from_reuse(&self, settings: &ShardSettings) -> bool {
        self.appends().last_batch_bytes as usize >= settings.extent_bytes_min_reused
            && !self.settings().is_relaxed()
    }

    /// Whether a batch at `place` is written as an extent. If the batch is large enough,
    /// this also asks the segment writer to prepare segments for extents.
    pub(crate) fn should_write_extent(
        &mut self,
        place: BatchLocation,
        bytes: usize,
        settings: &ShardSettings,
    ) -> bool {
        let position = u64::from(place.position);
        let shape = BlockSplit::of(position, bytes);
        if shape.middle == 0 {
            return false;
        }

        let end = position + (shape.head + shape.middle) as u64;
        let segment = self.segment();
        let active = segment.index.base() == place.segment;
        let bytes_min = match active && end <= segment.recycled_bytes {
            true => settings.extent_bytes_min_reused,
            false => settings.extent_bytes_min,
        };
        if shape.middle < bytes_min || self.settings().is_relaxed() {
            return false;
        }
        let is_ready =
            active && segment.file.strong_count() > 0 && segment.directory_synced && end <= segment.reserved;
        self.expect_extents_of(bytes as u32);
        is_ready
    }
}

impl<D: Disk> Committer<D> {
    /// Converts the extents of a sealed frame into pending segment writes.
    pub(super) fn place_extents(&self, extents: Vec<Extent<D::Buf>>) -> SmallVec<[ExtentWrite<D>; 2]> {
        if extents.is_empty() {
            return SmallVec::new();
        }
        let mut table = self.table.borrow_mut();
        let place = |extent: Extent<D::Buf>| {
            let end = extent.at + extent.bytes() as u64;
            assert!(
                extent.at.is_multiple_of(BLOCK as u64) && end.is_multiple_of(BLOCK as u64),
                "an extent must not share a block with the segment writer"
            );
            ExtentWrite {
                slot: extent.slot,
                file: OnceCell::new(),
                at: extent.at,
                in_place: table.partition(extent.slot).is_some_and(|p| end <= p.segment().recycled_bytes),
                failed: Cell::new(false),
                flush_failures: Cell::new(0),
                chunks: extent.buffers.into_iter().map(|(b, bytes)| self.env.disk.seal(b, bytes)).collect(),
            }
        };
        extents.into_iter().map(place).collect()
    }

    /// Writes the extents concurrently and flushes each segment once. If `shares_flush` is set, extents that
    /// overwrite a reused file in place are not flushed here, because the journal frame's flush covers them. If an
    /// extent fails, it is marked as failed and its partition rejects appends until the segment is writable again.
    ///
    /// # Errors
    /// Returns one of the errors if any write or flush fails.
    pub(super) async fn write_extents(
        &self,
        extents: &[ExtentWrite<D>],
        shares_flush: bool,
    ) -> DiskResult<()> {
        if extents.is_empty() {
            return Ok(());
        }
        let disk = &self.env.disk;
        let mut result = Ok(());
        for extent in extents {
            if let Some(partition) = self.table.borrow_mut().partition(extent.slot) {
                extent.flush_failures.set(partition.health().flush_failures());
            }
        }

        let placed = extents.iter().filter(|e| !e.failed.get());
        let written = placed.map(|e| async move {
            // The file was open at append time, but may have been evicted from the handle cache since.
            let written = match self.open_extent_file(e).await {
                Ok(Some(file)) => write_chunks(disk, file, e.at, &e.chunks).await.map(drop),
                Ok(None) => Ok(()),
                Err(error) => Err(error),
            };
            (e, written)
        });
        for (extent, written) in join_all(written).await {
            if let Err(error) = written {
                extent.failed.set(true);
                self.writer.segment_failed(extent.slot, &error, SegmentFailure::Write);
                result = Err(error);
            }
        }
        let needs_flush = |e: &ExtentWrite<D>| !(e.failed.get() || shares_flush && e.in_place);
        let first = |(i, e): &(usize, &ExtentWrite<D>)| {
            needs_flush(e) && !extents[..*i].iter().any(|before| before.slot == e.slot && needs_flush(before))
        };
        let files =
            extents.iter().enumerate().filter(first).filter_map(|(_, e)| Some((e.file.get()?, e.slot)));
        // A failure is recorded at once, because a checkpoint may end before the other segments are flushed.
        let flushed = files.map(|(file, slot)| async move {
            disk.flush(file).await.inspect_err(|error| {
                extents.iter().filter(|e| e.slot == slot).for_each(|e| e.failed.set(true));
                self.writer.segment_failed(slot, error, SegmentFailure::Flush);
            })
        });
        let result = join_all(flushed).await.into_iter().fold(result, Result::and);

        self.check_other_flushes(extents).and(result)
    }

    /// Fails the extents whose segment has had a failed flush since they were written, which may have dropped them. A
    /// rewrite does not include them, because they lie beyond the segment's written end.
    pub(super) fn check_other_flushes(&self, extents: &[ExtentWrite<D>]) -> DiskResult<()> {
        let (mut table, mut result) = (self.table.borrow_mut(), Ok(()));
        for extent in extents.iter().filter(|e| !e.failed.get()) {
            let suspect = table.partition(extent.slot).filter(|p| {
                p.health().needs_rewrite() || p.health().flush_failures() != extent.flush_failures.get()
            });
            if let Some(name) = suspect.map(|p| p.segment_file(SegmentFile::Log)) {
                extent.failed.set(true);
                result = Err(DiskError::found(DiskOp::Flush, name));
            }
        }
        result
    }

    /// Opens the extent's segment file. Returns `None` if the partition was removed.
    async fn open_extent_file<'a>(
        &self,
        extent: &'a ExtentWrite<D>,
    ) -> DiskResult<Option<&'a SegmentHandle<D>>> {
        if extent.file.get().is_none()
            && let Some(file) = self.writer.open_active(extent.slot).boxed_local().await?
        {
            let _ = extent.file.set(file);
        }
        Ok(extent.file.get())
    }
}

/// Checks during recovery whether an extent that is not known to be flushed has reached its segment, and if so makes
/// it durable. Only the extent's blocks are read. Unreadable blocks count as present, because their batches may have
/// been acknowledged. Later reads report the corruption.
///
/// # Errors
/// Returns any disk error other than an unreadable block. A missing or short segment file yields `Ok(false)`.
pub(crate) async fn recover_extent<D: Disk>(
    disk: &D,
    topic: &str,
    place: &BatchPlacement,
    extent: &ExtentView<'_>,
) -> DiskResult<bool> {
    let middle = match read_extent_blocks(disk, place, extent).await {
        Ok(Some(middle)) => middle,
        Ok(None) => return Ok(false),
        Err(error) if error.fault == DiskFault::Io && error.op == DiskOp::Read => {
            let (partition, offset) = (place.key, place.base_offset.0);
            tracing::error!(topic, %partition, offset, %error, "failed to read a batch during recovery; keeping it because it may have been acknowledged");
            return Ok(true);
        }
        Err(error) => return Err(error),
    };
    // The next checkpoint will depend on these blocks, so rewrite and flush them. The previous process may have been
    // killed before flushing them, or its flush may have failed. After a failed flush, flushing again without
    // rewriting would not make them durable.
    let file = disk.open(&segment_name(place.key, place), Open::Existing).await?;
    let mut at = extent.at;
    for part in middle.chunks(IO_BYTES_MAX) {
        let mut buffer = disk.take(part.len()).expect("recovery leaves a buffer free");
        buffer[..part.len()].copy_from_slice(part);
        disk.write(&file, at, disk.seal(buffer, part.len())).await?;
        at += part.len() as u64;
    }
    disk.flush(&file).await?;
    Ok(true)
}

/// Reads an extent's blocks from its segment. Returns `None` if they are missing or fail verification.
///
/// # Errors
/// Returns any disk error other than a missing segment file.
pub async fn read_extent_blocks<D: Disk>(
    disk: &D,
    place: &BatchPlacement,
    extent: &ExtentView<'_>,
) -> DiskResult<Option<Vec<u8>>> {
    if extent.middle > FRAME_BYTES_MAX {
        return Ok(None);
    }
    let file = match disk.open(&segment_name(place.key, place), Open::Existing).await {
        Ok(file) => file,
        Err(error) if error.fault == DiskFault::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    // Use the heap, because the extent may be larger than the buffer pool.
    let mut middle = Vec::with_capacity(extent.middle);
    while middle.len() < extent.middle {
        let bytes = (extent.middle - middle.len()).min(IO_BYTES_MAX);
        let chunk = read_with_retries(disk, &file, extent.at + middle.len() as u64, bytes).await?;
        if chunk.len() < bytes {
            return Ok(None);
        }
        middle.extend_from_slice(&chunk);
    }
    Ok(extent.matches_middle(&middle).then_some(middle))
}

/// Reads with retries, so that a transient I/O error is not treated as corruption.
async fn read_with_retries<D: Disk>(disk: &D, file: &D::File, at: u64, bytes: usize) -> DiskResult<D::Chunk> {
    for _ in 1..READ_ATTEMPTS_MAX {
        match disk.read(file, at, bytes).await {
            Err(error) if error.fault == DiskFault::Io => {}
            found => return found,
        }
    }
    disk.read(file, at, bytes).await
}

fn segment_name(key: PartitionKey, place: &BatchPlacement) -> FileName {
    FileName::partition_dir(key).join(SegmentFile::Log.name(place.segment))
}
