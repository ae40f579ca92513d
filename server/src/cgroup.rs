//! Reads the limits, memory use and CPU throttling of this process's control groups.
//!
//! Every cgroup from the process's own up to the root of the visible hierarchy applies, so a limit is the lowest of them.
//! Only v1 also reveals the memory limit of the cgroups above that root.
//!
//! | | Memory limit | CPU quota | Throttled time in `cpu.stat` |
//! |---|---|---|---|
//! | v1 | `memory.limit_in_bytes` | `cpu.cfs_quota_us`, `cpu.cfs_period_us` | `throttled_time`, in nanoseconds |
//! | v2 | `memory.max`, `memory.high` | `cpu.max` | `throttled_usec` |
//!
//! I/O limits are in `blkio.throttle.*_device` (v1) or `io.max` (v2), with one line per disk.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use engine::memory::MemorySample;
use serde::Serialize;
use storage::shard::DiskLimits;

/// Cgroup v1 reports the absence of a memory limit as a number close to `i64::MAX`.
const UNLIMITED_BYTES_MIN: u64 = 1 << 62;

const MEMBERSHIPS_FILE: &str = "/proc/self/cgroup";

/// The cgroup lines of `/proc/self/mountinfo`. They are cached, because a container host can have thousands of mounts.
static MOUNTS: LazyLock<String> = LazyLock::new(|| {
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    mounts.split_inclusive('\n').filter(|line| line.contains(" - cgroup")).collect()
});

/// Reads a file in `/proc` or `/sys`. These files report no useful size, so [`fs::read_to_string`] would ask for it in
/// vain and then read in small steps.
pub(crate) fn read_kernel_file(path: impl AsRef<Path>) -> Option<String> {
    let mut text = String::with_capacity(4096);
    // Unlike `File`, `Take` does not query the size and position.
    File::open(path).ok()?.take(u64::MAX).read_to_string(&mut text).ok()?;
    Some(text)
}

fn memberships() -> String {
    read_kernel_file(MEMBERSHIPS_FILE).unwrap_or_default()
}

/// The current limits and the cumulative throttling counters.
#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize)]
pub(crate) struct CgroupStats {
    /// The CPU quota, in CPUs.
    pub(crate) cpu_limit: Option<f64>,
    pub(crate) memory_limit_bytes: Option<u64>,
    /// Quota periods in which the cgroup was runnable.
    pub(crate) periods: u64,
    pub(crate) throttled_periods: u64,
    /// The throttled time, summed over CPUs, so it can grow faster than real time.
    pub(crate) throttled_s: f64,
}

impl CgroupStats {
    /// Reads the current values. Limits and membership can change while the broker runs.
    pub(crate) fn read() -> CgroupStats {
        CgroupStats::parse(&MOUNTS, &memberships(), read_kernel_file)
    }

    fn parse(mounts: &str, groups: &str, read: impl Fn(PathBuf) -> Option<String>) -> CgroupStats {
        let memory_dirs = directories(mounts, groups, "memory");
        let memory_limits = memory_dirs.iter().filter_map(|dir| memory_limit(|name| read(dir.join(name))));
        let mut stats = CgroupStats { memory_limit_bytes: memory_limits.min(), ..CgroupStats::default() };
        for dir in directories(mounts, groups, "cpu") {
            let file = |name: &str| read(dir.join(name));
            let v1 = || Some(format!("{} {}", file("cpu.cfs_quota_us")?, file("cpu.cfs_period_us")?));
            let Some(quota) = file("cpu.max").or_else(v1) else { continue };
            stats.cpu_limit = quota_cpus(&quota).into_iter().chain(stats.cpu_limit).reduce(f64::min);
            stats.add_throttling(&file("cpu.stat").unwrap_or_default());
        }
        stats
    }

