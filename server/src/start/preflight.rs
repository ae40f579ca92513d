//! Runs the resource calculations of startup without starting a broker, for `ringlog doctor`.

use std::path::{Path, PathBuf};

use bucket::BucketClient;
use engine::memory::MemoryPlan;
use runtime::executor::RingPlan;

use super::descriptors::DescriptorBudget;
use super::error::StartError;
use super::memory_limits::{MemoryLimit, MemoryLimits};
use super::shards::{DiskProbes, ShardPlan};
use super::threads::ThreadBudget;
use super::{io_backend, log_dirs, memory, object_store};
use crate::config::Config;

/// What a broker would make of this process's limits.
#[derive(Debug)]
pub struct Preflight {
    /// The lowest memory limit.
    pub memory_limit: MemoryLimit,
    /// The shards of each log directory.
    pub shards: ShardPlan,
    /// The memory plan.
    pub memory: MemoryPlan,
    /// The use of locked memory, if the broker runs on io_uring.
    pub rings: RingPlan,
    /// The need for threads, and their limit.
    pub threads: ThreadBudget,
    /// The error with which startup would reject the open file limit.
    pub open_files_error: Option<StartError>,
}

impl Preflight {
    /// Sizes a broker with this configuration. Leaves no file behind, but raises the process's soft limits. With
    /// `may_probe`, it may load the disks for three seconds.
    ///
    /// # Errors
    /// If the shards or the buffer pool do not fit into the memory limit.
    pub fn run(config: &Config, may_probe: bool) -> Result<Preflight, StartError> {
        // The directories may belong to another user, which must not prevent the other checks.
        let (dirs, is_metadata_only) = log_dirs::planned(config)
            .unwrap_or_else(|_| (config.broker.log_dirs.iter().map(PathBuf::from).collect(), false));
        let dirs: Vec<&Path> = dirs.iter().map(PathBuf::as_path).collect();

        let memory_limit = MemoryLimits::new(config.memory_limit).lowest();
        let cpus = config.cores.executors().len();
        let mut shards = ShardPlan::new(config, cpus, memory_limit.bytes, &dirs, is_metadata_only)?;
        if may_probe && !config.read_only {
            shards.probe_for_advice(&mut DiskProbes::default());
        }

        let cores = shards.total();
        let memory = memory::plan(config, &shards, memory_limit.bytes)?;
        let of_bucket = if object_store::has_bucket(config) { BucketClient::descriptors(cores) } else { 0 };
        Ok(Preflight {
            memory_limit,
            shards,
            rings: io_backend::ring_plan(config, &memory),
            memory,
            threads: ThreadBudget::of_process(cores),
            open_files_error: DescriptorBudget::of_process(cores, of_bucket).err(),
        })
    }
}
