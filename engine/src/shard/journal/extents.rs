//! Extents: the whole blocks of a partition's share of a commit, written to its segment with the frame that names them.
//!
//! An extent lies above everything that the segment writer has written or will write before the
//! batch is acknowledged, so no block has two writers. It goes only into a segment that is open, whose
//! names are durable and whose file has the blocks: until then the batch is journaled whole. A roll
//! waits for the batches before it, so a segment is never cut or left under an extent.
//!
//! | the segment's blocks there | a share goes there from | what makes it durable |
//! |---|---|---|
//! | held bytes of an earlier segment, and the disk overwrites in place | [`ShardSettings::extent_bytes_min_used`] | the one flush of its frame |
//! | were only allocated | [`ShardSettings::extent_bytes_min`] | a flush of the segment beside that of the frame |

use std::cell::{Cell, OnceCell};

use futures_util::future::join_all;
use smallvec::SmallVec;

use super::blocks::Blocks;
use crate::base::PartitionKey;
use crate::io::{BLOCK, Disk, DiskError, DiskFault, DiskOp, DiskResult, FileName, IO_BYTES_MAX, Open};
use crate::journal::{BatchPlace, Extent, ExtentView, FRAME_BYTES_MAX, Shape};
use crate::log::names::SegmentFile;
use crate::log::segments::Place;
use crate::partition::hosted::Partition;
use crate::partition::next_write::SegmentFailure;
use crate::partition::segment_file::Handle;
use crate::shard::settings::ShardSettings;
use crate::shard::state::Shard;
use crate::shard::transfer::write_chunks;

/// How often a block that the disk cannot read is asked for.
const READS_MAX: u32 = 5;

/// Of each batch a block rides in the journal, on average. Smaller ones than this would spare too little, however many they are.
const BATCH_BYTES_MIN: usize = 3 * BLOCK;

impl<D: Disk> Partition<D> {
    /// Whether its shares are large enough to go straight to a file that was used before.
    pub(crate) fn gains_by_reuse(&self, settings: &ShardSettings) -> bool {
        self.share.usual() >= settings.extent_bytes_min_used && !self.settings.is_relaxed()
    }

    /// Whether a batch at `place` goes straight to its segment. Asks for segments that can take such
    /// batches if this one is large enough, alone or with those that usually come with it.
    pub(crate) fn takes_extent(&mut self, place: Place, bytes: usize, settings: &ShardSettings) -> bool {
        let position = u64::from(place.position);
        let shape = Shape::of(position, bytes);
        let end = position + (shape.head + shape.middle) as u64;
        let segment = &self.segment;
        let active = segment.index.base() == place.segment;
        let bytes_min = match active && end <= segment.used_before {
            true => settings.extent_bytes_min_used,
            false => settings.extent_bytes_min,
        };
        let together = if bytes < BATCH_BYTES_MIN { 0 } else { self.share.usual().saturating_sub(BLOCK) };
        if shape.middle == 0 || shape.middle.max(together) < bytes_min || self.settings.is_relaxed() {
            return false;
        }
        self.extents = self.extents.max(bytes as u32);
        active && segment.file.strong_count() > 0 && segment.named && end <= segment.reserved
    }
}

impl<D: Disk> Shard<D> {
    /// The extents of a sealed frame with the files that they go to.
    pub(crate) fn place_extents(&self, extents: Vec<Extent<D::Buf>>) -> SmallVec<[Blocks<D>; 2]> {
        if extents.is_empty() {
            return SmallVec::new();
        }
        let mut state = self.inner.state.borrow_mut();
        let place = |extent: Extent<D::Buf>| {
            let end = extent.at + extent.bytes() as u64;
            Blocks {
                slot: extent.slot,
                file: OnceCell::new(),
                at: extent.at,
                in_place: state.partition(extent.slot).is_some_and(|p| end <= p.segment.used_before),
                failed: Cell::new(false),
                chunks: extent.buffers.into_iter().map(|(b, bytes)| self.inner.disk.seal(b, bytes)).collect(),
            }
        };
        extents.into_iter().map(place).collect()
    }

