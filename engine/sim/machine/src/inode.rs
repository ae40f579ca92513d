//! The contents of one simulated file: what reads return, and what is durable (the *platter*).
//!
//! The two differ by the changes since the last flush. On power loss, each 512-byte sector of an unflushed write is
//! independently kept or lost. Unflushed changes of the file's length are kept in order up to some point.
//!
//! Contents are stored as shared pages that are never copied. Written pages refer to the write's own buffer, and zero
//! pages take no memory. The cost of simulating a crash therefore depends on the unflushed changes, not on the file
//! sizes.
//!
//! The inode also records which pages were ever corrupted, so that the checkers can determine which losses are
//! acceptable.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

use base::io::BLOCK;

use crate::file_system::Counters;
use crate::random::Random;

/// The unit that a disk writes atomically, in bytes.
pub(crate) const SECTOR: usize = 512;

/// A shared buffer that backs pages.
pub(crate) type Memory = Rc<Vec<u8>>;

/// One page of [`BLOCK`] bytes.
#[derive(Clone, Debug)]
enum Page {
    Zero,
    /// A page stored in a shared buffer, at the given offset.
    In(Memory, usize),
}

impl Page {
    fn bytes(&self) -> &[u8] {
        const ZEROS: [u8; BLOCK] = [0; BLOCK];
        match self {
            Page::Zero => &ZEROS,
            Page::In(memory, at) => &memory[*at..*at + BLOCK],
        }
    }
}

/// The bytes of a file. The part of the last page beyond the file's length is zero.
#[derive(Clone, Debug, Default)]
pub(crate) struct Content {
    pages: Vec<Page>,
    len: usize,
}

impl Content {
    fn of(mut bytes: Vec<u8>) -> Content {
        let len = bytes.len();
        // Avoid `resize`, which an unoptimized build performs byte by byte.
        bytes.extend_from_slice(&Page::Zero.bytes()[..len.next_multiple_of(BLOCK) - len]);
        let mut content = Content::default();
        content.write(0, &Rc::new(bytes));
        content.len = len;
        content
    }

    fn resize(&mut self, len: usize) {
        self.pages.resize(len.div_ceil(BLOCK), Page::Zero);
        if len < self.len && !len.is_multiple_of(BLOCK) {
            let last = self.pages.last_mut().expect("a length that is no multiple has a page");
            let mut bytes = last.bytes().to_vec();
            bytes[len % BLOCK..].fill(0);
            *last = Page::In(Rc::new(bytes), 0);
        }
        self.len = len;
    }

    /// Writes whole pages at a page-aligned position.
    fn write(&mut self, at: usize, memory: &Memory) {
        if self.len < at + memory.len() {
            self.resize(at + memory.len());
        }
        for (i, page) in self.pages[at / BLOCK..][..memory.len() / BLOCK].iter_mut().enumerate() {
            *page = Page::In(memory.clone(), i * BLOCK);
        }
    }

    /// Reads the part of `range` that lies within the file. Returns a buffer and the range of the data in it.
    pub(crate) fn read(&self, range: Range<usize>) -> (Memory, Range<usize>) {
        let end = range.end.min(self.len);
        let start = range.start.min(end);
        let first = start / BLOCK;
        let pages = &self.pages[first..end.div_ceil(BLOCK).max(first)];
        if let Some(Page::In(memory, at)) = pages.first() {
            let follows = |(i, page): (usize, &Page)| matches!(page, Page::In(other, a) if Rc::ptr_eq(other, memory) && *a == at + i * BLOCK);
            if pages.iter().enumerate().all(follows) {
                let begin = at + start % BLOCK;
                return (memory.clone(), begin..begin + end - start);
            }
        }
        let mut bytes = Vec::with_capacity(pages.len() * BLOCK);
        pages.iter().for_each(|page| bytes.extend_from_slice(page.bytes()));
        (Rc::new(bytes), start % BLOCK..start % BLOCK + end - start)
    }

