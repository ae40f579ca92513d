//! Builds the next journal frame while the previous one is being written.

use std::ops::{Deref, DerefMut, Range};

use base::io::{BLOCK, IO_BYTES_MAX};
use base::record::{BatchHeader, HEADER_BYTES};
use base::{Bug, Offset, planted};
use smallvec::SmallVec;
use zerocopy::IntoBytes;

use super::extent::{BlockSplit, Extent};
use super::high_watermark::HighWatermarkEntry;
use super::layout::{
    BatchPlacement, ENTRY_BYTES, EntryHeader, EntryKind, FRAME_BYTES_MAX, FRAME_HEADER_BYTES, FrameHeader,
};
use super::log_ends::{LOG_ENDS_BYTES_MAX, LogEnd};

/// The buffer pool is exhausted. The frame is unchanged, and the caller should apply backpressure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NoMemory;

/// Describes one entry of a frame, so that the shard can update the partition once the frame is durable.
#[derive(Clone, Copy, Debug)]
pub struct FrameEntry {
    /// The index of the partition in its shard's partition table.
    pub slot: u32,
    /// The batch's first offset.
    pub base_offset: Offset,
    /// The batch's last offset.
    pub last_offset: Offset,
    /// The batch's largest timestamp, in milliseconds.
    pub max_timestamp: i64,
    /// The base offset of the batch's segment.
    pub segment: Offset,
    /// The batch's byte position in the segment.
    pub position: u64,
    /// The batch's byte position in the frame. If the batch's full blocks are written directly to its segment, this
    /// is the position of the bytes that precede those blocks.
    pub start: u32,
    /// The batch's length in bytes, or 0 for an entry without a batch.
    pub bytes: u32,
    /// Where the batch's bytes are stored.
    pub stored: BatchStorage,
}

/// Where a commit stores the bytes of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BatchStorage {
    /// The whole batch is in the frame.
    Frame,
    /// The batch's full blocks are written directly to its segment, from [`SealedFrame::extents`] at this index. The
    /// partial blocks at both ends are in the frame.
    Extent(u32),
}

/// The journal frame that is being filled. It is stored in buffers of at most [`IO_BYTES_MAX`] each, and a batch may
/// span buffers.
///
/// Call the `push_*` methods any number of times, then `seal`, which resets the builder for the next frame. The
/// builder's vectors are reused, so they stop allocating once they have grown to fit the load.
pub struct FrameBuilder<B> {
    buffers: SmallVec<[B; 8]>,
    /// The frame's length so far, including the header. Zero while the frame is empty.
    bytes: usize,
    /// The total size of `buffers` in bytes.
    capacity: usize,
    entries: Vec<FrameEntry>,
    /// The number of log end and high watermark entries, each of which covers many partitions. They are written to
    /// disk but are not in `entries`.
    lists: u32,
    entries_crc: u32,
    needs_flush: bool,
    relaxed_mark: u64,
    extents: Vec<Extent<B>>,
    /// The number of batch bytes that are written directly to segments (as extents) instead of into the frame.
    extent_bytes: usize,
    /// The sizes of the last two frames. The smaller one predicts the size of the next.
    recent: [usize; 2],
}

/// A finished frame, ready to be written.
pub struct SealedFrame<B> {
    /// Each buffer with the number of bytes to write, a multiple of the block size. All but the last are full.
    pub buffers: SmallVec<[(B, usize); 8]>,
    /// The frame's per-partition entries, in order.
    pub entries: Vec<FrameEntry>,
    /// The frame's size on disk, including padding.
    pub disk_bytes: usize,
    /// Whether any entry must be flushed before it is acknowledged. False if all belong to relaxed topics.
    pub needs_flush: bool,
    /// Data written directly to segments. The frame is durable only once these extents are durable too.
    pub extents: Vec<Extent<B>>,
}

impl<B: Deref<Target = [u8]>> SealedFrame<B> {
    /// Returns the size of the buffers of the frame and its extents, including their unused space.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let extents = self.extents.iter().flat_map(|extent| &extent.buffers);
        self.buffers.iter().chain(extents).map(|(buffer, _)| buffer.len()).sum()
    }
}

