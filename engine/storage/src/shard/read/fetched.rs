//! Results and errors of partition reads.

use base::io::{Disk, DiskError, DiskFault, Slice};
use base::{Bug, LeaderEpoch, Offset, planted};
use smallvec::SmallVec;

use crate::log::index::AbortedTxn;
use crate::log::scan::CorruptBatch;
use crate::log::{CorruptRange, CorruptionCause};
use crate::partition::hosted::Partition;

/// The offsets that limit reads of a partition, and its leader epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogBounds {
    /// The log start offset.
    pub log_start: Offset,
    /// The high watermark. Consumers can read only offsets below it.
    pub high_watermark: Offset,
    /// The last stable offset, which limits `read_committed` consumers. No open transaction begins below it.
    pub last_stable: Offset,
    /// The partition's current leader epoch.
    pub leader_epoch: LeaderEpoch,
}

/// A consumer's `isolation.level`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Isolation {
    /// Reads all records below the high watermark.
    #[default]
    ReadUncommitted,
    /// Reads records below the last stable offset. The response lists the aborted transactions among them.
    ReadCommitted,
}

impl Isolation {
    /// Converts a request's `isolation_level` field, in which 1 means `read_committed`.
    #[must_use]
    pub fn from_level(level: i8) -> Isolation {
        if level == 1 { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
    }
}

/// The kind of reader, which determines how far it may read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReaderKind {
    /// A consumer reads up to the high watermark or the last stable offset, depending on its isolation level.
    Consumer(Isolation),
    /// A replica on another broker reads durable records below the given offset.
    Replica(Offset),
}

impl LogBounds {
    /// Returns the current bounds for `reader`. For a replica, the durable end offset replaces the high watermark.
    pub(crate) fn for_reader<D: Disk>(partition: &Partition<D>, reader: ReaderKind) -> LogBounds {
        let bounds = LogBounds::of(partition);
        match reader {
            ReaderKind::Consumer(_) if !planted(Bug::ReadUncommitted) => bounds,
            _ => LogBounds { high_watermark: partition.offsets().durable(), ..bounds },
        }
    }

    /// Returns the end offset (exclusive) for a consumer with this isolation level.
    #[must_use]
    pub fn end_for(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable,
        }
    }

    /// Returns the partition's current bounds.
    pub(crate) fn of<D: Disk>(partition: &Partition<D>) -> LogBounds {
        LogBounds {
            log_start: partition.offsets().log_start(),
            high_watermark: partition.offsets().high_watermark(),
            last_stable: partition.offsets().last_stable(),
            leader_epoch: partition.leader_epoch(),
        }
    }
}

impl ReaderKind {
    /// Returns this reader's end offset (exclusive). `bounds` must come from [`LogBounds::for_reader`].
    pub(crate) fn end(self, bounds: &LogBounds) -> Offset {
        match self {
            ReaderKind::Consumer(isolation) => bounds.end_for(isolation),
            ReaderKind::Replica(below) => bounds.high_watermark.min(below),
        }
    }
}

/// The result of a read: complete record batches in offset order, as slices of shared buffers.
pub struct FetchedBatches<C> {
    /// The log's boundary offsets when the read began.
    pub bounds: LogBounds,
    /// The offset to fetch next: the one after the last batch, or the requested offset if the result is empty.
    pub next: Offset,
    /// The encoded batches.
    pub slices: SmallVec<[Slice<C>; 4]>,
    /// The total length of `slices`.
    pub bytes: usize,
    /// Whether the read stopped because the next batch would exceed the byte limit.
    pub full: bool,
    /// For `read_committed` reads, the aborted transactions that overlap these batches, in marker order.
    pub aborted: Vec<AbortedTxn>,
}

/// Why a read failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FetchError {
    /// The shard does not host the partition.
    #[error("the partition is not on this core")]
    UnknownPartition,
    /// The partition has moved to another core. Clients receive `NOT_LEADER_OR_FOLLOWER` and retry.
    #[error("the partition is no longer led by this core")]
    Moved,
    /// The offset is below the log start offset or above the log end offset.
    #[error("the offset is out of range")]
    OutOfRange(LogBounds),
    /// This leader's high watermark may still be below the one that the previous leader exposed to consumers.
    #[error("the new leader has not yet established the high watermark")]
    HighWatermarkUnknown,
    /// The segment could not be read.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The segment has no valid batch at this position.
    #[error(transparent)]
    Corrupt(#[from] CorruptBatch),
    /// The offset is in a quarantined corrupt range. The end of the range is the next readable offset.
    #[error("offsets {} to {} are quarantined as corrupt: {}", .0.first, .0.end.plus(-1), .0.cause.name())]
    Quarantined(CorruptRange),
    /// The offset lies in a corrupt range that another replica is expected to supply, so the reader should retry.
    #[error("offsets {} to {} are corrupt and await repair from another replica", .0.first, .0.end.plus(-1))]
    Repairing(CorruptRange),
    /// The offset is at or beyond the end of a quarantined log that has no other replica.
    #[error("records from offset {0} on may have been lost to corruption")]
    EndLost(Offset),
    /// The records are only in the bucket of tiered storage, and could not be read from there.
    #[error("{0}")]
    Remote(String),
    /// The records are only in the bucket of tiered storage, which did not return them in time.
    #[error("timed out reading from the bucket")]
    RemoteTimeout,
}

impl FetchError {
    /// Marks a corrupt range as an obstacle that may pass, because it was needed only in place of a file that the disk
    /// failed to read.
    pub(crate) fn into_temporary(self) -> FetchError {
        match self {
            FetchError::Quarantined(range) => {
                FetchError::Quarantined(CorruptRange { cause: CorruptionCause::Unreadable, ..range })
            }
            other => other,
        }
    }

    /// Whether the records are corrupt or missing on this disk, so that retrying the read cannot help.
    #[must_use]
    pub fn is_data_lost(&self) -> bool {
        match self {
            FetchError::Quarantined(range) => range.cause.is_lasting(),
            FetchError::Corrupt(_) | FetchError::EndLost(_) => true,
            // An I/O error without an errno means that the file is too short.
            FetchError::Disk(error) => {
                matches!((error.fault, error.errno), (DiskFault::NotFound, _) | (DiskFault::Io, 0))
            }
            _ => false,
        }
    }

    /// Whether the error may be caused by corruption, so that the segment should be examined.
    pub(crate) fn may_be_corruption(&self) -> bool {
        match self {
            FetchError::Corrupt(_) => true,
            FetchError::Disk(error) => matches!(error.fault, DiskFault::Io | DiskFault::NotFound),
            _ => false,
        }
    }
}

/// The result of a read that uses only memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemoryRead {
    /// The read was served from memory.
    Served {
        /// The partition's bounds at the time of the read.
        bounds: LogBounds,
        /// The offset to fetch next.
        next: Offset,
        /// The number of bytes returned.
        bytes: usize,
        /// Whether the read stopped because the next batch would exceed the byte limit.
        full: bool,
    },
    /// The data is not in memory. Use `LogReader::read` to read it from its segment.
    NotInMemory(LogBounds),
}
