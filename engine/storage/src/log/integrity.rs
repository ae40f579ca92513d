//! Verifies that stored batches are intact and at the right position.
//!
//! A batch's CRC does not cover its first 21 bytes, and does not show which log the batch belongs to. The header is
//! therefore also checked against state kept outside the segments: offsets are contiguous from the segment's base
//! offset, and the checkpoint has the leader epoch of every offset. Stale or misdirected data passes only if it is a
//! valid batch with the same position, offset and epoch.
//!
//! A compacted log has offset gaps. A batch that follows one is also checked against the next batch's header.

use std::ops::Deref;

use base::io::BLOCK;
use base::record::{BatchHeader, CRC_FROM, HEADER_BYTES};
use base::{Bug, Offset, planted};

use super::corruption::CorruptionCause;
use super::epochs::LeaderEpochs;
use super::scan::{CorruptBatch, GapCheck, HeaderScanner, ScannedBatch, Step};

/// The offsets and leader epochs that the checked batches must have.
#[derive(Clone, Copy, Debug)]
pub struct Expectation<'a> {
    /// The expected base offset of the first batch. Later batches must continue from it.
    pub next: Offset,
    /// The exclusive upper bound on offsets. If offset gaps are allowed, this bound is the only check that detects a
    /// batch from a later segment.
    pub below: Offset,
    /// Whether offset gaps between batches are allowed, as in a compacted log.
    pub gaps: bool,
    /// The epoch under which each offset was written.
    pub epochs: &'a LeaderEpochs,
}

/// The reason that verification stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IntegrityStop {
    /// The end of the segment's data, or the byte limit, was reached.
    End,
    /// The supplied data ends in the middle of the next batch, or lacks the header after a batch that follows an offset
    /// gap. Verification can continue once this many bytes are available, counted from the start position.
    More(usize),
    /// The next batch is corrupt.
    Flaw(CorruptionCause),
}

/// The valid batches at the start of a checked range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VerifiedPrefix {
    /// The total size of the valid batches.
    pub bytes: usize,
    /// The offset after the last valid batch.
    pub next: Offset,
    /// The reason that verification stopped there.
    pub stop: IntegrityStop,
}

/// Verifies up to `limit` bytes of whole batches, starting at `position`. `end` is the end of the segment's data.
pub fn check<S: Deref<Target = [u8]>>(
    slices: &[S],
    position: u64,
    end: u64,
    limit: usize,
    expectation: Expectation<'_>,
) -> VerifiedPrefix {
    let there: usize = slices.iter().map(|s| s.len()).sum();
    let mut checked = VerifiedPrefix { bytes: 0, next: expectation.next, stop: IntegrityStop::End };
    // Pass offset 0 as the scanner's lower bound, because the loop below validates the exact offsets.
    let mut walk = HeaderScanner::new(slices, position, end, Offset::ZERO);
    while checked.bytes < limit {
        let found = match walk.next() {
            Ok(Step::Batch(found)) => found,
            Ok(Step::End) => return checked,
            Ok(Step::More { .. }) => {
                checked.stop = IntegrityStop::More(checked.bytes + HEADER_BYTES);
                return checked;
            }
            Err(_) => {
                checked.stop = IntegrityStop::Flaw(CorruptionCause::NotABatch);
                return checked;
            }
        };
        let bytes = checked.bytes + found.bytes;
        if bytes > limit {
            return checked;
        }
        if bytes > there {
            checked.stop = IntegrityStop::More(bytes);
            return checked;
        }

        if let Some(cause) = header_flaw(&found.header, Expectation { next: checked.next, ..expectation }) {
            checked.stop = IntegrityStop::Flaw(cause);
            return checked;
        }

        let gap = walk.check_gap(&found.header, checked.next);
        if gap == GapCheck::NeedsNextHeader {
            checked.stop = IntegrityStop::More(bytes + HEADER_BYTES);
            return checked;
        }
        if !crc_is_valid(slices, checked.bytes, &found) {
            checked.stop = IntegrityStop::Flaw(CorruptionCause::Checksum);
            return checked;
        }
        if gap == GapCheck::Overlaps {
            checked.stop = IntegrityStop::Flaw(CorruptionCause::Misplaced);
            return checked;
        }

        checked.bytes = bytes;
        checked.next = found.header.next_offset();
    }
    checked
}

