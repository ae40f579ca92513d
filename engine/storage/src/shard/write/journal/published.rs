//! Lets replication read a leader's batches from frames that are still open or being written.

use std::cell::{Cell, RefCell};
use std::ops::{Deref, Range};
use std::rc::Rc;

use base::PartitionKey;
use base::io::{Disk, Slice, WorkLoop};
use smallvec::SmallVec;

use super::flight::InFlightFrame;
use super::open_frame::OpenFrame;
use super::progress::LaneProgress;
use crate::journal::{BatchStorage, BlockSplit, Lane, PerLane};
use crate::partition::in_flight::InFlightBatch;

/// Consecutive bytes of a batch that is not durable yet.
pub enum BatchPiece<'a, C> {
    /// The frame is open, so its buffers still change and the bytes must be copied.
    Open(&'a [u8]),
    /// The frame is being written.
    Sealed(Slice<C>),
}

/// The buffers of a frame as it was sealed. A failover may write it in another layout.
struct SealedBuffers<C> {
    id: (Lane, u64),
    chunks: SmallVec<[C; 8]>,
    extents: SmallVec<[SealedExtent<C>; 2]>,
}

struct SealedExtent<C> {
    at: u64,
    chunks: SmallVec<[C; 4]>,
}

/// The unacknowledged frames of both lanes, and the partitions whose followers have yet to be offered their batches.
pub(crate) struct PublishedFrames<D: Disk> {
    progress: Rc<PerLane<LaneProgress>>,
    open: Rc<PerLane<OpenFrame<D::Buf>>>,
    sealed: RefCell<Vec<SealedBuffers<D::Chunk>>>,
    /// Whether the open frame has a batch for followers.
    has_offers: PerLane<Cell<bool>>,
    /// Whether a commit worker has tried to seal the open frame.
    is_placing: PerLane<Cell<bool>>,
    offered: RefCell<Vec<PartitionKey>>,
    /// Sends the batches of the offered partitions.
    pub(in crate::shard) replicator: WorkLoop,
}

impl<D: Disk> PublishedFrames<D> {
    pub(super) fn new(progress: &Rc<PerLane<LaneProgress>>, open: &Rc<PerLane<OpenFrame<D::Buf>>>) -> Self {
        PublishedFrames {
            progress: Rc::clone(progress),
            open: Rc::clone(open),
            sealed: RefCell::default(),
            has_offers: PerLane::default(),
            is_placing: PerLane::default(),
            offered: RefCell::default(),
            replicator: WorkLoop::default(),
        }
    }

    /// Records that the lane's open frame has a new batch for the partition's followers.
    pub(in crate::shard) fn offer(&self, lane: Lane, key: PartitionKey) {
        self.has_offers[lane].set(true);

        let mut offered = self.offered.borrow_mut();
        if offered.last() != Some(&key) {
            offered.push(key);
        }

        // An idle lane's commit worker runs first. It usually seals the frame at once, which saves copying the batch.
        if self.progress[lane].in_flight() > 0 || self.is_placing[lane].get() {
            self.replicator.wake();
        }
    }

    /// Wakes replication, in case the calling commit worker has to wait before it can seal the open frame.
    pub(super) fn begin_placing(&self, lane: Lane) {
        self.is_placing[lane].set(true);
        if !self.offered.borrow().is_empty() {
            self.replicator.wake();
        }
    }

    /// Sends the offered batches on all idle streams. Returns false if there are none to send.
    pub(in crate::shard) fn replicate_now(&self) -> bool {
        let has_offers = !self.offered.borrow().is_empty();
        if has_offers {
            self.replicator.run_now();
        }
        has_offers
    }

    /// Moves the offered partitions to `keys`.
    pub(in crate::shard) fn take_offered(&self, keys: &mut Vec<PartitionKey>) {
        keys.append(&mut self.offered.borrow_mut());
    }

    /// Keeps a frame readable until [`Self::remove_sealed`]. No task may run between sealing it and this call.
    pub(in crate::shard) fn add_sealed(&self, flight: &InFlightFrame<D>) {
        self.is_placing[flight.lane].set(false);
        if !self.has_offers[flight.lane].take() {
            return;
        }

        let extents =
            flight.extents.iter().map(|extent| SealedExtent { at: extent.at, chunks: extent.chunks.clone() });
        self.sealed.borrow_mut().push(SealedBuffers {
            id: (flight.lane, flight.sequence),
            chunks: flight.chunks.clone(),
            extents: extents.collect(),
        });
    }

    pub(super) fn remove_sealed(&self, lane: Lane, sequence: u64) {
        self.sealed.borrow_mut().retain(|frame| frame.id != (lane, sequence));
    }

    /// Passes a batch's bytes to `visit`, in order.
    pub(in crate::shard) fn read(
        &self,
        batch: &InFlightBatch,
        visit: &mut impl FnMut(BatchPiece<'_, D::Chunk>),
    ) {
        if batch.sequence == self.progress[batch.lane].sequence() {
            let builder = self.open[batch.lane].builder();
            let (_, buffers, extents) = builder.contents();
            let extent =
                |index: usize| (extents[index].at, extents[index].buffers.iter().map(|(buffer, _)| buffer));
            return visit_batch(batch, buffers, extent, |buffer, range| {
                visit(BatchPiece::Open(&buffer[range]))
            });
        }

        let sealed = self.sealed.borrow();
        let frame = sealed.iter().find(|frame| frame.id == (batch.lane, batch.sequence));
        let frame = frame.expect("a frame is kept until its batches are durable");
        let extent = |index: usize| (frame.extents[index].at, frame.extents[index].chunks.iter());
        visit_batch(batch, &frame.chunks, extent, |chunk, range| {
            visit(BatchPiece::Sealed(Slice::new(chunk.clone(), range.start, range.len())));
        });
    }
}

/// Visits the buffer ranges that hold a batch. `extent` returns an extent's segment position and buffers.
fn visit_batch<'a, B: Deref<Target = [u8]>, E: Iterator<Item = &'a B>>(
    batch: &InFlightBatch,
    frame: &'a [B],
    extent: impl FnOnce(usize) -> (u64, E),
    mut visit: impl FnMut(&'a B, Range<usize>),
) {
    let (start, bytes) = (batch.start as usize, batch.bytes as usize);
    let BatchStorage::Extent(index) = batch.stored else {
        return visit_range(frame.iter(), start, bytes, &mut visit);
    };

    let (shape, (at, blocks)) = (BlockSplit::of(batch.position.into(), bytes), extent(index as usize));
    visit_range(frame.iter(), start, shape.head, &mut visit);
    visit_range(blocks, batch.position as usize + shape.head - at as usize, shape.middle, &mut visit);
    visit_range(frame.iter(), start + shape.head, shape.tail, &mut visit);
}

fn visit_range<'a, B: Deref<Target = [u8]> + 'a>(
    mut buffers: impl Iterator<Item = &'a B>,
    mut start: usize,
    mut bytes: usize,
    visit: &mut impl FnMut(&'a B, Range<usize>),
) {
    while bytes > 0 {
        let buffer = buffers.next().expect("a batch lies within its frame");
        let length = bytes.min(buffer.len().saturating_sub(start));
        if length > 0 {
            visit(buffer, start..start + length);
        }

        start = start.saturating_sub(buffer.len());
        bytes -= length;
    }
}
