//! A small, fast, seeded random number generator (splitmix64) that gives the same sequence on every machine.

/// A seeded random number generator.
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// A source that yields the same numbers for the same seed.
    pub fn new(seed: u64) -> Random {
        Random(seed)
    }

    /// Uniform over all 64-bit values.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    /// Returns a uniform value in (0, 1], so that its logarithm is finite.
    pub fn unit(&mut self) -> f64 {
        ((self.next_u64() >> 11) + 1) as f64 / (1u64 << 53) as f64
    }

    /// Returns an approximately standard normal value, from the sum of twelve uniform values.
    pub fn normal(&mut self) -> f64 {
        (0..12).map(|_| self.unit()).sum::<f64>() - 6.0
    }

    /// Returns a uniform value in `0..n`. `n` must be positive.
    pub fn below(&mut self, n: u64) -> u64 {
        ((u128::from(self.next_u64()) * u128::from(n)) >> 64) as u64
    }
}

/// A sequence of the multiples of an irrational number, modulo 1. Its values cover 0 to 1 evenly, so a few hundred of
/// them match a distribution much more closely than random numbers do.
#[derive(Clone, Debug)]
pub(super) struct EvenSequence {
    position: u64,
    step: u64,
}

impl EvenSequence {
    /// Creates a sequence that starts at `position` and steps by the golden ratio.
    pub(super) fn golden(position: u64) -> EvenSequence {
        EvenSequence { position, step: 0x9E37_79B9_7F4A_7C15 }
    }

    /// Creates a sequence that starts at `position` and steps by the square root of 2. It is uncorrelated with
    /// [`EvenSequence::golden`].
    pub(super) fn root_two(position: u64) -> EvenSequence {
        EvenSequence { position, step: 0x6A09_E667_F3BC_C909 }
    }

    /// Creates a third uncorrelated sequence, which steps by the square root of 3.
    pub(super) fn root_three(position: u64) -> EvenSequence {
        EvenSequence { position, step: 0xBB67_AE85_84CA_A73B }
    }

    /// Returns the next value, which is at least 0 and below 1.
    pub(super) fn next(&mut self) -> f64 {
        self.position = self.position.wrapping_add(self.step);
        (self.position >> 11) as f64 / (1u64 << 53) as f64
    }
}