/// Verifies the earlier batch that extends into the disk block in which the batch at position `found` starts. Does
/// nothing if `slices`, which start at `position`, contain no such batch.
///
/// A misdirected block from another partition can hold a valid batch at exactly the expected position. The batch that
/// extends into that block then fails its CRC check.
///
/// # Errors
/// [`CorruptBatch`] with the earlier batch's position, if its CRC is wrong.
pub fn check_crossing_batch<S: Deref<Target = [u8]>>(
    slices: &[S],
    position: u64,
    found: u64,
) -> Result<(), CorruptBatch> {
    let block = found - found % BLOCK as u64;
    let mut walk = HeaderScanner::new(slices, position, found, Offset::ZERO);
    while let Step::Batch(passed) = walk.next()?
        && passed.position < block
    {
        let start = (passed.position - position) as usize;
        if passed.position + passed.bytes as u64 > block && !crc_is_valid(slices, start, &passed) {
            return Err(CorruptBatch { position: passed.position });
        }
    }
    Ok(())
}

/// Checks a header's offsets and leader epoch against `expectation`. Does not check the CRC.
#[must_use]
pub fn header_flaw(header: &BatchHeader, expectation: Expectation<'_>) -> Option<CorruptionCause> {
    let (next, base) = (expectation.next, header.base_offset());
    let begins = base == next || (expectation.gaps && base > next);
    // Skip the leader epoch check if the epoch cache no longer has an entry for this offset, because of retention or
    // the cache's size limit.
    let epoch = expectation.epochs.epoch_of(base).is_none_or(|epoch| epoch == header.leader_epoch());
    (!begins || !epoch || header.last_offset() >= expectation.below).then_some(CorruptionCause::Misplaced)
}

/// Returns whether the batch at byte `start` of `slices` matches the CRC in its header.
fn crc_is_valid<S: Deref<Target = [u8]>>(slices: &[S], start: usize, batch: &ScannedBatch) -> bool {
    crc_of(slices, start + CRC_FROM, batch.bytes - CRC_FROM) == batch.header.crc()
        || planted(Bug::ReadUnchecked)
}

/// Computes the CRC-32C of the range `start..start + bytes` of the concatenated slices.
fn crc_of<S: Deref<Target = [u8]>>(slices: &[S], mut start: usize, mut bytes: usize) -> u32 {
    let mut crc = 0;
    for slice in slices {
        if start >= slice.len() {
            start -= slice.len();
            continue;
        }
        let n = bytes.min(slice.len() - start);
        crc = crc32c::crc32c_append(crc, &slice[start..start + n]);
        bytes -= n;
        start = 0;
        if bytes == 0 {
            break;
        }
    }
    crc
}

#[cfg(test)]
mod tests {
    use base::LeaderEpoch;
    use base::record::{BatchBuilder, Codec};

    use super::*;

    const EPOCH: LeaderEpoch = LeaderEpoch(3);

    /// Builds a segment of `count` batches with two records each, starting at offset 100.
    fn segment(count: i64) -> Vec<u8> {
        let batch = |i: i64| {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.push(1, None, Some(format!("value {i}").as_bytes()), &[]);
            builder.push(1, None, None, &[]);
            let mut batch = builder.finish();
            let header = BatchHeader::peek_mut(&mut batch).expect("a header");
            header.stamp(Offset(100 + 2 * i), EPOCH);
            batch
        };
        (0..count).flat_map(batch).collect()
    }

    fn epochs() -> LeaderEpochs {
        let mut epochs = LeaderEpochs::new();
        epochs.assign(EPOCH, Offset(100));
        epochs
    }

    fn checked(bytes: &[u8], cut: usize, gaps: bool) -> VerifiedPrefix {
        let slices: Vec<&[u8]> = bytes.chunks(cut).collect();
        let expectation = Expectation { next: Offset(100), below: Offset(200), gaps, epochs: &epochs() };
        check(&slices, 0, bytes.len() as u64, usize::MAX, expectation)
    }

