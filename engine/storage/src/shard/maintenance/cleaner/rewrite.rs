//! Compaction I/O: reads a segment through a sliding window, and writes the files of the cleaned segment.

use base::io::{BLOCK, Disk, DiskResult, FileName, IO_BYTES_MAX, Open};
use base::record::{BatchHeader, MAGIC, crc_matches};
use base::{Offset, PartitionKey, WallMs};
use futures_util::future::join;
use metadata::config::BATCH_BYTES_MAX;

use super::state::Cleaner;
use crate::log::index::{Entry, FileTail};
use crate::log::integrity::{self, Expectation};
use crate::log::names::SegmentFile;
use crate::log::scan::CorruptBatch;
use crate::log::segments::Segment;
use crate::log::{IndexTail, LeaderEpochs};

/// Bytes per read. This occupies two pool buffers, but only during the read.
const WINDOW_BYTES: usize = 2 * IO_BYTES_MAX;

/// Space reserved at the start of a read buffer for the incomplete batch at the end of the previous read. If that
/// batch is larger than this, the newly read data has to be copied instead.
const HEADROOM: usize = 128 * 1024;

/// The part of a segment that has been read into memory but not yet consumed.
#[derive(Default)]
pub(crate) struct CleanerReadWindow {
    bytes: Vec<u8>,
    start: usize,
    /// The previous window's buffer, reused for the next read.
    spare: Vec<u8>,
    /// The position at which the next read starts.
    read_to: u64,
    end: u64,
    /// The lowest valid base offset for the next batch.
    next_offset: Offset,
    /// The segment's end offset (exclusive).
    end_offset: Offset,
    /// The leader epoch history, used to validate batch headers.
    epochs: LeaderEpochs,
}

impl CleanerReadWindow {
    /// Creates a window over a segment of `end` bytes that covers the offsets `base..end_offset`.
    pub(crate) fn new(base: Offset, end: u64, end_offset: Offset, epochs: LeaderEpochs) -> CleanerReadWindow {
        CleanerReadWindow { end, next_offset: base, end_offset, epochs, ..CleanerReadWindow::default() }
    }

    /// Reuses the buffers of a finished window.
    pub(crate) fn with_memory_of(mut self, finished: CleanerReadWindow) -> CleanerReadWindow {
        (self.bytes, self.spare) = (finished.bytes, finished.spare);
        self.bytes.clear();
        self
    }

    /// Returns a buffer for the `wanted` read, with the headroom that [`CleanerReadWindow::fill`] expects.
    pub(crate) fn buffer(&mut self, wanted: Option<(u64, usize)>) -> Vec<u8> {
        let Some((_, len)) = wanted else { return Vec::new() };
        let mut buffer = std::mem::take(&mut self.spare);
        if buffer.capacity() < HEADROOM + len {
            // Allocate a new buffer, because growing the old one would copy its stale contents.
            return vec![0; HEADROOM + len];
        }
        buffer.resize(HEADROOM + len, 0);
        buffer
    }

    /// Returns the position and block-aligned length of the next read, or `None` at the end of the segment.
    pub(crate) fn next_read(&self) -> Option<(u64, usize)> {
        let left = self.end.checked_sub(self.read_to).filter(|left| *left > 0)?;
        Some((self.read_to, left.next_multiple_of(BLOCK as u64).min(WINDOW_BYTES as u64) as usize))
    }

    /// Appends the data that was read into a [`CleanerReadWindow::buffer`].
    ///
    /// # Errors
    /// The file is shorter than the segment's recorded size.
    pub(crate) fn fill(&mut self, requested: (u64, usize), mut read: Vec<u8>) -> Result<(), CorruptBatch> {
        let (at, len) = requested;
        let wanted = len.min((self.end - at) as usize);
        let bytes_read = read.len().saturating_sub(HEADROOM);
        if bytes_read < wanted {
            return Err(CorruptBatch { position: at + bytes_read as u64 });
        }
        read.truncate(HEADROOM + wanted);
        let left = self.bytes.len() - self.start;
        if left <= HEADROOM {
            read[HEADROOM - left..HEADROOM].copy_from_slice(&self.bytes[self.start..]);
            self.spare = std::mem::replace(&mut self.bytes, read);
            self.start = HEADROOM - left;
        } else {
            self.bytes.drain(..self.start);
            self.start = 0;
            self.bytes.extend_from_slice(&read[HEADROOM..]);
            self.spare = read;
        }
        self.read_to = at + wanted as u64;
        Ok(())
    }

