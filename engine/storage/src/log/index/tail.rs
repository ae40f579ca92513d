//! The young end of a growing index: in memory and in the checkpoint until it fills blocks.

use base::Offset;
use base::io::BLOCK;
use base::record::BatchHeader;

use super::aborted::{AbortedIndex, AbortedTxn};
use super::checksums::GroupChecksums;
use super::entry::{Check, Entry, OffsetEntry, TimeEntry};
use super::interval::{IndexInterval, TimestampOffset};
use super::search::IndexSearch;
use crate::log::Malformed;
use crate::log::cursor::Cursor;

/// Where to look an entry up.
#[derive(Clone, Debug)]
pub enum Lookup<E: Entry> {
    /// Answered from memory. `None`: the target is below the first entry.
    Found(Option<E>),
    /// It lies in the part that is on disk.
    OnDisk(IndexSearch<E>),
}

/// The end of one index file that is not on disk yet.
///
/// `held` begins at the last whole entry boundary at or before `written`, so that an entry which
/// straddles the boundary can still be read from memory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileTail<E: Entry> {
    written: u32,
    held: Vec<u8>,
    /// Of the entries before `held`.
    check: E::Check,
}

impl<E: Entry> Default for FileTail<E> {
    fn default() -> Self {
        FileTail::new()
    }
}

impl<E: Entry> FileTail<E> {
    /// Without entries.
    #[must_use]
    pub fn new() -> FileTail<E> {
        FileTail { written: 0, held: Vec::new(), check: E::Check::default() }
    }

    /// Adds an entry, whose key is not below the last one's.
    pub fn push(&mut self, entry: E) {
        entry.write(&mut self.held);
    }

    fn held_from(written: u32) -> usize {
        written as usize / E::BYTES * E::BYTES
    }

    /// The file's exact length, in bytes, once everything is written.
    #[must_use]
    pub fn len(&self) -> u64 {
        (Self::held_from(self.written) + self.held.len()) as u64
    }

    /// Whether the index has no entry at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Entries, on disk and in memory.
    #[must_use]
    pub fn entries(&self) -> usize {
        (Self::held_from(self.written) + self.held.len()) / E::BYTES
    }

    /// Whole blocks that wait to be written, and where: write them, then call
    /// [`FileTail::written_to`]. Until then lookups answer from memory. `None` if less than a
    /// block waits.
    #[must_use]
    pub fn full_blocks(&self) -> Option<(u64, &[u8])> {
        let (at, bytes) = self.unwritten();
        let full = bytes.len() / BLOCK * BLOCK;
        (full > 0).then(|| (at, &bytes[..full]))
    }

    /// Everything that waits to be written, and where: what a roll or a clean stop writes, padded
    /// to a block and then cut to [`FileTail::len`].
    #[must_use]
    pub fn unwritten(&self) -> (u64, &[u8]) {
        let lead = self.written as usize - Self::held_from(self.written);
        (u64::from(self.written), &self.held[lead..])
    }

    /// Forgets the blocks before `at`, which are on disk now.
    ///
    /// # Panics
    /// If `at` is not a block boundary between what was written before and the end.
    pub fn written_to(&mut self, at: u64) {
        assert!(
            at.is_multiple_of(BLOCK as u64) && at >= u64::from(self.written) && at <= self.len(),
            "index written to {at}, was {}, ends at {}",
            self.written,
            self.len(),
        );
        let from = Self::held_from(self.written);
        self.written = at as u32;
        self.check.add(from, self.held.drain(..Self::held_from(self.written) - from).as_slice());
    }

    /// The largest entry whose key is not above `target`, or the search that finds it on disk.
    #[must_use]
    pub fn lookup(&self, target: E::Key) -> Lookup<E> {
        let entry = |i: usize| E::read(&self.held[i * E::BYTES..][..E::BYTES]);
        let (mut lo, mut hi) = (0, self.held.len() / E::BYTES);
        while lo < hi {
            let middle = usize::midpoint(lo, hi);
            if entry(middle).key() <= target {
                lo = middle + 1;
            } else {
                hi = middle;
            }
        }
        match lo.checked_sub(1) {
            Some(i) => Lookup::Found(Some(entry(i))),
            None if self.written as usize >= E::BYTES => {
                Lookup::OnDisk(IndexSearch::new(target, self.written as usize / E::BYTES))
            }
            None => Lookup::Found(None),
        }
    }

