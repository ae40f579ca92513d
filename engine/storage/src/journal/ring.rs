//! Assigns frames to journal files and tracks when each file can be reused.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use base::Instant;
use base::io::BLOCK;

use super::lane::Lane;
use super::layout::FILE_HEADER_BYTES;
use super::residue::JournalResidue;

/// A journal file in use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct JournalFile {
    /// The file's number, which determines its lane and its name.
    pub number: u32,
    /// The file's length in bytes.
    pub bytes: u64,
}

impl JournalFile {
    /// The lane that owns the file.
    #[must_use]
    pub fn lane(self) -> Lane {
        Lane::of_file(self.number)
    }
}

/// A byte position in a core's journal files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct JournalLocation {
    /// The file's number.
    pub file: u32,
    /// The file's incarnation.
    pub incarnation: u64,
    /// The byte position in the file.
    pub position: u64,
}

/// The state of a journal file that must be kept because it has the only copy of batches that are not in their
/// segments yet.
#[derive(Clone, Copy, Debug)]
enum HeldFile {
    /// The file still has frames that no checkpoint covers.
    InUse,
    /// A checkpoint covers the file's frames, so it is no longer part of the ring. It can be reused once its batches
    /// are no longer needed.
    Retained(JournalFile),
    /// The file was removed from the ring after an I/O error. It is deleted once its batches are no longer needed.
    Failed(JournalFile),
}

/// A file that holds frames.
#[derive(Clone, Copy, Debug)]
struct UsedFile {
    file: JournalFile,
    last_sequence: u64,
    /// The position of the next frame.
    end: u64,
    /// Frames before this position are covered by a checkpoint.
    covered: u64,
}

/// A file that must not be reused, even if it is free, while the header of its successor `next` is not durable.
#[derive(Clone, Copy, Debug)]
struct PinnedFile {
    file: JournalFile,
    next: JournalFile,
}

/// The journal files of one lane, in order of use.
///
/// A file cycles through `active → sealed → free → active`. [`JournalRing::trim`] frees a sealed file once a checkpoint
/// covers its last frame. If no free file is usable, the active file is reused as soon as all its frames are covered.
///
/// After an I/O error, a file goes `active → failed → deletable` and is never written again. It becomes deletable once
/// a checkpoint covers its last frame.
#[derive(Debug, Default)]
pub struct JournalRing {
    /// The highest sequence number that a checkpoint covers.
    covered: u64,
    /// The active file's number and write position when the current checkpoint started.
    mark: Option<(u32, u64)>,
    active: Option<UsedFile>,
    sealed: VecDeque<UsedFile>,
    free: VecDeque<JournalFile>,
    /// Failed files with frames that no checkpoint covers yet.
    failed: Vec<UsedFile>,
    /// Failed and surplus files that recovery no longer needs.
    deletable: Vec<JournalFile>,
    pinned: Option<PinnedFile>,
    held: BTreeMap<u32, HeldFile>,
    pub(crate) residue: JournalResidue,
    /// A free file that cannot be used while zeros are written to its tail.
    zeroing: Option<JournalFile>,
}

impl JournalRing {
    /// Creates a ring without files.
    #[must_use]
    pub fn new() -> JournalRing {
        JournalRing::default()
    }

    /// Returns the number of active, sealed and free files.
    #[must_use]
    pub fn files(&self) -> usize {
        self.sealed.len() + self.free.len() + usize::from(self.active.is_some())
    }

    /// Returns the total size of the frames that no checkpoint covers yet.
    #[must_use]
    pub fn bytes_used(&self) -> u64 {
        let sealed: u64 = self.sealed.iter().map(|u| u.end).sum();
        sealed + self.active.map_or(0, |u| u.end - u.covered)
    }

    /// Returns the total size of the active, sealed and free files.
    #[must_use]
    pub fn bytes_total(&self) -> u64 {
        let free: u64 = self.free.iter().map(|f| f.bytes).sum();
        free + self.sealed.iter().chain(&self.active).map(|u| u.file.bytes).sum::<u64>()
    }

