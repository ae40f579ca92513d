//! What a read gives, or why it cannot.

use smallvec::SmallVec;

use crate::base::{Bug, LeaderEpoch, Offset, planted};
use crate::io::{Disk, DiskError, DiskFault, Slice};
use crate::log::DamagedRange;
use crate::log::index::AbortedTxn;
use crate::log::scan::Damaged;
use crate::partition::hosted::Partition;

/// What a reader may know of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bounds {
    /// First offset kept.
    pub log_start: Offset,
    /// Consumers see what is below.
    pub high_watermark: Offset,
    /// What readers of committed records see is below: every transaction that begins there has ended.
    pub last_stable: Offset,
    /// The epoch under which this node leads.
    pub leader_epoch: LeaderEpoch,
}

/// What a consumer wants to see of transactions (`isolation.level`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Isolation {
    /// Everything.
    #[default]
    ReadUncommitted,
    /// Nothing of a transaction that is open, and which were aborted of those that it gets.
    ReadCommitted,
}

impl Isolation {
    /// As a request says it: 1 is `read_committed`.
    #[must_use]
    pub fn of(level: i8) -> Isolation {
        if level == 1 { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
    }
}

/// Who reads, and so how far.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reader {
    /// Up to the high watermark, or to the last stable offset.
    Consumer(Isolation),
    /// Up to what is durable, and below this offset: a replica on another broker.
    Replica(Offset),
}

impl Bounds {
    /// Of a partition now, where a replica's high watermark is how far it may read.
    pub(super) fn for_reader<D: Disk>(partition: &Partition<D>, reader: Reader) -> Bounds {
        let bounds = Bounds::of(partition);
        match reader {
            Reader::Consumer(_) if !planted(Bug::ReadUncommitted) => bounds,
            _ => Bounds { high_watermark: partition.ends.durable(), ..bounds },
        }
    }

    /// What such a reader sees is below.
    #[must_use]
    pub fn end_for(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadUncommitted => self.high_watermark,
            Isolation::ReadCommitted => self.last_stable,
        }
    }

    /// Of a partition now.
    pub(crate) fn of<D: Disk>(partition: &Partition<D>) -> Bounds {
        Bounds {
            log_start: partition.ends.log_start(),
            high_watermark: partition.ends.high_watermark(),
            last_stable: partition.ends.last_stable(),
            leader_epoch: partition.leader_epoch,
        }
    }
}

impl Reader {
    /// What he sees is below, within the bounds for him.
    pub(super) fn end(self, bounds: &Bounds) -> Offset {
        match self {
            Reader::Consumer(isolation) => bounds.end_for(isolation),
            Reader::Replica(below) => bounds.high_watermark.min(below),
        }
    }
}

/// Record batches for a fetch: whole ones, in order, as slices of shared memory.
pub struct Fetched<C> {
    /// The bounds when the read began.
    pub bounds: Bounds,
    /// Where a reader goes on: the offset behind the last batch, or the one that was asked for.
    pub next: Offset,
    /// The bytes.
    pub slices: SmallVec<[Slice<C>; 4]>,
    /// Their number.
    pub bytes: usize,
    /// Another batch is there, and is larger than what was left of the limit.
    pub full: bool,
    /// For who reads committed records: the aborted transactions that touch these batches, ascending by their markers.
    pub aborted: Vec<AbortedTxn>,
}

/// Why nothing can be read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FetchError {
    /// The shard does not host it.
    #[error("the partition is not on this core")]
    UnknownPartition,
    /// Another core has it now: clients look again (NOT_LEADER_OR_FOLLOWER).
    #[error("the partition is not led on this core any more")]
    Moved,
    /// Below the log start, or above the log's end.
    #[error("the offset is not in the log")]
    OutOfRange(Bounds),
    /// An earlier leader may have shown readers more than this one knows to be in sync yet.
    #[error("how far the other replicas are is not known yet")]
    Unsettled,
    /// The segment could not be read.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// What the segment holds there is not a batch.
    #[error(transparent)]
    Damaged(#[from] Damaged),
    /// The offset lies in a range that is listed as damaged: the next one that can be read is its end.
    #[error("offsets {} to {} are fenced: {}", .0.first, .0.end.plus(-1), .0.cause.name())]
    Fenced(DamagedRange),
    /// The offset lies in a corrupt range that another replica is expected to supply, so the reader should retry.
    #[error("offsets {} to {} are corrupt and await repair from another replica", .0.first, .0.end.plus(-1))]
    Repairing(DamagedRange),
}

impl FetchError {
    /// Whether a closer look at the segment may say more.
    pub(super) fn may_be_damage(&self) -> bool {
        match self {
            FetchError::Damaged(_) => true,
            FetchError::Disk(error) => matches!(error.fault, DiskFault::Io | DiskFault::NotFound),
            _ => false,
        }
    }
}

/// What a read found in memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Hot {
    /// All that it asked for.
    Served {
        /// The bounds when it was read.
        bounds: Bounds,
        /// Where a reader goes on.
        next: Offset,
        /// The bytes given.
        bytes: usize,
        /// Another batch is there, and is larger than what was left of the limit.
        full: bool,
    },
    /// Nothing: the segment has to be asked, with [`Shard::read`].
    Cold(Bounds),
}
