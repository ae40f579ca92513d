//! Scans batch headers in segment data that is split across several slices, as disk reads return it.
//!
//! Batches and even headers may span slices. Headers from disk are untrusted, so every length and offset is validated
//! before the scan uses it, and an invalid one ends the scan.

use std::ops::Deref;

use base::Offset;
use base::record::{BatchHeader, HEADER_BYTES, MAGIC};
use metadata::config::BATCH_BYTES_MAX;

/// An error for a segment position at which no valid batch starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("no valid batch at position {position}")]
pub struct CorruptBatch {
    /// The byte position in the segment.
    pub position: u64,
}

/// Returns why `header` is invalid, or `None` if it is plausible. `left` is the number of bytes remaining in the
/// segment, and `least` is the lowest valid base offset.
#[must_use]
pub fn flaw(header: &BatchHeader, left: u64, least: Offset) -> Option<&'static str> {
    // Reject lengths that no append allows. Reading such a batch could need more memory than reads may use.
    let longest = left.min(u64::from(BATCH_BYTES_MAX));
    let base = header.base_offset();
    if header.magic() != MAGIC {
        Some("not a batch of magic 2")
    } else if header.total_bytes().is_none_or(|bytes| bytes as u64 > longest) {
        Some("invalid batch length")
    } else if base < least || header.last_offset_delta() < 0 || header.next_offset() <= base {
        Some("batch offsets do not increase")
    } else {
        None
    }
}

/// A batch found by a header scan.
#[derive(Clone, Copy, Debug)]
pub struct ScannedBatch {
    /// The batch's byte position in the segment.
    pub position: u64,
    /// The batch's total size.
    pub bytes: usize,
    /// A copy of the batch's header.
    pub header: BatchHeader,
}

/// The result of one step of a header scan.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// The next batch. Its body may extend beyond the data that was read, but never beyond the end of the segment.
    Batch(ScannedBatch),
    /// The data that was read ends before the next header is complete. The caller must read more data.
    More {
        /// The next header's position.
        position: u64,
    },
    /// The scan reached exactly the end of the segment's data.
    End,
}

/// The result of checking a batch's base offset against the next batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GapCheck {
    /// The batch follows no offset gap, or nothing contradicts its base offset.
    Passed,
    /// The batch follows a gap and overlaps the next batch, so one of their base offsets is corrupt.
    Overlaps,
    /// The batch follows a gap, and the data that was read ends before the next header is complete.
    NeedsNextHeader,
}

/// Iterates over the batch headers in a range of a segment.
#[derive(Debug)]
pub struct HeaderScanner<'a, S> {
    slices: &'a [S],
    /// The segment position of the first byte of `slices[0]` that has not been skipped.
    from: u64,
    skip: usize,
    position: u64,
    end: u64,
    least: Offset,
}

