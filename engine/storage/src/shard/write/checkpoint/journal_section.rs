//! The checkpoint section for the relaxed lane and the retained journal files. It follows the partitions, and
//! counts towards their length and checksum.
//!
//! | bytes | field |
//! |---|---|
//! | 1 | 1 if the relaxed lane's position follows, otherwise 0 |
//! | 8, 8, 8 | the lane's last covered frame, next sequence number and highest incarnation |
//! | 13 per retained file | number (4), incarnation (8), 1 if the checkpoint covers all its frames (1) |

use zerocopy::byteorder::big_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

use crate::journal::LanePosition;
use crate::shard::write::backlog::retained::RetainedFile;

#[derive(FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct FileRecord {
    number: U32,
    incarnation: U64,
    covered: u8,
}

pub(super) fn encode(out: &mut Vec<u8>, relaxed: Option<LanePosition>, retained: &[RetainedFile]) {
    out.push(u8::from(relaxed.is_some()));
    if let Some(lane) = relaxed {
        out.extend([lane.included, lane.next_sequence, lane.incarnation].map(U64::new).as_bytes());
    }
    for &RetainedFile { number, incarnation, covered } in retained {
        let record =
            FileRecord { number: number.into(), incarnation: incarnation.into(), covered: covered.into() };
        out.extend(record.as_bytes());
    }
}

/// Decodes a section that fills `bytes`. Returns `None` if it is invalid.
pub(super) fn decode(bytes: &[u8]) -> Option<(Option<LanePosition>, Vec<RetainedFile>)> {
    let (relaxed, rest) = match bytes.split_first()? {
        (0, rest) => (None, rest),
        (1, rest) => {
            let (fields, rest) = <[U64; 3]>::read_from_prefix(rest).ok()?;
            let [included, next_sequence, incarnation] = fields.map(U64::get);
            (Some(LanePosition { included, next_sequence, incarnation }), rest)
        }
        _ => return None,
    };
    let retained = <[FileRecord]>::ref_from_bytes(rest).ok()?.iter().map(|record| RetainedFile {
        number: record.number.get(),
        incarnation: record.incarnation.get(),
        covered: record.covered != 0,
    });
    Some((relaxed, retained.collect()))
}