    /// The index of a closed segment, whose file has `len` bytes, as far as its last group of whole blocks: `read`
    /// is what stands from [`FileTail::last_group`] on. `None` if some of that is missing, or `check` knows it otherwise.
    #[must_use]
    pub fn of_file(len: u64, read: &[u8], mut check: E::Check) -> Option<FileTail<E>> {
        let written = Self::last_group(len) as usize;
        let held = read.get(..(len as usize - written) / E::BYTES * E::BYTES)?;
        check.take_back(written, held).then(|| FileTail {
            written: written as u32,
            held: held.to_vec(),
            check,
        })
    }

    /// Where the last group of whole blocks that is not full begins in an index file of `len` bytes.
    #[must_use]
    pub fn last_group(len: u64) -> u64 {
        len / E::GROUP_BYTES as u64 * E::GROUP_BYTES as u64
    }

    /// Forgets the entries of batches that end at `to` or behind it, in the segment at `base`. Where what is in memory
    /// does not reach back to them: read these bytes of the file (position, length), [`FileTail::take_back`] them, and
    /// ask again.
    ///
    /// # Errors
    /// The bytes.
    pub fn cut(&mut self, base: Offset, to: Offset) -> Result<(), (u64, usize)> {
        let stays = |entry: &[u8]| E::read(entry).last_offset(base) < to;
        let count = self.held.chunks_exact(E::BYTES).take_while(|entry| stays(entry)).count();
        self.held.truncate(count * E::BYTES);
        if self.written == 0 || (count > 0 && self.len() >= u64::from(self.written)) {
            return Ok(());
        }
        let end = Self::held_from(self.written);
        let at = (end - 1) / E::GROUP_BYTES * E::GROUP_BYTES;
        Err((at as u64, end - at))
    }

    /// Takes bytes that [`FileTail::cut`] asked for back into memory: they count as not written. False if some are
    /// missing, or not as they were written.
    pub fn take_back(&mut self, at: u64, bytes: &[u8]) -> bool {
        let before = Self::held_from(self.written) - at as usize;
        let bytes = bytes.get(..before).filter(|bytes| self.check.take_back(at as usize, bytes));
        let Some(bytes) = bytes else { return false };
        self.held.splice(..0, bytes.iter().copied());
        self.written = at as u32;
        true
    }

    /// The entries in memory, ascending: all from the last group of whole blocks on that is not written.
    pub fn held(&self) -> impl DoubleEndedIterator<Item = E> + '_ {
        self.held.chunks_exact(E::BYTES).map(E::read)
    }

    /// Entries before those in memory.
    #[must_use]
    pub fn entries_on_disk(&self) -> usize {
        self.written as usize / E::BYTES
    }

    fn last(&self) -> Option<E> {
        self.held.len().checked_sub(E::BYTES).map(|at| E::read(&self.held[at..]))
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.written.to_be_bytes());
        out.extend((self.held.len() as u32).to_be_bytes());
        out.extend(&self.held);
    }

    fn decode(from: &mut Cursor<'_>) -> Result<FileTail<E>, Malformed> {
        const WHAT: &str = "index tail";
        let before = from.malformed(WHAT);
        let written = from.u32(WHAT)?;
        let len = from.count(1, WHAT)?;
        let held = from.take(len, WHAT)?.to_vec();
        let held_from = Self::held_from(written);
        let sound = (written as usize).is_multiple_of(BLOCK)
            && len.is_multiple_of(E::BYTES)
            && held_from + len >= written as usize
            && held_from + len <= i32::MAX as usize;
        if sound { Ok(FileTail { written, held, check: E::Check::default() }) } else { Err(before) }
    }
}

impl FileTail<AbortedTxn> {
    /// What is on the disk of it now.
    #[must_use]
    pub fn on_disk(&self) -> AbortedIndex {
        AbortedIndex { entries: self.entries_on_disk(), sums: self.check.clone() }
    }

    /// What is once all is written.
    #[must_use]
    pub fn whole(&self) -> AbortedIndex {
        let mut sums = self.check.clone();
        sums.add(Self::held_from(self.written), &self.held);
        AbortedIndex { entries: self.entries(), sums }
    }

    /// Whether its encoding has sums.
    #[must_use]
    pub fn has_sums(&self) -> bool {
        self.check.has_any()
    }
}

