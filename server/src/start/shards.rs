//! Chooses the number of shards in each log directory.

use std::path::Path;

use metadata::config::BacklogLimit;

use super::error::StartError;
use crate::config::Config;
use crate::cores::CpuSelection;

const MIB: u64 = 1024 * 1024;

/// The memory that each shard needs for a default buffer pool of 32 MiB, given that the pools may use a quarter of
/// the memory limit.
const AUTO_SHARD_BYTES: u64 = 128 * MIB;

/// The memory that each shard needs for the smallest buffer pool, 4 MiB, given that the pools may use a quarter of
/// the memory limit.
const SHARD_BYTES_MIN: u64 = 16 * MIB;

/// The highest value of `server.shards`.
const SHARDS_MAX: usize = 1024;

/// A change of the shard count makes a start copy the backlog of the partitions that move. This many journal files
/// of the default size hold as much as a shutdown copies.
const LARGE_BACKLOG_FILES: usize = 32;

/// Returns the shard count of each directory, which is at least 1. The first directory is the metadata directory, and
/// needs only one shard if it hosts no replicas.
///
/// # Errors
/// If the shards do not fit into the memory limit.
pub(super) fn count(
    config: &Config,
    cpus: usize,
    memory_limit: u64,
    dirs: &[&Path],
    is_metadata_only: bool,
) -> Result<Vec<usize>, StartError> {
    let shards_max = (memory_limit / SHARD_BYTES_MIN).max(1);
    for (setting, wanted) in [("server.shards", config.shards), ("the number of log directories", dirs.len())]
    {
        if wanted as u64 > shards_max {
            return Err(StartError::precondition(format!(
                "{setting} is {wanted}, but the memory limit is {} MiB: set it to {shards_max} at most, or give \
                 the broker more memory",
                memory_limit / MIB,
            )));
        }
    }
    let mut counts = vec![1; usize::from(is_metadata_only)];
    let data_dirs = &dirs[counts.len()..];
    if config.shards > 0 {
        counts.extend(divide(config.shards - counts.len(), data_dirs));
    } else if config.cores == CpuSelection::Auto || dirs.len() > 1 {
        let (cpus, memory) =
            (cpus.min(SHARDS_MAX / dirs.len()), memory_limit / data_dirs.len().max(1) as u64);
        counts.extend(data_dirs.iter().map(|dir| automatic_count(cpus, memory, dir)));
    } else {
        counts.extend(data_dirs.iter().map(|_| cpus));
    }
    if config.shards == 0 && config.broker.backlog_limit == BacklogLimit::FollowsDisk {
        let shards_max = shards_max.min(SHARDS_MAX as u64) as usize;
        for (index, dir) in dirs.iter().enumerate() {
            let (existing, wanted) = (existing_count(dir), counts[index]);
            let fits = counts.iter().sum::<usize>() - wanted + existing <= shards_max;
            if existing != wanted && fits && has_large_backlog(dir, existing) {
                tracing::warn!(
                    data = %dir.display(),
                    "keeping {existing} shards instead of {wanted}, because the change would first have to copy a \
                     large journal backlog: restart after the backfill, or run `ringlog log seal`"
                );
                counts[index] = existing;
            }
        }
    }
    Ok(counts)
}

