//! Keeps a local broker from filling the disk.
//!
//! How much a run writes depends on the broker's speed, compression and retention. Only sizes that the user states are
//! checked in advance; otherwise, free space is watched during the run.

use std::io;
use std::path::{Path, PathBuf};

use deploy::scratch::MARGIN_BYTES;
use load::plan::{Pace, Plan};
use rustix::fs::{statfs, statvfs};
use text::quantity::Bytes;
use text::{terminal, units};

use super::BenchArgs;
use super::resolve::ResolvedLoad;

/// The magic numbers of tmpfs and ramfs, from linux/magic.h.
const MEMORY_FILE_SYSTEMS: [u64; 2] = [0x0102_1994, 0x8584_58f6];

/// Why a run cannot start on a disk.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiskCheckError {
    /// Not enough free space.
    #[error(
        "{} has {:.1} GiB free, but the run needs {:.1} GiB, including {} that must remain free; free some \
         space, write less data, or choose another disk with --data",
        dir.display(), gib(*free), gib(needed.saturating_add(*reserve)), Bytes(*reserve)
    )]
    InsufficientSpace {
        /// The data directory.
        dir: PathBuf,
        /// Bytes that the run is to write.
        needed: u64,
        /// Bytes that are free.
        free: u64,
        /// Bytes that must remain free.
        reserve: u64,
    },
    /// The directory is not on a disk.
    #[error(
        "{} is in memory (tmpfs), where flushes have no effect; choose a directory on a disk with --data",
        dir.display()
    )]
    InMemory {
        /// The data directory.
        dir: PathBuf,
    },
}

fn gib(bytes: u64) -> f64 {
    bytes as f64 / (1u64 << 30) as f64
}

/// Checks that the existing directory `dir` is on a disk with space for `needed` bytes.
pub fn check(dir: &Path, needed: u64) -> anyhow::Result<()> {
    SpaceGuard { dirs: vec![dir], reserve: MARGIN_BYTES }.require(needed).map(drop)
}

/// Returns how much of a disk's `free` space a load may fill. It leaves 6 GiB, or half of a small disk.
pub(crate) fn usable_bytes(free: u64) -> u64 {
    free - (free / 2).min(6 << 30)
}

/// The free space that must remain in each data directory.
#[derive(Clone, Debug)]
pub(super) struct SpaceGuard<'a> {
    dirs: Vec<&'a Path>,
    reserve: u64,
}

impl SpaceGuard<'_> {
    pub(super) fn of(args: &BenchArgs) -> SpaceGuard<'_> {
        SpaceGuard {
            dirs: text::default_dirs::split(&args.data),
            reserve: args.min_free.map_or(MARGIN_BYTES, |bytes| bytes.0),
        }
    }

    /// Refuses a `--preload` or `--bytes` that does not fit, and warns if a fixed rate is likely to fill the disk.
    pub(super) fn admit(&self, args: &BenchArgs, resolved_load: &ResolvedLoad) -> anyhow::Result<()> {
        let plan = &resolved_load.plan;
        if limits_retention(plan, &args.set) {
            return self.require(0).map(drop);
        }
        let budget = args.load_options.bytes.filter(|_| plan.mode.produces()).map_or(0, |bytes| bytes.0);
        let spare =
            self.require(plan.preload_bytes.saturating_add(budget).saturating_mul(resolved_load.copies()))?;
        if let Pace::Open { records_per_s, .. } = plan.pace
            && plan.mode.produces()
            && plan.bytes_max == u64::MAX
        {
            let seconds =
                spare as f64 / (records_per_s * plan.record_bytes_mean() * resolved_load.copies() as f64);
            if seconds < (plan.warm_up + plan.duration).as_secs_f64() {
                terminal::note(&format!(
                    "warning the run may stop for lack of disk space after about {}; bound its data with \
                     --topic-config retention.bytes=N",
                    units::about(seconds)
                ));
            }
        }
        Ok(())
    }

    /// The reason to stop the run, if free space has fallen below the reserve.
    pub(super) fn shortage(&self) -> Option<io::Error> {
        let dir = self.dirs.iter().find(|dir| free_bytes(dir).is_ok_and(|free| free < self.reserve))?;
        let message = format!(
            "the run stopped early because {} has less than {} free (--min-free); use --topic-config \
             retention.bytes=N, a shorter --duration, or another disk with --data",
            dir.display(),
            units::bytes(self.reserve)
        );
        Some(io::Error::new(io::ErrorKind::StorageFull, message))
    }

    /// Returns the bytes that are available beyond `needed` and the reserve, if the directories fill evenly.
    fn require(&self, needed: u64) -> anyhow::Result<u64> {
        let (count, reserve) = (self.dirs.len() as u64, self.reserve);
        let (needed, mut spare_min) = (needed.div_ceil(count), u64::MAX);
        for dir in self.dirs.iter().map(|dir| dir.to_path_buf()) {
            if MEMORY_FILE_SYSTEMS.contains(&(statfs(&dir)?.f_type as u64)) {
                return Err(DiskCheckError::InMemory { dir }.into());
            }
            let free = free_bytes(&dir)?;
            let spare = free.checked_sub(needed.saturating_add(reserve));
            spare_min = spare_min.min(spare.ok_or(DiskCheckError::InsufficientSpace {
                dir,
                needed,
                free,
                reserve,
            })?);
        }
        Ok(spare_min.saturating_mul(count))
    }
}