    /// Adds the throttling counters of one level of the cgroup hierarchy. Throttling is summed, because each level
    /// counts only what its own quota caused. Periods are not summed, because those of all levels run concurrently.
    fn add_throttling(&mut self, cpu_stat: &str) {
        for (name, value) in cpu_stat.lines().filter_map(|line| line.split_once(' ')) {
            let value: u64 = value.parse().unwrap_or(0);
            match name {
                "nr_periods" => self.periods = self.periods.max(value),
                "nr_throttled" => self.throttled_periods = self.throttled_periods.saturating_add(value),
                "throttled_time" => self.throttled_s += value as f64 / 1e9,
                "throttled_usec" => self.throttled_s += value as f64 / 1e6,
                _ => {}
            }
        }
    }
}

/// Reads the lowest `pids.max`, which limits threads as well as processes.
pub(crate) fn thread_limit() -> Option<u64> {
    parse_thread_limit(&MOUNTS, &memberships(), read_kernel_file)
}

fn parse_thread_limit(mounts: &str, groups: &str, read: impl Fn(PathBuf) -> Option<String>) -> Option<u64> {
    let limit = |dir: PathBuf| read(dir.join("pids.max"))?.trim().parse().ok();
    directories(mounts, groups, "pids").into_iter().filter_map(limit).min()
}

/// Reads the current I/O limits for the disk whose device number is `disk`, given as `MAJOR:MINOR`.
pub(crate) fn io_limits(disk: &str) -> DiskLimits {
    parse_io_limits(&MOUNTS, &memberships(), disk, read_kernel_file)
}

fn parse_io_limits(
    mounts: &str,
    groups: &str,
    disk: &str,
    read: impl Fn(PathBuf) -> Option<String>,
) -> DiskLimits {
    let mut limits = DiskLimits::default();
    let dirs = directories(mounts, groups, "blkio");
    // In v1, the kernel does not apply a cgroup's I/O limits to its descendants.
    let own_v1 = dirs.iter().find(|dir| read(dir.join("blkio.throttle.write_iops_device")).is_some());
    for dir in &dirs {
        let line = |file: &str| {
            let text = read(dir.join(file))?;
            text.lines().find_map(|line| Some(line.strip_prefix(disk)?.strip_prefix(' ')?.to_owned()))
        };
        let v2 = line("io.max").unwrap_or_default();
        for (limit, v2_key, v1_name) in [
            (&mut limits.read.ops, "riops=", "read_iops"),
            (&mut limits.read.bytes, "rbps=", "read_bps"),
            (&mut limits.write.ops, "wiops=", "write_iops"),
            (&mut limits.write.bytes, "wbps=", "write_bps"),
        ] {
            let text = v2.split(' ').find_map(|pair| Some(pair.strip_prefix(v2_key)?.to_owned()));
            let v1 = || line(&format!("blkio.throttle.{v1_name}_device")).filter(|_| own_v1 == Some(dir));
            let text = text.or_else(v1);
            let found = text.and_then(|text| text.trim().parse::<u64>().ok());
            *limit = found.into_iter().chain([*limit]).filter(|rate| *rate > 0).min().unwrap_or(0);
        }
    }
    limits
}

/// Returns the limit and the available memory of each enclosing cgroup that has a memory limit.
pub(crate) fn memory_samples(read: impl Fn(&Path) -> Option<String>) -> Vec<MemorySample> {
    let groups = read(Path::new(MEMBERSHIPS_FILE)).unwrap_or_default();
    let sample = |dir: PathBuf| memory_sample(|name| read(&dir.join(name)));
    directories(&MOUNTS, &groups, "memory").into_iter().filter_map(sample).collect()
}

/// Reads one cgroup's memory limit. `memory.high` counts, because the kernel throttles a cgroup above it.
fn memory_limit(read: impl Fn(&str) -> Option<String>) -> Option<u64> {
    let number = |name: &str| read(name)?.trim().parse::<u64>().ok();
    let limits = match number("memory.limit_in_bytes") {
        None => [number("memory.max"), number("memory.high")],
        own => [own, hidden_v1_limit(&read)],
    };
    limits.into_iter().flatten().min().filter(|bytes| *bytes < UNLIMITED_BYTES_MIN)
}

