//! Stores the bytes that the segment writer produces, and looks up byte ranges of segments.

use std::ops::Range;

use base::io::{BLOCK, Disk, IO_BYTES_MAX, Slice};
use base::{Offset, PartitionKey, Site, buggify};
use smallvec::SmallVec;

use super::entries::Queue;
use super::key::{CacheOwner, EntryKey, EntryKind};
use super::state::RecordCache;

/// A byte range of a segment, in cache memory.
pub(crate) struct CachedBytes<C> {
    pub(crate) slices: SmallVec<[Slice<C>; 2]>,
    /// Whether all bytes come from the segment writer, and none from the disk.
    pub(crate) is_as_written: bool,
}

impl<D: Disk> RecordCache<D> {
    /// Copies the bytes at `positions` of a file to cache memory, and passes each chunk to `emit` with its position.
    /// `copy` fills a buffer with the bytes from a position on. Stops early if there is no memory.
    pub(in crate::shard) fn copy_in(
        &self,
        mut positions: Range<u64>,
        mut copy: impl FnMut(u64, &mut [u8]),
        mut emit: impl FnMut(u64, D::Chunk),
    ) {
        self.written.update(|written| written + positions.end.saturating_sub(positions.start) as usize);

        let start = positions.start;
        while !positions.is_empty() && self.has_memory() && !buggify(Site::SkipCache) {
            // The end of a slab can shorten a chunk. The later chunks must still match the segment's writes, which use them.
            let step = IO_BYTES_MAX - (positions.start - start) as usize % IO_BYTES_MAX;
            let wanted = step.min((positions.end - positions.start) as usize);
            let Some(mut buffer) = self.take_buffer(wanted.next_multiple_of(BLOCK)) else { return };
            let bytes = wanted.min(buffer.len());
            copy(positions.start, &mut buffer[..bytes]);
            emit(positions.start, self.env.disk.seal(buffer, bytes));
            positions.start += bytes as u64;
        }
    }

    /// Inserts a chunk from [`RecordCache::copy_in`], once its bytes are part of the segment with base offset `base`.
    pub(in crate::shard) fn insert_written(
        &self,
        (key, base, kind): (PartitionKey, Offset, EntryKind),
        position: u64,
        chunk: D::Chunk,
    ) {
        // Reads wait for pool buffers, and evict only pages to get them.
        assert!(D::is_cache_memory(&chunk), "a written entry must not hold a pool buffer");
        let (owner, key) = (CacheOwner::Partition(key), EntryKey { base, kind, position });
        self.state.borrow_mut().entries.insert(owner, key, chunk, Queue::Written, false);
    }

    /// Returns the bytes at `positions` of a segment, if all of them are in cache memory.
    pub(in crate::shard) fn segment_bytes(
        &self,
        key: PartitionKey,
        base: Offset,
        mut positions: Range<u64>,
    ) -> Option<CachedBytes<D::Chunk>> {
        let (state, owner) = (self.state.borrow(), CacheOwner::Partition(key));
        let mut found = CachedBytes { slices: SmallVec::new(), is_as_written: true };
        while !positions.is_empty() {
            let find =
                |kind| state.entries.containing(owner, EntryKey { base, kind, position: positions.start });
            let (entry, index) = find(EntryKind::Records)
                .or_else(|| find(EntryKind::Page).filter(|(page, _)| page.queue == Queue::Pages))?;
            let bytes = (entry.chunk.len() - index).min((positions.end - positions.start) as usize);
            found.slices.push(Slice::new(entry.chunk.clone(), index, bytes));
            found.is_as_written &= entry.queue == Queue::Written;
            positions.start += bytes as u64;
        }
        Some(found)
    }

    /// Returns up to `len` cached bytes at `position` of a segment's offset index. Missing entries only make a search
    /// return an earlier position.
    pub(in crate::shard) fn offset_index_bytes(
        &self,
        key: PartitionKey,
        base: Offset,
        (position, len): (u64, usize),
    ) -> Option<Slice<D::Chunk>> {
        let state = self.state.borrow();
        let wanted = EntryKey { base, kind: EntryKind::OffsetIndex, position };
        let (entry, index) = state.entries.containing(CacheOwner::Partition(key), wanted)?;
        Some(Slice::new(entry.chunk.clone(), index, len.min(entry.chunk.len() - index)))
    }
}
