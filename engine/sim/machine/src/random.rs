//! The simulator's only source of randomness: a small generator whose output is stable across machines and releases.

use std::ops::Range;

/// A seeded pseudo-random number generator (splitmix64).
#[derive(Clone, Debug)]
pub struct Random {
    state: u64,
}

impl Random {
    /// Creates a generator from a seed.
    #[must_use]
    pub fn new(seed: u64) -> Random {
        Random { state: seed }
    }

    /// Returns the next 64 random bits.
    pub fn bits(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a random number in `range`.
    ///
    /// # Panics
    /// If the range is empty.
    pub fn within(&mut self, range: Range<u64>) -> u64 {
        assert!(!range.is_empty(), "a number of an empty range");
        range.start + self.bits() % (range.end - range.start)
    }

    /// Returns a random index below `len`.
    ///
    /// # Panics
    /// If `len` is 0.
    pub fn index(&mut self, len: usize) -> usize {
        self.within(0..len as u64) as usize
    }

    /// Returns true with the given probability, in parts per million.
    pub fn chance(&mut self, part_per_million: u32) -> bool {
        self.bits() % 1_000_000 < u64::from(part_per_million)
    }

    /// Returns true with probability 1/2.
    pub fn coin(&mut self) -> bool {
        self.bits() & 1 == 1
    }

    /// Derives an independent generator, so that one component's draws do not shift those of another.
    pub fn split(&mut self) -> Random {
        Random::new(self.bits())
    }
}