/// Returns the limit that a v1 cgroup inherits from ancestors that are not mounted. `memory.stat` is expensive, so it
/// is not read if the parent is visible, or in the true root, which alone has a `release_agent`.
fn hidden_v1_limit(read: impl Fn(&str) -> Option<String>) -> Option<u64> {
    if read("../memory.limit_in_bytes").is_some() || read("release_agent").is_some() {
        return None;
    }
    read("memory.stat")?
        .lines()
        .find_map(|line| line.strip_prefix("hierarchical_memory_limit ")?.parse().ok())
}

/// Reads one cgroup's limit and usage. Under a hidden ancestor's limit, the usage of its other children is unknown.
fn memory_sample(read: impl Fn(&str) -> Option<String>) -> Option<MemorySample> {
    let number = |name: &str| read(name)?.trim().parse::<u64>().ok();
    let total = memory_limit(&read)?;
    // In v1, only the `total_` counters include the descendants.
    let (usage, cached, unwritten): (_, &[&str], _) = match number("memory.current") {
        Some(usage) => {
            (usage, &["inactive_file", "active_file", "slab_reclaimable"], ["file_dirty", "file_writeback"])
        }
        None => (
            number("memory.usage_in_bytes")?,
            &["total_inactive_file", "total_active_file"],
            ["total_dirty", "total_writeback"],
        ),
    };
    let stat = read("memory.stat").unwrap_or_default();
    let sum = |names: &[&str]| -> u64 {
        let counters = stat.lines().filter_map(|line| line.split_once(' '));
        counters
            .filter(|(name, _)| names.contains(name))
            .filter_map(|(_, value)| value.parse::<u64>().ok())
            .sum()
    };
    let reclaimable = sum(cached).saturating_sub(sum(&unwritten));
    Some(MemorySample { total, available: total.saturating_sub(usage.saturating_sub(reclaimable)) })
}

/// Parses `QUOTA PERIOD`. The quota of an unlimited cgroup is `max` or -1.
fn quota_cpus(text: &str) -> Option<f64> {
    let mut numbers = text.split_whitespace().map(|word| word.parse::<f64>().ok().filter(|n| *n > 0.0));
    Some(numbers.next()?? / numbers.next()??)
}

