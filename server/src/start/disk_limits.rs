//! Gives each disk one scheduler, and tells it the limits from the settings and from the process's cgroups, and whether
//! the device has a volatile write cache.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use engine::node::LogDir;
use engine::shard_count::{DiskCapacity, SHARDS_PER_DISK_MIN};
use storage::shard::{DiskLimits, DiskScheduler, RateLimit, iops_per_shard};

use crate::cgroup;

/// How often the cgroup's limits are read again. A limit can be applied, or the process moved, after startup.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// Makes log directories on the same disk share a scheduler. `scheduler` is that of the directory `data`.
pub(super) fn share_schedulers(data: &Path, scheduler: &DiskScheduler, others: &mut [LogDir]) {
    let mut known = vec![(disk_of(data), scheduler.clone())];
    for dir in others.iter_mut().filter(|dir| dir.cores > 0) {
        let disk = disk_of(Path::new(&dir.path));
        match known.iter().find(|(other, _)| disk.is_some() && *other == disk) {
            Some((_, shared)) => dir.scheduler = shared.clone(),
            None => known.push((disk, dir.scheduler.clone())),
        }
    }
}

/// Returns `MAJOR:MINOR` of the block device that holds `path`. For a partition it returns the whole disk, because
/// cgroups limit only those.
fn disk_of(path: &Path) -> Option<String> {
    let device = fs::metadata(path).ok()?.dev();
    let number = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
    let entry = Path::new("/sys/dev/block").join(&number);
    let whole = entry.join("partition").exists().then(|| fs::read_to_string(entry.join("../dev")).ok());
    Some(whole.flatten().map_or(number, |text| text.trim().to_owned()))
}

/// Whether the kernel treats the device as having no volatile write cache, and so sends it no flushes.
fn is_write_through(disk: Option<&str>) -> bool {
    disk.is_some_and(|disk| device_is_write_through(&Path::new("/sys/dev/block").join(disk)))
}

/// Like [`is_write_through`], for the sysfs directory of a disk, a partition or an md array.
fn device_is_write_through(device: &Path) -> bool {
    let disk = if device.join("partition").exists() { device.join("..") } else { device.to_owned() };
    if fs::read_to_string(disk.join("queue/write_cache")).is_ok_and(|mode| mode.trim() == "write through") {
        return true;
    }

    // Linux labels every md array `write back`, but only passes its flushes on to the members.
    if !disk.join("md").exists() {
        return false;
    }
    let mut members = fs::read_dir(disk.join("slaves")).into_iter().flatten().peekable();
    members.peek().is_some()
        && members.all(|member| member.is_ok_and(|member| device_is_write_through(&member.path())))
}

fn limits_of(disk: Option<&str>, total: RateLimit) -> DiskLimits {
    DiskLimits { total, ..disk.map(cgroup::io_limits).unwrap_or_default() }
}

/// Identifies the disk of a log directory.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct BlockDevice(Option<String>);

impl BlockDevice {
    /// The disk that holds `dir`, or will hold it once it is created.
    pub(super) fn below(dir: &Path) -> BlockDevice {
        BlockDevice(Path::new(".").join(dir).ancestors().find_map(disk_of))
    }

    pub(super) fn is_write_through(&self) -> bool {
        is_write_through(self.0.as_deref())
    }

    /// The capacity that follows from the `configured` limit and the cgroup's, if there is either.
    pub(super) fn stated_capacity(&self, configured: RateLimit) -> Option<DiskCapacity> {
        Some(DiskCapacity::Stated {
            iops: self.write_iops(configured)?,
            is_write_through: self.is_write_through(),
        })
    }

    fn write_iops(&self, configured: RateLimit) -> Option<u64> {
        limits_of(self.0.as_deref(), configured).write_iops()
    }
}

/// A disk with a known IOPS limit.
#[derive(Clone, Copy, Debug)]
pub struct DiskIops {
    /// The lowest limit that applies to writes.
    pub limit: u64,
    /// The IOPS that the disk's shards need, counting only as many as the slowest disk gets.
    pub needed: u64,
}

impl DiskIops {
    /// The limited disks below these log directories, each given with its number of shards. They need not exist yet.
    #[must_use]
    pub fn of_dirs(dirs: &[(PathBuf, usize)], configured: RateLimit) -> Vec<DiskIops> {
        let mut disks: BTreeMap<BlockDevice, usize> = BTreeMap::new();
        for (dir, shards) in dirs {
            *disks.entry(BlockDevice::below(dir)).or_default() += shards;
        }

        let limited = disks.into_iter().filter_map(|(disk, shards)| {
            let needed = shards.min(SHARDS_PER_DISK_MIN) as u64 * iops_per_shard(disk.is_write_through());
            Some(DiskIops { limit: disk.write_iops(configured)?, needed })
        });
        limited.collect()
    }
}

/// Keeps the stated limits of one log directory's scheduler up to date.
pub(super) struct DiskLimitWatch {
    dir: LogDir,
    disk: Option<String>,
    limits: DiskLimits,
    refreshed: Instant,
}

impl DiskLimitWatch {
    /// Applies the `configured` limit and the cgroup's current limits.
    pub(super) fn begin(dir: &LogDir, configured: RateLimit) -> DiskLimitWatch {
        let (disk, limits) = (disk_of(Path::new(&dir.path)), DiskLimits::default());
        let mut watch = DiskLimitWatch { dir: dir.clone(), disk, limits, refreshed: Instant::now() };
        watch.refresh(configured);
        watch
    }

    pub(super) fn refresh_if_due(&mut self) {
        if self.refreshed.elapsed() >= REFRESH_INTERVAL {
            self.refresh(self.limits.total);
        }
    }

    fn refresh(&mut self, total: RateLimit) {
        self.refreshed = Instant::now();
        self.dir.scheduler.set_write_through(is_write_through(self.disk.as_deref()));
        let limits = limits_of(self.disk.as_deref(), total);
        if std::mem::replace(&mut self.limits, limits) != limits {
            tracing::info!(
                data = self.dir.path,
                ?limits,
                "pacing disk I/O to these limits, where 0 is no limit"
            );
            self.dir.scheduler.set_limits(limits);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn md_array_is_write_through_if_all_its_members_are() {
        let sysfs = tempfile::tempdir().unwrap();
        let check = |name: &str, mode: &str, members: &[&str], expected: bool| {
            let disk = sysfs.path().join(name);
            // An array has a directory `md`, and a mapped device has `dm`.
            for dir in ["queue", "slaves", "p1", &name[..2]] {
                fs::create_dir_all(disk.join(dir)).unwrap();
            }
            fs::write(disk.join("queue/write_cache"), format!("write {mode}\n")).unwrap();
            fs::write(disk.join("p1/partition"), "1\n").unwrap();
            for member in members {
                symlink(sysfs.path().join(member), disk.join("slaves").join(member.replace('/', "")))
                    .unwrap();
            }
            assert_eq!(device_is_write_through(&disk), expected, "{name}");
        };

        check("vda", "through", &[], true);
        check("vdb", "through", &[], true);
        check("vdc", "back", &[], false);
        check("md0", "back", &["vda", "vdb/p1"], true);
        check("md1", "back", &["vda", "vdc/p1"], false);
        check("md2", "back", &["md0", "vdb"], true);
        check("md3", "back", &["md0", "md1"], false);
        check("md4", "back", &[], false);
        check("md5", "back", &["vda", "missing"], false);
        check("dm-0", "back", &["vda"], false);
    }
}
