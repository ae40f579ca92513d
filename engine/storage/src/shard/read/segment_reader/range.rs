//! Reads a byte range of a segment, up to the first unreadable block.
//!
//! Large reads use 256 KiB pages, so one bad block would make the valid records around it unreadable too. A failed read
//! is therefore bisected to find the first bad block, and the data before that block is returned. For a while
//! afterwards, reads in that page request only the blocks they need, which keeps the data after the bad block readable.

use std::ops::Range;

use base::io::{BLOCK, Disk, DiskError, DiskResult, IO_BYTES_MAX, READERS_SHARE, Slice};
use futures_util::FutureExt;
use futures_util::future::join_all;
use smallvec::SmallVec;

use super::source::{SegmentSource, short_file_error};
use super::state::SegmentReader;
use crate::shard::cache::segments::CachedBytes;
use crate::shard::read::fetched::FetchError;
use crate::shard::write::backlog::read::ReadPurpose;

/// Reads smaller than this fetch only the blocks they need instead of whole pages.
pub(crate) const PAGED_READ_BYTES_MIN: usize = IO_BYTES_MAX / 2;

/// A read that needs more memory than this, or more than the readers' share of the buffer pool, is allocated outside
/// the pool. Only a single very large batch causes such a read.
const POOLED_BYTES_MAX: usize = 16 * 1024 * 1024;

const BLOCK_BYTES: u64 = BLOCK as u64;

/// The pool memory that these disk reads need.
fn memory_of(parts: &[ReadPart]) -> usize {
    parts.iter().map(|part| part.len.next_power_of_two()).sum()
}

/// The readable prefix of a byte range of a segment.
pub(crate) struct ReadRange<C> {
    /// The bytes from the start of the range, in order.
    pub(crate) slices: Vec<Slice<C>>,
    /// The error that ended the read early, if any.
    pub(crate) read_error: Option<DiskError>,
}

/// The granularity of a read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadUnit {
    /// Only the blocks that contain the range, always from disk.
    Disk,
    /// Only the blocks that contain the range, unless it is cached.
    Blocks,
    /// Whole pages, which readers share through the cache.
    Pages,
}

impl ReadUnit {
    fn of(bytes: usize) -> ReadUnit {
        if bytes < PAGED_READ_BYTES_MIN { ReadUnit::Blocks } else { ReadUnit::Pages }
    }
}

/// A single disk read.
#[derive(Clone, Copy)]
struct ReadPart {
    at: u64,
    len: usize,
    /// Whether the read may load a whole page into the cache.
    paged: bool,
    /// Whether the read may be served from the cache.
    uses_cache: bool,
}

impl<D: Disk> SegmentReader<D> {
    /// Reads the bytes `position..position + want` of a segment, stopping at the segment's end.
    ///
    /// # Errors
    /// Any part of the range could not be read.
    pub(in crate::shard) async fn read_range(
        &self,
        source: &SegmentSource<D>,
        position: u64,
        want: usize,
    ) -> Result<Vec<Slice<D::Chunk>>, FetchError> {
        let range = self.read_prefix(source, position, want).await?;
        range.read_error.map_or(Ok(range.slices), |error| Err(error.into()))
    }

    /// Like [`SegmentReader::read_range`], but returns the bytes before the first unreadable block or a premature end
    /// of file.
    ///
    /// # Errors
    /// A disk error other than an unreadable block, such as a timeout or a missing file.
    pub(in crate::shard) async fn read_prefix(
        &self,
        source: &SegmentSource<D>,
        position: u64,
        want: usize,
    ) -> Result<ReadRange<D::Chunk>, FetchError> {
        Ok(self.read_for_fetch(source, position, want).await?.0)
    }