    /// Applies a torn write: only the sectors that `keeps` selects and that lie within the file are written. Returns
    /// the numbers of kept and lost sectors.
    fn tear(&mut self, at: usize, memory: &Memory, mut keeps: impl FnMut() -> bool) -> (u64, u64) {
        let (mut kept, mut lost) = (0, 0);
        for (i, new) in memory.chunks(BLOCK).enumerate() {
            let start = at + i * BLOCK;
            let mask: [bool; BLOCK / SECTOR] =
                std::array::from_fn(|s| keeps() && start + (s + 1) * SECTOR <= self.len);
            let here = mask.iter().filter(|k| **k).count();
            kept += here as u64;
            lost += (mask.len() - here) as u64;
            if here == mask.len() {
                self.pages[start / BLOCK] = Page::In(memory.clone(), i * BLOCK);
            } else if here > 0 {
                let page = &mut self.pages[start / BLOCK];
                let mut bytes = page.bytes().to_vec();
                for sector in (0..mask.len()).filter(|s| mask[*s]).map(|s| s * SECTOR..(s + 1) * SECTOR) {
                    bytes[sector.clone()].copy_from_slice(&new[sector]);
                }
                *page = Page::In(Rc::new(bytes), 0);
            }
        }
        (kept, lost)
    }

    /// Returns whether all of these pages have been written.
    fn holds(&self, pages: Range<usize>) -> bool {
        self.pages.get(pages).is_some_and(|pages| pages.iter().all(|page| matches!(page, Page::In(..))))
    }

    /// Returns the indexes of the pages that are not all zeros.
    fn pages_held(&self) -> Vec<usize> {
        let held = |page: &Page| page.bytes().iter().any(|b| *b != 0);
        self.pages.iter().enumerate().filter(|(_, page)| held(page)).map(|(i, _)| i).collect()
    }

    /// Replaces the contents of a page.
    fn put(&mut self, page: usize, bytes: Vec<u8>) {
        self.pages[page] = Page::In(Rc::new(bytes), 0);
    }
}

/// An unflushed change to a file.
#[derive(Debug)]
enum Change {
    Write(Write),
    Length(usize),
}

/// The position and data of a write.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) at: usize,
    pub(crate) bytes: Memory,
    /// Whether the write was misdirected from another position.
    pub(crate) astray: bool,
}

impl Write {
    fn pages(&self) -> Range<usize> {
        self.at / BLOCK..(self.at + self.bytes.len()).div_ceil(BLOCK)
    }
}

/// Whether a write bypasses the page cache.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WriteMode {
    Direct,
    Buffered,
}

/// The ways in which a page can be corrupted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PageCorruption {
    /// One bit is flipped.
    Bit,
    /// The page is zeroed, as after a lost write.
    Zeros,
    /// The page holds another page's data, as after a misdirected write.
    Astray,
    /// The page is unreadable until it is written again.
    Unreadable,
}

impl PageCorruption {
    /// Every kind.
    pub const ALL: [PageCorruption; 4] =
        [PageCorruption::Bit, PageCorruption::Zeros, PageCorruption::Astray, PageCorruption::Unreadable];
}

/// The contents of one file, independent of its name.
#[derive(Debug, Default)]
pub(crate) struct Inode {
    seen: Content,
    platter: Content,
    /// The unflushed changes, oldest first, with their sequence numbers from `next`.
    unsure: Vec<(u64, Change)>,
    next: u64,
    /// Whether a failed flush has dropped unflushed changes.
    forgot: bool,
    /// The pages that were ever corrupt: at some time, their contents differed from the data last written to them.
    damaged: BTreeSet<usize>,
    /// Pages that the disk cannot read.
    unreadable: BTreeSet<usize>,
    /// The mode (direct or buffered) of the file's first write, which all later writes must use too.
    write_mode: Option<WriteMode>,
    /// Pages with buffered writes since the last flush.
    dirty: BTreeSet<u64>,
    /// Whole pages that were neither written nor allocated, and so take no space.
    holes: BTreeSet<usize>,
}