impl<B: DerefMut<Target = [u8]>> Default for FrameBuilder<B> {
    fn default() -> Self {
        FrameBuilder::new()
    }
}

impl<B: DerefMut<Target = [u8]>> FrameBuilder<B> {
    /// Creates an empty builder without allocating.
    #[must_use]
    pub fn new() -> Self {
        FrameBuilder {
            buffers: SmallVec::new(),
            bytes: 0,
            capacity: 0,
            entries: Vec::new(),
            lists: 0,
            entries_crc: 0,
            needs_flush: false,
            relaxed_mark: 0,
            extents: Vec::new(),
            extent_bytes: 0,
            recent: [0; 2],
        }
    }

    /// Returns whether no entry has been added yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Returns the entries, the buffers and the extents that have been added so far.
    pub(crate) fn contents(&self) -> (&[FrameEntry], &[B], &[Extent<B>]) {
        (&self.entries, &self.buffers, &self.extents)
    }

    /// Sets the [relaxed mark](FrameHeader::relaxed_mark) of the frames that are sealed from now on.
    pub fn set_relaxed_mark(&mut self, sequence: u64) {
        self.relaxed_mark = sequence;
    }

    /// Returns the number of bytes added so far, including those that are written directly to segments.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes + self.extent_bytes
    }

    /// Returns the frame's size on disk if it were sealed now.
    #[must_use]
    pub fn disk_bytes(&self) -> usize {
        self.bytes.next_multiple_of(BLOCK)
    }

    /// Whether adding a batch of this length keeps the frame, including extents, within `limit` bytes. An empty frame
    /// ignores `limit` and accepts any batch that the format allows.
    #[must_use]
    pub fn fits(&self, batch_bytes: usize, limit: usize) -> bool {
        let format_limit = FRAME_BYTES_MAX - LOG_ENDS_BYTES_MAX;
        let limit = if self.is_empty() { format_limit } else { limit.min(format_limit) };
        self.bytes.max(FRAME_HEADER_BYTES) + self.extent_bytes + ENTRY_BYTES + batch_bytes <= limit
    }

    /// Copies a batch into the frame and sets its base offset and leader epoch. This is the only copy between the
    /// socket and the journal. `allocate` provides buffers from the pool.
    ///
    /// # Errors
    /// [`NoMemory`] if `allocate` fails. The frame is unchanged.
    ///
    /// # Panics
    /// If the batch is shorter than its header or does not fit the frame.
    #[inline]
    pub fn push_batch(
        &mut self,
        slot: u32,
        place: &BatchPlacement,
        batch: &[u8],
        durable: bool,
        allocate: impl FnMut(usize) -> Option<B>,
    ) -> Result<(), NoMemory> {
        assert!(
            self.fits(batch.len(), FRAME_BYTES_MAX),
            "batch of {} bytes overflows the frame",
            batch.len()
        );
        self.reserve(ENTRY_BYTES + batch.len(), allocate)?;
        self.put_entry(&EntryHeader::batch(place, batch.len() as u32));
        let start = self.bytes as u32;
        let (head, header) = stamped(place, batch);
        self.put(&head);
        self.put(&batch[HEADER_BYTES..]);
        self.needs_flush |= durable;
        self.entries.push(FrameEntry::batch(slot, place, &header, start, batch.len(), BatchStorage::Frame));
        Ok(())
    }

    /// Adds a batch whose full blocks are written directly to its segment, and marks the frame as needing a flush.
    ///
    /// The full blocks are copied into separate buffers, and the header, head and tail into the frame. Consecutive
    /// batches join one [`Extent`].
    ///
    /// # Errors
    /// As [`FrameBuilder::push_batch`].
    ///
    /// # Panics
    /// If the batch covers no whole block of its segment.
    pub fn push_extent(
        &mut self,
        slot: u32,
        place: &BatchPlacement,
        batch: &[u8],
        mut allocate: impl FnMut(usize) -> Option<B>,
    ) -> Result<(), NoMemory> {
        assert!(
            self.fits(batch.len(), FRAME_BYTES_MAX),
            "batch of {} bytes overflows the frame",
            batch.len()
        );
        let shape = BlockSplit::of(place.position, batch.len());
        assert!(
            shape.middle > 0,
            "batch of {} bytes at position {} covers no full block",
            batch.len(),
            place.position
        );
        let joined = self.extents.iter().rposition(|extent| extent.is_continued_by(slot, place));
        let (index, new_extent) = (joined.unwrap_or(self.extents.len()), Extent::new(slot, place));
        let tail_at = shape.head + shape.middle;
        let own = joined.map_or(shape.head, |_| 0)..tail_at;
        let extent = self.extents.get(index).unwrap_or(&new_extent);
        let additional = extent.tail.len() + own.len();
        let buffers = extent.buffers_for(additional, &mut allocate).ok_or(NoMemory)?;
        self.reserve(ENTRY_BYTES + shape.payload_bytes(), allocate)?;

        let (head, header) = stamped(place, batch);
        let stamped = [&head[..], &batch[HEADER_BYTES..]];
        let ends = || slice_range(&stamped, 0..shape.head).chain(slice_range(&stamped, tail_at..batch.len()));
        let crc = ends().fold(crc32c::crc32c(&head), crc32c::crc32c_append);
        self.put_entry(&EntryHeader::extent(place, shape.payload_bytes() as u32, crc));
        self.put(&head);
        let start = self.bytes as u32;
        ends().for_each(|part| self.put(part));

        self.extents.extend(joined.is_none().then_some(new_extent));
        let extent = &mut self.extents[index];
        extent.buffers.extend(buffers);
        let tail_before = std::mem::replace(&mut extent.tail, self.bytes - shape.tail..self.bytes);
        let tail_before = if planted(Bug::SpoilSeam) { 0..tail_before.len() } else { tail_before };
        slice_range(&self.buffers, tail_before)
            .chain(slice_range(&stamped, own))
            .for_each(|part| extent.put(part));
        assert_eq!(
            extent.at + extent.bytes() as u64,
            place.position + tail_at as u64,
            "the extent must end at the batch's last whole block"
        );

        self.needs_flush = true;
        self.extent_bytes += shape.middle;
        let stored = BatchStorage::Extent(index as u32);
        self.entries.push(FrameEntry::batch(slot, place, &header, start, batch.len(), stored));
        Ok(())
    }

    /// Adds an entry that advances a partition's log start offset to `place.base_offset`.
    ///
    /// # Errors
    /// As [`FrameBuilder::push_batch`].
    pub fn push_log_start(
        &mut self,
        slot: u32,
        place: &BatchPlacement,
        allocate: impl FnMut(usize) -> Option<B>,
    ) -> Result<(), NoMemory> {
        self.reserve(ENTRY_BYTES, allocate)?;
        self.put_entry(&EntryHeader::log_start(place));
        self.track_without_batch(slot, place);
        Ok(())
    }

    /// Adds a snapshot of a partition's state, which supersedes the partition's earlier entries. `place` gives the new
    /// ownership generation and, in `base_offset`, the log start offset.
    ///
    /// # Errors
    /// As [`FrameBuilder::push_batch`].
    ///
    /// # Panics
    /// If the snapshot does not fit in the frame.
    pub fn push_state(
        &mut self,
        slot: u32,
        place: &BatchPlacement,
        state: &[u8],
        allocate: impl FnMut(usize) -> Option<B>,
    ) -> Result<(), NoMemory> {
        assert!(
            self.fits(state.len(), FRAME_BYTES_MAX),
            "state of {} bytes overflows the frame",
            state.len()
        );
        self.reserve(ENTRY_BYTES + state.len(), allocate)?;
        self.put_entry(&EntryHeader::state(place, state.len() as u32, crc32c::crc32c(state)));
        self.put(state);
        self.track_without_batch(slot, place);
        Ok(())
    }

    /// Adds the log end offsets of the partitions that appear in the previous frame but not in this one.
    ///
    /// # Errors
    /// As [`FrameBuilder::push_batch`].
    ///
    /// # Panics
    /// If the list exceeds the space that frames reserve for it.
    pub fn push_log_ends(
        &mut self,
        ends: &[LogEnd],
        allocate: impl FnMut(usize) -> Option<B>,
    ) -> Result<(), NoMemory> {
        let payload = ends.as_bytes();
        assert!(
            ENTRY_BYTES + payload.len() <= LOG_ENDS_BYTES_MAX,
            "too many log end offsets: {}",
            ends.len()
        );
        self.push_list(EntryKind::LogEnds, payload, allocate)
    }

    /// Adds a list of high watermarks. Set `durable` if any belongs to a durable topic, so that the frame is flushed.
    ///
    /// # Errors
    /// As [`FrameBuilder::push_batch`].
    ///
    /// # Panics
    /// If the list does not fit in the frame.
    pub fn push_high_watermarks(
        &mut self,
        watermarks: &[HighWatermarkEntry],
        durable: bool,
        allocate: impl FnMut(usize) -> Option<B>,
    ) -> Result<(), NoMemory> {
        let payload = watermarks.as_bytes();
        assert!(
            self.fits(payload.len(), FRAME_BYTES_MAX),
            "{} high watermarks overflow the frame",
            watermarks.len()
        );
        self.push_list(EntryKind::HighWatermarks, payload, allocate)?;
        self.needs_flush |= durable;
        Ok(())
    }

    fn push_list(
        &mut self,
        kind: EntryKind,
        payload: &[u8],
        allocate: impl FnMut(usize) -> Option<B>,
    ) -> Result<(), NoMemory> {
        self.reserve(ENTRY_BYTES + payload.len(), allocate)?;
        self.put_entry(&EntryHeader::list(kind, payload.len() as u32, crc32c::crc32c(payload)));
        self.put(payload);
        self.lists += 1;
        Ok(())
    }

    /// Tracks an entry that carries a log start offset but no batch.
    fn track_without_batch(&mut self, slot: u32, place: &BatchPlacement) {
        self.needs_flush = true;
        self.entries.push(FrameEntry {
            slot,
            base_offset: place.base_offset,
            last_offset: place.last_offset,
            max_timestamp: -1,
            segment: place.segment,
            position: place.position,
            start: self.bytes as u32,
            bytes: 0,
            stored: BatchStorage::Frame,
        });
    }

    /// Finishes the frame with the given sequence number and resets the builder. The allocation of `spare` is reused
    /// for the next frame's entry list.
    ///
    /// # Panics
    /// If nothing was pushed.
    pub fn seal(
        &mut self,
        incarnation: u64,
        sequence: u64,
        flush_mark: u64,
        spare: Vec<FrameEntry>,
    ) -> SealedFrame<B> {
        assert!(!self.is_empty(), "cannot seal an empty frame");
        assert!(flush_mark < sequence, "flush mark {flush_mark} must precede frame {sequence}");
        assert!(self.bytes <= FRAME_BYTES_MAX, "recovery would reject a frame of {} bytes", self.bytes);
        assert!(self.needs_flush || self.extents.is_empty(), "a frame with extents must be flushed");
        let payload = (self.bytes - FRAME_HEADER_BYTES) as u32;
        let entries = self.entries.len() as u32 + std::mem::take(&mut self.lists);
        let header = FrameHeader::new(
            incarnation,
            sequence,
            flush_mark,
            self.relaxed_mark,
            payload,
            entries,
            self.entries_crc,
        );
        self.buffers[0][..FRAME_HEADER_BYTES].copy_from_slice(header.as_bytes());

        let disk_bytes = self.bytes.next_multiple_of(BLOCK);
        let mut left = disk_bytes;
        let mut written = self.bytes;
        let mut buffers = SmallVec::new();
        for mut buffer in self.buffers.drain(..) {
            let length = buffer.len().min(left);
            if length == 0 {
                break;
            }
            let used = written.min(length);
            buffer[used..length].fill(0);
            left -= length;
            written -= used;
            buffers.push((buffer, length));
        }
        assert!(left == 0 && written == 0, "frame is larger than its buffers");

        let entries = std::mem::replace(&mut self.entries, spare);
        self.entries.clear();
        let needs_flush = std::mem::take(&mut self.needs_flush);
        let extents = std::mem::take(&mut self.extents);
        self.extent_bytes = 0;
        self.recent = [disk_bytes, self.recent[0]];
        self.bytes = 0;
        self.capacity = 0;
        self.entries_crc = 0;
        SealedFrame { buffers, entries, disk_bytes, needs_flush, extents }
    }

    /// Reserves space for `additional` bytes.
    ///
    /// The first buffer is sized from the last two frames, so an isolated small append pins only one block. Each buffer
    /// costs one write, so a buffer below the maximum size is replaced by a larger one, unless memory is short.
    fn reserve(
        &mut self,
        additional: usize,
        mut allocate: impl FnMut(usize) -> Option<B>,
    ) -> Result<(), NoMemory> {
        let start = self.bytes.max(FRAME_HEADER_BYTES);
        // The padding at the end of the frame needs no extra space, because buffers are always whole blocks.
        let need = start + additional;
        while self.capacity < need {
            if let Some(last) = self.buffers.last_mut().filter(|last| last.len() < IO_BYTES_MAX) {
                let before = self.capacity - last.len();
                if let Some(mut larger) = allocate((need - before).next_power_of_two().min(IO_BYTES_MAX)) {
                    let used = self.bytes.saturating_sub(before);
                    larger[..used].copy_from_slice(&last[..used]);
                    self.capacity = before + larger.len();
                    *last = larger;
                    continue;
                }
            }
            let missing = (need - self.capacity).next_power_of_two();
            let predicted = self.recent[0].min(self.recent[1]).next_power_of_two();
            let grow = self.buffers.last().map_or(predicted, |last| last.len() * 2);
            let minimum = missing.clamp(BLOCK, IO_BYTES_MAX);
            let wanted = missing.max(grow).clamp(BLOCK, IO_BYTES_MAX);
            let buffer = allocate(wanted).or_else(|| allocate(minimum)).ok_or(NoMemory)?;
            assert!(buffer.len().is_multiple_of(BLOCK), "pool buffer is not block-aligned");
            self.capacity += buffer.len();
            self.buffers.push(buffer);
        }
        self.bytes = start;
        Ok(())
    }

    fn put_entry(&mut self, header: &EntryHeader) {
        self.entries_crc = crc32c::crc32c_append(self.entries_crc, header.as_bytes());
        self.put(header.as_bytes());
    }

    fn put(&mut self, mut bytes: &[u8]) {
        let mut at = self.bytes;
        self.bytes += bytes.len();
        for buffer in &mut self.buffers {
            if at >= buffer.len() {
                at -= buffer.len();
                continue;
            }
            let n = bytes.len().min(buffer.len() - at);
            buffer[at..at + n].copy_from_slice(&bytes[..n]);
            bytes = &bytes[n..];
            if bytes.is_empty() {
                return;
            }
            at = 0;
        }
        assert!(bytes.is_empty(), "write exceeds the reserved capacity");
    }
}