    /// Like [`SegmentReader::read_prefix`], and also returns whether all bytes have stayed in memory since they were
    /// written.
    pub(in crate::shard) async fn read_for_fetch(
        &self,
        source: &SegmentSource<D>,
        position: u64,
        want: usize,
    ) -> Result<(ReadRange<D::Chunk>, bool), FetchError> {
        let end = source.end.min(position + want as u64);
        let positions = position..end.min(source.on_disk);
        // One lookup avoids splitting the slices at page boundaries, and needs no read memory.
        let cached = (!positions.is_empty()).then(|| self.find_cached(source, positions)).flatten();
        let Some(cached) = cached else {
            return Ok((
                self.read_in_units(ReadUnit::of(want), source, position, want).boxed_local().await?,
                false,
            ));
        };
        let mut range = ReadRange { slices: cached.slices.into_vec(), read_error: None };
        range.push_open(source, position, end);
        Ok((range, cached.is_as_written))
    }

    fn find_cached(&self, source: &SegmentSource<D>, positions: Range<u64>) -> Option<CachedBytes<D::Chunk>> {
        let cached = self.cache.segment_bytes(source.key, source.base, positions.clone())?;
        self.env.stats().cache_bytes_hit += positions.end - positions.start;
        Some(cached)
    }

    /// Like [`SegmentReader::read_prefix`], but bypasses the cache, which does not show what is on disk now.
    pub(in crate::shard) async fn read_prefix_uncached(
        &self,
        source: &SegmentSource<D>,
        position: u64,
        want: usize,
    ) -> Result<ReadRange<D::Chunk>, FetchError> {
        self.read_in_units(ReadUnit::Disk, source, position, want).boxed_local().await
    }

    async fn read_in_units(
        &self,
        unit: ReadUnit,
        source: &SegmentSource<D>,
        position: u64,
        want: usize,
    ) -> Result<ReadRange<D::Chunk>, FetchError> {
        let end = source.end.min(position + want as u64);
        let disk_end = end.min(source.on_disk);
        let mut range = ReadRange { slices: Vec::new(), read_error: None };
        if position < disk_end {
            let needed = |part: &ReadPart| position.max(part.at)..disk_end.min(part.at + part.len as u64);
            let planned = self.plan_read_parts(source, position, disk_end, unit);
            let find =
                |part: &ReadPart| part.uses_cache.then(|| self.find_cached(source, needed(part))).flatten();
            let cached: SmallVec<[_; 5]> = planned.iter().map(find).collect();
            let missing = planned.iter().zip(&cached).filter(|(_, cached)| cached.is_none());
            let parts: SmallVec<[ReadPart; 5]> = missing.map(|(part, _)| *part).collect();
            let chunks = if self.is_oversized_read(&parts) {
                self.read_parts_unpooled(source, &parts).boxed_local().await?
            } else {
                let _reserved = if want >= PAGED_READ_BYTES_MIN {
                    Some(self.reserve_read_memory(memory_of(&parts)).await)
                } else {
                    None
                };
                join_all(parts.iter().map(|&part| self.read_part(source, part))).await
            };
            let mut chunks = chunks.into_iter();
            for (part, cached) in planned.into_iter().zip(cached) {
                if let Some(cached) = cached {
                    range.slices.extend(cached.slices);
                    continue;
                }
                let Range { start, end: stop } = needed(&part);
                match chunks.next().expect("each part that is not cached was read") {
                    Ok(chunk) => range.push(source, chunk, part.at, start, stop),
                    Err(error) if self.record_read_error(&error) => {
                        self.state
                            .borrow_mut()
                            .pages
                            .record_failure(source.page_at(part.at), self.clock.now().mono);
                        self.bisect_failed_read(source, part, (start, stop), error, &mut range).await?;
                    }
                    Err(error) => return Err(error.into()),
                }
                if range.read_error.is_some() {
                    return Ok(range);
                }
            }
        }
        range.push_open(source, position, end);
        Ok(range)
    }

