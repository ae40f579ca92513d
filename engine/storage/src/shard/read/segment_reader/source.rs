//! A segment opened for reading.

use base::io::{Disk, DiskError, DiskOp, FileName, IO_BYTES_MAX};
use base::{Offset, PartitionKey};

use super::page_reads::SegmentPage;
use crate::log::names::SegmentFile;
use crate::partition::segment_file::SegmentHandle;
use crate::shard::cache::key::PageId;

/// A segment opened for reading. Its length is fixed when it is opened.
pub(crate) struct SegmentSource<D: Disk> {
    pub(crate) key: PartitionKey,
    /// The partition's revision when the segment was opened.
    pub(crate) revision: u64,
    pub(crate) base: Offset,
    /// The segment's length in bytes.
    pub(crate) end: u64,
    /// The end offset (exclusive) that corresponds to `end`.
    pub(crate) end_offset: Offset,
    /// The number of bytes on disk. The remaining bytes are in `open_block`.
    pub(crate) on_disk: u64,
    pub(crate) open_block: Option<D::Chunk>,
    /// The segment's `.log` file, or `None` if none of the segment is on disk yet.
    pub(super) file: Option<SegmentHandle<D>>,
    /// The segment's first page in the record cache.
    pub(super) first_page: PageId,
}

impl<D: Disk> SegmentSource<D> {
    /// Returns the segment's `.log` file.
    ///
    /// # Errors
    /// None of the segment is on disk yet.
    pub(crate) fn file(&self) -> Result<&D::File, DiskError> {
        self.file.as_deref().ok_or_else(|| short_file_error(self))
    }

    /// Limits reads to the bytes before `position`.
    pub(crate) fn end_at(&mut self, position: u64) {
        self.end = self.end.min(position);
        if position <= self.on_disk {
            self.on_disk = position;
            self.open_block = None;
        }
    }

    /// Returns the page that contains a file position.
    pub(crate) fn page_at(&self, position: u64) -> SegmentPage {
        self.page(position / IO_BYTES_MAX as u64)
    }

    pub(super) fn page(&self, number: u64) -> SegmentPage {
        let id = self.first_page.with_number(number);
        SegmentPage { key: self.key, revision: self.revision, base: self.base, id }
    }
}

/// The error for a segment file that is shorter than the checkpoint recorded.
pub(crate) fn short_file_error<D: Disk>(source: &SegmentSource<D>) -> DiskError {
    DiskError::found(DiskOp::Read, file_name(source))
}

fn file_name<D: Disk>(source: &SegmentSource<D>) -> FileName {
    FileName::partition_dir(source.key).join(SegmentFile::Log.name(source.base))
}
