//! Tracks the *residue* of journal files: the bytes that may hold deleted records, and when they must be erased.
//!
//! The journal does not know which frames hold which records, so a deletion gives a deadline to everything that the
//! files hold at that time. Later frames usually overwrite those bytes before the deadline.
//!
//! ```text
//! | header | frames of the latest use | tail: left from earlier uses | zeros |
//! ```

use std::collections::BTreeMap;
use std::ops::Range;

use base::Instant;

use super::layout::FILE_HEADER_BYTES;

/// The residue of one file.
#[derive(Clone, Copy, Debug)]
struct FileResidue {
    frames_end: u64,
    /// The file holds only zeros from here on. It has a tail if this exceeds `frames_end`.
    written_end: u64,
    frames_deadline: Option<Instant>,
    tail_deadline: Option<Instant>,
}

impl FileResidue {
    fn with_frames_to(end: u64) -> FileResidue {
        FileResidue { frames_end: end, written_end: end, frames_deadline: None, tail_deadline: None }
    }

    fn has_tail(&self) -> bool {
        self.written_end > self.frames_end
    }

    fn deadline(&self) -> Option<Instant> {
        let tail_deadline = self.tail_deadline.filter(|_| self.has_tail());
        self.frames_deadline.into_iter().chain(tail_deadline).min()
    }
}

/// The residue of one lane's files, by file number.
#[derive(Debug, Default)]
pub(crate) struct JournalResidue {
    files: BTreeMap<u32, FileResidue>,
    /// The time against which [`Self::is_overdue`] compares the deadlines.
    now: Instant,
}

impl JournalResidue {
    /// Records a file from an earlier run, any part of which may hold records.
    pub(super) fn adopt(&mut self, number: u32, bytes: u64) {
        self.files.insert(number, FileResidue::with_frames_to(bytes));
    }

    /// Records a frame that ends at position `end`.
    pub(super) fn add_frame(&mut self, number: u32, end: u64) {
        let file = self.files.entry(number).or_insert(FileResidue::with_frames_to(end));
        file.frames_end = end;
        file.written_end = file.written_end.max(end);
    }

    /// Records that the next frames start at the beginning of the file again, which turns its contents into the tail.
    pub(super) fn reuse(&mut self, number: u32) {
        if let Some(file) = self.files.get_mut(&number) {
            file.tail_deadline = file.deadline();
            file.frames_deadline = None;
            file.frames_end = FILE_HEADER_BYTES;
        }
    }

    /// Records that the frames of the file's latest use may not have been written, and so may have overwritten nothing.
    pub(super) fn undo_frames(&mut self, number: u32) {
        if let Some(file) = self.files.get_mut(&number) {
            file.frames_end = FILE_HEADER_BYTES;
        }
    }

    pub(super) fn forget(&mut self, number: u32) {
        self.files.remove(&number);
    }

    /// Requires everything that the files hold now to be erased at `deadline`, unless it has an earlier one.
    pub(crate) fn set_deadline(&mut self, deadline: Instant) {
        for file in self.files.values_mut() {
            if file.frames_end > FILE_HEADER_BYTES {
                file.frames_deadline.get_or_insert(deadline);
            }
            if file.has_tail() {
                file.tail_deadline.get_or_insert(deadline);
            }
        }
    }

    /// Replaces the deadlines that a file has.
    pub(super) fn postpone(&mut self, number: u32, deadline: Instant) {
        if let Some(file) = self.files.get_mut(&number) {
            file.frames_deadline = file.frames_deadline.and(Some(deadline));
            file.tail_deadline = file.tail_deadline.and(Some(deadline));
        }
    }

    /// Makes the files overdue whose deadline is not after `now`.
    pub(crate) fn set_now(&mut self, now: Instant) {
        self.now = now;
    }

    pub(crate) fn is_overdue(&self, number: u32) -> bool {
        self.files.get(&number).and_then(FileResidue::deadline).is_some_and(|deadline| deadline <= self.now)
    }

    /// Returns the file's tail if its deadline is not after `horizon`. A file whose frames are due by then too is left
    /// alone, because it will be either overwritten or deleted.
    pub(super) fn tail_due_by(&self, number: u32, horizon: Instant) -> Option<Range<u64>> {
        let file = self.files.get(&number)?;
        let is_due = |deadline: Option<Instant>| deadline.is_some_and(|deadline| deadline <= horizon);

        (file.has_tail() && is_due(file.tail_deadline) && !is_due(file.frames_deadline))
            .then_some(file.frames_end..file.written_end)
    }

    /// Records that the tail was overwritten with zeros from position `from` on.
    pub(super) fn shorten_tail(&mut self, number: u32, from: u64) {
        if let Some(file) = self.files.get_mut(&number) {
            file.written_end = from;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: u32 = 3;
    const END: u64 = 10 * FILE_HEADER_BYTES;

    /// A file that was reused after a deletion with a deadline of 100.
    fn reused() -> JournalResidue {
        let mut residue = JournalResidue::default();
        residue.add_frame(FILE, END);
        residue.set_deadline(Instant(100));
        residue.reuse(FILE);
        residue
    }

    #[test]
    fn file_is_overdue_until_frames_have_overwritten_all_of_it() {
        let mut residue = reused();
        residue.add_frame(FILE, END / 2);
        assert!(!residue.is_overdue(FILE));

        residue.set_now(Instant(100));
        assert!(residue.is_overdue(FILE));

        residue.add_frame(FILE, END);
        assert!(!residue.is_overdue(FILE));

        residue.undo_frames(FILE);
        assert!(residue.is_overdue(FILE));
    }

    #[test]
    fn tail_keeps_its_deadline_through_later_deletions_and_uses() {
        let mut residue = reused();
        residue.add_frame(FILE, END / 2);
        residue.set_deadline(Instant(200));
        residue.reuse(FILE);
        residue.add_frame(FILE, END / 2);

        assert_eq!(residue.tail_due_by(FILE, Instant(99)), None);
        assert_eq!(residue.tail_due_by(FILE, Instant(100)), Some(END / 2..END));

        residue.shorten_tail(FILE, END / 2);
        residue.set_now(Instant(200));
        assert!(!residue.is_overdue(FILE));
    }
}