    /// Reads the bytes `position..position + want` by blocks, without retrying. Returns `None` if a block is
    /// unreadable, or if the file or the segment is too short.
    ///
    /// # Errors
    /// See [`SegmentReader::read_prefix`].
    pub(in crate::shard) async fn try_read_blocks(
        &self,
        source: &SegmentSource<D>,
        position: u64,
        want: usize,
    ) -> Result<Option<Vec<Slice<D::Chunk>>>, FetchError> {
        let end = position + want as u64;
        if end > source.end {
            return Ok(None);
        }
        let disk_end = end.min(source.on_disk);
        let mut range = ReadRange { slices: Vec::new(), read_error: None };
        let parts = self.plan_read_parts(source, position, disk_end, ReadUnit::Disk);
        let mut large = match self.is_oversized_read(&parts) {
            true => self.read_parts_unpooled(source, &parts).boxed_local().await?,
            false => Vec::new(),
        }
        .into_iter();
        for part in parts {
            let read = match large.next() {
                Some(read) => read,
                None => self.read_blocks(source, part.at, part.len, ReadPurpose::Verify).await,
            };
            match read {
                Ok(chunk) => {
                    let stop = disk_end.min(part.at + part.len as u64);
                    range.push(source, chunk, part.at, position.max(part.at), stop);
                }
                Err(error) if self.record_read_error(&error) => {
                    self.take_probe(source.key);
                    return Ok(None);
                }
                Err(error) => return Err(error.into()),
            }
        }
        range.push_open(source, position, end);
        Ok(range.read_error.is_none().then_some(range.slices))
    }

    /// Whether these disk reads need more memory than readers may take from the pool.
    fn is_oversized_read(&self, parts: &[ReadPart]) -> bool {
        memory_of(parts) > POOLED_BYTES_MAX.min(self.env.disk.pool_size() / READERS_SHARE)
    }

    async fn read_parts_unpooled(
        &self,
        source: &SegmentSource<D>,
        parts: &[ReadPart],
    ) -> Result<Vec<DiskResult<D::Chunk>>, DiskError> {
        let ranges: Vec<(u64, usize)> = parts.iter().map(|part| (part.at, part.len)).collect();
        Ok(self.backlog.read_outside_pool((source.key, source.base), source.file()?, &ranges).await)
    }

    /// Splits `position..end` into disk reads.
    fn plan_read_parts(
        &self,
        source: &SegmentSource<D>,
        position: u64,
        end: u64,
        unit: ReadUnit,
    ) -> Vec<ReadPart> {
        let blocks_end = end.next_multiple_of(BLOCK_BYTES);
        let mut parts = Vec::new();
        if unit != ReadUnit::Pages {
            let mut at = position / BLOCK_BYTES * BLOCK_BYTES;
            while at < end {
                let len = (blocks_end - at).min(IO_BYTES_MAX as u64) as usize;
                parts.push(ReadPart { at, len, paged: false, uses_cache: unit == ReadUnit::Blocks });
                at += len as u64;
            }
            return parts;
        }
        let size = IO_BYTES_MAX as u64;
        let state = self.state.borrow();
        let mut page = position / size * size;
        while page < end {
            let id = source.page_at(page);
            let failed = state.pages.failed_recently(id, self.clock.now().mono);
            // Take the whole page if it is in memory, so that its first few blocks are not read from disk again.
            let is_in_memory = page + size <= source.on_disk && self.is_cached_or_pending(id);
            let stop = if is_in_memory && !failed { page + size } else { blocks_end.min(page + size) };
            let at = if failed { page.max(position / BLOCK_BYTES * BLOCK_BYTES) } else { page };
            parts.push(ReadPart { at, len: (stop - at) as usize, paged: !failed, uses_cache: true });
            page += size;
        }
        parts
    }

