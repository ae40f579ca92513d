//! How many busy shards a disk serves without queueing.

use std::fmt;
use std::time::Duration;

use storage::shard::{COMMITS_PER_SHARD, iops_per_shard};

/// A slow disk never lowers the count below this, because TLS, compression and reads from the cache need CPU time
/// whatever the disk.
pub const SHARDS_PER_DISK_MIN: usize = 4;

/// The share by which a measurement of one second may be off. As many surplus shards add as little latency.
const MEASUREMENT_TOLERANCE: f64 = 0.25;

/// Few disks take longer for a commit without a queue. A longer time is probably spent behind another process's I/O,
/// such as a file copy or the probe of a second broker, so the probe does not describe the disk.
pub const LONE_COMMIT_MAX: Duration = Duration::from_millis(4);

/// How often a disk is probed before it counts as busy or slow.
const PROBE_ATTEMPTS: usize = 3;

/// The median time of a lone commit at each end of a probe.
#[derive(Clone, Copy, Debug)]
pub struct CommitTimes {
    /// With a single writer, before the concurrent writers started.
    pub lone_before: Duration,
    /// With a single writer again. `None` if those commits did not complete in time.
    pub lone_after: Option<Duration>,
}

/// What a disk did for writers that each made one small commit after another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CommitMeasurement {
    /// The number of concurrent writers.
    pub writers: usize,
    /// Their commits per second, in total.
    pub commits_per_s: u64,
    /// The estimated time of a commit without a queue.
    pub lone_commit: Duration,
}

/// Why a probe says nothing about its disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProbeFailure {
    /// The probe has not run.
    Skipped,
    /// The disk returned an error, or completed no commit.
    Io,
    /// The writers lacked the CPU time to keep the disk busy.
    ShortOfCpu,
    /// A lone commit took longer than [`LONE_COMMIT_MAX`], so the disk is busy or slow.
    SlowCommits,
}

/// The outcome of probing a disk.
pub type ProbeResult = Result<CommitMeasurement, ProbeFailure>;

/// Runs `probe` with the number of earlier attempts, and repeats it while the disk seems busy.
///
/// # Errors
/// If no attempt gave a measurement. Once an attempt was slow, a different failure does not hide that.
pub fn repeat_slow_probe(mut probe: impl FnMut(usize) -> ProbeResult) -> ProbeResult {
    let first = probe(0);
    if first != Err(ProbeFailure::SlowCommits) {
        return first;
    }

    for attempt in 1..PROBE_ATTEMPTS {
        if let Ok(measurement) = probe(attempt) {
            return Ok(measurement);
        }
    }
    first
}

impl CommitMeasurement {
    /// Evaluates a probe during which other processes may have used the disk.
    ///
    /// # Errors
    /// If lone commits were slow at either end of the probe, because another load then probably lowered the rate too.
    pub fn from_probe(writers: usize, commits_per_s: u64, times: CommitTimes) -> ProbeResult {
        // A volume that has used up its budget stalls, so a missing sample is no sign of another load.
        let lone_after = times.lone_after.unwrap_or(times.lone_before);
        if times.lone_before.max(lone_after) > LONE_COMMIT_MAX {
            return Err(ProbeFailure::SlowCommits);
        }

        Ok(CommitMeasurement { writers, commits_per_s, lone_commit: times.lone_before.min(lone_after) })
    }

    /// Accepts the measurement if it describes the disk. `cpu_share` is the part of their time that the writers ran or
    /// waited for a CPU.
    ///
    /// # Errors
    /// If no commit completed, or if a lack of CPU time may explain why the writers fell behind.
    pub fn validate(self, cpu_share: f64) -> ProbeResult {
        if self.shards() < self.writers && cpu_share > MEASUREMENT_TOLERANCE {
            return Err(ProbeFailure::ShortOfCpu);
        }
        if self.commits_per_s == 0 {
            return Err(ProbeFailure::Io);
        }
        Ok(self)
    }

    fn shards(self) -> usize {
        // A shard waits for one commit before it starts the next, so it commits less often to a distant disk.
        let interval_s = self.lone_commit.as_secs_f64().max(1.0 / COMMITS_PER_SHARD as f64);
        let served = (self.commits_per_s as f64 * interval_s).round() as usize;

        if is_clearly_below(served, self.writers) { served } else { served.max(self.writers) }
    }
}

/// What is known about the commits that a disk sustains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskCapacity {
    /// `disk.max_iops` or a cgroup limits the disk.
    Stated {
        /// The lowest limit that applies to writes.
        iops: u64,
        /// Whether a commit needs no flush.
        is_write_through: bool,
    },
    /// The disk was probed.
    Measured(CommitMeasurement),
}

impl DiskCapacity {
    /// The shards for each of the `dirs` log directories that share the disk.
    pub(super) fn shards_per_dir(self, dirs: usize) -> usize {
        let served = match self {
            Self::Stated { iops, is_write_through } => (iops / iops_per_shard(is_write_through)) as usize,
            Self::Measured(measurement) => measurement.shards(),
        };
        (served / dirs).max(SHARDS_PER_DISK_MIN.div_ceil(dirs))
    }

    /// Whether this capacity is exact enough to prefer one of the two counts.
    pub(super) fn distinguishes(self, a: usize, b: usize) -> bool {
        match self {
            Self::Stated { .. } => a != b,
            Self::Measured(_) => is_clearly_below(a.min(b), a.max(b)),
        }
    }
}

impl fmt::Display for DiskCapacity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stated { iops, .. } => write!(f, "limit of {iops} IOPS"),
            Self::Measured(measurement) => write!(f, "measured {} commits/s", measurement.commits_per_s),
        }
    }
}

/// The lowest IOPS limit that suits a disk with this many `shards` in `dirs` log directories.
#[must_use]
pub fn iops_needed(shards: usize, dirs: usize, is_write_through: bool) -> u64 {
    // Dividing the minimum between directories rounds it up, which is no reason to provision more.
    let is_minimum = shards <= SHARDS_PER_DISK_MIN.next_multiple_of(dirs.max(1));
    let charged = if is_minimum { shards.min(SHARDS_PER_DISK_MIN) } else { shards };

    charged as u64 * iops_per_shard(is_write_through)
}

fn is_clearly_below(count: usize, other: usize) -> bool {
    (count as f64) < other as f64 * (1.0 - MEASUREMENT_TOLERANCE)
}
