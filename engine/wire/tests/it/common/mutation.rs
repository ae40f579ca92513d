//! Mutations of valid bytes, selected by a fuzzer's input. The fuzz targets of `sim` also use this module.

#![allow(unreachable_pub, reason = "two test binaries include this file")]

use bolero::TypeGenerator;

/// Invalid lengths, counts and varints: 2³¹ − 1, −1, a compact count of 2³² − 1, an unterminated varint and 2⁶⁴ − 1.
const INVALID_LENGTHS: [&[u8]; 5] = [
    &[0x7f, 0xff, 0xff, 0xff],
    &[0xff, 0xff, 0xff, 0xff],
    &[0xff, 0xff, 0xff, 0xff, 0x0f],
    &[0x80, 0x80, 0x80, 0x80, 0x80, 0x80],
    &[0xff; 8],
];

/// The length of the input prefix that contains the headers. Half of all mutations target this prefix.
const HEADER_BYTES: usize = 96;

/// One mutation of the input bytes. An odd position value selects a byte within the first [`HEADER_BYTES`], and an
/// even one selects a byte anywhere in the input.
#[derive(Clone, Debug, TypeGenerator)]
pub enum Edit {
    Flip { at: u32, bit: u8 },
    Set { at: u32, byte: u8 },
    Lie { at: u32, which: u8 },
    Cut { at: u32 },
    Insert { at: u32, bytes: [u8; 5] },
    Repeat { from: u32 },
}

/// The maximum length to which `Edit::Repeat` grows the input.
const REPEATED_MAX: usize = 64 * 1024;

impl Edit {
    /// Applies the mutation to `bytes`.
    pub fn apply(&self, bytes: &mut Vec<u8>) {
        let len = bytes.len();
        if len == 0 {
            return;
        }
        let place = |at: u32| {
            let within = if at % 2 == 1 { len.min(HEADER_BYTES) } else { len };
            (at / 2) as usize % within
        };
        match *self {
            Edit::Flip { at, bit } => bytes[place(at)] ^= 1 << (bit % 8),
            Edit::Set { at, byte } => bytes[place(at)] = byte,
            Edit::Lie { at, which } => {
                let lie = INVALID_LENGTHS[usize::from(which) % INVALID_LENGTHS.len()];
                for (to, from) in bytes[place(at)..].iter_mut().zip(lie) {
                    *to = *from;
                }
            }
            Edit::Cut { at } => bytes.truncate(place(at)),
            Edit::Insert { at, bytes: piece } => {
                let at = place(at);
                bytes.splice(at..at, piece);
            }
            Edit::Repeat { from } if len < REPEATED_MAX => bytes.extend_from_within(place(from)..),
            Edit::Repeat { .. } => {}
        }
    }
}

/// Up to four mutations. More would rarely leave a valid header.
#[derive(Clone, Debug, TypeGenerator)]
pub struct Edits([Option<Edit>; 4]);

impl Edits {
    /// Applies the mutations in order.
    pub fn apply(&self, bytes: &mut Vec<u8>) {
        self.0.iter().flatten().for_each(|edit| edit.apply(bytes));
    }
}