    /// Performs one disk read. If the read covers a complete page, the page is cached for other readers, because it
    /// can no longer change.
    async fn read_part(&self, source: &SegmentSource<D>, part: ReadPart) -> Result<D::Chunk, DiskError> {
        let page = part.at.is_multiple_of(IO_BYTES_MAX as u64)
            && part.at + IO_BYTES_MAX as u64 <= source.on_disk
            && part.len >= PAGED_READ_BYTES_MIN;
        if page && part.paged {
            return self.load_page(source.page_at(part.at), source.file()?).await;
        }
        self.env.stats().cache_bytes_missed += if part.uses_cache { part.len as u64 } else { 0 };
        let purpose = if part.uses_cache { ReadPurpose::Fetch } else { ReadPurpose::Verify };
        self.read_blocks(source, part.at, part.len, purpose).await
    }

    async fn read_blocks(
        &self,
        source: &SegmentSource<D>,
        at: u64,
        len: usize,
        purpose: ReadPurpose,
    ) -> Result<D::Chunk, DiskError> {
        self.free_memory_for_read(&self.env.disk);
        self.backlog.read((source.key, source.base), source.file()?, at, len, purpose).await
    }

    /// Finds the first unreadable block after a read of `part` has failed, by bisecting the `needed` byte range
    /// within `part`. Appends the bytes before that block to `range`.
    async fn bisect_failed_read(
        &self,
        source: &SegmentSource<D>,
        part: ReadPart,
        needed: (u64, u64),
        mut error: DiskError,
        range: &mut ReadRange<D::Chunk>,
    ) -> Result<(), FetchError> {
        let mut at = needed.0 / BLOCK_BYTES * BLOCK_BYTES;
        let end = needed.1.next_multiple_of(BLOCK_BYTES);
        // The byte range known to contain a bad block. Initially that is known only if the failed read covered
        // exactly the needed blocks.
        let mut bad = (at == part.at && end == part.at + part.len as u64).then_some((at, end));
        while at < end {
            let stop = match bad {
                Some((from, to)) if from == at && to == at + BLOCK_BYTES => break,
                Some((_, to)) if to > at + BLOCK_BYTES => at + ((to - at) / 2).next_multiple_of(BLOCK_BYTES),
                Some((_, to)) => to,
                None => end,
            };
            if !self.take_probe(source.key) {
                break;
            }
            match self.read_blocks(source, at, (stop - at) as usize, ReadPurpose::Verify).await {
                Ok(chunk) => {
                    range.push(source, chunk, at, needed.0.max(at), needed.1.min(stop));
                    if range.read_error.is_some() {
                        return Ok(());
                    }
                    at = stop;
                    bad = bad.filter(|(_, to)| *to > at);
                }
                Err(probe_error) if self.record_read_error(&probe_error) => {
                    (bad, error) = (Some((at, stop)), probe_error)
                }
                Err(other) => return Err(other.into()),
            }
        }
        if at < end {
            range.read_error = Some(error);
        }
        Ok(())
    }
}

impl<C: Clone + std::ops::Deref<Target = [u8]>> ReadRange<C> {
    /// Appends the part of `position..end` that is in the segment's open block, which is held in memory.
    fn push_open<D: Disk<Chunk = C>>(&mut self, source: &SegmentSource<D>, position: u64, end: u64) {
        if end > source.on_disk
            && let Some(open) = &source.open_block
        {
            let start = position.max(source.on_disk);
            let within = (start - source.on_disk) as usize;
            self.slices.push(Slice::new(open.clone(), within, (end - start) as usize));
        }
    }

    /// Appends the file range `start..stop` from a chunk that was read at position `at`.
    fn push<D: Disk>(&mut self, source: &SegmentSource<D>, chunk: C, at: u64, start: u64, stop: u64) {
        let read_end = stop.min(at + chunk.len() as u64);
        if read_end > start {
            self.slices.push(Slice::new(chunk, (start - at) as usize, (read_end - start) as usize));
        }
        if read_end < stop {
            self.read_error = Some(short_file_error(source));
        }
    }
}
