//! Samples the kernel's disk counters at the start of the measurement, once per interval and at the end.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use report::host::disk::{DiskInterval, DiskUse, DiskWork};
use report::host::machine;
use report::run::data::{INTERVALS_MAX, interval_length};
use serde::{Deserialize, Serialize};

/// Sector size in `/sys/block/*/stat`, regardless of the device's actual sector size.
const SECTOR_BYTES: u64 = 512;

/// How early an interval may be closed. `tick` is only called four times a second, so it rarely hits the exact time.
const EARLY: Duration = Duration::from_millis(120);

/// The monitored disks, reported as one device, and the processes whose I/O is counted separately.
#[derive(Debug, Clone)]
pub(crate) struct MonitoredDisk {
    stats: Vec<PathBuf>,
    name: String,
    pids: Vec<u32>,
}

/// Cumulative I/O counters since the machine and the process started.
#[derive(Debug, Clone, Copy)]
struct DiskSnapshot {
    at: Instant,
    counters: Counters,
    io: Option<(u64, u64)>,
}

/// The fields of `/sys/block/*/stat`, as described in Linux's `Documentation/block/stat.rst`. Times are in
/// milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Counters {
    reads: u64,
    read_sectors: u64,
    read_ms: u64,
    writes: u64,
    written_sectors: u64,
    write_ms: u64,
    busy_ms: u64,
    /// Total time that all requests have waited, in milliseconds.
    waited_ms: u64,
    flushes: u64,
    flush_ms: u64,
}

/// Collects disk statistics during a measurement.
#[derive(Debug, Clone)]
pub(crate) struct DiskSampler {
    device: MonitoredDisk,
    start: DiskSnapshot,
    last: DiskSnapshot,
    length: Duration,
    intervals: Vec<DiskInterval>,
}

/// Cumulative counters of a disk and one process, as a broker serves them at `/host`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DiskCounters {
    device: String,
    counters: Counters,
    process_read_bytes: Option<u64>,
    process_written_bytes: Option<u64>,
}

impl DiskCounters {
    /// `None` if `data` is not on a block device.
    pub(crate) fn of_this_process(data: &Path) -> Option<DiskCounters> {
        let disk = MonitoredDisk::below(text::default_dirs::split(data), vec![std::process::id()])?;
        let DiskSnapshot { counters, io, .. } = disk.look()?;
        let (process_read_bytes, process_written_bytes) = io.unzip();
        Some(DiskCounters { device: disk.name, counters, process_read_bytes, process_written_bytes })
    }

    /// The activity since `start`, which was read `elapsed` earlier.
    pub(crate) fn since(&self, start: &DiskCounters, elapsed: Duration) -> DiskUse {
        let change = |of: fn(&DiskCounters) -> Option<u64>| of(self)?.checked_sub(of(start)?);
        DiskUse {
            device: self.device.clone(),
            window_s: elapsed.as_secs_f64(),
            total: work(&start.counters, &self.counters, elapsed),
            broker_read_bytes: change(|c| c.process_read_bytes),
            broker_written_bytes: change(|c| c.process_written_bytes),
            write_amplification: None,
            intervals: Vec::new(),
        }
    }
}

impl MonitoredDisk {
    /// Finds the disks that hold the directories `dirs`. Returns `None` if `pids` is empty or no
    /// directory is on a block device.
    pub(crate) fn below<'a>(
        dirs: impl IntoIterator<Item = &'a Path>,
        pids: Vec<u32>,
    ) -> Option<MonitoredDisk> {
        let blocks = dirs.into_iter().filter_map(machine::block_dir);
        let blocks: BTreeSet<PathBuf> = blocks.filter(|block| block.join("stat").is_file()).collect();
        let names: Vec<_> = blocks.iter().filter_map(|block| block.file_name()?.to_str()).collect();
        let stats = blocks.iter().map(|block| block.join("stat")).collect();
        (!blocks.is_empty() && !pids.is_empty()).then(|| MonitoredDisk { stats, name: names.join("+"), pids })
    }

    /// Starts sampling for a measurement of length `window`.
    pub(crate) fn watch(self, window: Duration) -> Option<DiskSampler> {
        let start = self.look()?;
        let length = interval_length(window);
        Some(DiskSampler { device: self, start, last: start, length, intervals: Vec::new() })
    }

    fn look(&self) -> Option<DiskSnapshot> {
        let disks = self.stats.iter().map(|stat| counters(&std::fs::read_to_string(stat).ok()?));
        let counters = combined(&disks.collect::<Option<Vec<_>>>()?);
        let io = |pid: &u32| process_io(&std::fs::read_to_string(format!("/proc/{pid}/io")).ok()?);
        let io = self.pids.iter().map(io);
        let io =
            io.reduce(|sum, next| sum.zip(next).map(|((r, w), (read, written))| (r + read, w + written)));
        Some(DiskSnapshot { at: Instant::now(), counters, io: io.flatten() })
    }
}