impl<'a, S: Deref<Target = [u8]>> HeaderScanner<'a, S> {
    /// Creates a scanner for segment data that starts with a batch at `position`. No batch may extend beyond `end`,
    /// the end of the segment's data, or start below the offset `base`.
    #[must_use]
    pub fn new(slices: &'a [S], position: u64, end: u64, base: Offset) -> HeaderScanner<'a, S> {
        HeaderScanner { slices, from: position, skip: 0, position, end, least: base }
    }

    /// Returns the next batch. After `More`, `End` or an error, the scanner does not advance.
    ///
    /// # Errors
    /// [`CorruptBatch`] if the header's magic, length or offsets are invalid.
    #[expect(clippy::should_implement_trait, reason = "it is an iterator of results with three outcomes")]
    pub fn next(&mut self) -> Result<Step, CorruptBatch> {
        if self.position >= self.end {
            return Ok(Step::End);
        }
        let damaged = CorruptBatch { position: self.position };
        let left = self.end - self.position;
        if left < HEADER_BYTES as u64 {
            return Err(damaged);
        }
        let Some(header) = self.header() else { return Ok(Step::More { position: self.position }) };
        if flaw(&header, left, self.least).is_some() {
            return Err(damaged);
        }
        let bytes = header.total_bytes().ok_or(damaged)?;
        let found = ScannedBatch { position: self.position, bytes, header };
        self.least = header.next_offset();
        self.position += bytes as u64;
        Ok(Step::Batch(found))
    }

    /// Checks the batch with `header`, which ends at the scanner's position. `expected` is the offset after its
    /// predecessor. The scanner does not advance.
    ///
    /// Corruption that raises a base offset looks like a gap left by compaction, and only the next batch reveals it.
    /// A next header that is invalid by itself, or starts below `expected`, is no evidence against this batch.
    #[must_use]
    pub fn check_gap(&self, header: &BatchHeader, expected: Offset) -> GapCheck {
        if header.base_offset() <= expected {
            return GapCheck::Passed;
        }

        let mut ahead = HeaderScanner { least: expected, ..*self };
        match ahead.next() {
            Ok(Step::Batch(next)) if next.header.base_offset() < header.next_offset() => GapCheck::Overlaps,
            Ok(Step::More { .. }) => GapCheck::NeedsNextHeader,
            Ok(Step::Batch(_) | Step::End) | Err(_) => GapCheck::Passed,
        }
    }

    /// Returns a copy of the header at the current position, or `None` if the slices end within it.
    fn header(&mut self) -> Option<BatchHeader> {
        while let Some(first) = self.slices.first() {
            let passed = self.position - self.from;
            let left = first.len() - self.skip;
            if passed < left as u64 {
                break;
            }
            self.from += left as u64;
            self.skip = 0;
            self.slices = &self.slices[1..];
        }
        let within = self.skip + (self.position - self.from) as usize;
        let first = self.slices.first()?;
        if let Some(header) = BatchHeader::peek(&first[within..]) {
            return Some(*header);
        }
        let mut joined = [0; HEADER_BYTES];
        let mut filled = 0;
        for (i, slice) in self.slices.iter().enumerate() {
            let part = if i == 0 { &slice[within..] } else { &slice[..] };
            let n = part.len().min(HEADER_BYTES - filled);
            joined[filled..filled + n].copy_from_slice(&part[..n]);
            filled += n;
            if filled == HEADER_BYTES {
                return BatchHeader::peek(&joined).copied();
            }
        }
        None
    }
}

/// The offset that the next batch must have. It is checked because the CRC does not cover a batch's base offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExpectedBatch {
    /// The batch starts at this offset, or later if offset gaps are allowed.
    From(Offset),
    /// The batch must have this last offset, which comes from an index entry.
    To(Offset),
}

impl ExpectedBatch {
    fn allows(self, header: &BatchHeader, gaps: bool) -> bool {
        match self {
            ExpectedBatch::From(due) => header.base_offset() == due || (gaps && header.base_offset() > due),
            ExpectedBatch::To(last) => header.last_offset() == last,
        }
    }
}

/// The result of searching for the first batch at or after a target offset.
#[derive(Clone, Copy, Debug)]
pub enum Located {
    /// The batch was found. Its body may extend beyond the data that was read.
    At {
        /// The batch's byte position in the segment.
        position: u64,
        /// The offset expected there. It is below the batch's base offset if the batch follows a gap, which the
        /// caller must still check.
        expected: Offset,
    },
    /// The batch is not in the data that was read. The caller must read more data and continue.
    More {
        /// The next header's position.
        position: u64,
        /// The expected offset of the batch at `position`.
        due: ExpectedBatch,
    },
    /// All remaining batches of the segment are below the target offset.
    Above,
}

