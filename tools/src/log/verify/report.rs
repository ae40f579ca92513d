//! The summary of a verification.

use std::io::{self, Write};

use crate::log::lines::LinePrinter;

/// Counts of the items that were verified and the corruptions found.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Report {
    /// The number of partitions checked.
    pub(crate) partitions: u64,
    /// The number of segments checked.
    pub(crate) segments: u64,
    /// The number of batches whose checksum was verified.
    pub(crate) batches: u64,
    /// The total size of the verified batches.
    pub(crate) bytes: u64,
    /// The number of index files checked.
    pub(crate) indexes: u64,
    /// The number of journal frames after the checkpoints.
    pub(crate) frames: u64,
    /// The number of batches that exist only in the journal.
    pub(crate) batches_in_journal: u64,
    /// The number of verified segment bytes that were read from journal files, because they have not been copied to
    /// the segments yet.
    pub(crate) backlog_bytes: u64,
    /// Corruptions found.
    pub(crate) damages: u64,
}

impl Report {
    /// Prints the summary.
    ///
    /// # Errors
    /// If the write fails.
    pub(crate) fn print<W: Write>(&self, out: &mut LinePrinter<W>) -> io::Result<()> {
        let lead = if self.damages == 0 { "SOUND" } else { "DAMAGED" };
        out.line(
            "report",
            lead,
            &[
                ("partitions", self.partitions.into()),
                ("segments", self.segments.into()),
                ("batches", self.batches.into()),
                ("bytes", self.bytes.into()),
                ("indexes", self.indexes.into()),
                ("frames", self.frames.into()),
                ("batchesInJournal", self.batches_in_journal.into()),
                ("damages", self.damages.into()),
                ("backlogBytes", self.backlog_bytes.into()),
            ],
        )
    }

    /// Counts and prints one corruption.
    ///
    /// # Errors
    /// If the write fails.
    pub(crate) fn damage<W: Write>(
        &mut self,
        out: &mut LinePrinter<W>,
        file: &str,
        position: Option<u64>,
        what: &str,
    ) -> io::Result<()> {
        self.damages += 1;
        out.damage(file, position, what)
    }
}
