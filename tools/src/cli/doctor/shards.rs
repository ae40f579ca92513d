//! Checks that the number of shards suits the disks.

use std::path::PathBuf;

use server::{DiskIops, ShardPlan};
use storage::shard::RateLimit;

use super::{Finding, Severity};

pub(super) fn findings(plan: &ShardPlan, configured: RateLimit) -> Vec<Finding> {
    std::iter::once(count(plan)).chain(iops(&plan.durable_shards(), configured)).collect()
}

fn count(plan: &ShardPlan) -> Finding {
    let (advice, is_unmeasured) = (plan.advice(), plan.lacks_measurement());
    let (severity, fix) = match advice {
        None if is_unmeasured && plan.has_slow_probe() => (
            Severity::Note,
            "the disk was too busy or slow to measure; run this command again when no other process writes to it, or \
             state its limit with disk.max_iops",
        ),
        None if is_unmeasured => (
            Severity::Note,
            "state the disk's limit with disk.max_iops; or, to measure it, stop the broker and run this command on the \
             idle host with --config or --data, as a user who can write to the log directories",
        ),
        None => (Severity::Note, ""),
        Some(advised) if advised > plan.total() => {
            (Severity::Note, "the disk serves more shards; raise server.shards if the broker is CPU-bound")
        }
        Some(_) => (
            Severity::Warning,
            "each shard commits separately, and the commits of this many queue for the disk; lower server.shards \
             and set memory.pool_bytes to keep the size of the buffer pool, or provision more IOPS",
        ),
    };

    Finding {
        condition: "shards",
        required: advice.map_or("fit the disk".to_owned(), |advised| format!("server.shards={advised}")),
        current: if is_unmeasured { format!("disk not measured: {plan}") } else { plan.to_string() },
        severity,
        passed: advice.is_none() && !is_unmeasured,
        fix,
    }
}

/// Checks for a limit that is too low even for the fewest shards that [`count`] advises. `dirs` have their numbers of
/// shards. Returns `None` if no limit is known.
fn iops(dirs: &[(PathBuf, usize)], configured: RateLimit) -> Option<Finding> {
    let disks = DiskIops::of_dirs(dirs, configured).into_iter();
    let tightest = disks.min_by_key(|disk| (disk.limit >= disk.needed, disk.limit))?;

    Some(Finding {
        condition: "IOPS limit",
        required: tightest.needed.to_string(),
        current: tightest.limit.to_string(),
        severity: Severity::Warning,
        passed: tightest.limit >= tightest.needed,
        fix: "the commits of a busy broker will wait for the limit; provision the required IOPS, and raise \
              disk.max_iops or the cgroup's limit to match",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_must_serve_up_to_four_shards_of_its_disk() {
        let check = |shards, ops| {
            // These paths have no block device, so the result does not depend on this machine's disks.
            let dirs = ["/proc/a", "/proc/b"].map(|dir| (PathBuf::from(dir), shards));
            iops(&dirs, RateLimit { ops, bytes: 0 }).map(|f| (f.passed, f.required))
        };

        assert_eq!(check(8, 0), None);
        assert_eq!(check(1, 6_000), Some((true, "4500".to_owned())));
        assert_eq!(check(8, 6_000), Some((false, "9000".to_owned())));
        assert_eq!(check(8, 12_000), Some((true, "9000".to_owned())));
    }
}
