//! The names of cache entries and pages.

use base::io::IO_BYTES_MAX;
use base::{Offset, PartitionKey};

/// The size of a page.
pub(crate) const PAGE_BYTES: u64 = IO_BYTES_MAX as u64;

/// The files whose entries share a version.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum CacheOwner {
    Partition(PartitionKey),
    /// A journal file, by incarnation, which changes when the file is reused.
    Journal(u64),
}

/// What an entry holds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum EntryKind {
    /// Bytes that the segment writer produced for a `.log` file.
    Records,
    /// Blocks that the segment writer produced for an `.index` file.
    OffsetIndex,
    /// A page that was read from disk.
    Page,
}

/// Identifies an entry among those of its owner. The entries of a segment are adjacent in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct EntryKey {
    /// The segment's base offset, or zero in a journal file.
    pub(super) base: Offset,
    pub(super) kind: EntryKind,
    /// The file position of the entry's first byte.
    pub(super) position: u64,
}

impl EntryKey {
    /// Returns the lowest key of the segment with base offset `base`.
    pub(super) fn first_of(base: Offset) -> EntryKey {
        EntryKey { base, kind: EntryKind::Records, position: 0 }
    }
}

/// Identifies a page, which is an aligned 256 KiB range of a segment or a journal file.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PageId {
    pub(super) owner: CacheOwner,
    /// The owner's version when the file was opened.
    pub(super) version: u64,
    pub(super) base: Offset,
    pub(super) number: u64,
}

impl PageId {
    /// Returns another page of the same file.
    pub(crate) fn with_number(self, number: u64) -> PageId {
        PageId { number, ..self }
    }

    /// Returns the file position of the page's first byte.
    pub(crate) fn position(self) -> u64 {
        self.number * PAGE_BYTES
    }

    pub(super) fn key(self) -> EntryKey {
        EntryKey { base: self.base, kind: EntryKind::Page, position: self.position() }
    }
}
