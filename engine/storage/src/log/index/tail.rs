//! The newest entries of a growing index. They stay in memory and in the checkpoint until they fill whole blocks.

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

/// The result of looking up an entry in an index tail.
#[derive(Clone, Debug)]
pub enum Lookup<E: Entry> {
    /// The lookup was resolved in memory. `None` means that the target is below the first entry.
    Found(Option<E>),
    /// The entry is in the on-disk part, and this search will find it.
    OnDisk(IndexSearch<E>),
}

/// The newest entries of one index file, which are not on disk yet.
///
/// `written` is the number of bytes on disk, and `held` holds the entries in memory. `held` begins at the last entry
/// boundary at or before `written`, so that a partly written entry can still be read from memory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileTail<E: Entry> {
    written: u32,
    held: Vec<u8>,
    /// The checksums of the entries that are only on disk.
    check: E::Check,
}

impl<E: Entry> Default for FileTail<E> {
    fn default() -> Self {
        FileTail::new()
    }
}

impl<E: Entry> FileTail<E> {
    /// Creates an empty index.
    #[must_use]
    pub fn new() -> FileTail<E> {
        FileTail { written: 0, held: Vec::new(), check: E::Check::default() }
    }

    /// Appends an entry. Its key must not be below the previous entry's.
    pub fn push(&mut self, entry: E) {
        entry.write(&mut self.held);
    }

    fn held_from(written: u32) -> usize {
        written as usize / E::BYTES * E::BYTES
    }

    /// Returns the file's length in bytes once all entries are written.
    #[must_use]
    pub fn len(&self) -> u64 {
        (Self::held_from(self.written) + self.held.len()) as u64
    }

    /// Returns whether the index has no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of entries, both on disk and in memory.
    #[must_use]
    pub fn entries(&self) -> usize {
        (Self::held_from(self.written) + self.held.len()) / E::BYTES
    }

    /// Returns the file position and contents of the unwritten whole blocks, or `None` if there are none. After
    /// writing them, call [`FileTail::written_to`]. Until then, lookups use the copy in memory.
    #[must_use]
    pub fn full_blocks(&self) -> Option<(u64, &[u8])> {
        let (at, bytes) = self.unwritten();
        let full = bytes.len() / BLOCK * BLOCK;
        (full > 0).then(|| (at, &bytes[..full]))
    }

    /// Returns the file position and contents of all unwritten bytes. A roll or clean shutdown writes them padded to
    /// a block, and then truncates the file to [`FileTail::len`].
    #[must_use]
    pub fn unwritten(&self) -> (u64, &[u8]) {
        let lead = self.written as usize - Self::held_from(self.written);
        (u64::from(self.written), &self.held[lead..])
    }

    /// Records that the file has been written up to position `at`, and frees the in-memory copy of those blocks.
    ///
    /// # Panics
    /// If `at` is not a block boundary between the previously written position and the end.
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

    /// Returns the largest entry whose key does not exceed `target`, or a search that finds it on disk.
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

    /// Rebuilds the in-memory tail of a closed segment's index file of `len` bytes. `read` holds the file's contents
    /// from the position that [`FileTail::last_group`] returns. Returns `None` if `read` is too short or does not
    /// match the checksums in `check`.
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

    /// Returns the position of the last, incomplete group of entries in an index file of `len` bytes. A group is the
    /// fewest whole blocks that hold a whole number of entries.
    #[must_use]
    pub fn last_group(len: u64) -> u64 {
        len / E::GROUP_BYTES as u64 * E::GROUP_BYTES as u64
    }

    /// Removes the entries of batches whose last offset is at or above `to`. `base` is the segment's base offset.
    ///
    /// # Errors
    /// Returns a file position and length if the entries in memory do not reach back far enough. The caller must read
    /// those bytes, pass them to [`FileTail::take_back`] and call this again.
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

