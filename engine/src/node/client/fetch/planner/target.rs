//! The state of one partition during a fetch.

use std::ops::Range;
use std::rc::{Rc, Weak};

use base::io::Runtime;
use base::{CoreId, LeaderEpoch, NodeId, Offset, PartitionKey};
use bytes::Bytes;
use storage::log::EpochEnd;
use storage::log::index::AbortedTxn;
use storage::shard::{FetchError, Isolation, LogBounds, PeekPosition, PeekResult};
use tiering::ConsumerId;
use wire::{ErrorCode, LeaderIdAndEpoch};

use super::log_ends::LogEnd;
use super::types::{LocalMemoryRead, PartitionReadRequest, PartitionReadResult};
use crate::node::client::connection::piece::RecordBytes;
use crate::node::client::errors;
use crate::node::tiering::remote_reads::read::TieredPeek;

/// One active partition of a fetch: the requested position, the partition's state and the result of the read.
pub(crate) struct FetchTarget {
    pub(crate) consumer: ConsumerId,
    pub(crate) core: CoreId,
    pub(crate) key: PartitionKey,
    pub(crate) from: Offset,
    pub(crate) last_epoch: LeaderEpoch,
    pub(crate) bytes_max: usize,
    /// The consumer's isolation level.
    pub(crate) isolation: Isolation,
    /// The partition's error. If it is set, no offsets or records are returned.
    pub(crate) error: Option<ErrorCode>,
    /// Whether the partition is unknown or unauthorized. As in Kafka, such an error does not stop the
    /// fetch from waiting for the other partitions.
    pub(crate) is_skipped: bool,
    /// The current leader, returned as a hint to a client with stale metadata.
    pub(crate) leader: LeaderIdAndEpoch,
    /// The bounds of the local log.
    pub(crate) bounds: Option<LogBounds>,
    /// The log start offset of both tiers, if it may differ from that of the local log.
    pub(crate) tiered_log_start: Option<Offset>,
    /// Set until the partition's core has been asked how much data it has.
    pub(crate) unpeeked: Option<Rc<LogEnd>>,
    /// Whether the fetch offset is at the end of the log, so that the result holds until the log changes.
    pub(crate) is_at_end: bool,
    /// The available batches, if their core has sent a copy.
    pub(crate) pushed: Weak<Bytes>,
    /// The point at which the consumer's history diverges from this log. If it is set, no records are returned.
    pub(crate) diverging: Option<EpochEnd>,
    /// Whether this broker is a follower of the partition.
    pub(crate) is_follower: bool,
    /// The replica that the consumer should fetch from instead. If it is set, no records are returned.
    pub(crate) preferred_replica: Option<NodeId>,
    /// An estimate of the bytes available, which is never too low.
    pub(crate) available: u64,
    /// Whether the available data was in memory when the fetch last checked the partition.
    pub(crate) is_hot: bool,
    /// Whether the partition has been included in a read round of this fetch.
    pub(crate) is_planned: bool,
    /// The range of this partition's record bytes in `FetchScratch::pieces`.
    pub(crate) pieces: Range<usize>,
    pub(crate) bytes: usize,
    /// The aborted transactions that overlap the records, for `read_committed` consumers.
    pub(crate) aborted: Vec<AbortedTxn>,
    /// The partition's slot in the session.
    pub(crate) slot: u32,
    /// The topic's index in the session.
    pub(crate) topic: u32,
    /// Partitions are served in ascending order of rank.
    pub(crate) rank: u64,
    /// Whether an incremental response lists this partition, because its result has changed.
    pub(crate) in_response: bool,
}

impl FetchTarget {
    /// Marks the partition as unauthorized. The fetch still waits for its other partitions.
    pub(crate) fn unauthorized(self) -> FetchTarget {
        FetchTarget { is_skipped: true, error: Some(ErrorCode::TopicAuthorizationFailed), ..self }
    }

