//! The open frame of a journal lane, which is the frame that accepts new entries.

use std::cell::{Cell, Ref, RefCell, RefMut};
use std::ops::DerefMut;

use crate::journal::{BatchPlacement, FrameBuilder, FrameEntry, LogEnd, NoMemory, SealedFrame};

/// The open frame accepts batches up to this many bytes, because a longer write would delay all its acknowledgements. A
/// single larger batch still gets a frame of its own.
pub(crate) const FRAME_BYTES_TARGET: usize = 2 * 1024 * 1024;

/// The number of empty entry vectors kept to avoid allocations.
const SPARE_LISTS: usize = 4;

/// The frame of a journal lane that accepts new entries, stored in buffers of type `B`. It also keeps the information
/// about earlier frames that is needed to seal it.
pub(crate) struct OpenFrame<B> {
    builder: RefCell<FrameBuilder<B>>,
    last_state: Cell<u64>,
    /// The sequence number of the last sealed frame with a partition's entries.
    last_with_entries: Cell<u64>,
    /// The flush mark of the last sealed frame.
    sealed_flush_mark: Cell<u64>,
    /// The slots of the partitions with entries in the last sealed frame.
    last_sealed: RefCell<Vec<u32>>,
    /// A scratch buffer, kept to avoid allocations.
    ends: RefCell<Vec<LogEnd>>,
    spare_entries: RefCell<Vec<Vec<FrameEntry>>>,
}

impl<B: DerefMut<Target = [u8]>> OpenFrame<B> {
    pub(super) fn new() -> Self {
        OpenFrame {
            builder: RefCell::default(),
            last_state: Cell::new(0),
            last_with_entries: Cell::new(0),
            sealed_flush_mark: Cell::new(0),
            last_sealed: RefCell::default(),
            ends: RefCell::default(),
            spare_entries: RefCell::default(),
        }
    }

    pub(super) fn builder(&self) -> Ref<'_, FrameBuilder<B>> {
        self.builder.borrow()
    }

    pub(super) fn builder_mut(&self) -> RefMut<'_, FrameBuilder<B>> {
        self.builder.borrow_mut()
    }

    /// Returns the sequence number of the last frame with a partition state entry. Such a frame needs a file whose
    /// header allows state entries.
    pub(super) fn last_state(&self) -> u64 {
        self.last_state.get()
    }

    /// Whether a frame up to `flush_mark` has a partition's entries, and no later frame records that it was flushed.
    pub(super) fn has_unconfirmed_entries(&self, flush_mark: u64) -> bool {
        self.last_with_entries.get().min(flush_mark) > self.sealed_flush_mark.get()
    }

    /// Adds a partition state entry. `sequence` is the number that the frame will get.
    pub(super) fn push_state(
        &self,
        sequence: u64,
        slot: u32,
        place: &BatchPlacement,
        payload: &[u8],
        allocate: impl FnMut(usize) -> Option<B>,
    ) -> Result<(), NoMemory> {
        self.builder_mut().push_state(slot, place, payload, allocate)?;
        self.last_state.set(sequence);
        Ok(())
    }

    /// Adds the log end offsets of the previous frame's partitions to the open frame. `collect` must drain the slots
    /// of those partitions from its first argument, and push the offsets to its second.
    pub(super) fn push_log_ends(
        &self,
        collect: impl FnOnce(&mut Vec<u32>, &mut Vec<LogEnd>),
        mut allocate: impl FnMut(usize) -> B,
    ) {
        let mut ends = self.ends.borrow_mut();
        collect(&mut self.last_sealed.borrow_mut(), &mut ends);
        if !ends.is_empty() {
            let pushed = self.builder_mut().push_log_ends(&ends, |bytes| Some(allocate(bytes)));
            pushed.expect("allocation outside the pool cannot fail");
            ends.clear();
        }
    }

    /// Finishes the frame and opens an empty one.
    pub(super) fn seal(&self, incarnation: u64, sequence: u64, flush_mark: u64) -> SealedFrame<B> {
        assert!(self.last_sealed.borrow().is_empty(), "frame {sequence} lacks the previous frame's log ends");
        assert!(self.last_state() <= sequence, "a state entry was promised to a frame after {sequence}");
        let spare = self.spare_entries.borrow_mut().pop().unwrap_or_default();
        let frame = self.builder_mut().seal(incarnation, sequence, flush_mark, spare);
        self.last_sealed.borrow_mut().extend(frame.entries.iter().map(|entry| entry.slot));

        self.sealed_flush_mark.set(flush_mark);
        if !frame.entries.is_empty() {
            self.last_with_entries.set(sequence);
        }
        frame
    }

    /// Keeps the entry list of an acknowledged frame for a later frame.
    pub(super) fn recycle(&self, mut entries: Vec<FrameEntry>) {
        let mut spare = self.spare_entries.borrow_mut();
        if spare.len() < SPARE_LISTS {
            entries.clear();
            spare.push(entries);
        }
    }

    /// Forgets all earlier frames, when the lane's numbering restarts.
    pub(super) fn reset(&self) {
        assert!(self.builder().is_empty(), "discarded an open frame with entries");
        self.builder.take();
        self.last_state.set(0);
        self.last_with_entries.set(0);
        self.sealed_flush_mark.set(0);
        self.last_sealed.take();
        self.spare_entries.take();
    }
}

#[cfg(test)]
mod tests {
    use base::{LeaderEpoch, Offset, PartitionKey, WallMs};

    use super::*;

    fn push_state(frame: &OpenFrame<Vec<u8>>, sequence: u64, slot: u32) {
        let place = BatchPlacement {
            key: PartitionKey::default(),
            generation: 1,
            leader_epoch: LeaderEpoch(0),
            base_offset: Offset(0),
            last_offset: Offset(0),
            segment: Offset(0),
            position: 0,
            appended_at: WallMs(0),
        };
        frame.push_state(sequence, slot, &place, b"state", |bytes| Some(vec![0; bytes])).expect("memory");
    }

    #[test]
    fn frame_records_the_log_end_offsets_of_the_previous_frames_partitions() {
        let frame = OpenFrame::new();
        push_state(&frame, 7, 3);
        push_state(&frame, 7, 5);
        assert_eq!(frame.seal(1, 7, 6).entries.len(), 2);
        assert!(frame.builder().is_empty());
        frame.push_log_ends(
            |slots, ends| {
                assert_eq!(std::mem::take(slots), [3, 5]);
                ends.push(LogEnd::new(PartitionKey::default(), 1, Offset(0)));
            },
            |bytes| vec![0; bytes],
        );
        assert!(!frame.builder().is_empty());
    }

    #[test]
    fn sequence_of_the_last_state_entry_is_kept_until_the_lane_is_reset() {
        let frame = OpenFrame::new();
        push_state(&frame, 7, 0);
        frame.seal(1, 7, 6);
        assert_eq!(frame.last_state(), 7);
        frame.reset();
        assert_eq!(frame.last_state(), 0);
    }
}