/// The bytes that a load is certain to leave on all replicas together. An unlimited rate, compression and retention make
/// the size unpredictable, so they count as nothing.
pub(super) fn cluster_bytes(args: &BenchArgs, plan: &Plan) -> u64 {
    if limits_retention(plan, &args.set) || super::topic_profile::codec_names(plan) != "none" {
        return 0;
    }
    let produced = match plan.pace {
        _ if !plan.mode.produces() => 0,
        Pace::Open { records_per_s, .. } if plan.stages.is_empty() => {
            let seconds = (plan.warm_up + plan.duration).as_secs_f64();
            plan.bytes_max.min((records_per_s * plan.record_bytes_mean() * seconds) as u64)
        }
        _ => args.load_options.bytes.map_or(0, |bytes| bytes.0),
    };
    plan.preload_bytes.saturating_add(produced).saturating_mul(plan.replication.unsigned_abs().into())
}

fn free_bytes(dir: &Path) -> io::Result<u64> {
    let stat = statvfs(dir)?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// Whether topic or broker settings may delete records during the run.
pub(crate) fn limits_retention(plan: &Plan, sets: &[String]) -> bool {
    let of_topic = plan.topic_configs.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let of_broker = sets.iter().filter_map(|set| set.strip_prefix("log.")?.split_once('='));
    of_topic.chain(of_broker).any(|(name, value)| match name {
        "retention.bytes" | "retention.ms" | "retention.minutes" | "retention.hours" => value != "-1",
        "cleanup.policy" => value.contains("compact"),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::{resolve, workload};

    fn is_admitted(flags: &str) -> bool {
        let load_options = workload::parse(flags).unwrap();
        let resolved_load = resolve::resolve_load(&load_options, &Default::default(), String::new());
        let args = BenchArgs { load_options, ..BenchArgs::default() };
        SpaceGuard { dirs: vec![Path::new(env!("CARGO_MANIFEST_DIR"))], reserve: 0 }
            .admit(&args, &resolved_load)
            .is_ok()
    }

    #[test]
    fn a_run_is_refused_only_if_its_stated_size_exceeds_the_free_space() {
        assert!(is_admitted("depth = 5\nnodes = 3\nduration = '24h'"));
        assert!(is_admitted("rate = 1000000\nduration = '24h'"));
        assert!(!is_admitted("preload = '900000GiB'"));
        assert!(!is_admitted("bytes = '900000GiB'\ntopic-config = { 'retention.ms' = -1 }"));
        assert!(is_admitted("bytes = '900000GiB'\ntopic-config = { 'retention.ms' = 60000 }"));
    }

    #[test]
    fn tmpfs_is_rejected_as_a_data_directory() {
        let refusal = check(Path::new("/dev/shm"), 1).expect_err("tmpfs");
        assert!(refusal.to_string().contains("in memory"), "{refusal}");
    }
}
