//! Waits between benchmark runs until the previous run's data is flushed, its space is freed and the disk is idle.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub use report::host::health::DiskIdleWait;
use rustix::fs::statvfs;

/// Polling interval for disk activity and dirty memory.
const LOOK: Duration = Duration::from_millis(500);

/// The first interval is shorter, because the disk is usually idle once the file systems have been synced, and a
/// comparison waits before each of its short runs.
const FIRST_LOOK: Duration = Duration::from_millis(100);

/// Polling interval for free space, which is cheap to check.
const LOOK_SPACE: Duration = Duration::from_millis(50);

/// A disk counts as idle up to this rate. Journals and log files always cause some writes.
const WRITTEN_PER_S_MAX: f64 = (2 << 20) as f64;

/// How much of the previous run's disk space may remain in use, because brokers keep segment and journal files for
/// reuse.
const SPACE_SLACK: u64 = 2 << 30;

/// Sector size in `/sys/block/*/stat`, regardless of the device's actual sector size.
const SECTOR_BYTES: u64 = 512;

/// Monitors a disk's free space and write activity.
#[derive(Debug)]
pub struct DiskIdleMonitor {
    dir: PathBuf,
    /// Path of the whole disk's `stat` file, if it has one.
    stat: Option<PathBuf>,
    /// Baseline free space, from when no run was in progress.
    free_before: u64,
    dirty_max: u64,
    max: Duration,
}

impl DiskIdleMonitor {
    /// Starts monitoring the disk that holds `dir`.
    pub fn new(dir: &Path, dirty_max: u64, max: Duration) -> DiskIdleMonitor {
        let stat = report::host::machine::block_dir(dir).map(|block| block.join("stat"));
        DiskIdleMonitor { dir: dir.to_path_buf(), stat, free_before: free(dir), dirty_max, max }
    }

    /// Waits up to `max` until deleted data has freed its space and the disk is idle.
    pub(super) fn await_idle(&mut self, dirty_max: u64, max: Duration) -> DiskIdleWait {
        self.dirty_max = dirty_max;
        self.max = max;

        let waited = self.await_space();
        self.wait(waited)
    }

    fn free(&self) -> u64 {
        free(&self.dir)
    }

    /// Waits until deleted files have freed their space, or until the timeout. Returns the time waited.
    pub fn await_space(&self) -> Duration {
        let began = Instant::now();
        while !self.has_space(self.free()) && began.elapsed() < self.max {
            std::thread::sleep(LOOK_SPACE);
        }
        began.elapsed()
    }

    fn has_space(&self, free_bytes: u64) -> bool {
        free_bytes + SPACE_SLACK >= self.free_before
    }

    /// Syncs all file systems and waits for an idle disk. The time already `waited` counts towards the timeout.
    pub fn wait(&mut self, waited: Duration) -> DiskIdleWait {
        let began = Instant::now();
        let waited = || waited + began.elapsed();
        rustix::fs::sync();
        let mut written = self.written();
        let mut interval = FIRST_LOOK;

        loop {
            std::thread::sleep(interval);
            let now = self.written();
            let quiet = self.look(waited(), now.saturating_sub(written), interval);
            written = now;
            interval = LOOK;

            // Without a wait, the broker had no time to free the space, so the baseline stays.
            if quiet.reached || self.max.is_zero() {
                return quiet;
            }
            if waited() >= self.max {
                // Lower the baseline, so that space that was never freed does not delay every later run.
                self.free_before = self.free_before.min(quiet.free_bytes + SPACE_SLACK);
                return quiet;
            }
        }
    }

    fn look(&self, waited: Duration, written_bytes: u64, interval: Duration) -> DiskIdleWait {
        let is_writing = written_bytes as f64 > WRITTEN_PER_S_MAX * interval.as_secs_f64();
        let dirty_bytes = dirty(&std::fs::read_to_string("/proc/meminfo").unwrap_or_default());
        let free_bytes = self.free();
        let space_back = self.has_space(free_bytes);
        DiskIdleWait {
            seconds: waited.as_secs_f64(),
            reached: space_back && dirty_bytes <= self.dirty_max && !is_writing,
            dirty_bytes,
            written_bytes,
            free_bytes,
            space_back,
        }
    }

    fn written(&self) -> u64 {
        let text = self.stat.as_ref().and_then(|path| std::fs::read_to_string(path).ok());
        sectors_written(&text.unwrap_or_default()).saturating_mul(SECTOR_BYTES)
    }
}

/// Returns the free space of the file system that holds `dir`.
pub(super) fn free(dir: &Path) -> u64 {
    statvfs(dir).map_or(0, |stat| stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// Returns the sum of `Dirty` and `Writeback` in `/proc/meminfo`, in bytes.
fn dirty(meminfo: &str) -> u64 {
    let of = |line: &str| {
        let (name, rest) = line.split_once(':')?;
        let kib: u64 = rest.split_ascii_whitespace().next()?.parse().ok()?;
        matches!(name, "Dirty" | "Writeback").then_some(kib.saturating_mul(1024))
    };
    meminfo.lines().filter_map(of).sum()
}

/// Returns the sectors written since boot, which is the seventh field of a disk's `stat` file.
fn sectors_written(stat: &str) -> u64 {
    stat.split_ascii_whitespace().nth(6).and_then(|n| n.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn meminfo_and_disk_stat_are_parsed() {
        assert_eq!(
            dirty("MemFree: 5 kB\nDirty:      3 kB\nWriteback:  2 kB\nWritebackTmp: 9 kB\n"),
            5 * 1024
        );
        assert_eq!(sectors_written("   1 2 3 4 5 6 77 8 0 9\n"), 77);
        assert_eq!((dirty(""), sectors_written("")), (0, 0));
    }

    #[test]
    fn wait_ends_at_its_timeout_and_reports_the_disk_state() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut watch = DiskIdleMonitor::new(dir.path(), u64::MAX, Duration::from_millis(1));
        // Set a baseline that free space can never reach.
        watch.free_before = u64::MAX;
        assert!(watch.await_space() >= Duration::from_millis(1));
        let quiet = watch.wait(Duration::from_secs(7));
        assert!(!quiet.reached && !quiet.space_back && quiet.seconds > 7.0, "{quiet:?}");
        assert!(watch.free_before < u64::MAX, "it is not waited for again");
    }

    #[test]
    fn a_shorter_look_tolerates_fewer_writes() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut watch = DiskIdleMonitor::new(dir.path(), u64::MAX, Duration::ZERO);
        watch.free_before = 0;

        let is_idle = |interval| watch.look(Duration::ZERO, 512 << 10, interval).reached;
        assert_eq!([FIRST_LOOK, LOOK].map(is_idle), [false, true]);
    }

    #[test]
    fn a_check_without_a_wait_keeps_the_baseline() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut watch = DiskIdleMonitor::new(dir.path(), u64::MAX, Duration::ZERO);
        watch.free_before = u64::MAX;
        watch.wait(Duration::ZERO);
        assert_eq!(watch.free_before, u64::MAX);
    }

    #[test]
    fn wait_for_space_returns_early_if_space_is_free() {
        let dir = tempfile::tempdir().expect("a directory");
        let watch = DiskIdleMonitor::new(dir.path(), u64::MAX, Duration::from_secs(3_600));
        assert!(watch.await_space() < Duration::from_secs(3_600), "the bound was not used up");
    }
}
