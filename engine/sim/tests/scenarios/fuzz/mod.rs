//! Fuzz targets for everything that the engine reads from disk or from producers' batches. This suite runs each
//! with a bounded number of inputs, and `cargo bolero test` runs it with coverage guidance for as long as needed (see
//! `docs/internals/testing.md`).
//!
//! An input is either arbitrary bytes or a mutation of a valid sample. A mutation may have its checksum fixed, so
//! that it reaches the code after the checksum check. No input may cause a panic, an infinite loop or excessive
//! memory use.

#[path = "../../../../wire/tests/it/common/mutation.rs"]
mod mutation;

mod checkpoint;
mod journal;
mod log_files;
mod metadata;
mod peers;
mod quorum;
mod records;

use base::record::{BatchBuilder, Codec};
use bolero::TypeGenerator;
use mutation::Edits;

/// The number of inputs per target in a test run.
const BRIEF: usize = 20_000;

/// A fuzz input: a mutated valid sample, or arbitrary bytes.
#[derive(Clone, Debug, TypeGenerator)]
enum Input {
    Spoilt { pick: u8, edits: Edits, mend: bool },
    Bytes(Vec<u8>),
}

impl Input {
    /// Returns the input's bytes. `sound` holds the valid samples, and `mend` fixes lengths and checksums after a
    /// mutation.
    fn bytes(&self, sound: &[Vec<u8>], mend: fn(&mut [u8])) -> Vec<u8> {
        match self {
            Input::Spoilt { pick, edits, mend: mended } => {
                let mut bytes = sound[usize::from(*pick) % sound.len()].clone();
                edits.apply(&mut bytes);
                if *mended {
                    mend(&mut bytes);
                }
                bytes
            }
            Input::Bytes(bytes) => bytes.clone(),
        }
    }
}

/// Writes the CRC-32C of `bytes[from..]` at position `at`, unless `bytes` is too short.
fn mend_crc(bytes: &mut [u8], at: usize, from: usize) {
    if bytes.len() >= from {
        let crc = crc32c::crc32c(&bytes[from..]);
        bytes[at..at + 4].copy_from_slice(&crc.to_be_bytes());
    }
}

/// Returns valid batches in every codec, with and without a producer ID, and with one or many records.
fn batches() -> Vec<Vec<u8>> {
    use base::{ProducerEpoch, ProducerId};
    let codecs = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
    let mut sound = Vec::new();
    for (i, codec) in codecs.into_iter().cycle().take(10).enumerate() {
        let mut builder = BatchBuilder::new(codec);
        if i % 2 == 0 {
            builder.set_producer(ProducerId(7), ProducerEpoch(2), 40);
        }
        builder.push(1_000, Some(b"key"), Some(&[b'v'; 200]), &[]);
        if i < codecs.len() {
            builder.push(1_005, None, None, &[(b"h", Some(b"1")), (b"h", None), (b"", Some(b""))]);
            builder.push(995, None, Some(b""), &[]);
        }
        sound.push(builder.finish());
    }
    sound
}

/// Fixes a batch's length, magic byte and checksum.
fn mend_batch(batch: &mut [u8]) {
    if batch.len() >= base::record::HEADER_BYTES {
        let length = (batch.len() - base::record::LOG_OVERHEAD) as i32;
        batch[8..12].copy_from_slice(&length.to_be_bytes());
        batch[16] = 2;
        mend_crc(batch, 17, 21);
    }
}
