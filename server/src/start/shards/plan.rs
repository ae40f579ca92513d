//! Gathers what is known about the log directories and their disks, and describes the resulting shard counts.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};

use engine::shard_count::{DirSizing, ProbeFailure, ShardReason, advised_total};
use metadata::config::{BacklogLimit, topic};

use super::probe::{DiskProbes, ProbeTarget};
use super::{allowance_file, ceiling};
use crate::admin::ShardSummary;
use crate::config::Config;
use crate::start::disk_limits::BlockDevice;
use crate::start::error::StartError;

/// A change of the shard count makes a start copy the backlog of the partitions that move. This many journal files
/// of the default size hold as much as a shutdown copies.
pub(super) const LARGE_BACKLOG_FILES: usize = 32;

/// The shards of each log directory. It is displayed as one line with the count, its reason and the override.
#[derive(Debug)]
pub struct ShardPlan {
    dirs: Vec<PlannedDir>,
    cpus: usize,
    /// The most shards that fit into memory, if a directory with a large backlog keeps its shards.
    kept_shards_max: Option<usize>,
}

#[derive(Debug)]
struct PlannedDir {
    path: PathBuf,
    device: BlockDevice,
    /// Whether producers wait for this directory's commits by default.
    has_durable_replicas: bool,
    sizing: DirSizing,
}

impl ShardPlan {
    /// Plans from what is known without a probe. The first of `paths` is the metadata directory.
    ///
    /// # Errors
    /// If the shards do not fit into the memory limit.
    pub(in crate::start) fn new(
        config: &Config,
        cpus: usize,
        memory_limit: u64,
        paths: &[&Path],
        is_metadata_only: bool,
    ) -> Result<ShardPlan, StartError> {
        let ceilings = ceiling::counts(config, cpus, memory_limit, paths, is_metadata_only)?;
        let devices: Vec<BlockDevice> = paths.iter().copied().map(BlockDevice::below).collect();
        let (first_data_dir, exemption) = (usize::from(is_metadata_only), exemption(config));

        let plan_dir = |(index, (ceiling, reason)): (usize, (usize, ShardReason))| {
            let (path, device) = (paths[index], devices[index].clone());
            let sizing = DirSizing {
                ceiling,
                ceiling_reason: exemption.filter(|_| reason.yields_to_disk()).unwrap_or(reason),
                existing: ceiling::existing_count(path),
                dirs_on_disk: devices[first_data_dir..]
                    .iter()
                    .filter(|other| **other == device)
                    .count()
                    .max(1),
                stated: device.stated_capacity(config.disk_limit),
                stored: allowance_file::read(path),
                probed: None,
            };
            let has_durable_replicas = index >= first_data_dir && exemption.is_none();
            PlannedDir { path: path.to_owned(), device, has_durable_replicas, sizing }
        };
        let dirs = ceilings.into_iter().enumerate().map(plan_dir).collect();

        let keeps_shards = config.shards == 0 && config.broker.backlog_limit == BacklogLimit::FollowsDisk;
        let kept_shards_max = keeps_shards.then(|| ceiling::shards_max(memory_limit));

        let mut plan = ShardPlan { dirs, cpus, kept_shards_max };
        plan.keep_shards_with_large_backlog();
        Ok(plan)
    }

    fn keep_shards_with_large_backlog(&mut self) {
        let Some(shards_max) = self.kept_shards_max else { return };

        for index in 0..self.dirs.len() {
            let total = self.total();
            let PlannedDir { path, sizing, .. } = &mut self.dirs[index];
            let (existing, (wanted, _)) = (sizing.existing, sizing.choose());

            if existing != wanted
                && total - wanted + existing <= shards_max
                && has_large_backlog(path, existing)
            {
                tracing::warn!(
                    data = %path.display(),
                    "keeping {existing} shards instead of {wanted}, because the change would first have to copy a \
                     large journal backlog: restart after the backfill, or run `ringlog log seal`"
                );
                (sizing.ceiling, sizing.ceiling_reason) = (existing, ShardReason::Existing);
            }
        }
    }

    /// Probes the disks of the directories that are new, or that no earlier start could measure.
    pub(in crate::start) fn probe_undecided_dirs(&mut self, probes: &mut DiskProbes) {
        self.probe(probes, DirSizing::needs_probe);
    }

    /// Probes the disks of all other directories too. A running broker would distort the result and suffer from the
    /// probe, so its disks are left alone.
    pub(in crate::start) fn probe_for_advice(&mut self, probes: &mut DiskProbes) {
        if !self.dirs.iter().any(|dir| may_be_in_use(&dir.path)) {
            self.probe(probes, DirSizing::is_worth_probing);
        }
    }

    fn probe(&mut self, probes: &mut DiskProbes, is_wanted: fn(&DirSizing) -> bool) {
        let targets = self.durable_dirs().filter(|dir| is_wanted(&dir.sizing)).map(|dir| ProbeTarget {
            device: dir.device.clone(),
            dir: dir.path.clone(),
            writers: dir.sizing.ceiling * dir.sizing.dirs_on_disk,
        });
        probes.run(targets.collect());

        for dir in &mut self.dirs {
            dir.sizing.probed = probes.0.get(&dir.device).copied();
        }

        // A measurement can raise the count of a directory that has data.
        self.keep_shards_with_large_backlog();
    }

