//! The partitions of a transaction run.

use base::{PartitionKey, TopicId};
use metadata::config::{Cleanup, TopicSettings};
use sim_machine::random::Random;
use uuid::Uuid;

/// The number of partitions.
pub(super) const PARTITIONS: usize = 3;

/// The index of the compacted partition. It is never truncated: compaction removes aborted records only once every
/// replica has them, so a real leader would never truncate them.
pub(super) const COMPACTED: usize = 1;

/// The partition that has a retention limit.
pub(super) const RETAINED: usize = 2;

/// Draws a partition other than [`COMPACTED`].
pub(super) fn draw_uncompacted(random: &mut Random) -> usize {
    (COMPACTED + 1 + random.index(PARTITIONS - 1)) % PARTITIONS
}

/// Returns the key of the run's `n`-th partition.
pub(super) fn key_of(n: usize) -> PartitionKey {
    PartitionKey { topic: TopicId(Uuid::from_u128(n as u128 + 1)), index: 0 }
}

/// Returns the settings of the `n`-th partition. All have small segments; one is compacted, and one has size-based
/// retention.
pub(super) fn settings(n: usize, scale: u32, random: &mut Random) -> TopicSettings {
    let segment_bytes = [2, 4, 16][random.index(3)] * 1024 * scale;
    TopicSettings {
        segment_bytes,
        cleanup: if n == COMPACTED { Cleanup::Compact } else { Cleanup::Delete },
        retention_bytes: (n == RETAINED).then_some(4 * u64::from(segment_bytes)),
        retention_ms: None,
        min_cleanable_dirty_ppm: 0,
        min_compaction_lag_ms: 0,
        delete_retention_ms: 3_600_000,
        index_interval_bytes: 512,
        ..TopicSettings::default()
    }
}