    /// Loads the bytes that [`FileTail::cut`] requested back into memory, and marks them as unwritten. Returns false
    /// if they are incomplete or fail verification.
    pub fn take_back(&mut self, at: u64, bytes: &[u8]) -> bool {
        let before = Self::held_from(self.written) - at as usize;
        let bytes = bytes.get(..before).filter(|bytes| self.check.take_back(at as usize, bytes));
        let Some(bytes) = bytes else { return false };
        self.held.splice(..0, bytes.iter().copied());
        self.written = at as u32;
        true
    }

    /// Returns the entries that are in memory, in ascending order.
    pub fn held(&self) -> impl DoubleEndedIterator<Item = E> + '_ {
        self.held.chunks_exact(E::BYTES).map(E::read)
    }

    /// Returns the number of entries that precede those in memory.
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
    /// Returns the entry count and checksums of the part that is on disk.
    #[must_use]
    pub fn on_disk(&self) -> AbortedIndex {
        AbortedIndex { entries: self.entries_on_disk(), sums: self.check.clone() }
    }

    /// Returns the entry count and checksums that the file will have once it is fully written.
    #[must_use]
    pub fn whole(&self) -> AbortedIndex {
        let mut sums = self.check.clone();
        sums.add(Self::held_from(self.written), &self.held);
        AbortedIndex { entries: self.entries(), sums }
    }

    /// Returns whether the encoding includes checksums.
    #[must_use]
    pub fn has_sums(&self) -> bool {
        self.check.has_any()
    }
}

/// The indexes of an active segment, or of a rolled segment that is not fully written yet.
///
/// Call [`IndexTail::on_batch`] for every batch in order. Batches before `end` are ignored, so replay is idempotent.
/// A checkpoint must store the tail as of the checkpoint's own position.
///
/// The checkpoint encoding is big-endian:
///
/// | Bytes | Field |
/// |---|---|
/// | 0 | Version: 1; 2 with aborted transactions; 3 with checksums of their on-disk entries |
/// | 1–8 | Base offset |
/// | 9–12 | Position after the last indexed batch |
/// | 13–48 | [`IndexInterval`]: bytes since the last entry (4), maximum timestamp (8) and its offset (8), last time entry (8), both entry counts (4 + 4) |
/// | … | For the offset index, the time index and, from version 2, the aborted transactions: bytes on disk (4), length in memory (4), bytes in memory |
/// | … | In version 3: [`GroupChecksums`], 4 bytes each |
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IndexTail {
    base: Offset,
    end: u32,
    pace: IndexInterval,
    /// The offset index.
    pub offsets: FileTail<OffsetEntry>,
    /// The time index.
    pub times: FileTail<TimeEntry>,
    /// The aborted transactions whose markers are in this segment.
    pub aborted: FileTail<AbortedTxn>,
}

const VERSION: u8 = 1;
const VERSION_WITH_ABORTED: u8 = 2;
const VERSION_WITH_SUMS: u8 = 3;

impl IndexTail {
    /// Creates the indexes of an empty segment.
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

    /// Creates empty offset and time indexes for reindexing a segment, and keeps its existing `aborted` index.
    #[must_use]
    pub fn begun(base: Offset, aborted: FileTail<AbortedTxn>) -> IndexTail {
        IndexTail { aborted, ..IndexTail::new(base) }
    }

    /// Restores a truncated segment's indexes to their state just before the last batch in the offset index. The
    /// caller must pass that batch and all later ones to `on_batch`. Earlier batches are ignored.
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

    /// Returns the segment's base offset.
    #[must_use]
    #[inline]
    pub fn base(&self) -> Offset {
        self.base
    }

    /// Returns the state that decides when the next index entries are due.
    #[must_use]
    pub fn pace(&self) -> &IndexInterval {
        &self.pace
    }

    /// Returns the byte position after the last indexed batch.
    #[must_use]
    pub fn end(&self) -> u32 {
        self.end
    }

    /// Returns the maximum timestamp so far, and the last offset of its batch.
    #[must_use]
    pub fn max_timestamp(&self) -> TimestampOffset {
        self.pace.max()
    }

