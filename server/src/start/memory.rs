//! How much memory this process may have, and what of the broker's sizes that leaves.
//!
//! A container sees the memory of its host in `/proc/meminfo` and is killed at the limit of its cgroup. So the
//! limit is the lowest of the machine's memory and of every cgroup from the process's own to the top.
//!
//! Of that limit these take at most so much, whatever is set:
//!
//! | what | share of the limit | without a limit |
//! |---|---|---|
//! | the pool, `memory.pool_bytes` | a quarter if it was not set; a start is refused above a half | 64 MiB, 32 MiB a core |
//! | requests being received, `net.receive_bytes` | an eighth if it was not set | 16 MiB, 8 MiB a core |
//! | the keys of a compaction, `log.cleaner.dedupe.buffer.size` | an eighth | 128 MiB |
//! | records that answers to fetches hold copies of | a sixteenth, divided by the cores, and four times the pool | 128 MiB a core |
//! | one request, `socket.request.max.bytes` | an eighth, divided by the cores: each may receive one | 100 MiB |
//! | requests above a quarter of `net.receive_bytes` that come at the same time | the same | four of the largest a core |

use std::fs;

use super::error::StartError;
use crate::cgroup::CgroupStats;
use crate::config::Config;

const MIB: u64 = 1024 * 1024;

/// A pool below this is of no use to a core.
const POOL_BYTES_MIN: u64 = 4 * MIB;

/// No limit makes the largest request smaller than Kafka's default for a batch, twice.
const REQUEST_BYTES_MIN: u64 = 2 * MIB;

/// What answers to fetches hold in copies at most, on one core, bytes: room for one as large as consumers ask for, 50 MiB,
/// and as much for others.
const COPY_BYTES_MAX: u64 = 128 * MIB;

/// So many of the largest requests may come at the same time on one core, as far as the limit allows.
const REQUESTS_AT_ONCE: usize = 4;

/// Below this limit the heap keeps no page that it has freed. What it frees in a second counts for no share: under a load of large
/// requests and answers that was up to 45 MiB, of 256.
const ROOMY_BYTES: u64 = 1024 * MIB;

/// Bytes of memory that this process may have; `None` where nobody says.
pub(super) fn limit() -> Option<u64> {
    let machine = fs::read_to_string("/proc/meminfo").ok().as_deref().and_then(machine_bytes);
    CgroupStats::read().memory_limit_bytes.into_iter().chain(machine).min()
}

fn machine_bytes(meminfo: &str) -> Option<u64> {
    let kib = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?.trim().strip_suffix("kB")?;
    kib.trim().parse::<u64>().ok().map(|kib| kib * 1024)
}

/// What a limit leaves of sizes that are bounds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct MemoryBudget {
    /// Memory for the keys of a compaction at most, all cores together, bytes.
    pub(super) dedupe_bytes_max: u64,
    /// The largest request, bytes.
    pub(super) request_bytes_max: usize,
    /// Memory for copied records of answers that are not sent yet, on each core, bytes.
    pub(super) copy_bytes_per_core: usize,
    /// What large requests that come at the same time may have together on one core, bytes; and large batches that are
    /// read at the same time.
    pub(super) requests_bytes_max: usize,
    /// Whether there is room for freed pages to wait for their next use.
    pub(super) keeps_freed: bool,
    /// What was cut, a sentence each.
    pub(super) cut: Vec<String>,
}

/// Cuts the pool, if it was not chosen, and the bounds to what a limit allows.
///
/// # Errors
/// If a pool was chosen that leaves no memory for anything else.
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
    fn sizes_follow_the_limit_and_a_pool_that_was_chosen_too_large_is_refused() {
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
