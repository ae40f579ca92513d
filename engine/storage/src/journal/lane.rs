//! The two lanes of a core's journal: separate sequences of files for flushed (durable) and unflushed (relaxed)
//! writes. `shard::journal` describes how they work together.

use std::ops::{Index, IndexMut};

/// The first file number of the journal's relaxed lane. It is above every eight-digit number, so that the two lanes
/// never share a file number.
const RELAXED_FILES_FROM: u32 = 100_000_000;

/// The first file incarnation of the journal's relaxed lane. The lanes use disjoint incarnations, so that a frame
/// misdirected to the other lane's file is never valid there.
const RELAXED_INCARNATIONS_FROM: u64 = 1 << 62;

/// A sequence of journal frames with its own files.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Lane {
    /// Frames are written with direct I/O and flushed before they are acknowledged.
    #[default]
    Durable,
    /// Frames are written through the page cache and flushed on demand.
    Relaxed,
}

impl Lane {
    /// Both lanes.
    pub const ALL: [Lane; 2] = [Lane::Durable, Lane::Relaxed];

    /// The lane that owns the journal file with this number.
    #[must_use]
    pub fn of_file(number: u32) -> Lane {
        if number < RELAXED_FILES_FROM { Lane::Durable } else { Lane::Relaxed }
    }

    /// The lane that wrote a file header or frame with this incarnation.
    #[must_use]
    pub fn of_incarnation(incarnation: u64) -> Lane {
        if incarnation < RELAXED_INCARNATIONS_FROM { Lane::Durable } else { Lane::Relaxed }
    }

    /// The number of the lane's first file.
    #[must_use]
    pub fn first_file(self) -> u32 {
        PerLane([0, RELAXED_FILES_FROM])[self]
    }

    /// The value that precedes the lane's first incarnation.
    #[must_use]
    pub fn incarnation_base(self) -> u64 {
        PerLane([0, RELAXED_INCARNATIONS_FROM])[self]
    }
}

/// One value for each journal lane (durable and relaxed), in the order of [`Lane::ALL`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PerLane<T>(pub [T; 2]);

impl<T> PerLane<T> {
    /// Computes the value of each lane.
    pub fn from_fn(value: impl FnMut(Lane) -> T) -> PerLane<T> {
        PerLane(Lane::ALL.map(value))
    }
}

impl<T> Index<Lane> for PerLane<T> {
    type Output = T;

    fn index(&self, lane: Lane) -> &T {
        &self.0[lane as usize]
    }
}

impl<T> IndexMut<Lane> for PerLane<T> {
    fn index_mut(&mut self, lane: Lane) -> &mut T {
        &mut self.0[lane as usize]
    }
}

/// The write position of one journal lane (durable or relaxed), as stored in a checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LanePosition {
    /// The sequence number of the last frame that the checkpoint covers.
    pub included: u64,
    /// The sequence number of the next frame.
    pub next_sequence: u64,
    /// The highest incarnation that any of the lane's files has used.
    pub incarnation: u64,
}