/// The directories that can hold the files of `controller`, given `/proc/self/mountinfo` and `/proc/self/cgroup`.
fn directories(mounts: &str, groups: &str, controller: &str) -> Vec<PathBuf> {
    let lists_controller = |list: &str| list.split(',').any(|name| name == controller);
    let mut cgroups: Vec<(bool, PathBuf)> = Vec::new();
    let mut directories = Vec::new();
    for mount in mounts.lines() {
        let Some((location, source)) = mount.split_once(" - ") else { continue };
        let location: Vec<&str> = location.split(' ').collect();
        let source: Vec<&str> = source.split(' ').collect();
        let (&[_, _, _, root, at, ..], &[kind, _, options, ..]) = (&location[..], &source[..]) else {
            continue;
        };
        let is_v2 = match kind {
            "cgroup2" => true,
            "cgroup" if lists_controller(options) => false,
            _ => continue,
        };
        let mut memberships = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        let own = memberships.find(|(list, _)| if is_v2 { list.is_empty() } else { lists_controller(list) });
        let Some((_, path)) = own else { continue };
        // A container may have only its own subtree mounted.
        for level in Path::new(path).strip_prefix(root).unwrap_or(Path::new("")).ancestors() {
            // A hierarchy that is mounted twice must be counted once.
            let cgroup = (is_v2, Path::new(root).join(level));
            if !cgroups.contains(&cgroup) {
                cgroups.push(cgroup);
                directories.push(Path::new(at).join(level));
            }
        }
    }
    directories
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stats(mounts: &str, groups: &str, files: &[(&str, &str)]) -> CgroupStats {
        CgroupStats::parse(mounts, groups, |path| {
            files.iter().find(|(name, _)| Path::new(name) == path).map(|(_, text)| format!("{text}\n"))
        })
    }

    const LIMITED: CgroupStats = CgroupStats {
        cpu_limit: Some(0.5),
        memory_limit_bytes: Some(4096),
        periods: 20,
        throttled_periods: 7,
        throttled_s: 1.5,
    };

    #[test]
    fn v1_limits_come_from_any_enclosing_cgroup() {
        let mounts = "35 31 0:32 / /memory rw,relatime - cgroup cgroup rw,memory\n\
                      34 31 0:31 / /cpuset rw - cgroup cgroup rw,cpuset\n\
                      33 31 0:30 / /cpu rw - cgroup cgroup rw,cpu,cpuacct\n";
        let groups = "4:memory:/a/b\n3:cpuset:/c\n2:cpu,cpuacct:/a/b\n0::/\n";
        let files = [
            ("/memory/a/b/memory.limit_in_bytes", "9223372036854771712"),
            ("/cpu/a/b/cpu.cfs_quota_us", "-1"),
            ("/cpu/a/b/cpu.cfs_period_us", "100000"),
            ("/memory/memory.limit_in_bytes", "4096"),
            ("/cpu/a/cpu.cfs_quota_us", "50000"),
            ("/cpu/a/cpu.cfs_period_us", "100000"),
            ("/cpu/a/cpu.stat", "nr_periods 20\nnr_throttled 7\nthrottled_time 1500000000"),
        ];
        assert_eq!(stats(mounts, groups, &files), LIMITED);
        assert_eq!(stats(mounts, groups, &files[..3]), CgroupStats::default());
    }

    #[test]
    fn v2_uses_the_lowest_limits_and_counts_each_levels_throttling_once() {
        let mounts = "29 22 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n".repeat(2);
        let files = [
            ("/cg/memory.max", "max"),
            ("/cg/cpu.max", "max 100000"),
            ("/cg/pod/memory.max", "8192"),
            ("/cg/pod/cpu.max", "200000 100000"),
            ("/cg/pod/cpu.stat", "usage_usec 9\nnr_periods 20\nnr_throttled 2\nthrottled_usec 500000"),
            ("/cg/pod/x/memory.max", "4096"),
            ("/cg/pod/x/cpu.max", "25000 50000"),
            ("/cg/pod/x/cpu.stat", "nr_periods 18\nnr_throttled 5\nthrottled_usec 1000000"),
        ];
        assert_eq!(stats(&mounts, "0::/pod/x\n", &files), LIMITED);
        assert_eq!(stats(&mounts, "0::/pod/x\n", &files[..2]), CgroupStats::default());
    }

    #[test]
    fn io_limits_are_those_of_that_disk_and_are_inherited_only_in_v2() {
        let files = [
            ("/v1/a/b/blkio.throttle.write_iops_device", "8:16 10\n8:1 3000\n"),
            ("/v1/a/b/blkio.throttle.read_bps_device", "8:1 125\n"),
            ("/v1/a/blkio.throttle.write_iops_device", "8:1 50\n"),
            (
                "/v2/a/b/io.max",
                "8:16 rbps=1 wbps=1 riops=1 wiops=1\n8:1 rbps=max wbps=max riops=max wiops=3000\n",
            ),
            ("/v2/a/io.max", "8:1 rbps=125 wbps=max riops=max wiops=5000\n"),
        ];
        let read = |path: PathBuf| Some(files.iter().find(|(name, _)| Path::new(name) == path)?.1.to_owned());
        let mut expected = DiskLimits::default();
        (expected.write.ops, expected.read.bytes) = (3000, 125);
        for (mounts, groups) in [
            ("35 31 0:32 / /v1 rw - cgroup cgroup rw,blkio\n", "7:blkio:/a/b\n"),
            ("29 22 0:26 / /v2 rw - cgroup2 cgroup2 rw\n", "0::/a/b\n"),
        ] {
            assert_eq!(parse_io_limits(mounts, groups, "8:1", read), expected);
            assert_eq!(parse_io_limits(mounts, groups, "8:0", read), DiskLimits::default());
        }
    }

    #[test]
    fn the_thread_limit_is_the_lowest_of_the_enclosing_cgroups() {
        let files =
            [("/cg/a/b/c/pids.max", "max\n"), ("/cg/a/b/pids.max", "100\n"), ("/cg/a/pids.max", "900\n")];
        let read = |path: PathBuf| Some(files.iter().find(|(name, _)| Path::new(name) == path)?.1.to_owned());

        for (mounts, groups) in [
            ("35 31 0:32 / /cg rw - cgroup cgroup rw,pids\n", "7:pids:/a/b/c\n"),
            ("29 22 0:26 / /cg rw - cgroup2 cgroup2 rw\n", "0::/a/b/c\n"),
        ] {
            assert_eq!(parse_thread_limit(mounts, groups, read), Some(100));
        }
    }

    #[test]
    fn clean_page_cache_counts_as_available_memory() {
        let sample = |files: &[(&str, &str)]| {
            memory_sample(|name| {
                files.iter().find(|(file, _)| *file == name).map(|(_, text)| format!("{text}\n"))
            })
        };
        let expected = Some(MemorySample { total: 1000, available: 350 });
        let v1 = [
            ("memory.usage_in_bytes", "900"),
            (
                "memory.stat",
                "inactive_file 7\ntotal_inactive_file 200\ntotal_active_file 100\ntotal_dirty 50",
            ),
            ("memory.limit_in_bytes", "1000"),
        ];
        assert_eq!(sample(&v1), expected);
        assert_eq!(sample(&[v1[0], v1[1], ("memory.limit_in_bytes", "9223372036854771712")]), None);
        let v2 = [
            ("memory.current", "900"),
            ("memory.stat", "file 800\ninactive_file 200\nactive_file 100\nfile_writeback 50"),
            ("memory.max", "max"),
            ("memory.high", "1000"),
        ];
        assert_eq!(sample(&v2), expected);
        assert_eq!(sample(&v2[..3]), None);
    }

    #[test]
    fn memory_high_and_a_hidden_v1_parent_are_limits() {
        let v2 = [("/cg/a/b/memory.max", "8192"), ("/cg/a/memory.max", "max"), ("/cg/a/memory.high", "4096")];
        let mounts = "29 22 0:26 / /cg rw - cgroup2 cgroup2 rw\n";
        assert_eq!(stats(mounts, "0::/a/b\n", &v2).memory_limit_bytes, Some(4096));

        let v1 = [
            ("/cg/memory.limit_in_bytes", "9223372036854771712"),
            ("/cg/memory.usage_in_bytes", "96"),
            ("/cg/memory.stat", "rss 96\nhierarchical_memory_limit 4096\nhierarchical_memsw_limit 8192"),
        ];
        let mounts = "35 31 0:32 /task/1f /cg ro - cgroup cgroup rw,memory\n";
        assert_eq!(stats(mounts, "4:memory:/task/1f\n", &v1).memory_limit_bytes, Some(4096));
        let read = |name: &str| Some(v1.iter().find(|(path, _)| path.ends_with(name))?.1.to_owned());
        assert_eq!(memory_sample(read), Some(MemorySample { total: 4096, available: 4000 }));
    }

    #[test]
    fn a_container_reads_the_subtree_that_it_has_mounted() {
        let mounts = "35 31 0:32 /docker/1f /memory ro - cgroup cgroup rw,memory\n";
        assert_eq!(directories(mounts, "4:memory:/docker/1f\n", "memory"), [Path::new("/memory")]);
    }
}
