//! Deterministic random keys and values.

use sim_machine::Random;

/// A seeded random number generator.
#[derive(Debug)]
pub struct SeededRng(Random);

impl SeededRng {
    /// Creates a generator. The same seed always gives the same sequence.
    #[must_use]
    pub fn new(seed: u64) -> SeededRng {
        SeededRng(Random::new(seed))
    }

    /// Returns a random number below `end`.
    pub fn below(&mut self, end: u64) -> u64 {
        self.0.within(0..end)
    }

    /// Fills `value` with alternating field names and random digits. Like typical service data, it compresses to less
    /// than half its size, but not to almost nothing.
    pub fn fill(&mut self, value: &mut [u8]) {
        const DIGITS: &[u8; 16] = b"0123456789abcdef";
        for part in value.chunks_mut(16) {
            let digits = self.below(1 << 32);
            let mut text = *b"\"field\":........";
            for (at, byte) in text[8..].iter_mut().enumerate() {
                *byte = DIGITS[(digits >> (4 * at)) as usize % 16];
            }
            part.copy_from_slice(&text[..part.len()]);
        }
    }
}