    /// Writes them all at once and makes them durable: one flush for each segment, but of those written in place only if
    /// their frame's flush is not `shared` with them. Those that fail are marked, and their partition takes no appends until
    /// its segment can be written.
    ///
    /// # Errors
    /// One of the failures.
    pub(crate) async fn write_extents(&self, extents: &[Blocks<D>], shared: bool) -> DiskResult<()> {
        if extents.is_empty() {
            return Ok(());
        }
        let disk = &self.inner.disk;
        let mut result = Ok(());
        let placed = extents.iter().filter(|e| !e.failed.get());
        let written = placed.map(|e| async move {
            // It was open when the batch came, and may have made room for another since.
            let written = match self.file_of(e).await {
                Ok(Some(file)) => write_chunks(disk, file, e.at, &e.chunks).await.map(drop),
                Ok(None) => Ok(()),
                Err(error) => Err(error),
            };
            (e, written)
        });
        for (extent, written) in join_all(written).await {
            if let Err(error) = written {
                extent.failed.set(true);
                self.segment_failed(extent.slot, &error, SegmentFailure::Write);
                result = Err(error);
            }
        }
        let flushes = |e: &Blocks<D>| !(e.failed.get() || shared && e.in_place);
        let first = |(i, e): &(usize, &Blocks<D>)| {
            flushes(e) && !extents[..*i].iter().any(|before| before.slot == e.slot && flushes(before))
        };
        let files =
            extents.iter().enumerate().filter(first).filter_map(|(_, e)| Some((e.file.get()?, e.slot)));
        let flushed = files.map(|(file, slot)| async move { (slot, disk.flush(file).await) });
        for (slot, flushed) in join_all(flushed).await {
            if let Err(error) = flushed {
                extents.iter().filter(|e| e.slot == slot).for_each(|e| e.failed.set(true));
                self.segment_failed(slot, &error, SegmentFailure::Flush);
                result = Err(error);
            }
        }
        // A flush of the same segment for another frame may have been told what failed in place of ours.
        let mut state = self.inner.state.borrow_mut();
        for extent in extents.iter().filter(|e| !e.failed.get()) {
            let suspect = state.partition(extent.slot).filter(|p| p.suspect);
            if let Some(name) = suspect.map(|p| p.segment_file(SegmentFile::Log)) {
                extent.failed.set(true);
                result = Err(DiskError::found(DiskOp::Flush, name));
            }
        }
        result
    }
}

impl<D: Disk> Shard<D> {
    /// The open segment of an extent. `None` if its partition is gone.
    async fn file_of<'a>(&self, extent: &'a Blocks<D>) -> DiskResult<Option<&'a Handle<D>>> {
        if extent.file.get().is_none()
            && let Some(file) = self.open_active(extent.slot).await?
        {
            let _ = extent.file.set(file);
        }
        Ok(extent.file.get())
    }
}

/// Whether the segment holds the blocks of an extent whose flush nothing proves, for good. Reads just them. Blocks
/// that the disk cannot read may have been acknowledged: they count as held, and whoever reads them is told of the
/// damage.
///
/// # Errors
/// The disk's. A segment that is missing or ends earlier holds them not.
pub(crate) async fn is_placed<D: Disk>(
    disk: &D,
    place: &BatchPlace,
    extent: &ExtentView<'_>,
) -> DiskResult<bool> {
    let middle = match blocks_of(disk, place, extent).await {
        Ok(Some(middle)) => middle,
        Ok(None) => return Ok(false),
        Err(error) if error.fault == DiskFault::Io && error.op == DiskOp::Read => {
            let (partition, offset) = (place.key, place.base_offset.0);
            tracing::error!(%partition, offset, %error, "whether a batch is whole cannot be read");
            return Ok(true);
        }
        Err(error) => return Err(error),
    };
    // A killed broker may not have flushed what was read, or its flush failed and no later one covers it: were
    // it gone at the next start, the new checkpoint would count on it.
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

/// The whole blocks of an extent, if its segment holds them.
///
/// # Errors
/// The disk's, but for a segment that is missing.
pub async fn blocks_of<D: Disk>(
    disk: &D,
    place: &BatchPlace,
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
    // Not in the pool: it may be larger than that.
    let mut middle = Vec::with_capacity(extent.middle);
    while middle.len() < extent.middle {
        let bytes = (extent.middle - middle.len()).min(IO_BYTES_MAX);
        let chunk = read(disk, &file, extent.at + middle.len() as u64, bytes).await?;
        if chunk.is_empty() {
            return Ok(None);
        }
        middle.extend_from_slice(&chunk);
    }
    Ok(extent.holds(&middle).then_some(middle))
}

/// Once that the disk cannot read is not yet damage.
async fn read<D: Disk>(disk: &D, file: &D::File, at: u64, bytes: usize) -> DiskResult<D::Chunk> {
    for _ in 1..READS_MAX {
        match disk.read(file, at, bytes).await {
            Err(error) if error.fault == DiskFault::Io => {}
            found => return found,
        }
    }
    disk.read(file, at, bytes).await
}

fn segment_name(key: PartitionKey, place: &BatchPlace) -> FileName {
    FileName::partition_dir(key).join(SegmentFile::Log.name(place.segment))
}