    /// Whether the whole segment has been read and consumed.
    pub(crate) fn is_done(&self) -> bool {
        self.read_to == self.end && self.start == self.bytes.len()
    }

    /// Verifies and returns the next batch, or `None` if more data must be read first.
    ///
    /// # Errors
    /// The data at the current position is not a valid batch.
    pub(crate) fn next(&mut self) -> Result<Option<&[u8]>, CorruptBatch> {
        let rest = &self.bytes[self.start..];
        let last = self.read_to == self.end;
        let corrupt = CorruptBatch { position: self.read_to - rest.len() as u64 };
        let Some(header) = BatchHeader::peek(rest) else {
            return if last && !rest.is_empty() { Err(corrupt) } else { Ok(None) };
        };
        let bytes = header.total_bytes().filter(|n| *n <= BATCH_BYTES_MAX as usize).ok_or(corrupt)?;
        // Allow offset gaps, because the segment may have been compacted before.
        let expected =
            Expectation { next: self.next_offset, below: self.end_offset, gaps: true, epochs: &self.epochs };
        let is_valid = header.magic() == MAGIC
            && header.last_offset_delta() >= 0
            && header.next_offset() > header.base_offset()
            && integrity::header_flaw(header, expected).is_none();
        if !is_valid {
            return Err(corrupt);
        }
        let Some(batch) = rest.get(..bytes) else { return if last { Err(corrupt) } else { Ok(None) } };
        if !crc_matches(batch) {
            return Err(corrupt);
        }
        self.next_offset = header.next_offset();
        self.start += bytes;
        Ok(Some(&self.bytes[self.start - bytes..self.start]))
    }
}

/// A segment that compaction is writing under temporary `.cleaned` names.
pub(crate) struct CleanedSegment<D: Disk> {
    dir: FileName,
    base: Offset,
    pub(crate) file: D::File,
    /// Bytes written to the file or in flight. Always a multiple of the block size.
    written: u64,
    /// Bytes not yet written. Retained batches are appended here.
    pub(crate) pending: Vec<u8>,
    /// The previous `pending` buffer, kept for reuse.
    spare: Vec<u8>,
    /// The position in `pending` of the first batch not yet indexed.
    indexed: usize,
    index: IndexTail,
    interval: u32,
}

/// The cleaned segment would exceed the maximum segment size.
pub(crate) struct TooLarge;

impl<D: Disk> CleanedSegment<D> {
    /// Creates the log file of the compacted segment.
    pub(crate) async fn create(
        disk: &D,
        key: PartitionKey,
        base: Offset,
        interval: u32,
    ) -> DiskResult<CleanedSegment<D>> {
        let dir = FileName::partition_dir(key);
        let name = dir.join(SegmentFile::Log.cleaned_name(base));
        disk.remove(&name).await?;
        let file = disk.open(&name, Open::OrCreate).await?;
        let index = IndexTail::new(base);
        let (pending, spare) = (Vec::new(), Vec::new());
        Ok(CleanedSegment { dir, base, file, written: 0, pending, spare, indexed: 0, index, interval })
    }

    /// Indexes the batches newly appended to `pending`.
    pub(crate) fn index_pending(&mut self) -> Result<(), TooLarge> {
        while let Some(header) = BatchHeader::peek(&self.pending[self.indexed..]) {
            let position = self.written + self.indexed as u64;
            let bytes = header.total_bytes().expect("the cleaner writes valid batch lengths");
            let end = position + bytes as u64;
            if end > i32::MAX as u64 {
                return Err(TooLarge);
            }
            self.index.on_batch(header, position as u32, self.interval);
            self.indexed += bytes;
        }
        Ok(())
    }

