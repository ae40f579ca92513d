//! Buffers aligned to 4 KiB for direct I/O.

use std::ops::{Deref, DerefMut};

use crate::random::Random;

/// The alignment of addresses, file positions and lengths. It satisfies direct I/O on all current devices.
pub(super) const BLOCK_BYTES: usize = 4 << 10;

/// A fixed-size, block-aligned buffer. It holds random bytes, so that no device can compress them or detect zeroes.
#[derive(Debug)]
pub(super) struct AlignedBuffer {
    bytes: Vec<u8>,
    from: usize,
    len: usize,
}

impl AlignedBuffer {
    /// Allocates `len` bytes, rounded up to whole blocks.
    pub(super) fn new(len: usize) -> AlignedBuffer {
        let len = len.next_multiple_of(BLOCK_BYTES);
        let mut bytes = vec![0; len + BLOCK_BYTES];
        let mut random = Random::new(0);
        for word in bytes.chunks_exact_mut(8) {
            word.copy_from_slice(&random.next_u64().to_le_bytes());
        }
        let from = bytes.as_ptr().align_offset(BLOCK_BYTES);
        assert!(from < BLOCK_BYTES, "a byte pointer can be aligned within a block");
        AlignedBuffer { bytes, from, len }
    }
}

impl Deref for AlignedBuffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[self.from..self.from + self.len]
    }
}

impl DerefMut for AlignedBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.bytes[self.from..self.from + self.len]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffer_stays_block_aligned_when_moved() {
        for len in [1, 4096, 70_000] {
            let buffer = Box::new(AlignedBuffer::new(len));
            assert_eq!(buffer.as_ptr().align_offset(BLOCK_BYTES), 0);
            assert_eq!(buffer.len(), len.next_multiple_of(BLOCK_BYTES));
            assert!(buffer.chunks_exact(64).all(|part| part.iter().any(|b| *b != 0)));
        }
    }
}
