//! Chooses the number of shards and the CPU of each.

use std::path::Path;

use store::runtime::Cpu;

use super::error::StartError;
use crate::config::Config;
use crate::cores::CpuSelection;

const MIB: u64 = 1024 * 1024;

/// The memory per shard at which its default buffer pool, 32 MiB, fits into the pools' quarter of the memory limit.
const AUTO_SHARD_BYTES: u64 = 128 * MIB;

/// The memory per shard at which the smallest default pool, 4 MiB, fits into that quarter.
const SHARD_BYTES_MIN: u64 = 16 * MIB;

/// Returns the CPU of each shard. `cpus` are those that `server.cores` selects.
///
/// # Errors
/// If `server.shards` does not fit into the memory limit.
pub(super) fn place(
    config: &Config,
    cpus: &[Cpu],
    memory_limit: u64,
    data: &Path,
) -> Result<Vec<Cpu>, StartError> {
    let shards_max = (memory_limit / SHARD_BYTES_MIN).max(1);
    let count = match config.shards {
        0 if config.cores == CpuSelection::Auto => automatic_count(cpus.len(), memory_limit, data),
        0 => cpus.len(),
        shards if shards as u64 <= shards_max => shards,
        shards => {
            return Err(StartError::precondition(format!(
                "server.shards is {shards}, but the memory limit is {} MiB: set it to {shards_max} at most, or give \
                 the broker more memory",
                memory_limit / MIB,
            )));
        }
    };
    Ok(cpus.iter().copied().cycle().take(count).collect())
}

/// One shard per CPU, as far as the memory allows. Existing shards are kept, because removing one would move its
/// partitions to shards that may be at their partition limit, and close its core-direct port.
fn automatic_count(cpus: usize, memory_limit: u64, data: &Path) -> usize {
    let affordable = usize::try_from(memory_limit / AUTO_SHARD_BYTES).unwrap_or(usize::MAX).clamp(1, cpus);
    let existing = (0..cpus).take_while(|shard| data.join(format!("cores/{shard}")).is_dir()).count();
    let limit = memory_limit / MIB;
    if existing > affordable {
        tracing::warn!(
            "the data directory has {existing} shards, but the memory limit of {limit} MiB suits {affordable}: give \
             the broker more memory, or set server.shards={affordable}"
        );
    } else if affordable < cpus {
        tracing::info!(
            "using {affordable} of {cpus} CPUs because the memory limit is {limit} MiB; set server.shards to override"
        );
    }
    affordable.max(existing)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placed(config: &Config, cpus: usize, memory_mib: u64, existing: usize) -> Result<Vec<Cpu>, String> {
        let data = tempfile::tempdir().unwrap();
        for shard in 0..existing {
            std::fs::create_dir_all(data.path().join(format!("cores/{shard}"))).unwrap();
        }
        let cpus: Vec<Cpu> = (0..cpus).map(Cpu::Pinned).collect();
        place(config, &cpus, memory_mib * MIB, data.path()).map_err(|error| error.to_string())
    }

    #[test]
    fn memory_limits_only_the_automatic_count() {
        let count = |memory_mib| placed(&Config::default(), 63, memory_mib, 0).unwrap().len();
        assert_eq!([64, 511, 512, 65_536].map(count), [1, 3, 4, 63]);
        let all = Config { cores: CpuSelection::All, ..Config::default() };
        assert_eq!(placed(&all, 63, 512, 0).unwrap().len(), 63);
    }

    #[test]
    fn memory_does_not_remove_existing_shards() {
        let count = |existing| placed(&Config::default(), 15, 512, existing).unwrap().len();
        assert_eq!([2, 9, 32].map(count), [4, 9, 15]);
    }

    #[test]
    fn configured_shards_share_the_cpus_and_must_fit_into_memory() {
        let config = |shards| Config { shards, ..Config::default() };
        assert_eq!(placed(&config(5), 2, 256, 0).unwrap(), [0, 1, 0, 1, 0].map(Cpu::Pinned));
        assert_eq!(placed(&config(1), 2, 256, 2).unwrap(), [Cpu::Pinned(0)]);
        assert!(placed(&config(17), 2, 256, 0).unwrap_err().contains("set it to 16 at most"));
    }
}
