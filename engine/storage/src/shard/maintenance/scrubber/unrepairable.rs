//! Records that no other replica can repair a corrupt range, which allows `ringlog log salvage` to give it up.
//!
//! Salvage runs offline, and otherwise leaves a replicated partition to its repair. The marker file identifies one
//! detection of one range, so it has no effect once that range is repaired or the replica is rebuilt.

use base::PartitionKey;
use base::io::{BLOCK, Disk, DiskResult, FileName};

use super::state::Scrubber;
use crate::log::{CorruptRange, CorruptRanges};

pub(in crate::shard) fn marker_file(key: PartitionKey) -> FileName {
    FileName::partition_dir(key).join("unrepairable")
}

fn marker(range: &CorruptRange) -> Vec<u8> {
    format!("{} {}\n", range.first.0, range.found_at.0).into_bytes()
}

/// Whether one of a partition's current corrupt `ranges` is marked as unrepairable.
pub(in crate::shard) async fn has_unrepairable_range<D: Disk>(
    disk: &D,
    key: PartitionKey,
    ranges: &CorruptRanges,
) -> DiskResult<bool> {
    if ranges.is_empty() {
        return Ok(false);
    }

    let stored = disk.read_small(&marker_file(key), BLOCK).await?;
    Ok(stored.is_some_and(|stored| ranges.as_slice().iter().any(|range| marker(range) == stored)))
}

impl<D: Disk> Scrubber<D> {
    /// Durably records that no other replica can repair `range`.
    ///
    /// # Errors
    /// Returns any disk error.
    pub async fn mark_unrepairable(&self, key: PartitionKey, range: &CorruptRange) -> DiskResult<()> {
        self.env.disk.replace(&marker_file(key), marker(range)).await
    }
}
