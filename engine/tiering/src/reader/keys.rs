//! The identities of remote logs, of their cached parts and of their consumers.

use base::{Offset, PartitionKey};
use metadata::RemotePartition;
use uuid::Uuid;

/// Identifies a connection or a share group. Consumers with the same ID have one share of the reader's memory.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct ConsumerId(pub u32);

/// A consumer's position in a remote log.
#[derive(Clone, Copy, Debug)]
pub struct RemotePosition {
    /// The consumer whose share of the memory holds the blocks.
    pub consumer: ConsumerId,
    /// The offset to read.
    pub from: Offset,
    /// The offset from which the consumer will read the local log. Read-ahead stops there.
    pub end: Offset,
}

/// Identifies a remote log. Within it, an offset always belongs to the same block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct LogId {
    pub(super) key: PartitionKey,
    pub(super) generation: u64,
    pub(super) store: Uuid,
}

impl LogId {
    pub(super) fn of(partition: &RemotePartition) -> LogId {
        LogId { key: partition.key, generation: partition.generation, store: partition.store }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum SlotKey {
    /// The index of the object with this ID.
    Index(Uuid),
    Block {
        log: LogId,
        end: Offset,
        base: Offset,
    },
}
