//! The header of each generated value, from which a consumer identifies the record and learns its scheduled time.
//!
//! | Bytes | Field |
//! |---|---|
//! | 0–3 | Random run ID. Records of other runs count as foreign. |
//! | 4–7 | Producer index, from 0 |
//! | 8–15 | Sequence number, from 0 for each producer and partition |
//! | 16–23 | Scheduled time, in Unix nanoseconds on the workers' common clock |
//!
//! All fields are little-endian. The payload follows, and is covered by the batch's CRC.
//!
//! Consecutive stamps are nearly equal, so small records always compress. To imitate incompressible data, a stamp can
//! be scrambled reversibly. The top bit of the scheduled time marks such a stamp.

use super::random::Random;

const SCRAMBLED: u64 = 1 << 63;

/// An odd multiplier and its inverse modulo 2^64.
const MULTIPLIER: u64 = 0x9E37_79B9_7F4A_7C15;
const INVERSE: u64 = 0xF1DE_83E1_9937_733D;

/// Size of a stamp in bytes, which is also the minimum value size.
pub const STAMP_BYTES: usize = 24;

/// Identifies a record by its run, producer and sequence number, and gives its scheduled time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stamp {
    /// The run ID.
    pub run: u32,
    /// The producer's index, from 0.
    pub producer: u32,
    /// The record's sequence number for its producer and partition.
    pub sequence: u64,
    /// When the record was scheduled to be sent, in Unix nanoseconds on the clock that all workers share.
    pub planned_ns: u64,
}

impl Stamp {
    /// Writes the stamp over the first 24 bytes of a value.
    pub fn write(&self, value: &mut [u8]) {
        value[0..4].copy_from_slice(&self.run.to_le_bytes());
        value[4..8].copy_from_slice(&self.producer.to_le_bytes());
        value[8..16].copy_from_slice(&self.sequence.to_le_bytes());
        value[16..24].copy_from_slice(&self.planned_ns.to_le_bytes());
    }

    /// Returns this stamp scrambled, so that it looks random, if it belongs to the given `fraction` of all stamps.
    /// The sequence number decides which stamps are scrambled.
    pub(super) fn scrambled(self, fraction: f64) -> Stamp {
        let sequence = self.sequence.wrapping_mul(MULTIPLIER);
        if (sequence as f64) < fraction * u64::MAX as f64 {
            Stamp { sequence, ..self.masked(sequence) }
        } else {
            self
        }
    }

    /// XORs the stamp with a random mask derived from `seed`. Applying the same mask twice restores the stamp.
    fn masked(self, seed: u64) -> Stamp {
        let mut mask = Random::new(seed.swap_bytes());
        Stamp {
            run: self.run ^ mask.next_u64() as u32,
            producer: self.producer ^ mask.next_u64() as u32,
            planned_ns: self.planned_ns ^ (mask.next_u64() | SCRAMBLED),
            ..self
        }
    }

    /// Reads a value's stamp. Returns `None` if the value is too short.
    #[must_use]
    pub fn read(value: &[u8]) -> Option<Stamp> {
        let head: &[u8; STAMP_BYTES] = value.first_chunk()?;
        let stamp = Stamp {
            run: u32::from_le_bytes([head[0], head[1], head[2], head[3]]),
            producer: u32::from_le_bytes([head[4], head[5], head[6], head[7]]),
            sequence: u64::from_le_bytes(*head[8..].first_chunk()?),
            planned_ns: u64::from_le_bytes(*head[16..].first_chunk()?),
        };
        if stamp.planned_ns & SCRAMBLED == 0 {
            return Some(stamp);
        }
        Some(Stamp { sequence: stamp.sequence.wrapping_mul(INVERSE), ..stamp.masked(stamp.sequence) })
    }
}
