//! Indicates whether replicated batches may lack tombstones. The leader's storage layer determines this, and the
//! leader sends it to followers.

/// Whether compaction may have removed tombstones or transaction markers from the range that a leader replicates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tombstones {
    /// No tombstone or marker is missing.
    Complete = 0,
    /// Compaction may have removed tombstones or markers.
    MayBeMissing = 1,
}