/// The indexes of a segment that still grows (or waits to be written out after its roll).
///
/// Call [`IndexTail::on_batch`] for every batch in order; a batch before `end` is ignored, so
/// replay may repeat. A checkpoint's tail must be the one at the checkpoint's position.
///
/// Checkpoint encoding, big-endian:
///
/// | bytes | field |
/// |---|---|
/// | 0 | version, 1; 2 with aborted transactions; 3 with sums of those on the disk |
/// | 1–8 | base offset |
/// | 9–12 | position after the last batch counted |
/// | 13–48 | pace: bytes since the last entry (4), largest timestamp (8) and offset (8), last time entry (8), counts of both (4 + 4) |
/// | … | offset index, then time index, from version 2 on then aborted transactions: bytes on disk (4), length (4), held bytes |
/// | … | with version 3: [`GroupChecksums`], 4 each |
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IndexTail {
    base: Offset,
    end: u32,
    pace: IndexInterval,
    /// The offset index.
    pub offsets: FileTail<OffsetEntry>,
    /// The time index.
    pub times: FileTail<TimeEntry>,
    /// Transactions whose markers lie in the segment, and that were aborted.
    pub aborted: FileTail<AbortedTxn>,
}

const VERSION: u8 = 1;
const VERSION_WITH_ABORTED: u8 = 2;
const VERSION_WITH_SUMS: u8 = 3;

impl IndexTail {
    /// The indexes of a segment without batches.
    #[must_use]
    pub fn new(base: Offset) -> IndexTail {
        IndexTail {
            base,
            end: 0,
            pace: IndexInterval::new(base),
            offsets: FileTail::new(),
            times: FileTail::new(),
            aborted: FileTail::new(),
        }
    }

    /// Those of a segment whose batches are all to be counted again, but for what was aborted.
    #[must_use]
    pub fn begun(base: Offset, aborted: FileTail<AbortedTxn>) -> IndexTail {
        IndexTail { aborted, ..IndexTail::new(base) }
    }

    /// The indexes of a segment that was cut, as they were right before the batch that the last offset entry names:
    /// count the batches from there on. Those before it may be counted too, and are ignored.
    #[must_use]
    pub fn resumed(
        base: Offset,
        offsets: FileTail<OffsetEntry>,
        times: FileTail<TimeEntry>,
        aborted: FileTail<AbortedTxn>,
    ) -> IndexTail {
        let last_time =
            times.last().map(|e| TimestampOffset { timestamp: e.timestamp, offset: e.offset(base) });
        let counts = (offsets.entries() as u32, times.entries() as u32);
        let pace = IndexInterval::resumed(base, counts.0, counts.1, last_time);
        let end = offsets.last().map_or(0, |entry| entry.position);
        IndexTail { base, end, pace, offsets, times, aborted }
    }

    /// The segment's base offset.
    #[must_use]
    pub fn base(&self) -> Offset {
        self.base
    }

    /// How far it is towards its next entries.
    #[must_use]
    pub fn pace(&self) -> &IndexInterval {
        &self.pace
    }

    /// The position after the last batch counted, in bytes.
    #[must_use]
    pub fn end(&self) -> u32 {
        self.end
    }

    /// The largest timestamp counted, and the last offset of its batch.
    #[must_use]
    pub fn max_timestamp(&self) -> TimestampOffset {
        self.pace.max()
    }

    /// Counts the batch at `position` and adds the entries that are due. Returns false, and does
    /// nothing, for a batch counted before, and for one whose length or offsets cannot be true.
    pub fn on_batch(&mut self, header: &BatchHeader, position: u32, interval_bytes: u32) -> bool {
        let Some(bytes) = header.total_bytes().and_then(|n| u32::try_from(n).ok()) else { return false };
        let relative = self.relative(header.last_offset());
        let (Some(relative), Some(end)) = (relative, position.checked_add(bytes)) else { return false };
        if position < self.end {
            return false;
        }
        self.end = end;
        if let Some(due) = self.pace.on_batch(header, bytes, interval_bytes) {
            OffsetEntry { relative, position }.write(&mut self.offsets.held);
            self.add_time(due.time);
        }
        true
    }

    /// The next batch begins at `position`, or the segment ends there. If batches before it could not be counted, they are
    /// taken to reach `timestamp` ms: a search by time that looks in vain goes on, one that does not look misses records.
    pub fn on_unread(&mut self, position: u32, timestamp: i64) {
        if position > self.end {
            self.pace.raise(timestamp);
        }
    }

    /// Adds a transaction that was aborted by the batch that was counted last.
    pub fn on_aborted(&mut self, transaction: AbortedTxn) {
        if self.aborted.last().is_none_or(|last| last.last < transaction.last) {
            self.aborted.push(transaction);
        }
    }

