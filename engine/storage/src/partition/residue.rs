//! The *residue* of an active segment: the bytes of a deleted segment that remain in its file, because the file was
//! reused. Writes overwrite the residue, and a roll truncates the rest.

use base::Instant;
use base::io::Disk;

use super::hosted::Partition;
use super::segment_writer::SegmentResidue;

/// The end of a residue whose file has not been measured.
const UNMEASURED: u64 = u64::MAX;

impl<D: Disk> Partition<D> {
    /// The part of the residue that is not overwritten yet. The partial last block is only in memory, so it does not
    /// count as written.
    fn residue(&self) -> Option<SegmentResidue> {
        self.segment.residue.filter(|residue| residue.end > self.segment.aligned)
    }

    pub(crate) fn has_residue(&self) -> bool {
        self.residue().is_some()
    }

    /// Whether the active segment must be rolled, because its residue was not overwritten in time.
    pub(crate) fn has_overdue_residue(&self, now: Instant) -> bool {
        self.residue().is_some_and(|residue| residue.end != UNMEASURED && residue.deadline <= now)
    }

    pub(crate) fn set_residue(&mut self, residue: Option<SegmentResidue>) {
        self.segment.residue = residue;
    }

    /// Treats everything after the records in the active segment's file as residue, unless the file has its exact
    /// length. Nothing on disk records whether a file was reused.
    pub(crate) fn suspect_residue(&mut self, deadline: Instant) {
        if !self.segment.sealed || self.segment.size() == 0 {
            self.segment.residue = Some(SegmentResidue::new(UNMEASURED, deadline));
        }
    }

    /// Whether [`Self::on_residue_measured`] is needed.
    pub(crate) fn has_unmeasured_residue(&self) -> bool {
        self.segment.residue.is_some_and(|residue| residue.end == UNMEASURED)
    }

    /// Records the length of the active segment's file, which bounds a suspected residue.
    pub(crate) fn on_residue_measured(&mut self, file_bytes: u64) {
        if let Some(residue) = &mut self.segment.residue {
            residue.end = residue.end.min(file_bytes);
        }
    }

    /// Whether the active segment has never been written, so that a file of its name holds none of its records.
    pub(crate) fn has_unwritten_active_segment(&self) -> bool {
        !self.segment.opened && self.segment.size() == 0
    }
}
