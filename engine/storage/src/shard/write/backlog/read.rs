//! Reads segment blocks, taking deferred ones from journal files.
//!
//! A read must never hold pool memory while it waits for more. It therefore assembles blocks in the record cache
//! where it can, and otherwise on the heap, which costs a second copy. Bytes that no longer exist
//! read as zeros, which batch verification reports like any other corruption.

use std::cell::RefCell;
use std::ops::Range;

use base::io::{BLOCK, Disk, DiskFault, DiskResult, IO_BYTES_MAX};
use base::{Offset, PartitionKey};
use futures_util::future::join_all;

use super::map::MappedBatch;
use super::state::Backlog;
use crate::partition::deferred::{DeferredRange, JournalAddress};

const BLOCK_BYTES: u64 = BLOCK as u64;

/// How to handle a journal block that fails with an I/O error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Unreadable {
    /// Return the error. The block may become readable again.
    Fail,
    /// Substitute zeros after several attempts.
    Zero,
}

/// Why deferred blocks are read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReadPurpose {
    /// To serve records. Only such a read may use the record cache.
    Fetch,
    /// To find out what the disk holds.
    Verify,
    Backfill(Unreadable),
}

/// The outcome of reading a part of a deferred range.
pub(crate) struct DeferredRead {
    /// The journal address at which to search for the rest of the deferred range. No remaining batch is stored before
    /// it.
    pub(crate) next: JournalAddress,
    /// The number of bytes that no journal file holds.
    pub(crate) missing_bytes: usize,
}

/// Bytes to copy from a journal file to the output.
struct Piece {
    journal: Range<u64>,
    output_at: usize,
}

/// A single disk read of whole journal blocks.
pub(super) struct JournalRead {
    pub(super) blocks: Range<u64>,
    pieces: Vec<Piece>,
    /// Whether the blocks are taken from whole pages in the record cache instead.
    pub(super) is_shared: bool,
}

impl<D: Disk> Backlog<D> {
    /// Whether any of the `len` bytes at position `at` of a segment is deferred.
    pub(in crate::shard) fn overlaps(&self, key: PartitionKey, segment: Offset, at: u64, len: usize) -> bool {
        let table = self.table.borrow();
        table.by_key(key).is_some_and(|p| !p.deferred().overlapping(segment, at..at + len as u64).is_empty())
    }

    /// Like [`Disk::read`] on a segment's `file`, but includes the deferred blocks.
    pub(in crate::shard) async fn read(
        &self,
        (key, segment): (PartitionKey, Offset),
        file: &D::File,
        at: u64,
        len: usize,
        purpose: ReadPurpose,
    ) -> DiskResult<D::Chunk> {
        if !self.overlaps(key, segment, at, len) {
            return self.env.disk.read(file, at, len).await;
        }

        // Boxed, so that the futures of ordinary reads stay small.
        let mut bytes = vec![0; len];
        Box::pin(self.assemble((key, segment), file, at, &mut bytes, purpose)).await?;

        let mut buffer = self.env.disk.lease(len).await;
        buffer[..len].copy_from_slice(&bytes);
        Ok(self.env.disk.seal(buffer, len))
    }

    /// Like [`Disk::read_outside_pool`] on a segment's `file`, but includes the deferred blocks.
    pub(in crate::shard) async fn read_outside_pool(
        &self,
        (key, segment): (PartitionKey, Offset),
        file: &D::File,
        parts: &[(u64, usize)],
    ) -> Vec<DiskResult<D::Chunk>> {
        let disk = &self.env.disk;
        // Check which parts are deferred before reading. If a block is backfilled during the read, the read may still
        // return the segment file's old bytes.
        let deferred: Vec<bool> =
            parts.iter().map(|&(at, len)| self.overlaps(key, segment, at, len)).collect();
        let mut chunks = disk.read_outside_pool(file, parts).await;
        for (index, &(at, len)) in parts.iter().enumerate().filter(|(index, _)| deferred[*index]) {
            let mut buffer = disk.take_outside_pool(len);
            let assembled = self.assemble((key, segment), file, at, &mut buffer[..len], ReadPurpose::Verify);
            let assembled = Box::pin(assembled).await;
            chunks[index] = assembled.map(|()| disk.seal(buffer, len));
        }
        chunks
    }

    /// Fills `out`, which must not be pool memory, with the segment's blocks from position `at` on.
    pub(in crate::shard) async fn assemble(
        &self,
        segment: (PartitionKey, Offset),
        file: &D::File,
        at: u64,
        out: &mut [u8],
        purpose: ReadPurpose,
    ) -> DiskResult<()> {
        loop {
            let releases = self.state.borrow().releases;
            out.fill(0);
            let assembled = self.try_assemble(segment, file, at, out, purpose).await;

            // The result is valid only if no journal file was released during the read, because a released file may
            // have been overwritten or deleted.
            if self.state.borrow().releases == releases {
                return assembled;
            }
        }
    }

    async fn try_assemble(
        &self,
        (key, segment): (PartitionKey, Offset),
        file: &D::File,
        at: u64,
        out: &mut [u8],
        purpose: ReadPurpose,
    ) -> DiskResult<()> {
        let positions = at..at + out.len() as u64;
        let (deferred, written) = match self.table.borrow().by_key(key).map(|p| p.deferred()) {
            Some(ranges) => (
                ranges.overlapping(segment, positions.clone()).to_vec(),
                ranges.written_parts(segment, positions.clone()),
            ),
            None => (Vec::new(), vec![positions.clone()]),
        };
        let index = |position: u64| (position - positions.start) as usize;

        for range in deferred {
            let (start, end) = (range.start.max(positions.start), range.end.min(positions.end));
            self.read_deferred(key, &range, start, &mut out[index(start)..index(end)], purpose).await?;
            self.env.stats().backlog_bytes_read += end - start;
        }
        for part in written {
            let chunk = self.env.disk.read(file, part.start, (part.end - part.start) as usize).await?;
            out[index(part.start)..][..chunk.len()].copy_from_slice(&chunk);
        }
        Ok(())
    }