impl DiskSampler {
    /// Takes a sample if the current interval has ended.
    pub(crate) fn tick(&mut self) {
        if self.last.at.elapsed() + EARLY >= self.length && self.intervals.len() < INTERVALS_MAX {
            self.close();
        }
    }

    fn close(&mut self) {
        let Some(now) = self.device.look() else { return };
        self.intervals.push(DiskInterval {
            start_s: (self.last.at - self.start.at).as_secs_f64(),
            length_s: (now.at - self.last.at).as_secs_f64(),
            work: work(&self.last.counters, &now.counters, now.at - self.last.at),
        });
        self.last = now;
    }

    /// Takes a final sample and returns the results.
    pub(crate) fn finish(mut self) -> DiskUse {
        // Keep the final partial interval if it is at least half complete, or if it is the only one because the
        // measurement was short or sampling started late.
        let counts = self.intervals.is_empty() || self.last.at.elapsed() * 2 >= self.length;
        if counts && self.intervals.len() < INTERVALS_MAX {
            self.close();
        }
        let end = self.device.look().unwrap_or(self.last);
        let io = self.start.io.zip(end.io);
        let broker = io.map(|(start, end)| (end.0.saturating_sub(start.0), end.1.saturating_sub(start.1)));
        DiskUse {
            device: self.device.name,
            window_s: (end.at - self.start.at).as_secs_f64(),
            total: work(&self.start.counters, &end.counters, end.at - self.start.at),
            broker_read_bytes: broker.map(|(read, _)| read),
            broker_written_bytes: broker.map(|(_, written)| written),
            write_amplification: None,
            intervals: self.intervals,
        }
    }
}

/// Returns the disk activity between two samples taken `passed` apart. A counter that wrapped around, which takes
/// weeks, yields zero.
fn work(start: &Counters, end: &Counters, passed: Duration) -> DiskWork {
    let since = |of: fn(&Counters) -> u64| of(end).saturating_sub(of(start));
    let mean_us = |ms: u64, count: u64| (count > 0).then(|| ms as f64 * 1e3 / count as f64);
    let share = |ms: u64| if passed.is_zero() { 0.0 } else { ms as f64 / 1e3 / passed.as_secs_f64() };
    let (reads, writes, flushes) = (since(|c| c.reads), since(|c| c.writes), since(|c| c.flushes));
    DiskWork {
        read_bytes: since(|c| c.read_sectors).saturating_mul(SECTOR_BYTES),
        written_bytes: since(|c| c.written_sectors).saturating_mul(SECTOR_BYTES),
        reads,
        writes,
        flushes,
        read_us: mean_us(since(|c| c.read_ms), reads),
        write_us: mean_us(since(|c| c.write_ms), writes),
        flush_us: mean_us(since(|c| c.flush_ms), flushes),
        queue_depth: share(since(|c| c.waited_ms)),
        busy_share: share(since(|c| c.busy_ms)).min(1.0),
    }
}

/// Sums the counters of several disks. The busy time is their mean, so that it remains a share of the elapsed time.
fn combined(disks: &[Counters]) -> Counters {
    let sum = |of: fn(&Counters) -> u64| disks.iter().map(of).sum::<u64>();
    Counters {
        reads: sum(|c| c.reads),
        read_sectors: sum(|c| c.read_sectors),
        read_ms: sum(|c| c.read_ms),
        writes: sum(|c| c.writes),
        written_sectors: sum(|c| c.written_sectors),
        write_ms: sum(|c| c.write_ms),
        busy_ms: sum(|c| c.busy_ms) / disks.len() as u64,
        waited_ms: sum(|c| c.waited_ms),
        flushes: sum(|c| c.flushes),
        flush_ms: sum(|c| c.flush_ms),
    }
}

