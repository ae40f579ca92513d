//! Assigns frames to journal files and tracks when each file can be reused.

use std::collections::{BTreeMap, VecDeque};

use base::io::BLOCK;

use super::lane::Lane;
use super::layout::FILE_HEADER_BYTES;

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

/// The state of a file that holds the only copy of some batches.
#[derive(Clone, Copy, Debug)]
enum HeldFile {
    /// No checkpoint covers all its frames yet.
    InUse,
    /// The file has left the ring, and can return to it.
    Retained(JournalFile),
    /// The file has left the ring after an I/O error.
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

    /// Returns the size of the largest file, which limits the size of a frame.
    #[must_use]
    pub fn bytes_largest(&self) -> u64 {
        let free = self.free.iter().map(|f| f.bytes);
        free.chain(self.sealed.iter().chain(&self.active).map(|u| u.file.bytes)).max().unwrap_or(0)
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

    /// Prevents reuse of the file that [`JournalRing::advance`] has just sealed. The pin lasts until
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

    /// Releases the pinned file. Call this once the header of its successor is durable.
    pub fn unpin(&mut self) {
        self.pinned = None;
    }

    /// Records the write position at the start of a checkpoint. The next trim counts the frames before that position as
    /// covered.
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

    /// Adds a file whose frames a checkpoint covers. Unless it is held, it becomes free or, without `reuse`, deletable.
    pub fn adopt(&mut self, file: JournalFile, reuse: bool) {
        match self.held.get_mut(&file.number) {
            Some(held) => *held = HeldFile::Retained(file),
            None if reuse => self.free.push_back(file),
            None => self.deletable.push(file),
        }
    }

    /// Keeps a file from being reused or deleted. Once a checkpoint covers its frames it is *retained*: it leaves the
    /// ring and no longer counts as one of its files.
    pub fn hold(&mut self, number: u32) {
        debug_assert!(
            self.free.iter().all(|file| file.number != number),
            "journal file {number} is already free"
        );
        self.held.entry(number).or_insert(HeldFile::InUse);
    }

    /// Ends [`JournalRing::hold`]. A retained file becomes free or, without `reuse` or after an I/O error, deletable.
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

    /// Whether any file is held.
    #[must_use]
    pub fn has_held(&self) -> bool {
        !self.held.is_empty()
    }

    /// Returns a held file once it has left the ring.
    #[must_use]
    pub fn retained(&self, number: u32) -> Option<JournalFile> {
        match self.held.get(&number)? {
            HeldFile::Retained(file) | HeldFile::Failed(file) => Some(*file),
            HeldFile::InUse => None,
        }
    }

    /// Whether the only file with frames is the active one and is held, so that no checkpoint can free a file.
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
        Some((active.file, at))
    }

    /// Activates the next free file that fits a frame of `bytes`. Its first frame will be `first_sequence`. Returns
    /// `None` if a checkpoint must free a file first.
    pub fn advance(&mut self, first_sequence: u64, bytes: usize) -> Option<JournalFile> {
        let fits = |f: &JournalFile| FILE_HEADER_BYTES + bytes as u64 <= f.bytes;
        let pinned = self.pinned.map(|pinned| pinned.file);
        let file = match self.free.iter().position(|file| fits(file) && pinned != Some(*file)) {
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
        Some(file)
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

    /// The held files that have left the ring and have not failed.
    pub fn retained_files(&self) -> impl Iterator<Item = JournalFile> {
        self.held.values().filter_map(|held| match held {
            HeldFile::Retained(file) => Some(*file),
            HeldFile::InUse | HeldFile::Failed(_) => None,
        })
    }

    /// Treats a member or a retained file as failed. Returns false for any other file.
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

    /// Returns the active file to the free list. It must not contain an acknowledged frame.
    pub fn free_active(&mut self) {
        self.free.extend(self.active.take().map(|used| used.file));
    }

    /// Marks the active file for deletion. It must not contain an acknowledged frame.
    pub fn discard_active(&mut self) {
        self.deletable.extend(self.active.take().map(|used| used.file));
    }

    /// Whether a checkpoint of the frames up to sequence number `durable` would make a failed file deletable. That
    /// requires the file's last frames to have been rewritten to another file and acknowledged.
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
        }
        std::mem::take(&mut self.deletable)
    }

    /// Like [`Self::take_deletable`], but leaves one file on disk until there is another. Without a current inventory,
    /// startup cannot tell a shard without journal files from one that lost them.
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
            self.adopt(used.file, true);
        }
    }
}
