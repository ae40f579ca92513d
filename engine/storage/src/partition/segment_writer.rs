//! The write state of a partition's active segment.

use std::rc::Weak;
use std::time::Duration;

use base::io::Disk;
use base::{Instant, Offset};

use crate::log::IndexTail;

/// The old contents of an active segment's file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentResidue {
    /// The file position at which they end.
    pub(super) end: u64,
    /// When they must be erased.
    pub(super) deadline: Instant,
}

impl SegmentResidue {
    pub(crate) fn new(end: u64, deadline: Instant) -> SegmentResidue {
        SegmentResidue { end, deadline }
    }
}

/// Tracks how much of the active segment is allocated, written and flushed.
pub(crate) struct ActiveSegment<D: Disk> {
    /// The number of bytes in full blocks, whether written or deferred.
    pub(crate) aligned: u64,
    /// The partial last block, also called the open block: the bytes after `aligned`.
    pub(crate) open: Vec<u8>,
    /// Whether the files have their exact length and include the partial last block.
    pub(crate) sealed: bool,
    pub(crate) index: IndexTail,
    /// The log file, if it is open. It may be closed whenever no write is in progress.
    pub(crate) file: Weak<D::File>,
    /// The file has been opened before, so it exists and `reserved` is valid.
    pub(crate) opened: bool,
    /// The file size that preallocation has requested, in bytes. Before the file is opened, its measured size or 0.
    pub(crate) allocated: u64,
    /// The file size that is known to be allocated, in bytes. Extents must lie below this size.
    pub(crate) reserved: u64,
    /// If the file is reused from a deleted segment, the number of leading bytes that held flushed data. Writes
    /// overwrite those bytes in place.
    pub(crate) recycled_bytes: u64,
    /// The segment's directory entries are durable, so an extent may refer to the segment.
    pub(crate) directory_synced: bool,
    /// The number of bytes, in full blocks, that a successful flush covers.
    pub(crate) flushed: u64,
    /// The value that `flushed` takes when the current checkpoint's flush succeeds.
    pub(crate) flushing: u64,
    /// The segment's size after the last deferred write. While the segment still has this size, all bytes of its
    /// partial last block belong to deferred batches.
    pub(crate) deferred_to: u64,
    /// The segment's size when its state was loaded. Truncation and salvage read the partial last block from disk
    /// without verifying it, so a block that begins below this position must not be cached as written.
    pub(crate) loaded_bytes: u32,
    /// The deleted records that the file may still hold.
    pub(super) residue: Option<SegmentResidue>,
    /// When the previous segment was rolled or, if that is unknown, when the file was first opened.
    pub(super) began_at: Option<Instant>,
    /// How long the previous segment was active, which predicts how long this one will be. Zero if that is unknown.
    pub(crate) previous_fill_time: Duration,
}

impl<D: Disk> ActiveSegment<D> {
    /// Creates the state of an empty segment with base offset `base`.
    pub(crate) fn new(base: Offset) -> Self {
        let index = IndexTail::new(base);
        ActiveSegment {
            aligned: 0,
            open: Vec::new(),
            sealed: true,
            index,
            file: Weak::new(),
            opened: false,
            allocated: 0,
            reserved: 0,
            recycled_bytes: 0,
            directory_synced: false,
            flushed: 0,
            flushing: 0,
            deferred_to: 0,
            loaded_bytes: 0,
            residue: None,
            began_at: None,
            previous_fill_time: Duration::ZERO,
        }
    }

    /// Returns the segment's size in bytes, which is also the position of the next batch.
    pub(crate) fn size(&self) -> u64 {
        self.aligned + self.open.len() as u64
    }
}
