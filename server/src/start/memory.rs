//! Derives the memory plan, and makes the record cache follow the available memory.
//!
//! [`engine::memory`] makes all decisions.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use base::SharedBudget;
use engine::memory::{CacheDemand, MemoryPlan, MemorySample, divide_cache, resize_shared_budget};
use runtime::CacheBudget;

use super::error::StartError;
use super::kernel_files::KernelFiles;
use super::memory_limits::MemoryLimits;
use super::shards::ShardPlan;
use crate::cgroup::CgroupStats;
use crate::config::Config;

/// The interval between samples. The headroom must absorb what all processes allocate in about twice this time.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Derives the memory plan.
///
/// # Errors
/// If `memory.pool_bytes` is set to more than half of `limit`.
pub(super) fn plan(config: &Config, shards: &ShardPlan, limit: u64) -> Result<MemoryPlan, StartError> {
    MemoryPlan::new(limit, shards.total() as u64, shards.spare_cpus() as u64, config.memory_settings())
        .map_err(|error| StartError::precondition(error.to_string()))
}

/// Logs the settings that the plan reduces, and configures the allocator for it.
pub(super) fn apply(plan: &MemoryPlan) {
    plan.reductions.iter().for_each(|reduction| tracing::warn!("{reduction}"));
    if !plan.keeps_freed_pages() {
        runtime::heap::purge_immediately();
    }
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
    pub(super) fn start(plan: &MemoryPlan, limits: MemoryLimits) -> Result<PressureMonitor, StartError> {
        let cache =
            CacheBudget::new(0, plan.shards as usize).with_paced_growth(CgroupStats::read().cpu_limit);
        let (cache, shared) = (Arc::new(cache), plan.shared_budget());
        let (_stop, stopped) = mpsc::channel();
        let monitor = PressureMonitor { cache: cache.clone(), shared: shared.clone(), _stop };

        let (plan, files) = (plan.clone(), KernelFiles::default());
        let update = move || update_limits(&plan, &cache, &shared, &limits.samples(&files));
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
    resize_shared_budget(shared, plan.shared, cached, samples);
    let limit = plan.cache.limit(cached, samples) as usize;
    let demands: Vec<_> =
        cache.take_demands().map(|(needs, written)| CacheDemand { needs, written }).collect();
    cache.set_limit(limit, divide_cache(limit, &demands));
}