pub(crate) type InodeRef = Rc<RefCell<Inode>>;

/// An in-flight write and its target file.
pub(crate) type InFlightWrite = (InodeRef, Write);

impl Inode {
    pub(crate) fn len(&self) -> usize {
        self.seen.len
    }

    /// The disk space that the file's bytes in this range take.
    pub(crate) fn allocated_bytes(&self, range: Range<usize>) -> usize {
        let range = range.start.min(self.len())..range.end.min(self.len());
        range.len() - self.holes.range(range.start / BLOCK..range.end / BLOCK).count() * BLOCK
    }

    /// Allocates the bytes `from..len`, and extends the file if it is shorter.
    pub(crate) fn allocate(&mut self, from: usize, len: usize) {
        if len > self.len() {
            self.set_len(len);
        }
        self.holes.retain(|page| !(from..len).contains(&(page * BLOCK)));
    }

    /// Returns the bytes that a read of `range` currently sees, as a buffer and the range of the data in it.
    pub(crate) fn read(&self, range: Range<usize>) -> (Memory, Range<usize>) {
        self.seen.read(range)
    }

    /// Returns whether `range` contains no unreadable page.
    pub(crate) fn is_readable(&self, range: Range<usize>) -> bool {
        self.unreadable.range(range.start / BLOCK..range.end.div_ceil(BLOCK)).next().is_none()
    }

    /// Returns the pages that were ever corrupt or unreadable.
    pub(crate) fn damaged(&self) -> &BTreeSet<usize> {
        &self.damaged
    }

    fn change(&mut self, change: Change) {
        let old_len = self.len();
        apply(&mut self.seen, &change);
        self.holes.split_off(&(old_len.min(self.len()) / BLOCK));
        self.holes.extend(old_len.div_ceil(BLOCK)..self.len() / BLOCK);
        if let Change::Write(write) = &change {
            // A write makes an unreadable page readable again, as when a disk remaps a bad sector.
            for page in write.pages() {
                self.unreadable.remove(&page);
                self.holes.remove(&page);
            }
            if write.astray {
                self.damaged.extend(write.pages());
            }
        }
        self.unsure.push((self.next, change));
        self.next += 1;
    }

    /// Records the start of a write to these pages. Returns the mode (direct or buffered) of the file's first write.
    pub(crate) fn begin_write(&mut self, mode: WriteMode, pages: Range<u64>) -> WriteMode {
        if mode == WriteMode::Buffered {
            self.dirty.extend(pages);
        }
        *self.write_mode.get_or_insert(mode)
    }

    /// Marks the dirty pages as clean and returns their size.
    pub(crate) fn take_dirty_bytes(&mut self) -> u64 {
        (std::mem::take(&mut self.dirty).len() * BLOCK) as u64
    }

    /// Completes a write, which makes it visible to reads but not yet durable.
    pub(crate) fn write(&mut self, write: Write) {
        self.change(Change::Write(write));
    }

    /// Simulates a write that the device drops or misdirects. The file system does not notice, and still extends the
    /// file.
    pub(crate) fn lose_write(&mut self, at: usize, bytes: usize) {
        self.allocate(at, at + bytes);
        self.missed(at, bytes);
    }

    /// Marks a range as corrupt because its write was lost or misdirected, which left the old data in place.
    pub(crate) fn missed(&mut self, at: usize, bytes: usize) {
        self.damaged.extend(at / BLOCK..(at + bytes).div_ceil(BLOCK));
    }

    /// Records a write that was in flight. Reads do not see it, but parts of it may survive a crash.
    pub(crate) fn record_in_flight_write(&mut self, write: Write) {
        self.unsure.push((self.next, Change::Write(write)));
        self.next += 1;
    }

    pub(crate) fn set_len(&mut self, len: usize) {
        self.change(Change::Length(len));
    }

    /// Returns the sequence number of the next change. A flush uses it as a *mark* that covers all changes completed
    /// so far.
    pub(crate) fn mark(&self) -> u64 {
        self.next
    }