    /// Fills `out`, which must be zeroed, with the bytes of the deferred `range` from segment position `at` on. The
    /// result is valid only if those positions are still deferred afterwards, or if no journal file was released
    /// meanwhile.
    pub(in crate::shard) async fn read_deferred(
        &self,
        key: PartitionKey,
        range: &DeferredRange,
        at: u64,
        out: &mut [u8],
        purpose: ReadPurpose,
    ) -> DiskResult<DeferredRead> {
        let positions = at..at + out.len() as u64;
        let located = self.locate(key, range, &positions).await?;
        let mut result = DeferredRead { next: range.first, missing_bytes: out.len() };
        let out = RefCell::new(out);
        for found in &located.files {
            let (incarnation, batches) = (found.incarnation, &found.batches);
            result.next =
                JournalAddress { incarnation, position: batches[batches.len() - 1].journal_position };
            let Some(file) = self.open_retained(incarnation).await? else { continue };
            let mut reads = plan_reads(batches, &positions);
            if purpose == ReadPurpose::Fetch {
                self.share_pages((key, range), found, &mut reads);
            }
            let reads = reads.iter().map(|read| self.read_pieces((incarnation, &file), read, &out, purpose));
            for copied in join_all(reads).await {
                result.missing_bytes = result.missing_bytes.saturating_sub(copied?);
            }
        }
        let hidden = located.read_error.filter(|_| result.missing_bytes > 0 && !purpose.skips_unreadable());
        hidden.map_or(Ok(result), Err)
    }

    /// Performs one disk read and returns the number of bytes copied to `out`.
    async fn read_pieces(
        &self,
        (incarnation, file): (u64, &D::File),
        read: &JournalRead,
        out: &RefCell<&mut [u8]>,
        purpose: ReadPurpose,
    ) -> DiskResult<usize> {
        if read.is_shared {
            match self.copy_from_pages((incarnation, file), read, out).await {
                // The bad block may hold only the batches of other partitions.
                Err(error) if error.fault == DiskFault::Io => {}
                copied => return copied,
            }
        }
        let (at, len) = (read.blocks.start, read.bytes());
        if let ReadPurpose::Backfill(_) = purpose {
            self.count_backfill_read(len);
        }
        let error = match self.env.disk.read(file, at, len).await {
            Ok(chunk) => return Ok(read.copy(&chunk, &mut out.borrow_mut())),
            Err(error) => error,
        };
        self.record_read_error(incarnation);
        if !purpose.skips_unreadable() || error.fault != DiskFault::Io {
            return Err(error);
        }
        let (bytes, lost) = Box::pin(self.salvage(file, at, len)).await?;
        if let Some(error) = lost {
            tracing::error!(%error, "skipped unreadable journal blocks during backfill; their records will be reported as corrupt");
        }
        Ok(read.copy(&bytes, &mut out.borrow_mut()))
    }
}

impl ReadPurpose {
    fn skips_unreadable(self) -> bool {
        self == ReadPurpose::Backfill(Unreadable::Zero)
    }
}

impl JournalRead {
    pub(super) fn bytes(&self) -> usize {
        (self.blocks.end - self.blocks.start) as usize
    }

    /// Copies this read's batch data from `blocks`, which were read from the journal, to `out`. Returns the number of
    /// bytes copied.
    fn copy(&self, blocks: &[u8], out: &mut [u8]) -> usize {
        self.copy_at(self.blocks.start, blocks, out)
    }

    /// Like [`JournalRead::copy`], for `blocks` that were read at journal position `at` and may hold only a part of
    /// the data.
    pub(super) fn copy_at(&self, at: u64, blocks: &[u8], out: &mut [u8]) -> usize {
        let mut copied = 0;
        for piece in &self.pieces {
            let (start, end) = (piece.journal.start.max(at), piece.journal.end.min(at + blocks.len() as u64));
            if start < end {
                let bytes = &blocks[(start - at) as usize..(end - at) as usize];
                let output_at = piece.output_at + (start - piece.journal.start) as usize;
                out[output_at..][..bytes.len()].copy_from_slice(bytes);
                copied += bytes.len();
            }
        }
        copied
    }
}

/// Plans the reads for the parts of `batches` at the segment `positions`. Batches in adjacent blocks share a read.
pub(super) fn plan_reads(batches: &[MappedBatch], positions: &Range<u64>) -> Vec<JournalRead> {
    let mut reads: Vec<JournalRead> = Vec::new();
    for batch in batches {
        let (mut at, end) = (positions.start.max(batch.position.into()), positions.end.min(batch.end()));
        while at < end {
            let from = batch.journal_position + (at - u64::from(batch.position));
            let first_block = from / BLOCK_BYTES * BLOCK_BYTES;
            let to = (from + (end - at)).min(first_block + IO_BYTES_MAX as u64);
            let blocks = first_block..to.next_multiple_of(BLOCK_BYTES);
            let piece = Piece { journal: from..to, output_at: (at - positions.start) as usize };
            match reads.last_mut() {
                Some(last)
                    if blocks.start <= last.blocks.end
                        && blocks.end <= last.blocks.start + IO_BYTES_MAX as u64 =>
                {
                    last.blocks.end = blocks.end;
                    last.pieces.push(piece);
                }
                _ => reads.push(JournalRead { blocks, pieces: vec![piece], is_shared: false }),
            }
            at += to - from;
        }
    }
    reads
}
