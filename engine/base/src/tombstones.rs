//! The tombstone status of replicated batches, which storage determines and replication sends.

/// Whether offsets that compaction removed from the replicated range may have held tombstones or transaction markers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tombstones {
    /// No tombstone or marker is missing. Leaders before protocol version 4 always send this.
    Complete = 0,
    /// Compaction may have removed tombstones or markers.
    MayBeMissing = 1,
}