    /// Makes all changes with a sequence number below `mark` durable.
    pub(crate) fn flushed(&mut self, mark: u64) {
        let sure = self.unsure.partition_point(|(n, _)| *n < mark);
        for (_, change) in self.unsure.drain(..sure) {
            apply(&mut self.platter, &change);
        }
    }

    /// Like [`Self::flushed`], but only for the writes to `pages`. If other changes overlap them, all become durable.
    pub(crate) fn flushed_pages(&mut self, mark: u64, pages: &Range<usize>) {
        let is_own = |change: &Change| matches!(change, Change::Write(write) if write.pages() == *pages);
        let is_apart = |change: &Change| match change {
            Change::Write(write) => write.pages().end <= pages.start || pages.end <= write.pages().start,
            Change::Length(_) => false,
        };
        if !self.unsure.iter().all(|(n, change)| *n >= mark || is_own(change) || is_apart(change)) {
            return self.flushed(mark);
        }
        for (_, change) in self.unsure.extract_if(.., |(n, change)| *n < mark && is_own(change)) {
            apply(&mut self.platter, &change);
        }
    }

    /// Whether all unflushed changes are direct writes to pages that were written before.
    pub(crate) fn has_only_overwrites(&self) -> bool {
        let overwrites =
            |change: &Change| matches!(change, Change::Write(write) if self.platter.holds(write.pages()));
        self.dirty.is_empty() && self.unsure.iter().all(|(_, change)| overwrites(change))
    }

    /// Makes overwrites of already durable pages durable, if their sequence number is below `mark`. This is the side
    /// effect of another file's flush.
    pub(crate) fn flushed_in_place(&mut self, mark: u64) {
        let platter = &mut self.platter;
        self.unsure.retain(|(n, change)| {
            let Change::Write(write) = change else { return true };
            let stays = *n >= mark || !platter.holds(write.pages());
            if !stays {
                apply(platter, change);
            }
            stays
        });
    }

    /// Returns the number of durable bytes before the first page that was never written.
    pub(crate) fn bytes_written(&self) -> u64 {
        let written = self.platter.pages.iter().take_while(|page| matches!(page, Page::In(..))).count();
        (written * BLOCK).min(self.platter.len) as u64
    }

    /// Simulates a failed flush: the kernel drops a random subset of the changes, and later successful flushes do not
    /// write them.
    pub(crate) fn flush_failed(&mut self, mark: u64, random: &mut Random) {
        let before = self.unsure.len();
        self.unsure.retain(|(n, _)| *n >= mark || random.coin());
        self.forgot |= self.unsure.len() < before;
    }

    /// Simulates a failed flush in which the device drops all unflushed changes with a sequence number below `mark`,
    /// so that reads no longer see them either.
    pub(crate) fn dropped(&mut self, mark: u64) {
        self.unsure.retain(|(n, _)| *n >= mark);
        self.see();
    }

    /// Rebuilds the contents that reads see from the durable contents and the unflushed changes.
    fn see(&mut self) {
        self.seen = self.platter.clone();
        for (_, change) in &self.unsure {
            apply(&mut self.seen, change);
        }
    }

    /// Creates a file whose contents are fully durable, as after `replace`.
    pub(crate) fn sure(bytes: Vec<u8>) -> Inode {
        let content = Content::of(bytes);
        Inode { platter: content.clone(), seen: content, ..Inode::default() }
    }

    /// Returns a copy of this file in which all contents are flushed.
    pub(crate) fn flushed_copy(&self) -> Inode {
        Inode { platter: self.seen.clone(), seen: self.seen.clone(), ..Inode::default() }
    }

    /// Durably replaces the file's contents. The sequence numbers of changes continue, so that the marks of flushes
    /// in flight stay valid.
    pub(crate) fn overwrite(&mut self, bytes: Vec<u8>) {
        *self = Inode { next: self.next, ..Inode::sure(bytes) };
    }

    /// Returns the durable contents.
    pub(crate) fn on_platter(&self) -> Vec<u8> {
        let (memory, range) = self.platter.read(0..self.platter.len);
        memory[range].to_vec()
    }

