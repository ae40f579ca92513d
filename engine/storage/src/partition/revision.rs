//! Lets reads and directory moves detect that a partition's segment files were replaced while they were being read or
//! copied.

/// The progress of renaming files to replace closed segments.
///
/// ```text
///   Idle ──▶ InProgress ──▶ Idle
///                └─▶ Failed ──▲
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum SwapState {
    /// The files on disk match the segment list.
    #[default]
    Idle,
    /// Files are being renamed. Reads wait briefly.
    InProgress,
    /// A rename failed. Reads return a storage error until a retry succeeds.
    Failed,
}

/// A counter that increases whenever a partition's segment files may have been replaced, and the state of the segment
/// swap or file copy in progress.
#[derive(Debug, Default)]
pub(crate) struct FileRevision {
    number: u64,
    swap: SwapState,
    is_being_copied: bool,
}

impl FileRevision {
    /// Returns the revision for a partition that has moved to this core. The new revision invalidates any data that
    /// was read while this core hosted the partition earlier.
    pub(super) fn moved_in(generation: u32) -> FileRevision {
        FileRevision { number: u64::from(generation) << u32::BITS, ..FileRevision::default() }
    }

    /// Returns the revision after a truncation. The new revision invalidates reads in flight and any copy to another
    /// log directory.
    pub(super) fn rebuilt(&self) -> FileRevision {
        assert!(self.swap == SwapState::Idle, "cannot rebuild a partition whose swap is {:?}", self.swap);
        FileRevision { number: self.number + 1, ..FileRevision::default() }
    }

    #[inline]
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    pub(crate) fn swap(&self) -> SwapState {
        self.swap
    }

    /// Whether the files are being copied to another log directory, or prepared for another core.
    pub(crate) fn is_being_copied(&self) -> bool {
        self.is_being_copied
    }

    /// Moves a segment swap to its next state, which starts a new revision.
    pub(crate) fn advance_swap(&mut self, to: SwapState) {
        let is_legal = (self.swap == SwapState::Idle) == (to == SwapState::InProgress);
        assert!(is_legal, "a segment swap cannot go from {:?} to {to:?}", self.swap);
        self.swap = to;
        self.number += 1;
    }

    pub(crate) fn begin_copy(&mut self) {
        self.is_being_copied = true;
    }

    /// Records that the files are no longer being copied to another log directory. Does nothing if no copy began or a
    /// truncation has already ended it.
    pub(crate) fn end_copy(&mut self) {
        self.is_being_copied = false;
    }

    /// Records an attempt to repair corruption. A copy to another log directory may already contain the corrupt
    /// bytes, so a copy in progress must start again.
    pub(crate) fn on_repair(&mut self) {
        self.number += u64::from(self.is_being_copied);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_of_a_swap_starts_a_revision() {
        let mut files = FileRevision::default();
        let steps = [SwapState::InProgress, SwapState::Failed, SwapState::Failed, SwapState::Idle];
        for (number, step) in (1..).zip(steps) {
            files.advance_swap(step);
            assert_eq!((files.number(), files.swap()), (number, step));
        }
    }

    #[test]
    #[should_panic(expected = "cannot go from Idle to Failed")]
    fn swap_cannot_fail_before_it_begins() {
        FileRevision::default().advance_swap(SwapState::Failed);
    }

    #[test]
    fn repair_starts_a_revision_only_during_a_copy() {
        let mut files = FileRevision::default();
        files.on_repair();
        assert_eq!(files.number(), 0);
        files.begin_copy();
        files.on_repair();
        assert_eq!(files.number(), 1);
    }
}