impl FrameEntry {
    fn batch(
        slot: u32,
        place: &BatchPlacement,
        header: &BatchHeader,
        start: u32,
        bytes: usize,
        stored: BatchStorage,
    ) -> FrameEntry {
        FrameEntry {
            slot,
            base_offset: place.base_offset,
            last_offset: place.last_offset,
            max_timestamp: header.max_timestamp(),
            segment: place.segment,
            position: place.position,
            start,
            bytes: bytes as u32,
            stored,
        }
    }
}

/// Returns the batch's header with the assigned base offset and leader epoch, both as bytes and parsed.
#[inline]
fn stamped(place: &BatchPlacement, batch: &[u8]) -> ([u8; HEADER_BYTES], BatchHeader) {
    let mut head = [0u8; HEADER_BYTES];
    head.copy_from_slice(&batch[..HEADER_BYTES]);
    let header = BatchHeader::peek_mut(&mut head).expect("the buffer has the size of a batch header");
    header.stamp(place.base_offset, place.leader_epoch);
    let header = *header;
    (head, header)
}

/// Iterates over the slices that make up `range` of the concatenated `parts`.
fn slice_range<P: Deref<Target = [u8]>>(parts: &[P], mut range: Range<usize>) -> impl Iterator<Item = &[u8]> {
    parts.iter().map(move |part| {
        let overlap = range.start.min(part.len())..range.end.min(part.len());
        range = range.start - overlap.start..range.end - overlap.end;
        &part[overlap]
    })
}
