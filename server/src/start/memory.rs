//! Detects the process's memory limit, and makes the record cache follow the available memory.
//!
//! In a container, `/proc/meminfo` shows the host's memory, but the process is killed at its cgroup's limit. The
//! limit is therefore the minimum of the machine's memory and the limits of the process's cgroup and its ancestors.
//! [`engine::memory`] makes all decisions.

use std::fs;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use base::SharedBudget;
use engine::memory::{CacheDemand, MemoryPlan, MemorySample, divide_cache, shared_budget_size};
use runtime::CacheBudget;

use super::error::StartError;
use crate::cgroup::{self, CgroupStats};
use crate::config::Config;

/// The interval between samples. The headroom must absorb what all processes allocate in about twice this time.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the process's memory limit in bytes, or `None` if it cannot be determined.
pub(super) fn limit() -> Option<u64> {
    CgroupStats::read().memory_limit_bytes.into_iter().chain(host_sample().map(|host| host.total)).min()
}

fn host_sample() -> Option<MemorySample> {
    let meminfo = fs::read_to_string("/proc/meminfo").ok()?;
    let bytes = |name: &str| {
        let kib = meminfo.lines().find_map(|line| line.strip_prefix(name))?.trim().strip_suffix("kB")?;
        kib.trim().parse::<u64>().ok().map(|kib| kib * 1024)
    };
    Some(MemorySample {
        total: bytes("MemTotal:")?,
        available: bytes("MemAvailable:").or_else(|| bytes("MemFree:"))?,
    })
}

/// Derives the memory plan, logs the settings that it reduces, and configures the allocator for it.
///
/// # Errors
/// If `memory.pool_bytes` is set to more than half of `limit`.
pub(super) fn plan(config: &Config, shards: usize, limit: u64) -> Result<MemoryPlan, StartError> {
    let plan = MemoryPlan::new(limit, shards as u64, config.memory_settings())
        .map_err(|error| StartError::precondition(error.to_string()))?;
    plan.reductions.iter().for_each(|reduction| tracing::warn!("{reduction}"));
    if !plan.keeps_freed_pages() {
        runtime::heap::purge_immediately();
    }
    Ok(plan)
}

/// A handle to the thread that adjusts the cache and the shared budget. Dropping the handle stops the thread.
///
/// The thread does nothing else, so that a hung disk or a busy shard cannot delay it.
#[derive(Debug)]
pub(super) struct PressureMonitor {
    pub(super) cache: Arc<CacheBudget>,
    pub(super) shared: SharedBudget,
    _stop: mpsc::Sender<()>,
}

impl PressureMonitor {
    /// Creates the budgets, and keeps their limits current.
    pub(super) fn start(plan: &MemoryPlan) -> Result<PressureMonitor, StartError> {
        let (cache, shared) = (Arc::new(CacheBudget::new(0, plan.shards as usize)), SharedBudget::default());
        let (_stop, stopped) = mpsc::channel();
        let monitor = PressureMonitor { cache: cache.clone(), shared: shared.clone(), _stop };
        let plan = plan.clone();
        let update = move || {
            update_limits(
                &plan,
                &cache,
                &shared,
                &[cgroup::memory_samples(), host_sample().into_iter().collect()].concat(),
            )
        };
        update();
        let watch = move || {
            while stopped.recv_timeout(SAMPLE_INTERVAL) == Err(mpsc::RecvTimeoutError::Timeout) {
                update();
            }
        };
        std::thread::Builder::new()
            .name("memory-pressure".to_owned())
            .spawn(watch)
            .map_err(|e| StartError::failed(format!("failed to start the memory pressure monitor: {e}")))?;
        Ok(monitor)
    }
}

fn update_limits(plan: &MemoryPlan, cache: &CacheBudget, shared: &SharedBudget, samples: &[MemorySample]) {
    let cached = cache.used() as u64;
    shared.resize(shared_budget_size(plan.shared, shared.lent() as u64, cached, samples) as usize);
    let limit = plan.cache.limit(cached, samples) as usize;
    let demands: Vec<_> =
        cache.take_demands().map(|(needs, written)| CacheDemand { needs, written }).collect();
    cache.set_limit(limit, divide_cache(limit, &demands));
}