/// Finds the first batch whose last offset is at or after `target`. The first batch scanned must match `due`, and
/// each later one must continue from its predecessor. `gaps` allows missing offsets between batches.
///
/// # Errors
/// [`CorruptBatch`] at an invalid header.
pub fn locate<S: Deref<Target = [u8]>>(
    mut walk: HeaderScanner<'_, S>,
    mut due: ExpectedBatch,
    gaps: bool,
    target: Offset,
) -> Result<Located, CorruptBatch> {
    loop {
        match walk.next()? {
            Step::Batch(found) if !due.allows(&found.header, gaps) => {
                return Err(CorruptBatch { position: found.position });
            }
            Step::Batch(found) if found.header.last_offset() >= target => {
                let expected = match due {
                    ExpectedBatch::From(offset) => offset,
                    ExpectedBatch::To(_) => found.header.base_offset(),
                };
                return Ok(Located::At { position: found.position, expected });
            }
            Step::Batch(found) => due = ExpectedBatch::From(found.header.next_offset()),
            Step::More { position } => return Ok(Located::More { position, due }),
            Step::End => return Ok(Located::Above),
        }
    }
}

/// The size and offset limits of a read.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// The maximum total size of the batches.
    pub max_bytes: usize,
    /// Whether to return the first batch even if it exceeds `max_bytes`.
    pub at_least_one: bool,
    /// The exclusive upper bound on offsets, such as the high watermark.
    pub below: Offset,
}

/// The consecutive whole batches that a read returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchRun {
    /// The total size of the batches, all of which are complete in the data that was read.
    pub bytes: usize,
    /// The offset after the last batch, or `None` if the run is empty.
    pub next_offset: Option<Offset>,
    /// Set if the scan stopped only because it reached the end of the data that was read. The value is the number of
    /// bytes, from the start of the scan, needed to include the next batch, or just its header if the header is
    /// incomplete. The caller must read that much if no batch was found and `at_least_one` is set.
    pub wants: Option<usize>,
    /// Whether another batch follows that does not fit in the byte budget.
    pub full: bool,
}