    /// Adds the time entry that a roll or a clean stop owes. Idempotent.
    pub fn finish(&mut self) {
        let due = self.pace.time_due();
        self.add_time(due);
    }

    /// The offset index's answer for `target`: the batch at the found position ends at or before it.
    /// `Found(None)` means: begin at position 0.
    #[must_use]
    pub fn lookup_offset(&self, target: Offset) -> Lookup<OffsetEntry> {
        let relative = target.0.saturating_sub(self.base.0);
        match u32::try_from(relative) {
            Ok(relative) => self.offsets.lookup(relative),
            Err(_) if relative < 0 => Lookup::Found(None),
            Err(_) => self.offsets.lookup(u32::MAX),
        }
    }

    /// The time index's answer for `target`: records up to the found offset are no younger.
    #[must_use]
    pub fn lookup_time(&self, target: i64) -> Lookup<TimeEntry> {
        self.times.lookup(target)
    }

    /// Appends the checkpoint's bytes.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(match self.aborted.is_empty() {
            true => VERSION,
            false if self.aborted.has_sums() => VERSION_WITH_SUMS,
            false => VERSION_WITH_ABORTED,
        });
        out.extend(self.base.0.to_be_bytes());
        out.extend(self.end.to_be_bytes());
        self.pace.encode(out);
        self.offsets.encode(out);
        self.times.encode(out);
        if !self.aborted.is_empty() {
            self.aborted.encode(out);
            self.aborted.check.encode(out);
        }
    }

    /// Reads what [`IndexTail::encode`] wrote, from the start of `bytes`; returns the bytes used.
    ///
    /// # Errors
    /// If the bytes end early or contradict themselves.
    pub fn decode(bytes: &[u8]) -> Result<(IndexTail, usize), Malformed> {
        let mut from = Cursor::new(bytes);
        let malformed = from.malformed("index tail version");
        let version = from.u8("index tail version")?;
        if !(VERSION..=VERSION_WITH_SUMS).contains(&version) {
            return Err(malformed);
        }
        let base = Offset(from.i64("index tail base")?);
        let end = from.u32("index tail end")?;
        let pace = IndexInterval::decode(&mut from)?;
        let offsets = FileTail::decode(&mut from)?;
        let times = FileTail::decode(&mut from)?;
        let mut aborted: FileTail<AbortedTxn> =
            if version == VERSION { FileTail::new() } else { FileTail::decode(&mut from)? };
        match (version, aborted.entries_on_disk()) {
            (VERSION_WITH_SUMS, entries) => aborted.check = GroupChecksums::decode(&mut from, entries)?,
            (_, 0) => {}
            _ => aborted.check = GroupChecksums::UNKNOWN,
        }
        Ok((IndexTail { base, end, pace, offsets, times, aborted }, from.at()))
    }

    fn relative(&self, offset: Offset) -> Option<u32> {
        let relative = offset.0.checked_sub(self.base.0)?;
        i32::try_from(relative).ok().and_then(|r| u32::try_from(r).ok())
    }

    fn add_time(&mut self, due: Option<TimestampOffset>) {
        if let Some(max) = due
            && let Some(relative) = self.relative(max.offset)
        {
            TimeEntry { timestamp: max.timestamp, relative }.write(&mut self.times.held);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::fixture::Batch;
    use crate::log::index::SearchStep;

    const BASE: i64 = 1_000;

    fn batch(i: i64) -> Batch {
        Batch { base: BASE + 10 * i, records: 10, bytes: 100, max_timestamp: 5_000 + i, ..Batch::default() }
    }

    /// A tail with `count` batches of 100 bytes and 10 records, an entry every second batch.
    fn grown(count: i64) -> IndexTail {
        let mut tail = IndexTail::new(Offset(BASE));
        for i in 0..count {
            assert!(tail.on_batch(&batch(i).header(), 100 * i as u32, 150));
        }
        tail
    }

    /// Writes full blocks as the segment writer does, into the files.
    fn write_out(tail: &mut IndexTail, offsets: &mut Vec<u8>, times: &mut Vec<u8>) {
        if let Some((at, bytes)) = tail.offsets.full_blocks() {
            offsets.truncate(at as usize);
            offsets.extend(bytes);
        }
        tail.offsets.written_to(offsets.len() as u64);
        if let Some((at, bytes)) = tail.times.full_blocks() {
            times.truncate(at as usize);
            times.extend(bytes);
        }
        tail.times.written_to(times.len() as u64);
    }

    #[test]
    fn entries_follow_the_interval_as_kafka_places_them() {
        let mut tail = grown(5);
        // 200 bytes lie before batch 2, 200 more before batch 4.
        let (at, bytes) = tail.offsets.unwritten();
        assert_eq!((at, bytes), (0, &[0, 0, 0, 29, 0, 0, 0, 200, 0, 0, 0, 49, 0, 0, 1, 144][..]));
        assert_eq!(tail.times.entries(), 2);
        tail.finish();
        tail.finish();
        assert_eq!(tail.times.entries(), 2, "the largest timestamp has its entry already");
        assert!(tail.on_batch(&batch(5).header(), 500, 150));
        tail.finish();
        tail.finish();
        assert_eq!(tail.times.entries(), 3);
        assert_eq!(tail.offsets.entries(), 2);
    }

    #[test]
    fn timestamps_that_do_not_rise_get_no_entry() {
        let mut tail = IndexTail::new(Offset(0));
        for i in 0..10 {
            let header = Batch { base: i, max_timestamp: 100 - i, ..Batch::default() }.header();
            tail.on_batch(&header, 100 * i as u32, 0);
        }
        assert_eq!((tail.offsets.entries(), tail.times.entries()), (9, 1));
        assert_eq!(tail.max_timestamp(), TimestampOffset { timestamp: 100, offset: Offset(0) });
    }

    #[test]
    fn a_batch_counts_once_and_lies_count_never() {
        let mut tail = grown(5);
        let before = tail.clone();
        assert!(!tail.on_batch(&batch(4).header(), 400, 150));
        assert!(!tail.on_batch(&Batch { base: BASE - 1, ..Batch::default() }.header(), 500, 150));
        assert!(!tail.on_batch(&Batch { base: BASE + (1 << 31), ..Batch::default() }.header(), 500, 150));
        assert_eq!(tail, before);
    }

    #[test]
    fn lookups_agree_wherever_the_entry_lies() {
        let whole = grown(3_000);
        let (mut offsets, mut times) = (Vec::new(), Vec::new());
        let mut split = IndexTail::new(Offset(BASE));
        for i in 0..3_000 {
            split.on_batch(&batch(i).header(), 100 * i as u32, 150);
            write_out(&mut split, &mut offsets, &mut times);
            assert!(split.times.unwritten().1.len() < BLOCK);
        }
        assert_eq!((offsets.len(), times.len()), (2 * BLOCK, 4 * BLOCK));
        for target in (BASE - 5..BASE + 30_100).step_by(7) {
            let expected = match whole.lookup_offset(Offset(target)) {
                Lookup::Found(found) => found,
                Lookup::OnDisk(_) => panic!("nothing is on disk"),
            };
            assert_eq!(resolve(split.lookup_offset(Offset(target)), &offsets), expected, "{target}");
        }
        for target in 4_990..8_010 {
            let expected = match whole.lookup_time(target) {
                Lookup::Found(found) => found,
                Lookup::OnDisk(_) => panic!("nothing is on disk"),
            };
            assert_eq!(resolve(split.lookup_time(target), &times), expected, "{target}");
        }
    }

    fn resolve<E: Entry>(lookup: Lookup<E>, file: &[u8]) -> Option<E> {
        match lookup {
            Lookup::Found(found) => found,
            Lookup::OnDisk(mut search) => loop {
                match search.step() {
                    SearchStep::Done(found) => return found,
                    SearchStep::Read { at, len } => {
                        search.feed(&file[at as usize..(at as usize + len).min(file.len())]);
                    }
                }
            },
        }
    }

    #[test]
    fn a_checkpoint_carries_the_tail() {
        let mut tail = grown(3_000);
        let (mut offsets, mut times) = (Vec::new(), Vec::new());
        write_out(&mut tail, &mut offsets, &mut times);
        let mut bytes = Vec::new();
        tail.encode(&mut bytes);
        assert!(bytes.len() < 2 * (BLOCK + 12) + 100);
        let used = bytes.len();
        bytes.extend([7; 9]);
        assert_eq!(IndexTail::decode(&bytes), Ok((tail, used)));
        for cut in 0..used {
            assert!(IndexTail::decode(&bytes[..cut]).is_err(), "cut at {cut}");
        }
        for lie in [0, 49, 53] {
            let mut lying = bytes.clone();
            lying[lie..lie + 4].fill(0xFF);
            assert!(IndexTail::decode(&lying).is_err(), "a lie at {lie}");
        }
    }
}