    /// Stores the allowances that the directories lack. Call this before recovery creates or removes shards.
    pub(in crate::start) fn store(&self) {
        for PlannedDir { path, sizing, .. } in &self.dirs {
            if let Some(allowance) = sizing.new_allowance()
                && let Err(error) = allowance_file::write(path, allowance)
            {
                tracing::warn!(data = %path.display(), %error, "failed to record how many shards the disk serves; added CPUs will need server.shards");
            }
        }
    }

    /// The shard count of each directory, which is at least 1.
    pub(in crate::start) fn counts(&self) -> Vec<usize> {
        self.dirs.iter().map(|dir| dir.sizing.choose().0).collect()
    }

    /// The number of shards in the whole broker.
    #[must_use]
    pub fn total(&self) -> usize {
        self.counts().iter().sum()
    }

    /// The CPUs that would have a shard if the disks were known to be fast.
    pub(in crate::start) fn spare_cpus(&self) -> usize {
        let ceiling: usize = self.dirs.iter().map(|dir| dir.sizing.ceiling).sum();
        ceiling.min(self.cpus).saturating_sub(self.total())
    }

    /// The value of `server.shards` that would suit the disks better than this plan, if there is one.
    #[must_use]
    pub fn advice(&self) -> Option<usize> {
        let sizings: Vec<DirSizing> = self.durable_dirs().map(|dir| dir.sizing).collect();
        let metadata_shards = self.dirs.len() - sizings.len();
        Some(advised_total(&sizings)? + metadata_shards)
    }

    /// Whether [`advice`](Self::advice) knows nothing about a disk that could change it.
    #[must_use]
    pub fn lacks_measurement(&self) -> bool {
        self.durable_dirs().any(|dir| dir.sizing.lacks_measurement())
    }

    /// Whether a disk was too busy or slow for its probe.
    #[must_use]
    pub fn has_slow_probe(&self) -> bool {
        self.durable_dirs().any(|dir| dir.sizing.probed == Some(Err(ProbeFailure::SlowCommits)))
    }

    /// Each directory in which producers wait for commits by default, with its number of shards.
    #[must_use]
    pub fn durable_shards(&self) -> Vec<(PathBuf, usize)> {
        self.durable_dirs().map(|dir| (dir.path.clone(), dir.sizing.choose().0)).collect()
    }

    /// Describes the plan for benchmark reports.
    pub(in crate::start) fn summary(&self) -> ShardSummary {
        ShardSummary {
            count: self.total(),
            reasons: self.dirs.iter().map(|dir| dir.sizing.choose().1.name()).collect(),
            spare_cpus: self.spare_cpus(),
            description: self.to_string(),
        }
    }

    fn durable_dirs(&self) -> impl Iterator<Item = &PlannedDir> {
        self.dirs.iter().filter(|dir| dir.has_durable_replicas)
    }
}

impl fmt::Display for ShardPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let total = self.total();
        write!(f, "{total} {}", if total == 1 { "shard" } else { "shards" })?;

        let choices: Vec<_> = self.dirs.iter().map(|dir| dir.sizing.choose()).collect();
        match &choices[..] {
            [(_, reason)] => write!(f, ", {reason}")?,
            [(_, reason), rest @ ..] if rest.iter().all(|(_, other)| other == reason) => {
                write!(f, " in {} log directories, {reason}", choices.len())?;
            }
            _ => {
                for (dir, (count, reason)) in self.dirs.iter().zip(&choices) {
                    write!(f, "; {count} in {}, {reason}", dir.path.display())?;
                }
            }
        }

        f.write_str("; set server.shards to change that")
    }
}

/// The reason why the commits of this node's shards do not matter, if there is one.
fn exemption(config: &Config) -> Option<ShardReason> {
    if !config.broker.roles.is_broker() {
        return Some(ShardReason::MetadataOnly);
    }

    let (defaults, _) = topic::stored(&BTreeMap::new(), &config.broker);
    defaults.is_relaxed().then_some(ShardReason::Relaxed)
}

/// Whether the directory's shards retain more than [`LARGE_BACKLOG_FILES`] journal files, each of which has a map.
fn has_large_backlog(dir: &Path, shards: usize) -> bool {
    let listings = (0..shards).filter_map(|shard| dir.join(format!("cores/{shard}")).read_dir().ok());
    let mut maps =
        listings.flatten().flatten().filter(|file| file.file_name().as_encoded_bytes().starts_with(b"map-"));
    maps.nth(LARGE_BACKLOG_FILES).is_some()
}

/// Whether a broker holds the directory's lock. One may if the directory is closed to this user.
fn may_be_in_use(dir: &Path) -> bool {
    match File::open(dir.join("lock")) {
        Ok(lock) => matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)),
        Err(error) => error.kind() != std::io::ErrorKind::NotFound,
    }
}