    #[test]
    fn valid_batches_pass_regardless_of_slice_boundaries() {
        let bytes = segment(10);
        for cut in [1, 7, 61, 1000] {
            let whole = VerifiedPrefix { bytes: bytes.len(), next: Offset(120), stop: IntegrityStop::End };
            assert_eq!(checked(&bytes, cut, false), whole, "{cut}");
        }
    }

    #[test]
    fn every_bit_flip_is_detected_at_the_affected_batch() {
        let sound = segment(3);
        let each = sound.len() / 3;
        for at in each..2 * each {
            for bit in [1, 0x10, 0x80] {
                let mut bytes = sound.clone();
                bytes[at] ^= bit;
                let found = checked(&bytes, 64, false);
                assert_eq!((found.bytes, found.next), (each, Offset(102)), "byte {at}: {found:?}");
                assert_ne!(found.stop, IntegrityStop::End, "byte {at}");
            }
        }
    }

    #[test]
    fn zeroed_stale_and_misdirected_batches_are_rejected() {
        let sound = segment(4);
        let each = sound.len() / 4;
        let put = |from: &[u8]| {
            let mut bytes = sound.clone();
            bytes[each..2 * each].copy_from_slice(from);
            checked(&bytes, 4096, false).stop
        };
        assert_eq!(put(&vec![0; each]), IntegrityStop::Flaw(CorruptionCause::NotABatch));
        assert_eq!(
            put(&sound[2 * each..3 * each]),
            IntegrityStop::Flaw(CorruptionCause::Misplaced),
            "of another place"
        );
        let mut older = sound[each..2 * each].to_vec();
        BatchHeader::peek_mut(&mut older).expect("a header").stamp(Offset(102), LeaderEpoch(2));
        assert_eq!(put(&older), IntegrityStop::Flaw(CorruptionCause::Misplaced), "of another epoch");
    }

    #[test]
    fn offset_gaps_are_accepted_only_in_compacted_logs() {
        let sound = segment(4);
        let each = sound.len() / 4;
        let bytes = [&sound[..each], &sound[2 * each..]].concat();
        assert_eq!(checked(&bytes, 4096, true).stop, IntegrityStop::End);
        let strict = checked(&bytes, 4096, false);
        assert_eq!((strict.bytes, strict.stop), (each, IntegrityStop::Flaw(CorruptionCause::Misplaced)));
    }

    #[test]
    fn batch_after_a_gap_is_checked_against_the_next_header() {
        let sound = segment(4);
        let each = sound.len() / 4;
        let mut bytes = [&sound[..each], &sound[2 * each..]].concat();
        let expectation =
            Expectation { next: Offset(100), below: Offset(200), gaps: true, epochs: &epochs() };
        let of = |there: &[u8]| {
            let found = check(&[there], 0, 3 * each as u64, 2 * each, expectation);
            (found.bytes, found.stop)
        };

        let needed = 2 * each + HEADER_BYTES;
        assert_eq!(of(&bytes[..needed - 1]), (each, IntegrityStop::More(needed)));
        assert_eq!(of(&bytes[..needed]), (2 * each, IntegrityStop::End));

        let mut zeroed = bytes.clone();
        zeroed[2 * each..].fill(0);
        assert_eq!(of(&zeroed), (2 * each, IntegrityStop::End), "only the next batch is corrupt");

        bytes[each + 7] ^= 1;
        assert_eq!(of(&bytes), (each, IntegrityStop::Flaw(CorruptionCause::Misplaced)));
    }

    #[test]
    fn check_stops_at_the_byte_limit_or_at_an_incomplete_batch() {
        let bytes = segment(3);
        let each = bytes.len() / 3;
        let expectation =
            Expectation { next: Offset(100), below: Offset(200), gaps: false, epochs: &epochs() };
        let of = |there: usize, limit| check(&[&bytes[..there]], 0, bytes.len() as u64, limit, expectation);
        assert_eq!(of(bytes.len(), 2 * each + 5).bytes, 2 * each);
        assert_eq!(of(bytes.len(), 2 * each + 5).stop, IntegrityStop::End);
        assert_eq!(of(each + 62, usize::MAX).stop, IntegrityStop::More(2 * each));
        assert_eq!(of(each + 5, usize::MAX).stop, IntegrityStop::More(each + 61));
    }
}
