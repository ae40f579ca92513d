//! A message of copies while it is gathered: it points into the log's memory, as far as followers may hold that.
//!
//! Producers wait for the same memory, and a follower takes its time. So messages hold a share of the pool at most, and those for one
//! follower half of that. What is beyond it is copied: a slow follower costs its leader CPU time, and nobody else anything.

use std::cell::Cell;
use std::ops::Deref;
use std::rc::Rc;

use smallvec::SmallVec;

use super::copies::Copy;
use crate::io::{IO_BYTES_MAX, Slice};
use crate::peer::{Message, Pieces};

/// Messages of a core hold this part of its pool at most: one over this number.
const LENT_SHARE: usize = 8;

/// Fewer bytes are copied: the kernel takes longer over one more piece than that does.
const LENT_BYTES_MIN: usize = 1024;

/// How many buffers of the pool messages hold. Each counts as one of the largest, and once for each message that holds it.
#[derive(Clone, Default, Debug)]
pub struct Lent(Rc<Cell<usize>>);

/// Bytes of batches that messages took.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Packed {
    /// They leave from where they lie.
    pub lent: u64,
    /// They were copied first.
    pub copied: u64,
}

/// The bytes of [`Copies`](super::Copies), with batches in chunks of the kind `C`.
pub struct Packing<C> {
    own: Vec<u8>,
    /// Each stands before that byte of `own`.
    slices: Vec<(usize, Slice<C>)>,
    /// Where the list says how long it is.
    count_at: usize,
    count: u32,
    packed: Packed,
    /// Where the buffers begin that it holds.
    buffers: SmallVec<[*const u8; 8]>,
    /// What all messages of the core hold, and those for this follower, each with the most that they may.
    accounts: [(Lent, usize); 2],
}

impl<C: Clone + Deref<Target = [u8]> + 'static> Packing<C> {
    /// None yet, behind what `own` has, on a core with a pool of `pool_bytes`.
    #[must_use]
    pub fn new(mut own: Vec<u8>, number: u64, (core, follower): (&Lent, &Lent), pool_bytes: usize) -> Self {
        own.extend_from_slice(&number.to_be_bytes());
        let count_at = own.len();
        own.extend_from_slice(&0u32.to_be_bytes());
        let most = pool_bytes / LENT_SHARE / IO_BYTES_MAX;
        let accounts = [(core.clone(), most), (follower.clone(), most.div_ceil(2))];
        let (slices, packed, buffers) = Default::default();
        Packing { own, slices, count_at, count: 0, packed, buffers, accounts }
    }

    /// Bytes so far.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.own.len() + self.packed.lent as usize
    }

    /// Whether it has no copy.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// What became of its batches.
    #[must_use]
    pub fn packed(&self) -> Packed {
        self.packed
    }

    /// Appends one. Gives the bytes of its batches.
    pub fn push(&mut self, copy: &Copy<impl Deref<Target = [Slice<C>]>>) -> usize {
        let bytes = copy.records.iter().map(|slice| slice.len()).sum();
        copy.encode_head(bytes, &mut self.own);
        for slice in copy.records.iter() {
            if slice.len() >= LENT_BYTES_MIN && self.hold(slice.buffer()) {
                self.slices.push((self.own.len(), slice.clone()));
                self.packed.lent += slice.len() as u64;
            } else {
                self.own.extend_from_slice(slice);
                self.packed.copied += slice.len() as u64;
            }
        }
        self.count += 1;
        bytes
    }

    /// False if it may not hold that buffer.
    fn hold(&mut self, buffer: *const u8) -> bool {
        if self.buffers.contains(&buffer) {
            return true;
        }
        let may = self.accounts.iter().all(|(held, most)| held.0.get() < *most);
        if may {
            self.buffers.push(buffer);
            self.accounts.iter().for_each(|(held, _)| held.0.update(|held| held + 1));
        }
        may
    }

    /// The message.
    #[must_use]
    pub fn finish(mut self) -> Message {
        self.own[self.count_at..][..4].copy_from_slice(&self.count.to_be_bytes());
        if self.slices.is_empty() { std::mem::take(&mut self.own).into() } else { Message::of(Rc::new(self)) }
    }
}

impl<C: Deref<Target = [u8]>> Pieces for Packing<C> {
    fn pieces(&self) -> SmallVec<[&[u8]; 32]> {
        let (mut pieces, mut at) = (SmallVec::new(), 0);
        for (before, slice) in &self.slices {
            pieces.extend([&self.own[at..*before], &slice[..]]);
            at = *before;
        }
        pieces.push(&self.own[at..]);
        pieces
    }
}

impl<C> Drop for Packing<C> {
    fn drop(&mut self) {
        self.accounts.iter().for_each(|(held, _)| held.0.update(|held| held - self.buffers.len()));
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use uuid::Uuid;

    use super::*;
    use crate::base::{LeaderEpoch, Offset, PartitionKey, TopicId};
    use crate::replica::{Copies, Manner};

    /// Messages may hold four of its buffers, those for one follower two.
    const POOL: usize = 4 * LENT_SHARE * IO_BYTES_MAX;

    /// A message with a large and a small batch of a buffer of its own.
    fn pack(core: &Lent, follower: &Lent) -> (Message, Packed) {
        let buffer: Rc<[u8]> = (0..3000).map(|at| at as u8).collect();
        let copy = Copy {
            key: PartitionKey { topic: TopicId(Uuid::from_u128(5)), index: 3 },
            epoch: LeaderEpoch(4),
            turn: 2,
            manner: Manner::Follow,
            from: Offset(70),
            before: LeaderEpoch(4),
            high_watermark: Offset(60),
            log_start: Offset(10),
            tombstones: crate::replica::Tombstones::Complete,
            records: vec![Slice::new(buffer.clone(), 0, 2900), Slice::new(buffer.clone(), 2900, 100)],
        };
        let mut packing = Packing::new(Vec::new(), 9, (core, follower), POOL);
        assert_eq!([packing.push(&copy), packing.push(&copy)], [3000; 2]);
        let (bytes, packed) = (packing.bytes(), packing.packed());
        let message = packing.finish();
        assert_eq!(message.len(), bytes);
        let read = Copies::decode(&Bytes::from(message.pieces().concat()), 0).expect("it reads back");
        assert_eq!(read.copies.iter().filter(|copy| copy.records == buffer[..]).count(), 2);
        let points_there = message.pieces().iter().any(|piece| piece.as_ptr() == buffer.as_ptr());
        assert_eq!(points_there, packed.lent > 0);
        (message, packed)
    }

    #[test]
    fn a_follower_that_takes_nothing_holds_its_share_and_the_others_are_sent_no_copies() {
        let (lent, copied) = (Packed { lent: 5800, copied: 200 }, Packed { lent: 0, copied: 6000 });
        let [core, slow, second, third] = std::array::from_fn(|_| Lent::default());
        let waiting = [(); 3].map(|()| pack(&core, &slow));
        assert_eq!(waiting.each_ref().map(|(_, packed)| *packed), [lent, lent, copied]);
        assert!((0..10).all(|_| pack(&core, &second).1 == lent), "what has left is given back");
        let more = [(); 2].map(|()| pack(&core, &second));
        assert_eq!(pack(&core, &third).1, copied, "all together have their share");
        drop((waiting, more));
        assert_eq!(pack(&core, &slow).1, lent);
    }
}
