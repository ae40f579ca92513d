//! Measures single-core throughput for checksums, copies and encryption.

use std::hint::black_box;
use std::io;
use std::time::Duration;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

use super::aligned::AlignedBuffer;
use super::budget::LoopLimit;
use super::disk::on_thread;
use super::sample::Sample;

/// The size of the memory region that is copied. It is much larger than a core's caches, so that copies read and
/// write main memory.
const REGION_BYTES: usize = 64 << 20;

/// Maximum payload of a TLS record.
const TLS_RECORD_BYTES: usize = 16 << 10;

/// The operation to perform on each block.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CpuOperation {
    /// CRC-32C of a cached block, computed with the same crate that the broker uses for batches.
    Checksum,
    /// A copy within main memory.
    Copy,
    /// In-place AES-256-GCM per TLS record, with the same crate that the broker uses. The load generator and Java
    /// both prefer this cipher.
    Encrypt,
}

/// Applies `work` to consecutive blocks of `bytes` bytes, on `core`.
pub fn process(
    work: CpuOperation,
    bytes: usize,
    core: Option<usize>,
    time: Duration,
    bytes_max: u64,
) -> io::Result<Sample> {
    on_thread(core, || {
        let region = if work == CpuOperation::Copy { REGION_BYTES } else { bytes };
        let (from, mut to) = (AlignedBuffer::new(region), AlignedBuffer::new(region));
        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &[1; 32]).expect("a key of 256 bits"));
        let mut sample = Sample::new();
        let mut until = LoopLimit::starting_now(time, bytes_max);
        while !until.is_over(sample.bytes) {
            match work {
                CpuOperation::Checksum => {
                    black_box(crc32c::crc32c(black_box(&from[..bytes])));
                    sample.count(1, bytes as u64);
                }
                CpuOperation::Encrypt => {
                    for record in to.chunks_mut(TLS_RECORD_BYTES) {
                        // Reusing a nonce is harmless, because the data is not secret.
                        let nonce = Nonce::assume_unique_for_key([0; NONCE_LEN]);
                        let tag = key.seal_in_place_separate_tag(nonce, Aad::from([0; 5]), record);
                        black_box(&tag.expect("a record is short enough"));
                    }
                    sample.count(1, bytes as u64);
                }
                CpuOperation::Copy => {
                    for (from, to) in from.chunks_exact(bytes).zip(to.chunks_exact_mut(bytes)) {
                        black_box(to).copy_from_slice(black_box(from));
                        sample.count(1, bytes as u64);
                    }
                }
            }
        }
        sample.wall = until.elapsed();
        Ok(sample)
    })
}
