//! Reads the batches of a segment sequentially, holding only one in memory at a time.

use std::io::{self, Read};

use base::Offset;
use base::record::{BatchHeader, HEADER_BYTES, crc_matches};
use storage::log::scan::flaw;

/// The result of reading at one position in a segment.
pub(super) enum SegmentItem {
    /// A complete batch, whose checksum has not been verified.
    Batch(StoredBatch),
    /// The end of the segment.
    End,
    /// Only zeroes remain, which are unused preallocated space.
    Unused,
    /// The bytes are not a valid batch, for the given reason.
    Broken(&'static str),
}

/// A batch as stored in a segment.
pub(super) struct StoredBatch {
    /// The batch's position in the segment.
    pub(super) position: u64,
    /// The whole encoded batch.
    pub(super) bytes: Vec<u8>,
}

impl StoredBatch {
    pub(super) fn header(&self) -> &BatchHeader {
        BatchHeader::peek(&self.bytes).expect("read with its header")
    }

    pub(super) fn is_valid(&self) -> bool {
        crc_matches(&self.bytes)
    }
}

/// A sequential reader of a segment's batches.
pub(super) struct BatchScanner<R> {
    from: R,
    position: u64,
    end: u64,
    least: Offset,
}

impl<R: Read> BatchScanner<R> {
    /// Creates a scanner for the first `end` bytes of a segment with base offset `base`.
    pub(super) fn new(from: R, end: u64, base: Offset) -> BatchScanner<R> {
        BatchScanner { from, position: 0, end, least: base }
    }

    /// Returns the position of the next batch.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Returns the lowest valid base offset for the next batch.
    pub(super) fn next_offset(&self) -> Offset {
        self.least
    }

    /// Reads the next item. Any result other than a batch ends the scan.
    pub(super) fn next(&mut self) -> io::Result<SegmentItem> {
        let left = self.end - self.position;
        if left == 0 {
            return Ok(SegmentItem::End);
        }
        let mut bytes = Vec::with_capacity(HEADER_BYTES);
        self.read_up_to(left.min(HEADER_BYTES as u64), &mut bytes)?;
        if bytes.iter().all(|&b| b == 0) {
            return self.only_zeroes(left - bytes.len() as u64);
        }
        let Some(header) = BatchHeader::peek(&bytes) else {
            return Ok(SegmentItem::Broken("incomplete batch header"));
        };
        if let Some(what) = flaw(header, left, self.least) {
            return Ok(SegmentItem::Broken(what));
        }
        let (total, next) = (header.total_bytes().unwrap_or(HEADER_BYTES), header.next_offset());
        // The buffer grows only as bytes are read, so a corrupt length cannot cause a large allocation.
        self.read_up_to((total - HEADER_BYTES) as u64, &mut bytes)?;
        if bytes.len() < total {
            return Ok(SegmentItem::Broken("the file ends inside a batch"));
        }
        let position = self.position;
        self.position += total as u64;
        self.least = next;
        Ok(SegmentItem::Batch(StoredBatch { position, bytes }))
    }

    fn read_up_to(&mut self, n: u64, into: &mut Vec<u8>) -> io::Result<()> {
        (&mut self.from).take(n).read_to_end(into).map(|_| ())
    }

    fn only_zeroes(&mut self, mut left: u64) -> io::Result<SegmentItem> {
        let mut block = vec![0; 64 * 1024];
        while left > 0 {
            let want = left.min(block.len() as u64) as usize;
            let got = self.from.read(&mut block[..want])?;
            if got == 0 {
                break;
            }
            if block[..got].iter().any(|&b| b != 0) {
                return Ok(SegmentItem::Broken("zeroes instead of a batch header, followed by more data"));
            }
            left -= got as u64;
        }
        Ok(SegmentItem::Unused)
    }
}