    /// Removes the full blocks from `pending`, and returns them with the file position at which to write them.
    pub(crate) fn take_blocks(&mut self) -> (u64, Vec<u8>) {
        let blocks = self.pending.len() / BLOCK * BLOCK;
        let mut rest = std::mem::take(&mut self.spare);
        rest.extend_from_slice(&self.pending[blocks..]);
        let mut taken = std::mem::replace(&mut self.pending, rest);
        taken.truncate(blocks);
        self.indexed -= blocks.min(self.indexed);
        let at = self.written;
        self.written += blocks as u64;
        (at, taken)
    }

    /// Keeps the buffer from `take_blocks` for reuse after it has been written.
    pub(crate) fn recycle(&mut self, mut blocks: Vec<u8>) {
        blocks.clear();
        self.spare = blocks;
    }
}

impl<D: Disk> Cleaner<D> {
    /// Reads blocks into a [`CleanerReadWindow::buffer`] and truncates it to the bytes read. That buffer is outside the
    /// pool, so the cleaner never holds one pool buffer while waiting for another.
    pub(super) async fn read_window(
        &self,
        file: &D::File,
        wanted: Option<(u64, usize)>,
        mut into: Vec<u8>,
    ) -> DiskResult<Vec<u8>> {
        let Some((at, len)) = wanted else { return Ok(into) };
        let (first, second) = into[HEADROOM..].split_at_mut(len.min(IO_BYTES_MAX));
        let (first_len, second_at) = (first.len(), at + first.len() as u64);
        let (bytes_read, more) =
            join(self.read_into_slice(file, at, first), self.read_into_slice(file, second_at, second)).await;
        let (bytes_read, more) = (bytes_read?, more?);
        into.truncate(HEADROOM + if bytes_read < first_len { bytes_read } else { bytes_read + more });
        Ok(into)
    }

    /// Performs one disk read and returns the number of bytes read.
    async fn read_into_slice(&self, file: &D::File, at: u64, into: &mut [u8]) -> DiskResult<usize> {
        if into.is_empty() {
            return Ok(0);
        }
        self.segment_reader.free_memory_for_read(&self.env.disk);
        let chunk = self.env.disk.read(file, at, into.len()).await?;
        into[..chunk.len()].copy_from_slice(&chunk);
        Ok(chunk.len())
    }

    /// Writes the rest of a cleaned segment and its indexes, then flushes the files and their directory.
    pub(super) async fn finish_cleaned(
        &self,
        mut cleaned: CleanedSegment<D>,
        last_append: WallMs,
    ) -> DiskResult<Segment> {
        let disk = &self.env.disk;
        let bytes = cleaned.written + cleaned.pending.len() as u64;
        self.buffer.write_padded(&cleaned.file, cleaned.written, &cleaned.pending).await?;
        disk.truncate(&cleaned.file, bytes).await?;
        disk.flush(&cleaned.file).await?;
        cleaned.index.finish();
        self.write_cleaned_index(&cleaned, SegmentFile::Index, &cleaned.index.offsets).await?;
        self.write_cleaned_index(&cleaned, SegmentFile::TimeIndex, &cleaned.index.times).await?;
        disk.sync_dir(&cleaned.dir).await?;
        let (base, max) = (cleaned.base, cleaned.index.max_timestamp());
        Ok(Segment { base, bytes: bytes as u32, max, last_append })
    }

    async fn write_cleaned_index<E: Entry>(
        &self,
        cleaned: &CleanedSegment<D>,
        kind: SegmentFile,
        index: &FileTail<E>,
    ) -> DiskResult<()> {
        let name = cleaned.dir.join(kind.cleaned_name(cleaned.base));
        self.env.disk.remove(&name).await?;
        let file = self.env.disk.open(&name, Open::OrCreate).await?;
        let (at, bytes) = index.unwritten();
        self.buffer.write_padded(&file, at, bytes).await?;
        self.env.disk.truncate(&file, index.len()).await?;
        self.env.disk.flush(&file).await
    }
}