    pub(super) fn apply_peek(&mut self, found: Result<TieredPeek, FetchError>) {
        if let Ok(found) = &found {
            self.tiered_log_start = found.log_start;
        }
        match found.map(|found| found.result) {
            Ok(PeekResult { bounds, diverging: Some(_), .. }) if self.is_follower => {
                self.fail(&FetchError::OutOfRange(bounds));
            }
            Ok(PeekResult { bounds, bytes, is_in_memory: is_hot, diverging }) => {
                (self.bounds, self.diverging) = (Some(bounds), diverging);
                self.available = if self.preferred_replica.is_some() { 0 } else { bytes };
                self.is_hot = is_hot;
            }
            Err(error) => self.fail(&error),
        }
    }

    /// The log start offset that the client sees, given the bounds of the local log.
    pub(crate) fn log_start(&self, bounds: &LogBounds) -> Offset {
        self.tiered_log_start.unwrap_or(bounds.log_start)
    }

    /// Returns whether the client's leader metadata is stale, so that it should get a leader hint (KIP-951).
    pub(crate) fn needs_leader_hint(&self) -> bool {
        matches!(self.error, Some(ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch))
    }

    /// Returns whether the fetch must complete immediately to report an error, a divergence or a preferred replica.
    pub(crate) fn is_urgent(&self) -> bool {
        !self.is_skipped
            && (self.error.is_some() || self.diverging.is_some() || self.preferred_replica.is_some())
    }

    /// Returns whether the partition has records, and appends would not add to its part of the response. It has then
    /// reached its size limit, or is read from the bucket, where a read ends at the local log start.
    pub(super) fn is_full(&self) -> bool {
        let is_remote = self.bounds.is_some_and(|bounds| self.from < bounds.log_start);
        self.is_readable() && (self.available >= self.bytes_max as u64 || is_remote)
    }

    pub(super) fn position(&self) -> PeekPosition {
        PeekPosition {
            key: self.key,
            from: self.from,
            last_epoch: self.last_epoch,
            isolation: self.isolation,
        }
    }

    pub(crate) fn fail(&mut self, error: &FetchError) {
        self.error = Some(match error {
            FetchError::OutOfRange(_) if self.is_follower => ErrorCode::NotLeaderOrFollower,
            error => errors::from_fetch_error(error),
        });
        self.available = 0;
    }

    /// Stores a read result and appends its record bytes to `all`. Returns the number of bytes read.
    pub(crate) fn apply_read_into<R: Runtime>(
        &mut self,
        all: &mut Vec<RecordBytes<R>>,
        result: Result<PartitionReadResult<R>, FetchError>,
    ) -> usize {
        self.apply_read(result.map(|PartitionReadResult { bounds, pieces, aborted }| {
            let start = all.len();
            all.extend(pieces);
            let bytes = all[start..].iter().map(|piece| piece.bytes().len()).sum();
            LocalMemoryRead { bounds, pieces: start..all.len(), bytes, aborted }
        }))
    }

    /// Stores a read result. Returns the number of bytes read.
    pub(crate) fn apply_read(&mut self, read: Result<LocalMemoryRead, FetchError>) -> usize {
        match read {
            Ok(read) => {
                self.bounds = Some(read.bounds);
                self.pieces = read.pieces;
                self.bytes = read.bytes;
                self.aborted = read.aborted;
            }
            Err(error) => self.fail(&error),
        }
        self.bytes
    }

    /// Returns whether the partition has data to read and no error.
    pub(crate) fn is_readable(&self) -> bool {
        self.error.is_none() && self.available > 0
    }

    pub(crate) fn read_request(&self, limit: usize) -> PartitionReadRequest {
        PartitionReadRequest {
            consumer: self.consumer,
            key: self.key,
            from: self.from,
            bytes_max: self.bytes_max.min(limit),
            isolation: self.isolation,
        }
    }
}
