//! The results of an append.

use base::{LeaderEpoch, Offset};

use crate::log::producers::ProducerError;
use crate::shard::write::journal::ticket::Ticket;

/// The result of a successful append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Appended {
    /// The offset of the first record. For a duplicate, this refers to the original batch.
    pub base_offset: Offset,
    /// The offset after the last record. For a duplicate, this refers to the original batch.
    pub end: Offset,
    /// The partition's log start offset.
    pub log_start: Offset,
    /// For a duplicate, the original batch's maximum timestamp in ms. With `LogAppendTime` this is its append time.
    pub original_timestamp: Option<i64>,
    /// The journal frame that must be durable before the append is acknowledged.
    pub ticket: Ticket,
    /// The leader epoch of the append. After an epoch change the batch may have been truncated.
    pub leader_epoch: LeaderEpoch,
}

/// Why a batch was rejected. No part of a rejected batch is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AppendError {
    /// Backpressure: wait for `WriteBuffer::wait_for_capacity` and retry.
    #[error("the journal buffers are full; retry the append")]
    Backpressure,
    /// The shard does not host the partition.
    #[error("the partition is not on this core")]
    UnknownPartition,
    /// The partition has moved, or is moving, to another core or broker. Clients refresh their metadata and retry
    /// (NOT_LEADER_OR_FOLLOWER).
    #[error("the partition has moved to another core or broker")]
    Moved,
    /// The journal or one of the partition's files failed, the shard is read-only, or the producer must first retry a
    /// batch that got a storage error (KAFKA_STORAGE_ERROR).
    #[error("the partition is offline")]
    Offline,
    /// The disk has too little free space (KAFKA_STORAGE_ERROR).
    #[error("the disk is nearly full")]
    NoSpace,
    /// The batch is larger than a segment (RECORD_LIST_TOO_LARGE).
    #[error("a batch of {bytes} bytes exceeds segment.bytes ({segment_bytes})")]
    LargerThanSegment {
        /// The size of the batch.
        bytes: usize,
        /// The topic's `segment.bytes`.
        segment_bytes: u32,
    },
    /// Another broker leads the partition (NOT_LEADER_OR_FOLLOWER).
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// A replicated batch does not start at the local log end offset.
    #[error("the batch does not start at the log end offset")]
    NonContiguous,
    /// The batch failed the producer's sequence, epoch or transaction checks.
    #[error(transparent)]
    Producer(ProducerError),
}
