//! Checks that the known IOPS limits suffice for the number of shards.

use std::path::PathBuf;

use perf::report::iops::IopsShortage;
use server::DiskIops;
use storage::shard::RateLimit;

use super::{Finding, Severity};

/// Checks the tightest disk below `dirs`, which have their numbers of shards. Returns `None` if no limit is known.
pub(super) fn finding(dirs: &[(PathBuf, usize)], configured: RateLimit) -> Option<Finding> {
    let shards: u64 = dirs.iter().map(|(_, shards)| *shards as u64).sum();
    let disks = DiskIops::of_dirs(dirs, configured).into_iter();
    let disk = disks
        .map(|DiskIops { limit, needed }| IopsShortage { limit, needed, shards, log_dirs: dirs.len() as u64 })
        .min_by_key(|disk| (disk.limit >= disk.needed, disk.shards_max()))?;
    let passed = disk.limit >= disk.needed;
    let required = match disk.shards_max() {
        max if !passed && max < shards => format!("{}, or server.shards={max}", disk.needed),
        _ => disk.needed.to_string(),
    };
    Some(Finding {
        condition: "IOPS limit",
        required,
        current: disk.limit.to_string(),
        severity: Severity::Warning,
        passed,
        fix: "each shard commits separately; lower server.shards, or provision the required IOPS and raise \
              disk.max_iops or the cgroup's limit to match",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_of_directories_on_one_disk_share_its_limit() {
        // These paths have no block device, so the result does not depend on this machine's disks.
        let dirs = ["/proc/a", "/proc/b"].map(|dir| (PathBuf::from(dir), 8));
        let check = |ops| finding(&dirs, RateLimit { ops, bytes: 0 }).map(|f| (f.passed, f.required));
        assert_eq!(check(0), None);
        assert_eq!(check(6_000), Some((false, "8640, or server.shards=10".to_owned())));
        assert_eq!(check(8_640), Some((true, "8640".to_owned())));
    }
}