/// Parses `/sys/block/*/stat`. Kernels before 5.5 do not count flushes.
fn counters(stat: &str) -> Option<Counters> {
    let fields: Vec<u64> = stat.split_ascii_whitespace().map_while(|field| field.parse().ok()).collect();
    let field = |index: usize| fields.get(index).copied();
    Some(Counters {
        reads: field(0)?,
        read_sectors: field(2)?,
        read_ms: field(3)?,
        writes: field(4)?,
        written_sectors: field(6)?,
        write_ms: field(7)?,
        busy_ms: field(9)?,
        waited_ms: field(10)?,
        flushes: field(15).unwrap_or(0),
        flush_ms: field(16).unwrap_or(0),
    })
}

/// Returns the bytes read and written from the contents of `/proc/PID/io`.
fn process_io(io: &str) -> Option<(u64, u64)> {
    let of = |name: &str| io.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    Some((of("read_bytes:")?, of("write_bytes:")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEFORE: &str = "   10 1 80 5 100 2 1600 50 0 40 55 0 0 0 0 20 10\n";
    const AFTER: &str = "   10 1 80 5 300 2 5696 250 3 540 2055 0 0 0 0 70 60\n";

    #[test]
    fn disk_activity_is_computed_from_kernel_counters() {
        let (start, end) = (counters(BEFORE).expect("counters"), counters(AFTER).expect("counters"));
        let did = work(&start, &end, Duration::from_secs(1));
        assert_eq!((did.reads, did.writes, did.flushes), (0, 200, 50));
        assert_eq!((did.written_bytes, did.read_bytes), (4096 * 512, 0));
        assert_eq!((did.write_us, did.flush_us, did.read_us), (Some(1_000.0), Some(1_000.0), None));
        assert_eq!((did.queue_depth, did.busy_share), (2.0, 0.5));
        assert_eq!(counters("1 2 3"), None, "an old kernel's line is not guessed at");
        let old = counters("1 2 3 4 5 6 7 8 9 10 11").expect("a kernel without flushes");
        assert_eq!((old.flushes, old.waited_ms), (0, 11));
    }

    #[test]
    fn several_disks_sum_their_counters_and_average_their_busy_time() {
        let both = combined(&[BEFORE, AFTER].map(|stat| counters(stat).expect("counters")));
        assert_eq!((both.writes, both.written_sectors, both.busy_ms), (400, 7296, 290));
    }

    #[test]
    fn process_io_bytes_are_parsed() {
        let io = "rchar: 9\nwchar: 9\nsyscr: 1\nsyscw: 1\nread_bytes: 4096\nwrite_bytes: 81920\ncancelled_write_bytes: 0\n";
        assert_eq!(process_io(io), Some((4_096, 81_920)));
        assert_eq!(process_io(""), None);
    }

    #[test]
    fn disk_use_is_the_difference_between_two_counter_readings() {
        let dir = tempfile::tempdir().expect("a directory");
        let stat = dir.path().join("stat");
        std::fs::write(&stat, BEFORE).expect("written");
        let device = MonitoredDisk {
            stats: vec![stat.clone()],
            name: "vda".to_owned(),
            pids: vec![std::process::id()],
        };
        let watching = device.watch(Duration::from_secs(3_600)).expect("it counts");
        std::fs::write(&stat, AFTER).expect("written");
        let use_of = watching.finish().beside(1 << 20);
        assert_eq!((use_of.total.writes, use_of.intervals[0].work.writes), (200, 200));
        assert_eq!(use_of.intervals[0].start_s, 0.0);
        assert!(use_of.window_s >= use_of.intervals[0].length_s && !use_of.device.is_empty());
        assert_eq!(use_of.broker_written_bytes.is_some(), use_of.write_amplification.is_some());
    }
}