    /// Processes the batch at `position`, and adds any index entries that are due. Returns false and does nothing if
    /// the batch was already processed, or if its length or offsets are invalid.
    #[inline]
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

    /// Accounts for any unreadable batches before `position`, which is the start of the next batch or the end of the
    /// segment.
    ///
    /// Their maximum timestamp is assumed to be `timestamp`. An overestimate only makes a timestamp lookup scan
    /// further, while an underestimate makes it miss records.
    pub fn on_unread(&mut self, position: u32, timestamp: i64) {
        if position > self.end {
            self.pace.raise(timestamp);
        }
    }

    /// Adds an aborted transaction to the transaction index. Its abort marker is the batch most recently passed to
    /// `on_batch`.
    pub fn on_aborted(&mut self, transaction: AbortedTxn) {
        if self.aborted.last().is_none_or(|last| last.last < transaction.last) {
            self.aborted.push(transaction);
        }
    }

    /// Adds the final time index entry on a roll or clean shutdown. Idempotent.
    pub fn finish(&mut self) {
        let due = self.pace.time_due();
        self.add_time(due);
    }

    /// Looks up `target` in the offset index. The batch at the resulting position ends at or before `target`.
    /// `Found(None)` means that the scan starts at position 0.
    #[must_use]
    pub fn lookup_offset(&self, target: Offset) -> Lookup<OffsetEntry> {
        let relative = target.0.saturating_sub(self.base.0);
        match u32::try_from(relative) {
            Ok(relative) => self.offsets.lookup(relative),
            Err(_) if relative < 0 => Lookup::Found(None),
            Err(_) => self.offsets.lookup(u32::MAX),
        }
    }

    /// Looks up `target` in the time index. No record up to the resulting offset has a later timestamp.
    #[must_use]
    pub fn lookup_time(&self, target: i64) -> Lookup<TimeEntry> {
        self.times.lookup(target)
    }

    /// Appends the checkpoint encoding to `out`.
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

    /// Decodes the output of [`IndexTail::encode`] from the start of `bytes`. Also returns the number of bytes
    /// consumed.
    ///
    /// # Errors
    /// If the input is truncated or inconsistent.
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

    /// Creates a tail with `count` batches of 100 bytes and 10 records. Every second batch gets an index entry.
    fn grown(count: i64) -> IndexTail {
        let mut tail = IndexTail::new(Offset(BASE));
        for i in 0..count {
            assert!(tail.on_batch(&batch(i).header(), 100 * i as u32, 150));
        }
        tail
    }

    /// Writes the full blocks to the in-memory files, as the segment writer would.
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
    fn entries_are_placed_at_the_index_interval_as_in_kafka() {
        let mut tail = grown(5);
        // Batches 2 and 4 are indexed, because each follows 200 bytes since the previous entry.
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
    fn non_increasing_timestamps_get_no_time_index_entry() {
        let mut tail = IndexTail::new(Offset(0));
        for i in 0..10 {
            let header = Batch { base: i, max_timestamp: 100 - i, ..Batch::default() }.header();
            tail.on_batch(&header, 100 * i as u32, 0);
        }
        assert_eq!((tail.offsets.entries(), tail.times.entries()), (9, 1));
        assert_eq!(tail.max_timestamp(), TimestampOffset { timestamp: 100, offset: Offset(0) });
    }

    #[test]
    fn repeated_batches_and_batches_with_invalid_offsets_are_ignored() {
        let mut tail = grown(5);
        let before = tail.clone();
        assert!(!tail.on_batch(&batch(4).header(), 400, 150));
        assert!(!tail.on_batch(&Batch { base: BASE - 1, ..Batch::default() }.header(), 500, 150));
        assert!(!tail.on_batch(&Batch { base: BASE + (1 << 31), ..Batch::default() }.header(), 500, 150));
        assert_eq!(tail, before);
    }

    #[test]
    fn lookups_give_the_same_result_in_memory_and_on_disk() {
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
    fn tail_round_trips_and_malformed_encodings_are_rejected() {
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