/// Measures the whole batches from the scanner's position that fit in `budget`, and passes each header to `visit`.
///
/// # Errors
/// [`CorruptBatch`] if the first header is invalid. A later invalid header only ends the run, so that the batches
/// before the corruption are still served.
pub fn whole_batches<S: Deref<Target = [u8]>>(
    mut walk: HeaderScanner<'_, S>,
    budget: Budget,
    mut visit: impl FnMut(&BatchHeader),
) -> Result<BatchRun, CorruptBatch> {
    let start = walk.position;
    let there: usize = walk.slices.iter().map(|s| s.len()).sum();
    let mut run = BatchRun { bytes: 0, next_offset: None, wants: None, full: false };
    loop {
        let found = match walk.next() {
            Ok(Step::Batch(found)) => found,
            Ok(Step::End) => return Ok(run),
            Ok(Step::More { position }) => {
                // Do not ask the caller to read the next header if that header alone would exceed the byte budget.
                let wants = (position - start) as usize + HEADER_BYTES;
                let first = run.bytes == 0 && budget.at_least_one;
                run.full = !first && wants > budget.max_bytes;
                run.wants = (!run.full).then_some(wants);
                return Ok(run);
            }
            Err(damaged) if run.bytes == 0 => return Err(damaged),
            Err(_) => return Ok(run),
        };
        let end = run.bytes + found.bytes;
        let affordable = end <= budget.max_bytes || (run.bytes == 0 && budget.at_least_one);
        let below = found.header.next_offset() <= budget.below;
        if !affordable || !below {
            run.full = below;
            return Ok(run);
        }
        if end > there {
            run.wants = Some(end);
            return Ok(run);
        }

        visit(&found.header);
        run.bytes = end;
        run.next_offset = Some(found.header.next_offset());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::fixture::Batch;

    /// Builds ten batches of 3 records and 100 bytes each: offsets 0–2 at position 1000, 3–5 at 1100, and so on.
    fn segment() -> Vec<u8> {
        (0..10).flat_map(|i| Batch { base: 3 * i, records: 3, ..Batch::default() }.encode()).collect()
    }

    fn cut(bytes: &[u8], at: usize) -> Vec<&[u8]> {
        bytes.chunks(at).collect()
    }

    const START: u64 = 1_000;
    const END: u64 = START + 1_000;

    fn walk<'a>(slices: &'a [&'a [u8]]) -> HeaderScanner<'a, &'a [u8]> {
        HeaderScanner::new(slices, START, END, Offset(0))
    }

    /// Locates `target` in a segment without offset gaps.
    fn locate(walk: HeaderScanner<'_, &[u8]>, target: Offset) -> Result<Located, CorruptBatch> {
        super::locate(walk, ExpectedBatch::From(Offset(0)), false, target)
    }

    fn budget(max_bytes: usize) -> Budget {
        Budget { max_bytes, at_least_one: true, below: Offset(i64::MAX) }
    }

    #[test]
    fn locate_is_independent_of_slice_boundaries() {
        let bytes = segment();
        for size in [1, 7, 60, 61, 62, 99, 100, 101, 350, 5_000] {
            let slices = cut(&bytes, size);
            for target in 0..30 {
                let Ok(Located::At { position, .. }) = locate(walk(&slices), Offset(target)) else {
                    panic!("offset {target} in slices of {size}")
                };
                assert_eq!(position, START + 100 * (target / 3) as u64);
            }
            assert!(matches!(locate(walk(&slices), Offset(30)), Ok(Located::Above)));
        }
    }

    #[test]
    fn empty_slices_are_skipped() {
        let bytes = segment();
        let slices: Vec<&[u8]> = vec![&[], &bytes[..100], &[], &[], &bytes[100..130], &[], &bytes[130..]];
        assert!(matches!(locate(walk(&slices), Offset(29)), Ok(Located::At { .. })));
        assert_eq!(whole_batches(walk(&slices), budget(1_000), |_| {}).map(|r| r.bytes), Ok(1_000));
    }

    #[test]
    fn length_above_the_maximum_batch_size_is_corruption() {
        let mut bytes = segment();
        bytes[8..12].copy_from_slice(&(BATCH_BYTES_MAX as i32).to_be_bytes());
        let slices = [&bytes[..]];
        let mut long = HeaderScanner::new(&slices, 0, 1 << 30, Offset(0));
        assert!(matches!(long.next(), Err(CorruptBatch { position: 0 })));
    }

    #[test]
    fn locate_requests_more_data_when_the_slices_end() {
        let bytes = segment();
        for there in [0, 1, 60, 150, 260] {
            let slices = cut(&bytes[..there], 64);
            let Ok(Located::More { position, .. }) = locate(walk(&slices), Offset(29)) else {
                panic!("{there} bytes do not hold offset 29")
            };
            assert_eq!(position, START + (there as u64 + 39) / 100 * 100, "{there}");
        }
    }

    #[test]
    fn read_is_limited_by_max_bytes_end_offset_and_available_data() {
        let bytes = segment();
        let check = |there: usize, budget: Budget, expected: (usize, Option<i64>, Option<usize>)| {
            let slices = cut(&bytes[..there], 33);
            let run = whole_batches(walk(&slices), budget, |_| {}).expect("sound");
            assert_eq!((run.bytes, run.next_offset.map(|o| o.0), run.wants), expected);
        };
        check(1_000, budget(1_000), (1_000, Some(30), None));
        check(1_000, budget(299), (200, Some(6), None));
        check(1_000, budget(300), (300, Some(9), None));
        check(1_000, budget(0), (100, Some(3), None));
        check(1_000, Budget { at_least_one: false, ..budget(99) }, (0, None, None));
        check(1_000, Budget { below: Offset(9), ..budget(1_000) }, (300, Some(9), None));
        check(1_000, Budget { below: Offset(8), ..budget(1_000) }, (200, Some(6), None));
        check(1_000, Budget { below: Offset(2), ..budget(1_000) }, (0, None, None));
        check(270, budget(1_000), (200, Some(6), Some(300)));
        check(250, budget(1_000), (200, Some(6), Some(261)));
        check(270, budget(299), (200, Some(6), None));
        check(250, budget(260), (200, Some(6), None));
        check(80, budget(10), (0, None, Some(100)));
        check(40, budget(10), (0, None, Some(61)));
        check(40, Budget { at_least_one: false, ..budget(10) }, (0, None, None));
    }

    #[test]
    fn invalid_header_ends_the_scan_at_its_position() {
        let sound = segment();
        let lies: [(&str, usize, &[u8]); 8] = [
            ("length −1", 8, &[0xFF; 4]),
            ("length 0", 8, &[0; 4]),
            ("length below a header", 8, &[0, 0, 0, 48]),
            ("length beyond the end", 8, &[0, 0, 0xFF, 0]),
            ("base below its predecessor", 0, &[0, 0, 0, 0, 0, 0, 0, 1]),
            ("magic 1", 16, &[1]),
            ("negative delta", 23, &[0xFF; 4]),
            ("offset overflow", 0, &[0x7F, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF]),
        ];
        for (name, at, lie) in lies {
            let mut bytes = sound.clone();
            bytes[200 + at..200 + at + lie.len()].copy_from_slice(lie);
            let slices = cut(&bytes, 47);
            let damaged = CorruptBatch { position: START + 200 };
            assert_eq!(locate(walk(&slices), Offset(29)).map(|_| ()), Err(damaged), "{name}");
            let run = whole_batches(walk(&slices), budget(1_000), |_| {});
            assert_eq!(run.map(|r| r.bytes), Ok(200), "{name}: what lies before is served");
            let there = &cut(&bytes[200..], 47);
            let at_damage =
                whole_batches(HeaderScanner::new(there, START + 200, END, Offset(6)), budget(1_000), |_| {});
            assert_eq!(at_damage, Err(damaged), "{name}");
        }
    }

    #[test]
    fn trailing_bytes_shorter_than_a_header_are_corruption() {
        let bytes = segment();
        let slices = [&bytes[..]];
        let walk = HeaderScanner::new(&slices[..], START, START + 150, Offset(0));
        assert_eq!(locate(walk, Offset(29)).map(|_| ()), Err(CorruptBatch { position: START + 100 }));
    }

    #[test]
    fn batch_that_does_not_continue_its_predecessor_is_corruption() {
        // Corrupt one bit in the base offset of the third batch, which has offsets 6 to 8.
        for base in [7_i64, 4] {
            let mut bytes = segment();
            bytes[200..208].copy_from_slice(&base.to_be_bytes());
            let slices = [&bytes[..]];
            for target in 6..=8 {
                let found = locate(walk(&slices), Offset(target)).map(|_| ());
                assert_eq!(found, Err(CorruptBatch { position: START + 200 }), "{target} of {base}");
            }
        }
    }

    #[test]
    fn first_batch_must_match_the_index_entry() {
        let bytes = segment();
        let slices = [&bytes[100..]];
        let from = |due| {
            let walk = HeaderScanner::new(&slices, START + 100, END, Offset(0));
            super::locate(walk, due, false, Offset(7)).map(|_| ())
        };
        assert_eq!(from(ExpectedBatch::To(Offset(5))), Ok(()));
        assert_eq!(from(ExpectedBatch::To(Offset(4))), Err(CorruptBatch { position: START + 100 }));
    }

    #[test]
    fn offset_gaps_are_accepted_only_in_compacted_logs() {
        let whole = segment();
        let bytes = [&whole[..100], &whole[200..]].concat();
        let slices = [&bytes[..]];
        let of = |gaps| {
            let walk = HeaderScanner::new(&slices, START, END - 100, Offset(0));
            match super::locate(walk, ExpectedBatch::From(Offset(0)), gaps, Offset(4)) {
                Ok(Located::At { position, expected }) => Ok((position, expected)),
                other => Err(other.map(|_| ())),
            }
        };
        assert_eq!(of(true), Ok((START + 100, Offset(3))));
        assert_eq!(of(false), Err(Err(CorruptBatch { position: START + 100 })));
    }
}
