//! A run of batches that is read and checked as a unit.

use std::ops::Range;

use base::record::BatchHeader;
use base::{Bug, Offset, planted};
use bytes::Bytes;

/// An aborted transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RemoteAborted {
    /// The producer ID.
    pub producer: i64,
    /// The offset of the transaction's first record.
    pub first: Offset,
    /// The offset of the transaction's abort marker.
    pub last: Offset,
}

impl RemoteAborted {
    /// Returns whether the transaction, from its first record to its marker, overlaps `from..end`.
    pub(super) fn overlaps(&self, from: Offset, end: Offset) -> bool {
        self.first < end && from <= self.last
    }
}

/// The result of a remote read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RemoteBatches {
    /// The block that holds the batches. It stays allocated as a whole for as long as any part of it is kept.
    pub block: Bytes,
    /// The position of the batches in the block. They are whole, and the first ends above the requested offset.
    pub range: Range<usize>,
    /// The offset to read next: the one after the last batch, or the requested offset if the result is empty.
    pub next: Offset,
    /// Whether the read stopped because the next batch would exceed the byte limit.
    pub full: bool,
    /// The aborted transactions that overlap these batches, in marker order.
    pub aborted: Vec<RemoteAborted>,
    /// Whether `aborted` may be incomplete, so that `read_committed` consumers must not get these batches.
    pub has_unknown_outcomes: bool,
}

impl RemoteBatches {
    pub(crate) fn empty(next: Offset, full: bool) -> RemoteBatches {
        RemoteBatches {
            block: Bytes::new(),
            range: 0..0,
            next,
            full,
            aborted: Vec::new(),
            has_unknown_outcomes: false,
        }
    }

    /// Returns the batches, without copying them.
    #[must_use]
    pub fn bytes(&self) -> Bytes {
        self.block.slice(self.range.clone())
    }
}

/// A row of an object's block table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BlockInfo {
    /// The end of the previous block, so that offsets removed by compaction belong to the block that follows them.
    pub(crate) base: Offset,
    /// The offset after the last batch.
    pub(crate) end: Offset,
    /// The position in the object.
    pub(crate) start: u32,
    pub(crate) bytes: u32,
    pub(crate) max_timestamp: i64,
    pub(crate) crc: u32,
    /// See [`RemoteBatches::has_unknown_outcomes`].
    pub(crate) has_unknown_outcomes: bool,
}

impl BlockInfo {
    /// The block's bytes in the object.
    pub(crate) fn range(&self) -> Range<u64> {
        u64::from(self.start)..u64::from(self.start) + u64::from(self.bytes)
    }
}

/// Everything that the index says about a block, so that the block can be loaded and read without the index.
#[derive(Debug)]
pub(crate) struct BlockRef {
    pub(crate) info: BlockInfo,
    /// The position in the remote log after the block.
    pub(crate) end_position: u64,
    pub(crate) aborted: Box<[RemoteAborted]>,
}

impl BlockRef {
    /// The heap memory of the loaded block.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.info.bytes as usize + size_of_val(&*self.aborted)
    }

    /// Checks the downloaded bytes. The error describes the corruption.
    pub(crate) fn verify(self, bytes: Bytes) -> Result<Block, &'static str> {
        let crc = crc32c::crc32c(&bytes);
        if crc == !self.info.crc {
            return Err(
                "the requested offsets were corrupt before their upload, so restoring the object does not help",
            );
        }
        if crc != self.info.crc && !planted(Bug::RemoteReadUnchecked) {
            return Err("a block does not match its checksum");
        }
        // A last batch that ends where the block does guarantees that every read in the block makes progress.
        let last = batches(&bytes).last().map(|(range, header)| (range.end, header.next_offset()));
        if last != Some((self.info.bytes as usize, self.info.end)) {
            return Err("the batches of a block do not match the index");
        }
        Ok(Block { info: self.info, end_position: self.end_position, aborted: self.aborted, bytes })
    }
}

/// A block that has passed its checks.
#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) info: BlockInfo,
    /// The position in the remote log after the block.
    pub(crate) end_position: u64,
    aborted: Box<[RemoteAborted]>,
    bytes: Bytes,
}

impl Block {
    /// Returns the batches that end above `from`, up to `bytes_max`. `at_least_one` exempts the first batch.
    pub(crate) fn read(&self, from: Offset, bytes_max: usize, at_least_one: bool) -> RemoteBatches {
        let (mut taken, mut next, mut full) = (None::<Range<usize>>, from, false);
        for (range, header) in self.batches_from(from) {
            let start = taken.as_ref().map_or(range.start, |taken| taken.start);
            if range.end - start > bytes_max && !(at_least_one && taken.is_none()) {
                full = true;
                break;
            }
            (taken, next) = (Some(start..range.end), header.next_offset());
        }
        let Some(taken) = taken else { return RemoteBatches::empty(from, full) };
        let aborted = self.aborted.iter().filter(|txn| txn.overlaps(from, next)).copied().collect();
        let has_unknown_outcomes = self.info.has_unknown_outcomes;
        RemoteBatches { block: self.bytes.clone(), range: taken, next, full, aborted, has_unknown_outcomes }
    }

    /// The largest timestamp of the batches that end above `from`, or −1.
    pub(crate) fn max_timestamp_from(&self, from: Offset) -> i64 {
        self.batches_from(from).map(|(_, header)| header.max_timestamp()).fold(-1, i64::max)
    }

    fn batches_from(&self, from: Offset) -> impl Iterator<Item = (Range<usize>, &BatchHeader)> {
        batches(&self.bytes).skip_while(move |(_, header)| header.next_offset() <= from)
    }
}

/// Iterates over the ranges and headers of the batches in `bytes`, up to the first incomplete one.
pub(super) fn batches(bytes: &[u8]) -> impl Iterator<Item = (Range<usize>, &BatchHeader)> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let rest = &bytes[at..];
        let header = BatchHeader::peek(rest)?;
        let size = header.total_bytes().filter(|&size| size <= rest.len())?;
        at += size;
        Some((at - size..at, header))
    })
}
