//! Validates replacement data for a corrupt range.
//!
//! The data comes from a replica or a backup, and must be the original batches for the range's offsets `first..end`,
//! byte for byte. It may arrive in several pieces, in order. Each piece is verified like a disk read and must start
//! where the remaining range starts, so a repair cannot put a record in the place of another.

use base::Offset;

use super::corruption::{CorruptRange, CorruptionCause};
use super::epochs::LeaderEpochs;
use super::integrity::{self, Expectation, IntegrityStop};

/// The reason that a piece of repair data is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RepairMismatch {
    /// The repair data contains a batch that is invalid or does not belong at its position.
    #[error("invalid batch at byte {at} of the repair data: {}", .cause.name())]
    Batch {
        /// The batch's byte position in the repair data.
        at: usize,
        /// The check that failed.
        cause: CorruptionCause,
    },
    /// The repair data is empty, ends in the middle of a batch, or ends early with a batch that follows an offset gap.
    #[error("the repair data is incomplete")]
    Short,
    /// The batches are valid, but are not the originals: their end offset or position does not match the range.
    #[error(
        "the repair data ends at offset {next} (segment byte {position}), but the corrupt range ends at \
         offset {end} (byte {end_position})"
    )]
    End {
        /// The offset after the last batch of the repair data.
        next: Offset,
        /// The segment position at which the repair data would end.
        position: u64,
        /// The offset after the corrupt range.
        end: Offset,
        /// The segment position at which the range ends.
        end_position: u64,
    },
}

/// A validated piece of repair data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Patch {
    /// The segment position at which to write the repair data.
    pub position: u64,
    /// The segment position after the repair data.
    pub end_position: u64,
    /// The offset after the last batch of the repair data.
    pub next: Offset,
    /// The part of the range that is still corrupt, or `None` if the repair is complete.
    pub rest: Option<CorruptRange>,
}

/// Checks that the repair data in `piece` can replace the start of the corrupt `range`. Set `gaps` for a compacted
/// log, in which offsets may be missing, including at the end of the range.
///
/// # Errors
/// See [`RepairMismatch`].
pub fn fit(
    range: &CorruptRange,
    piece: &[u8],
    gaps: bool,
    epochs: &LeaderEpochs,
) -> Result<Patch, RepairMismatch> {
    let (position, range_end) = (u64::from(range.position), u64::from(range.end_position));
    let piece_end = position + piece.len() as u64;
    let expectation = Expectation { next: range.first, below: Offset(i64::MAX), gaps, epochs };
    // Verify all the repair data, even beyond the end of the corrupt range. Data that is too long is rejected below,
    // with a more specific error.
    let checked = integrity::check(&[piece], position, piece_end.max(range_end), piece.len(), expectation);
    match checked.stop {
        IntegrityStop::Flaw(cause) => return Err(RepairMismatch::Batch { at: checked.bytes, cause }),
        IntegrityStop::More(_) => return Err(RepairMismatch::Short),
        IntegrityStop::End if checked.bytes < piece.len() || piece.is_empty() => {
            return Err(RepairMismatch::Short);
        }
        IntegrityStop::End => {}
    }
    let next = checked.next;
    let ends = if piece_end == range_end {
        next == range.end || (gaps && next <= range.end)
    } else {
        piece_end < range_end && next < range.end
    };
    if !ends {
        return Err(RepairMismatch::End {
            next,
            position: piece_end,
            end: range.end,
            end_position: range_end,
        });
    }
    let rest = CorruptRange { position: piece_end as u32, first: next, ..*range };
    let rest = (piece_end < range_end).then_some(rest);
    Ok(Patch { position, end_position: piece_end, next, rest })
}

#[cfg(test)]
mod tests {
    use base::record::{BatchBuilder, BatchHeader, Codec};
    use base::{LeaderEpoch, WallMs};

    use super::*;

    /// Builds a batch of one record.
    fn batch(offset: i64, epoch: i32) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(1, None, Some(format!("value {offset}").as_bytes()), &[]);
        let mut batch = builder.finish();
        BatchHeader::peek_mut(&mut batch).expect("a header").stamp(Offset(offset), LeaderEpoch(epoch));
        batch
    }

    /// Returns a corrupt range for offsets 41 to 43, its original bytes, and the log's leader epochs.
    fn damaged() -> (CorruptRange, Vec<u8>, LeaderEpochs) {
        let bytes: Vec<u8> = (41..44).flat_map(|offset| batch(offset, 2)).collect();
        let range = CorruptRange {
            segment: Offset(40),
            position: 100,
            end_position: 100 + bytes.len() as u32,
            first: Offset(41),
            end: Offset(44),
            found_at: WallMs(9),
            cause: CorruptionCause::Checksum,
        };
        let mut epochs = LeaderEpochs::new();
        epochs.assign(LeaderEpoch(2), Offset(30));
        (range, bytes, epochs)
    }

    #[test]
    fn range_is_repaired_whole_or_in_pieces() {
        let (range, bytes, epochs) = damaged();
        let each = bytes.len() / 3;
        let whole =
            Patch { position: 100, end_position: 100 + bytes.len() as u64, next: Offset(44), rest: None };
        assert_eq!(fit(&range, &bytes, false, &epochs), Ok(whole));
        let mut left = range;
        for (nth, piece) in bytes.chunks(each).enumerate() {
            let patch = fit(&left, piece, false, &epochs).expect("it fits");
            assert_eq!((patch.position, patch.next), (100 + (nth * each) as u64, Offset(42 + nth as i64)));
            match patch.rest {
                Some(rest) => left = rest,
                None => assert_eq!(nth, 2),
            }
        }
    }

    #[test]
    fn data_that_differs_from_the_original_batches_is_rejected() {
        let (range, bytes, epochs) = damaged();
        let each = bytes.len() / 3;
        let refused =
            |piece: &[u8]| fit(&range, piece, false, &epochs).expect_err("it does not belong there");
        for at in 0..each {
            let mut rotten = bytes.clone();
            rotten[each + at] ^= 0x10;
            refused(&rotten);
        }
        assert_eq!(refused(&[]), RepairMismatch::Short);
        assert_eq!(refused(&bytes[..each + 5]), RepairMismatch::Short);
        assert_eq!(
            refused(&bytes[each..]),
            RepairMismatch::Batch { at: 0, cause: CorruptionCause::Misplaced },
            "others"
        );
        let older: Vec<u8> = (41..44).flat_map(|offset| batch(offset, 1)).collect();
        assert_eq!(
            refused(&older),
            RepairMismatch::Batch { at: 0, cause: CorruptionCause::Misplaced },
            "of an older leader"
        );
        let longer: Vec<u8> = (41..45).flat_map(|offset| batch(offset, 2)).collect();
        assert!(matches!(refused(&longer), RepairMismatch::End { next: Offset(45), .. }));
        let mut short = range;
        short.end_position += 7;
        assert!(
            matches!(fit(&short, &bytes, false, &epochs), Err(RepairMismatch::End { .. })),
            "of another length"
        );
    }
}