    /// Returns the contents that reads see, including unflushed changes.
    pub(crate) fn as_seen(&self) -> Vec<u8> {
        let (memory, range) = self.seen.read(0..self.seen.len);
        memory[range].to_vec()
    }

    /// Returns the indexes of the durable pages that are not all zeros.
    pub(crate) fn pages_held(&self) -> Vec<usize> {
        self.platter.pages_held()
    }

    /// Whether the flushed length of the file includes this page.
    pub(crate) fn has_flushed_page(&self, page: usize) -> bool {
        page < self.platter.pages.len()
    }

    /// Returns the durable contents of a page.
    pub(crate) fn page(&self, page: usize) -> Vec<u8> {
        self.platter.pages[page].bytes().to_vec()
    }

    /// Corrupts a durable page. `other` is the data of another page, for a misdirected write.
    pub(crate) fn harm(&mut self, page: usize, harm: PageCorruption, other: Vec<u8>, random: &mut Random) {
        let mut bytes = self.page(page);
        match harm {
            PageCorruption::Bit => {
                let set: Vec<usize> = (0..BLOCK).filter(|i| bytes[*i] != 0).collect();
                if !set.is_empty() {
                    bytes[set[random.index(set.len())]] ^= 1 << random.index(8);
                }
            }
            PageCorruption::Zeros => bytes.fill(0),
            PageCorruption::Astray => bytes = other,
            PageCorruption::Unreadable => {
                self.unreadable.insert(page);
            }
        }
        self.platter.put(page, bytes);
        self.see();
        self.damaged.insert(page);
    }

    /// Simulates a power loss.
    pub(crate) fn crash(&mut self, luck: WriteSurvival, random: &mut Random, counters: &mut Counters) {
        self.dirty.clear();
        if self.unsure.is_empty() && !self.forgot {
            return;
        }
        let lengths = self.unsure.len();
        let lengths_kept = match luck {
            WriteSurvival::AllLost => 0,
            WriteSurvival::AllKept => lengths,
            WriteSurvival::Mixed => random.index(lengths + 1),
        };
        for (i, (_, change)) in std::mem::take(&mut self.unsure).into_iter().enumerate() {
            match change {
                Change::Length(len) if i < lengths_kept => self.platter.resize(len),
                Change::Length(_) => {}
                Change::Write(write) => {
                    let Write { at, bytes, astray } = &write;
                    let at = *at;
                    if i < lengths_kept && self.platter.len < at + bytes.len() {
                        self.platter.resize(at + bytes.len());
                    }
                    // Most writes are kept or lost entirely. The others are torn sector by sector.
                    let whole = match luck {
                        WriteSurvival::AllLost => Some(false),
                        WriteSurvival::AllKept => Some(true),
                        WriteSurvival::Mixed if random.coin() => Some(random.coin()),
                        WriteSurvival::Mixed => None,
                    };
                    let (kept, lost) =
                        self.platter.tear(at, bytes, || whole.unwrap_or_else(|| random.coin()));
                    if *astray {
                        self.damaged.extend(write.pages());
                    }
                    counters.writes_lost += u64::from(kept == 0);
                    counters.writes_torn += u64::from(kept > 0 && lost > 0);
                }
            }
        }
        self.seen = self.platter.clone();
        self.forgot = false;
    }
}

fn apply(content: &mut Content, change: &Change) {
    match change {
        Change::Length(len) => content.resize(*len),
        Change::Write(write) => content.write(write.at, &write.bytes),
    }
}

/// How many of the unflushed writes survive a power loss.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WriteSurvival {
    AllLost,
    AllKept,
    Mixed,
}

impl WriteSurvival {
    pub(crate) fn draw(random: &mut Random) -> WriteSurvival {
        match random.index(8) {
            0 => WriteSurvival::AllLost,
            1 => WriteSurvival::AllKept,
            _ => WriteSurvival::Mixed,
        }
    }
}
