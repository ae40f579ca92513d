//! Detects the process's memory limit and fits the broker's memory budgets into it.
//!
//! In a container, `/proc/meminfo` shows the host's memory, but the process is killed at its cgroup's limit. The
//! limit is therefore the minimum of the machine's memory and the limits of the process's cgroup and its ancestors.
//!
//! | Use | Maximum share of the limit | Default with ample memory |
//! |---|---|---|
//! | Buffer pool, `memory.pool_bytes` | 1/4 if unset; startup fails if it is set above 1/2 | 32 MiB per core, at least 64 MiB |
//! | Receive buffers, `net.receive_bytes` | 1/8 if unset | 8 MiB per core, at least 16 MiB |
//! | Compaction keys, `log.cleaner.dedupe.buffer.size` | 1/8 | 128 MiB |
//! | Records copied into fetch responses | 1/16, divided by the core count; at most 4 times the pool | 128 MiB per core |
//! | One request, `socket.request.max.bytes` | 1/8, divided by the core count | 100 MiB |
//! | Concurrent requests above 1/4 of `net.receive_bytes` | 1/8, divided by the core count | 4 of maximum size per core |

use std::fs;

use super::error::StartError;
use crate::cgroup::CgroupStats;
use crate::config::Config;

const MIB: u64 = 1024 * 1024;

/// The smallest usable buffer pool per core.
const POOL_BYTES_MIN: u64 = 4 * MIB;

/// The floor for the request size limit, which is twice Kafka's default batch size limit.
const REQUEST_BYTES_MIN: u64 = 2 * MIB;

/// The per-core limit on the record bytes that are copied into fetch responses. It is enough for one 50 MiB response,
/// the size that consumers request, plus as much again for other responses.
const COPY_BYTES_MAX: u64 = 128 * MIB;

/// The number of maximum-size requests that a core can receive concurrently, if the memory limit allows.
const REQUESTS_AT_ONCE: usize = 4;

/// Below this memory limit, the allocator returns freed pages to the system immediately. Cached free pages are not
/// covered by any budget, and reached 45 MiB of a 256 MiB limit under a load of large requests and responses.
const ROOMY_BYTES: u64 = 1024 * MIB;

/// Returns the process's memory limit in bytes, or `None` if it cannot be determined.
pub(super) fn limit() -> Option<u64> {
    let machine = fs::read_to_string("/proc/meminfo").ok().as_deref().and_then(machine_bytes);
    CgroupStats::read().memory_limit_bytes.into_iter().chain(machine).min()
}

fn machine_bytes(meminfo: &str) -> Option<u64> {
    let kib = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?.trim().strip_suffix("kB")?;
    kib.trim().parse::<u64>().ok().map(|kib| kib * 1024)
}

/// The memory budgets that result from the process's memory limit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct MemoryBudget {
    /// The maximum memory for compaction keys across all cores, in bytes.
    pub(super) dedupe_bytes_max: u64,
    /// The maximum request size, in bytes.
    pub(super) request_bytes_max: usize,
    /// The per-core memory for copied records in unsent responses, in bytes.
    pub(super) copy_bytes_per_core: usize,
    /// The per-core memory for concurrent large requests, in bytes. The same limit applies to concurrent reads of
    /// large batches.
    pub(super) requests_bytes_max: usize,
    /// Whether the allocator may keep freed pages for reuse.
    pub(super) keeps_freed: bool,
    /// A message for each setting that was reduced.
    pub(super) cut: Vec<String>,
}

/// Reduces the default pool sizes and the other budgets to fit within `limit`.
///
/// # Errors
/// If `memory.pool_bytes` is set to more than half of `limit`.
pub(super) fn fit(config: &mut Config, cores: usize, limit: u64) -> Result<MemoryBudget, StartError> {
    let (pool_bytes, shown) = (config.pool_bytes as u64, limit / MIB);
    if pool_bytes > limit / 2 {
        return Err(StartError::precondition(format!(
            "memory.pool_bytes is {} MiB, but the memory limit is {shown} MiB: set it to {} MiB at most, \
             or raise the cgroup's memory limit",
            pool_bytes / MIB,
            limit / 2 / MIB,
        )));
    }
    let mut cut = Vec::new();
    let pool = (limit / 4).max(POOL_BYTES_MIN * cores as u64);
    if pool_bytes == 0 && (config.pool_bytes_per_core(cores) * cores) as u64 > pool {
        config.pool_bytes = pool as usize;
        cut.push(format!("memory.pool_bytes is reduced to {} MiB", pool / MIB));
    }
    let receive = limit / 8;
    if config.receive_bytes == 0 && (config.receive_bytes_per_core(cores) * cores) as u64 > receive {
        config.receive_bytes = receive as usize;
        cut.push(format!("net.receive_bytes is reduced to {} MiB", receive / MIB));
    }
    let dedupe = limit / 8;
    if config.broker.cleaner.dedupe_bytes > dedupe {
        cut.push(format!("log.cleaner.dedupe.buffer.size is reduced to {} MiB", dedupe / MIB));
    }
    let wanted = config.broker.socket_request_bytes_max as usize;
    let request = (limit / 8 / cores as u64).max(REQUEST_BYTES_MIN) as usize;
    if wanted > request {
        cut.push(format!("socket.request.max.bytes is reduced to {} MiB", request as u64 / MIB));
    }
    cut.iter_mut().for_each(|line| line.push_str(&format!(" because the memory limit is {shown} MiB")));
    let small = 4 * config.pool_bytes_per_core(cores) as u64;
    let copies = (limit / 16 / cores as u64).min(COPY_BYTES_MAX).min(small) as usize;
    let request_bytes_max = wanted.min(request);
    let requests_bytes_max = request.min(REQUESTS_AT_ONCE * request_bytes_max);
    Ok(MemoryBudget {
        dedupe_bytes_max: dedupe,
        request_bytes_max,
        requests_bytes_max,
        copy_bytes_per_core: copies,
        keeps_freed: limit >= ROOMY_BYTES,
        cut,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budgets_fit_the_memory_limit_and_an_oversized_pool_is_rejected() {
        let mut config = Config::default();
        let sizes = fit(&mut config, 2, 24 << 30).unwrap();
        assert_eq!((config.pool_bytes, sizes.cut), (0, Vec::new()), "nothing was cut");
        assert_eq!((sizes.request_bytes_max, sizes.copy_bytes_per_core), (100 << 20, 128 << 20));
        assert!(sizes.keeps_freed);
        let sizes = fit(&mut config, 16, 256 << 20).unwrap();
        assert!(!sizes.keeps_freed);
        assert_eq!(sizes.cut.len(), 4, "{:?}", sizes.cut);
        assert_eq!((config.pool_bytes, sizes.dedupe_bytes_max), (64 << 20, 32 << 20));
        assert_eq!(config.receive_bytes, 32 << 20);
        assert_eq!((sizes.request_bytes_max, sizes.copy_bytes_per_core), (2 << 20, 1 << 20));
        let mut config = Config { pool_bytes: 200 << 20, ..Config::default() };
        let said = fit(&mut config, 2, 256 << 20).unwrap_err().to_string();
        assert!(said.contains("128 MiB at most"), "{said}");
    }
}
