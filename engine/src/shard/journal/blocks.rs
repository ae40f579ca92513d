//! The blocks of one extent on their way to a segment.

use std::cell::{Cell, OnceCell};

use smallvec::SmallVec;

use crate::io::{BLOCK, Disk};
use crate::journal::FrameEntry;
use crate::partition::segment_file::Handle;
use crate::partition::tail::Held;

/// The blocks of one extent on their way.
pub(crate) struct Blocks<D: Disk> {
    pub(super) slot: u32,
    /// The segment, once it is open; never, if the partition was deleted meanwhile.
    pub(super) file: OnceCell<Handle<D>>,
    pub(super) at: u64,
    /// They replace flushed bytes in place: the flush of their frame makes them durable too.
    pub(super) in_place: bool,
    pub(crate) chunks: SmallVec<[D::Chunk; 4]>,
    /// Its segment did not take them: their batches ride whole in the frame, and are written later.
    pub(crate) failed: Cell<bool>,
}

impl<D: Disk> Blocks<D> {
    /// The file whose bytes they have replaced in place.
    pub(super) fn overwritten(&self) -> Option<D::File> {
        let file = self.file.get().filter(|_| self.in_place && !self.failed.get())?;
        Some(D::File::clone(file))
    }

    /// Where in them the whole blocks of one of their batches begin, bytes.
    pub(super) fn start_of(&self, entry: &FrameEntry) -> usize {
        (entry.position.next_multiple_of(BLOCK as u64) - self.at) as usize
    }

    /// How much of one of their batches is in its segment, once their frame is durable.
    pub(super) fn held(&self, entry: &FrameEntry) -> Held {
        match self.start_of(entry) {
            _ if self.failed.get() => Held::Whole,
            0 => Held::Extent,
            _ => Held::Joined,
        }
    }
}