    /// Returns the space that frames can use without a checkpoint or a new file.
    #[must_use]
    #[inline]
    pub fn bytes_writable(&self) -> u64 {
        let free: u64 = self.free.iter().map(|f| f.bytes).sum();
        free + self.active.map_or(0, |u| u.file.bytes.saturating_sub(u.end))
    }

    /// Returns the size of the largest file, which limits the size of a frame.
    #[must_use]
    #[inline]
    pub fn bytes_largest(&self) -> u64 {
        let free = self.free.iter().map(|f| f.bytes);
        free.chain(self.sealed.iter().chain(&self.active).map(|u| u.file.bytes)).max().unwrap_or(0)
    }

    /// Whether any file has at least `bytes`. Every append checks this, and the active file usually decides it.
    #[inline]
    pub(crate) fn has_file_of(&self, bytes: u64) -> bool {
        self.active.is_some_and(|active| bytes <= active.file.bytes) || bytes <= self.bytes_largest()
    }

    /// Whether there is a free file.
    #[must_use]
    pub fn has_free(&self) -> bool {
        !self.free.is_empty()
    }

    /// Returns the file that frames are currently written to.
    #[must_use]
    pub fn active(&self) -> Option<JournalFile> {
        self.active.map(|used| used.file)
    }

    /// Returns the position of the next frame in the active file, or 0 if no file is active.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.active.map_or(0, |used| used.end)
    }

    /// The free files, in order of use.
    pub fn free_files(&self) -> impl Iterator<Item = JournalFile> {
        self.free.iter().copied()
    }

    /// Prevents reuse of the file that [`JournalRing::advance`] has just sealed. The file stays pinned until
    /// [`JournalRing::unpin`], or until the active file has failed and a checkpoint covers the failed file.
    ///
    /// Returns false if another file is still pinned or there is no file to pin.
    pub fn pin_previous(&mut self) -> bool {
        let (None, Some(last), Some(active)) = (self.pinned, self.sealed.back(), self.active) else {
            return false;
        };
        self.pinned = Some(PinnedFile { file: last.file, next: active.file });
        true
    }

    /// Allows the file that was pinned by `pin_previous` to be reused again. Call this once the header of the next
    /// file is durable.
    pub fn unpin(&mut self) {
        self.pinned = None;
    }

    /// Records the write position at the start of a checkpoint. The next call to `trim` treats the frames before that
    /// position as included in the checkpoint.
    pub fn mark_checkpoint_start(&mut self) {
        self.mark = self.active.map(|used| (used.file.number, used.end));
    }

    /// Adds a newly prepared file to the free list.
    pub fn add(&mut self, file: JournalFile) {
        assert!(
            self.members().all(|member| member.number != file.number),
            "added journal file {} twice",
            file.number
        );
        self.free.push_back(file);
    }

    /// Adds an existing file whose frames are all covered by a checkpoint. The file becomes free if `reuse` is set,
    /// and deletable otherwise. A file that `hold` protects is retained instead.
    pub fn adopt(&mut self, file: JournalFile, reuse: bool) {
        self.residue.adopt(file.number, file.bytes);
        self.release_covered(file, reuse);
    }

    fn release_covered(&mut self, file: JournalFile, reuse: bool) {
        match self.held.get_mut(&file.number) {
            Some(held) => *held = HeldFile::Retained(file),
            None if reuse => self.free.push_back(file),
            None => self.deletable.push(file),
        }
    }

    /// Keeps a file from being reused or deleted, because it has the only copy of some batches. Once a checkpoint
    /// covers its frames, the file is *retained*: it stays on disk but no longer counts as one of the ring's files.
    pub fn hold(&mut self, number: u32) {
        debug_assert!(
            self.free.iter().all(|file| file.number != number),
            "journal file {number} is already free"
        );
        self.held.entry(number).or_insert(HeldFile::InUse);
    }

    /// Ends the protection that [`JournalRing::hold`] gave a file. A file that has already left the ring becomes free
    /// if `reuse` is set and it had no I/O error, and deletable otherwise.
    pub fn release(&mut self, number: u32, reuse: bool) {
        match self.held.remove(&number) {
            Some(HeldFile::Retained(file)) if reuse => self.free.push_back(file),
            Some(HeldFile::Retained(file) | HeldFile::Failed(file)) => self.deletable.push(file),
            Some(HeldFile::InUse) | None => {}
        }
    }

    /// Whether a file is active, or has frames that no checkpoint covers.
    #[must_use]
    pub fn is_in_use(&self, number: u32) -> bool {
        self.active.iter().chain(&self.sealed).chain(&self.failed).any(|used| used.file.number == number)
    }

    /// Returns whether `hold` protects any file from reuse and deletion.
    #[must_use]
    pub fn has_held(&self) -> bool {
        !self.held.is_empty()
    }

    /// Returns the file with this number if it has left the ring and is kept only because `hold` protects it.
    #[must_use]
    pub fn retained(&self, number: u32) -> Option<JournalFile> {
        match self.held.get(&number)? {
            HeldFile::Retained(file) | HeldFile::Failed(file) => Some(*file),
            HeldFile::InUse => None,
        }
    }

    /// Returns whether a checkpoint could not free any file, because the active file is the only one with frames and
    /// `hold` protects it from reuse.
    #[must_use]
    pub fn is_blocked_by_hold(&self) -> bool {
        self.sealed.is_empty() && self.active.is_some_and(|used| self.held.contains_key(&used.file.number))
    }

    /// The highest sequence number that a checkpoint covers.
    #[must_use]
    pub fn covered(&self) -> u64 {
        self.covered
    }

    /// Reserves `bytes` for a frame in the active file and returns the file and position. Returns `None` if the frame
    /// does not fit or no file is active.
    pub fn reserve(&mut self, sequence: u64, bytes: usize) -> Option<(JournalFile, u64)> {
        let active = self.active.as_mut()?;
        if active.end + bytes as u64 > active.file.bytes {
            return None;
        }
        assert_eq!(sequence, active.last_sequence + 1, "the frames of a file must be consecutive");
        assert!(bytes > 0 && bytes.is_multiple_of(BLOCK), "frame {sequence} would share a block");
        let at = active.end;
        active.end += bytes as u64;
        active.last_sequence = sequence;
        self.residue.add_frame(active.file.number, active.end);
        Some((active.file, at))
    }

    /// Activates the next free file that fits a frame of `bytes`. Its first frame will be `first_sequence`. Returns
    /// `None` if a checkpoint must free a file first.
    pub fn advance(&mut self, first_sequence: u64, bytes: usize) -> Option<JournalFile> {
        let fits = |f: &JournalFile| FILE_HEADER_BYTES + bytes as u64 <= f.bytes;
        let is_usable = |file: &JournalFile| fits(file) && !self.is_reserved(*file);
        let not_overdue = self.free.iter().position(|file| is_usable(file) && !self.is_overdue(*file));

        let file = match not_overdue.or_else(|| self.free.iter().position(is_usable)) {
            Some(index) => self.free.remove(index)?,
            None => {
                let is_obsolete =
                    |a: &UsedFile| a.last_sequence <= self.covered && !self.held.contains_key(&a.file.number);
                self.active.filter(|a| is_obsolete(a) && fits(&a.file))?.file
            }
        };
        if let Some(full) = self.active.take()
            && full.file != file
        {
            self.sealed.push_back(full);
        }
        assert!(
            !self.is_in_use(file.number),
            "reused journal file {} before a checkpoint covered it",
            file.number
        );
        debug_assert!(!self.held.contains_key(&file.number), "reused held journal file {}", file.number);
        let (last_sequence, end) = (first_sequence - 1, FILE_HEADER_BYTES);
        self.active = Some(UsedFile { file, last_sequence, end, covered: 0 });
        self.residue.reuse(file.number);
        Some(file)
    }

    /// Whether a free file must not be reused yet.
    fn is_reserved(&self, file: JournalFile) -> bool {
        self.zeroing == Some(file) || self.pinned.is_some_and(|pinned| pinned.file == file)
    }

    /// Takes the active file out of use after an I/O error, and returns its number.
    pub fn fail_active(&mut self) -> Option<u32> {
        let failed = self.active.take()?;
        self.failed.push(failed);
        Some(failed.file.number)
    }

    /// The active, sealed and free files.
    pub fn members(&self) -> impl Iterator<Item = JournalFile> {
        self.active.iter().chain(&self.sealed).map(|used| used.file).chain(self.free.iter().copied())
    }

    /// Returns the files that have left the ring and are kept only because `hold` protects them, except those that
    /// had an I/O error.
    pub fn retained_files(&self) -> impl Iterator<Item = JournalFile> {
        self.held.values().filter_map(|held| match held {
            HeldFile::Retained(file) => Some(*file),
            HeldFile::InUse | HeldFile::Failed(_) => None,
        })
    }

    /// Marks an active, sealed, free or retained file as failed, so that it is never written again. Returns false for
    /// any other file.
    pub fn abandon(&mut self, file: JournalFile) -> bool {
        if self.active() == Some(file) {
            self.fail_active();
        } else if let Some(at) = self.sealed.iter().position(|used| used.file == file) {
            self.failed.extend(self.sealed.remove(at));
        } else if let Some(at) = self.free.iter().position(|free| *free == file) {
            self.deletable.extend(self.free.remove(at));
        } else if let Some(held @ HeldFile::Retained(_)) = self.held.get_mut(&file.number) {
            *held = HeldFile::Failed(file);
        } else {
            return false;
        }
        true
    }

    /// Returns the file to delete if the ring exceeds `bytes_max`: the largest one, and a free one among equals. A file
    /// of at least `bytes_needed` must remain.
    #[must_use]
    pub fn surplus(&self, bytes_max: u64, bytes_needed: u64) -> Option<JournalFile> {
        if self.bytes_total() <= bytes_max || self.pinned.is_some() || self.zeroing.is_some() {
            return None;
        }

        let largest = self.members().max_by_key(|file| file.bytes)?;
        self.members().any(|file| file != largest && file.bytes >= bytes_needed).then_some(largest)
    }

    /// Whether `file` is active and all other files are free.
    #[must_use]
    pub fn uses_only(&self, file: JournalFile) -> bool {
        self.sealed.is_empty() && self.active() == Some(file)
    }

    /// Marks a file for deletion if it is free.
    pub fn discard_if_free(&mut self, file: JournalFile) {
        if let Some(at) = self.free.iter().position(|free| *free == file) {
            self.deletable.extend(self.free.remove(at));
        }
    }

    /// Returns the active file to the free list. It must not contain an acknowledged frame.
    pub fn free_active(&mut self) {
        if let Some(UsedFile { file, .. }) = self.active.take() {
            self.residue.undo_frames(file.number);
            self.free.push_back(file);
        }
    }

    /// Marks the active file for deletion. It must not contain an acknowledged frame.
    pub fn discard_active(&mut self) {
        self.deletable.extend(self.active.take().map(|used| used.file));
    }

    /// Returns whether a checkpoint of the frames up to sequence number `durable` would allow a file that had an I/O
    /// error to be deleted. The last frames of that file must first have been rewritten to another file and
    /// acknowledged.
    #[must_use]
    pub fn would_release_failed(&self, durable: u64) -> bool {
        self.failed.iter().any(|used| used.last_sequence <= durable)
    }

    /// Removes and returns the failed files that can be deleted.
    pub fn take_deletable(&mut self) -> Vec<JournalFile> {
        for file in &self.deletable {
            assert!(
                !self.is_in_use(file.number),
                "deleting journal file {} before a checkpoint covered it",
                file.number
            );
            self.residue.forget(file.number);
        }
        std::mem::take(&mut self.deletable)
    }

    /// Like [`Self::take_deletable`], but keeps the shard's last journal file until a new one exists. Without an
    /// up-to-date inventory of the directory, startup cannot distinguish a shard that has no journal files from a
    /// shard that lost them.
    pub fn take_deletable_except_last(&mut self) -> Vec<JournalFile> {
        let mut files = self.take_deletable();
        if self.members().next().is_none() && self.failed.is_empty() && self.held.is_empty() {
            self.deletable.extend(files.pop());
        }
        files
    }

    /// Frees every sealed file whose frames are all at or below `covered`, the sequence number of the last checkpointed
    /// frame.
    pub fn trim(&mut self, covered: u64) {
        self.covered = self.covered.max(covered);
        if let (Some(active), Some((number, end))) = (&mut self.active, self.mark.take())
            && active.file.number == number
            && end <= active.end
        {
            active.covered = end;
        }
        let (deletable, failed): (Vec<UsedFile>, Vec<UsedFile>) =
            self.failed.drain(..).partition(|used| used.last_sequence <= covered);
        self.failed = failed;
        self.pinned.take_if(|pinned| deletable.iter().any(|used| used.file == pinned.next));
        for UsedFile { file, .. } in deletable {
            match self.held.get_mut(&file.number) {
                Some(held) => *held = HeldFile::Failed(file),
                None => self.deletable.push(file),
            }
        }
        while let Some(used) = self.sealed.pop_front_if(|used| used.last_sequence <= covered) {
            self.release_covered(used.file, true);
        }
    }
}

