//! The shard counts that the settings, the CPUs and the memory give, whatever the disks.

use std::path::Path;

use engine::shard_count::ShardReason;

use crate::config::Config;
use crate::start::error::StartError;

const MIB: u64 = 1024 * 1024;

/// The memory that each shard needs for a default buffer pool of 32 MiB, given that the pools may use a quarter of
/// the memory limit.
const AUTO_SHARD_BYTES: u64 = 128 * MIB;

/// The memory that each shard needs for the smallest buffer pool, 4 MiB, given that the pools may use a quarter of
/// the memory limit.
const SHARD_BYTES_MIN: u64 = 16 * MIB;

/// The highest value of `server.shards`.
const SHARDS_MAX: usize = 1024;

/// Returns the shard count of each directory, which is at least 1. The first directory is the metadata directory, and
/// needs only one shard if it hosts no replicas.
///
/// # Errors
/// If the shards do not fit into the memory limit.
pub(super) fn counts(
    config: &Config,
    cpus: usize,
    memory_limit: u64,
    dirs: &[&Path],
    is_metadata_only: bool,
) -> Result<Vec<(usize, ShardReason)>, StartError> {
    let shards_max = shards_max(memory_limit);
    for (setting, wanted) in [("server.shards", config.shards), ("the number of log directories", dirs.len())]
    {
        if wanted > shards_max {
            return Err(StartError::precondition(format!(
                "{setting} is {wanted}, but the memory limit is {} MiB: set it to {shards_max} at most, or give \
                 the broker more memory",
                memory_limit / MIB,
            )));
        }
    }

    let mut counts = vec![(1, ShardReason::MetadataOnly); usize::from(is_metadata_only)];
    let data_dirs = &dirs[counts.len()..];
    if config.shards > 0 {
        let divided = divide(config.shards - counts.len(), data_dirs);
        counts.extend(divided.into_iter().map(|count| (count, ShardReason::Configured)));
    } else if config.is_cores_auto || dirs.len() > 1 {
        let (cpus, memory) =
            (cpus.min(SHARDS_MAX / dirs.len()), memory_limit / data_dirs.len().max(1) as u64);
        counts.extend(data_dirs.iter().map(|dir| match automatic_count(cpus, memory, dir) {
            count if !config.is_cores_auto => (count, ShardReason::ChosenCpus),
            count if count < cpus => (count, ShardReason::Memory),
            count => (count, ShardReason::Cpus),
        }));
    } else {
        counts.extend(data_dirs.iter().map(|_| (cpus, ShardReason::ChosenCpus)));
    }
    Ok(counts)
}

/// The most shards that can start within the memory limit.
pub(super) fn shards_max(memory_limit: u64) -> usize {
    (memory_limit / SHARD_BYTES_MIN).clamp(1, SHARDS_MAX as u64) as usize
}

/// Divides `total` shards evenly between the directories. If their existing shards already add up to `total`, keeps
/// those counts, so that no partition has to move.
fn divide(total: usize, dirs: &[&Path]) -> Vec<usize> {
    let existing: Vec<usize> = dirs.iter().map(|dir| existing_count(dir)).collect();
    if existing.iter().sum::<usize>() == total && !existing.contains(&0) {
        return existing;
    }
    (0..dirs.len()).map(|index| total.saturating_sub(index).div_ceil(dirs.len()).max(1)).collect()
}

pub(super) fn existing_count(dir: &Path) -> usize {
    (0..SHARDS_MAX).take_while(|shard| dir.join(format!("cores/{shard}")).is_dir()).count()
}

/// Returns the automatic shard count, which is one per CPU as far as the memory limit allows. Existing shards are
/// kept, because removing a shard would close its core-direct port and move its partitions to shards that may be at
/// their partition limit.
fn automatic_count(cpus: usize, memory_limit: u64, data: &Path) -> usize {
    let affordable = usize::try_from(memory_limit / AUTO_SHARD_BYTES).unwrap_or(usize::MAX).clamp(1, cpus);
    let existing = existing_count(data).min(cpus);

    if existing > affordable {
        let limit = memory_limit / MIB;
        tracing::warn!(
            data = %data.display(),
            "the data directory has {existing} shards, but its {limit} MiB of the memory limit suit {affordable}: give \
             the broker more memory, or lower the count with server.shards"
        );
    }
    affordable.max(existing)
}