/// Whether the directory's shards retain more than [`LARGE_BACKLOG_FILES`] journal files, each of which has a map.
fn has_large_backlog(dir: &Path, shards: usize) -> bool {
    let listings = (0..shards).filter_map(|shard| dir.join(format!("cores/{shard}")).read_dir().ok());
    let mut maps =
        listings.flatten().flatten().filter(|file| file.file_name().as_encoded_bytes().starts_with(b"map-"));
    maps.nth(LARGE_BACKLOG_FILES).is_some()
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

fn existing_count(dir: &Path) -> usize {
    (0..SHARDS_MAX).take_while(|shard| dir.join(format!("cores/{shard}")).is_dir()).count()
}

/// Returns the automatic shard count, which is one per CPU as far as the memory limit allows. Existing shards are
/// kept, because removing a shard would close its core-direct port and move its partitions to shards that may be at
/// their partition limit.
fn automatic_count(cpus: usize, memory_limit: u64, data: &Path) -> usize {
    let affordable = usize::try_from(memory_limit / AUTO_SHARD_BYTES).unwrap_or(usize::MAX).clamp(1, cpus);
    let existing = existing_count(data).min(cpus);
    let limit = memory_limit / MIB;
    if existing > affordable {
        tracing::warn!(
        data = %data.display(),
                   "the data directory has {existing} shards, but its {limit} MiB of the memory limit suit {affordable}: give \
                    the broker more memory, or lower the count with server.shards"
               );
    } else if affordable < cpus {
        tracing::info!(
        data = %data.display(),
                   "using {affordable} of {cpus} CPUs because the memory limit is {limit} MiB per data directory; set server.shards to override"
               );
    }
    affordable.max(existing)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placed(config: &Config, cpus: usize, memory_mib: u64, existing: usize) -> Result<usize, String> {
        let data = tempfile::tempdir().unwrap();
        for shard in 0..existing {
            std::fs::create_dir_all(data.path().join(format!("cores/{shard}"))).unwrap();
        }
        count(config, cpus, memory_mib * MIB, &[data.path()], false)
            .map(|counts| counts[0])
            .map_err(|error| error.to_string())
    }

    #[test]
    fn the_memory_limit_reduces_only_the_automatic_shard_count() {
        let count = |memory_mib| placed(&Config::default(), 63, memory_mib, 0).unwrap();
        assert_eq!([64, 511, 512, 65_536].map(count), [1, 3, 4, 63]);
        let all = Config { cores: CpuSelection::All, ..Config::default() };
        assert_eq!(placed(&all, 63, 512, 0).unwrap(), 63);
    }

    #[test]
    fn every_directory_gets_shards_within_the_memory_limit() {
        let empty = tempfile::tempdir().unwrap();
        let counts = |shards, memory_mib: u64, is_metadata_only| {
            let config = Config { shards, ..Config::default() };
            count(&config, 4, memory_mib * MIB, &[empty.path(); 3], is_metadata_only).unwrap()
        };
        assert_eq!(counts(0, 4096, false), [4, 4, 4]);
        assert_eq!(counts(0, 4096, true), [1, 4, 4]);
        assert_eq!(counts(0, 1024, false), [2, 2, 2]);
        assert_eq!(counts(0, 128, false), [1, 1, 1]);
        assert_eq!(counts(7, 4096, false), [3, 2, 2]);
        assert_eq!(counts(7, 4096, true), [1, 3, 3]);
        assert_eq!(counts(1, 4096, true), [1, 1, 1]);
    }

    #[test]
    fn a_low_memory_limit_does_not_remove_existing_shards() {
        let count = |existing| placed(&Config::default(), 15, 512, existing).unwrap();
        assert_eq!([2, 9, 32].map(count), [4, 9, 15]);
    }

    #[test]
    fn a_large_backlog_keeps_the_shard_count_unless_it_is_configured() {
        let data = tempfile::tempdir().unwrap();
        let counts = |shards| {
            let config = Config { shards, ..Config::default() };
            [1, 4].map(|cpus| count(&config, cpus, 4096 * MIB, &[data.path()], false).unwrap()[0])
        };
        for file in 0..=LARGE_BACKLOG_FILES {
            assert_eq!(counts(0), [1, 4]);
            let shard = data.path().join(format!("cores/{}", file % 2));
            std::fs::create_dir_all(&shard).unwrap();
            std::fs::write(shard.join(format!("map-{file}")), "").unwrap();
        }
        assert_eq!([counts(0), counts(3)], [[2, 2], [3, 3]]);
    }

    #[test]
    fn configured_shards_share_the_cpus_and_must_fit_into_memory() {
        let config = |shards| Config { shards, ..Config::default() };
        assert_eq!(placed(&config(5), 2, 256, 0).unwrap(), 5);
        assert_eq!(placed(&config(1), 2, 256, 2).unwrap(), 1);
        assert!(placed(&config(17), 2, 256, 0).unwrap_err().contains("set it to 16 at most"));
    }
}
