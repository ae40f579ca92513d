//! Builds a replication request that references batches in the log's buffer pool instead of copying them.
//!
//! Producers need the same pool, and a slow follower can pin buffers for a long time. All requests together may
//! therefore pin only a fixed share of the pool, and the requests for one follower only half of that share. Further
//! batches are copied, so a slow follower costs the leader CPU time but does not block producers.

use std::cell::Cell;
use std::ops::Deref;
use std::rc::Rc;

use base::io::{AsPiece, IO_BYTES_MAX, Piece, Slice};
use smallvec::SmallVec;

use super::messages::ReplicatePartition;
use crate::peer::{OutboundMessage, Pieces};

/// A core's replication requests may pin at most `1 / LENT_SHARE` of its buffer pool.
const LENT_SHARE: usize = 8;

/// Slices below this size are copied into the request, which is cheaper than passing one more I/O vector to the
/// kernel.
const LENT_BYTES_MIN: usize = 1024;

/// A shared count of the pool buffers that replication requests keep pinned. A buffer counts once for each request
/// that references it, and is assumed to have the maximum size. A slab of the record cache counts as one buffer.
#[derive(Clone, Default, Debug)]
pub struct LentBuffers(Rc<Cell<usize>>);

/// The bytes of record batches in replication requests, split by whether they were copied.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ReplicatedBytes {
    /// Bytes sent directly from the buffer pool.
    pub lent: u64,
    /// Bytes copied into the request.
    pub copied: u64,
}

/// Incrementally encodes a [`ReplicateRequest`](super::ReplicateRequest) whose batches are in buffers of type `C`.
pub struct ReplicateRequestBuilder<C> {
    encoded: Vec<u8>,
    /// The slices that are sent without copying, each with the position in `encoded` at which it is inserted.
    slices: Vec<(usize, Slice<C>)>,
    /// The position of the entry count in `encoded`.
    count_at: usize,
    count: u32,
    batch_bytes: ReplicatedBytes,
    /// The pool buffers and cache slabs that this request keeps pinned.
    buffers: SmallVec<[usize; 8]>,
    /// The number of pinned pool buffers for the whole core and for this follower, each with its limit.
    accounts: [(LentBuffers, usize); 2],
}

impl<C: Clone + Deref<Target = [u8]> + AsPiece + 'static> ReplicateRequestBuilder<C> {
    /// Starts an empty request after the bytes already in `encoded`. `pool_bytes` is the size of the
    /// core's buffer pool.
    #[must_use]
    pub fn new(
        mut encoded: Vec<u8>,
        request_id: u64,
        (core, follower): (&LentBuffers, &LentBuffers),
        pool_bytes: usize,
    ) -> Self {
        encoded.extend_from_slice(&request_id.to_be_bytes());
        let count_at = encoded.len();
        encoded.extend_from_slice(&0u32.to_be_bytes());
        let limit = pool_bytes / LENT_SHARE / IO_BYTES_MAX;
        let accounts = [(core.clone(), limit), (follower.clone(), limit.div_ceil(2))];
        let (slices, batch_bytes, buffers) = Default::default();
        ReplicateRequestBuilder { encoded, slices, count_at, count: 0, batch_bytes, buffers, accounts }
    }

    /// The current size of the request in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.encoded.len() + self.batch_bytes.lent as usize
    }

    /// The number of partition entries.
    #[must_use]
    pub fn entries(&self) -> u32 {
        self.count
    }

    /// Returns how many batch bytes are sent directly from the buffer pool, and how many were copied.
    #[must_use]
    pub fn batch_bytes(&self) -> ReplicatedBytes {
        self.batch_bytes
    }

    /// Adds a partition entry and returns the size of its batches in bytes.
    pub fn push(&mut self, entry: &ReplicatePartition<()>, records: &[Slice<C>]) -> usize {
        let bytes = records.iter().map(|slice| slice.len()).sum();
        self.push_header(entry, bytes);
        records.iter().for_each(|slice| self.push_slice(slice));
        bytes
    }

    /// Begins a partition entry. The caller must then add exactly `batch_bytes` bytes.
    pub fn push_header(&mut self, entry: &ReplicatePartition<()>, batch_bytes: usize) {
        entry.encode_header(batch_bytes, &mut self.encoded);
        self.count += 1;
    }

    /// Adds bytes of the current entry's batches, without copying them if possible.
    pub fn push_slice(&mut self, slice: &Slice<C>) {
        if slice.len() >= LENT_BYTES_MIN && self.try_hold(slice.allocation()) {
            self.slices.push((self.encoded.len(), slice.clone()));
            self.batch_bytes.lent += slice.len() as u64;
        } else {
            self.push_copy(slice);
        }
    }

    /// Copies bytes of the current entry's batches into the request.
    pub fn push_copy(&mut self, bytes: &[u8]) {
        self.encoded.extend_from_slice(bytes);
        self.batch_bytes.copied += bytes.len() as u64;
    }

    /// Counts a pool buffer as pinned by this request. Returns false if that would exceed the core's or the
    /// follower's limit.
    fn try_hold(&mut self, buffer: usize) -> bool {
        if self.buffers.contains(&buffer) {
            return true;
        }
        let is_allowed = self.accounts.iter().all(|(held, limit)| held.0.get() < *limit);
        if is_allowed {
            self.buffers.push(buffer);
            self.accounts.iter().for_each(|(held, _)| held.0.update(|held| held + 1));
        }
        is_allowed
    }

    /// Completes the request and returns the message to send.
    #[must_use]
    pub fn finish(mut self) -> OutboundMessage {
        self.encoded[self.count_at..][..4].copy_from_slice(&self.count.to_be_bytes());
        if self.slices.is_empty() {
            std::mem::take(&mut self.encoded).into()
        } else {
            OutboundMessage::from_pieces(Rc::new(self))
        }
    }
}

