//! Keys and handles of segment files.

use std::rc::Rc;

use base::io::{Disk, FileName};
use base::{Offset, PartitionKey};

use crate::log::names::SegmentFile;

/// A shared handle that keeps a segment file open.
pub(crate) type SegmentHandle<D> = Rc<<D as Disk>::File>;

/// Identifies a segment's log file or one of its index files.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct FileKey {
    pub(crate) partition: PartitionKey,
    /// The segment's base offset.
    pub(crate) base: Offset,
    pub(crate) kind: SegmentFile,
}

impl FileKey {
    /// Returns the file's path in the data directory.
    pub(crate) fn name(&self) -> FileName {
        FileName::partition_dir(self.partition).join(self.kind.name(self.base))
    }
}