/// The ring's part in erasing deleted records. See [`JournalResidue`].
impl JournalRing {
    /// Whether the file may hold deleted records whose deadline has passed.
    pub(crate) fn is_overdue(&self, file: JournalFile) -> bool {
        self.residue.is_overdue(file.number)
    }

    /// Whether the active file is overdue, and a free file of at least `bytes` can take its place.
    pub(crate) fn can_leave_overdue_file(&self, bytes: u64) -> bool {
        self.active().is_some_and(|active| self.is_overdue(active))
            && self.pinned.is_none()
            && self.zeroing.is_none()
            && self.free.iter().any(|file| file.bytes >= bytes && !self.is_overdue(*file))
    }

    /// Marks the free files that are overdue for deletion. One file always remains.
    pub(crate) fn discard_overdue(&mut self) {
        for file in Vec::from_iter(self.free_files()) {
            if self.is_overdue(file) && !self.is_reserved(file) && self.files() > 1 {
                self.discard_if_free(file);
            }
        }
    }

    /// Moves the deadlines of the retained files to `deadline`.
    pub(crate) fn postpone_retained(&mut self, deadline: Instant) {
        for file in Vec::from_iter(self.retained_files()) {
            self.residue.postpone(file.number, deadline);
        }
    }

    /// Returns a free file whose tail must be erased by `horizon`, and that tail.
    pub(crate) fn tail_due_by(&self, horizon: Instant) -> Option<(JournalFile, Range<u64>)> {
        let mut files = self.free_files().filter(|file| !self.is_reserved(*file));
        files.find_map(|file| Some((file, self.residue.tail_due_by(file.number, horizon)?)))
    }

    /// Whether erasure is overwriting the file.
    pub(crate) fn is_being_zeroed(&self, file: JournalFile) -> bool {
        self.zeroing == Some(file)
    }

    /// Keeps a free file from being reused until [`Self::end_zeroing`].
    pub(crate) fn begin_zeroing(&mut self, file: JournalFile) {
        assert!(self.free.contains(&file), "zeros would replace the frames of journal file {}", file.number);
        self.zeroing = Some(file);
    }

    /// Records that the file's tail holds only zeros from `zeroed_from` on. `None` means that the write failed. It may
    /// still complete, so the file is never reused.
    pub(crate) fn end_zeroing(&mut self, zeroed_from: Option<u64>) {
        let Some(file) = self.zeroing.take() else { return };
        match zeroed_from {
            Some(from) => self.residue.shorten_tail(file.number, from),
            None => self.discard_if_free(file),
        }
    }
}