impl<C: AsPiece> Pieces for ReplicateRequestBuilder<C> {
    fn pieces(&self) -> SmallVec<[Piece<'_>; 32]> {
        let (mut pieces, mut at) = (SmallVec::new(), 0);
        for (before, slice) in &self.slices {
            pieces.extend([self.encoded[at..*before].into(), slice.piece()]);
            at = *before;
        }
        pieces.push(self.encoded[at..].into());
        pieces
    }
}

impl<C> Drop for ReplicateRequestBuilder<C> {
    fn drop(&mut self) {
        self.accounts.iter().for_each(|(held, _)| held.0.update(|held| held - self.buffers.len()));
    }
}

#[cfg(test)]
mod tests {
    use base::{LeaderEpoch, Offset, PartitionKey, TopicId};
    use bytes::Bytes;
    use uuid::Uuid;

    use super::*;
    use crate::replica::{ReplicateMode, ReplicateRequest};

    /// A pool size at which all requests together may pin four buffers, and the requests for one follower may pin
    /// two.
    const POOL: usize = 4 * LENT_SHARE * IO_BYTES_MAX;

    /// Builds a request with large and small slices of one new buffer.
    fn pack(core: &LentBuffers, follower: &LentBuffers) -> (OutboundMessage, ReplicatedBytes) {
        let buffer: Rc<[u8]> = (0..3000).map(|at| at as u8).collect();
        let entry = ReplicatePartition {
            key: PartitionKey { topic: TopicId(Uuid::from_u128(5)), index: 3 },
            epoch: LeaderEpoch(4),
            attempt: 2,
            mode: ReplicateMode::Append,
            from: Offset(70),
            previous_epoch: LeaderEpoch(4),
            high_watermark: Offset(60),
            log_start: Offset(10),
            tombstones: base::Tombstones::Complete,
            producers: None,
            records: (),
        };
        let records = [Slice::new(buffer.clone(), 0, 2900), Slice::new(buffer.clone(), 2900, 100)];
        let mut builder = ReplicateRequestBuilder::new(Vec::new(), 9, (core, follower), POOL);
        assert_eq!([builder.push(&entry, &records), builder.push(&entry, &records)], [3000; 2]);
        let (bytes, batch_bytes) = (builder.bytes(), builder.batch_bytes());
        let message = builder.finish();
        assert_eq!(message.len(), bytes);
        let read = ReplicateRequest::decode(&Bytes::from(message.pieces().concat()), 0)
            .expect("the request decodes");
        assert_eq!(read.partitions.iter().filter(|entry| entry.records == buffer[..]).count(), 2);
        let is_zero_copy = message.pieces().iter().any(|piece| piece.as_ptr() == buffer.as_ptr());
        assert_eq!(is_zero_copy, batch_bytes.lent > 0);
        (message, batch_bytes)
    }

    #[test]
    fn a_stalled_follower_does_not_prevent_zero_copy_for_the_others() {
        let (lent, copied) =
            (ReplicatedBytes { lent: 5800, copied: 200 }, ReplicatedBytes { lent: 0, copied: 6000 });
        let [core, slow, second, third] = std::array::from_fn(|_| LentBuffers::default());
        let waiting = [(); 3].map(|()| pack(&core, &slow));
        assert_eq!(waiting.each_ref().map(|(_, batch_bytes)| *batch_bytes), [lent, lent, copied]);
        assert!((0..10).all(|_| pack(&core, &second).1 == lent), "sent requests release their buffers");
        let more = [(); 2].map(|()| pack(&core, &second));
        assert_eq!(pack(&core, &third).1, copied, "the core's limit is reached");
        drop((waiting, more));
        assert_eq!(pack(&core, &slow).1, lent);
    }
}
