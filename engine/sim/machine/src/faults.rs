//! The disk faults and crash points that the simulator can inject.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::io::{DiskFault, DiskOp, FileName};

use crate::bandwidth::{IoCap, WriteCap};

/// The faults of a machine's disk. All are off by default, and they can be changed at any time.
#[derive(Clone, Debug, Default)]
pub struct Faults {
    /// An operation that the disk skips while reporting success. This simulates a missing call in the engine, which
    /// the checkers must detect.
    pub lie: Option<SilentFault>,
    /// Whether a failed flush discards all the writes that it covered, so that later reads do not see them either,
    /// like a device that lost its cache.
    pub drops_cache: bool,
    /// The probability that an operation fails with EIO, in parts per million.
    pub eio_ppm: u32,
    /// The operations to which `eio_ppm` applies. Empty means all.
    pub eio_ops: Vec<DiskOp>,
    /// Writes to files with this name suffix fail with EIO.
    pub eio_writes_of: Option<&'static str>,
    /// The sequence numbers of operations that fail with EIO (see [`crate::Counters::ops`]).
    pub eio_at: BTreeSet<u64>,
    /// The unreadable blocks of each file. Any read that touches one fails with EIO. Writing a block makes it
    /// readable again, as when a disk remaps a bad sector.
    pub bad_blocks: BTreeMap<FileName, BTreeSet<u64>>,
    /// Files that cannot be opened, renamed or removed because of a fault of the environment, such as a missing
    /// permission.
    pub refused: BTreeMap<FileName, DiskFault>,
    /// Whether flushes of several files at once, as for a checkpoint, fail with EIO.
    pub eio_flush_of_many: bool,
    /// The sequence numbers of operations that never complete. The caller gets a timeout, and its buffer is never
    /// released.
    pub stall_at: BTreeSet<u64>,
    /// Reads of files with this name suffix never complete.
    pub stall_reads_of: Option<&'static str>,
    /// Writes to files with this name suffix never complete.
    pub stall_writes_of: Option<&'static str>,
    /// The probability that an operation stalls as with `stall_at`, in parts per million.
    pub stall_ppm: u32,
    /// The probability that a segment or index write is lost or misdirected within its file, in parts per million.
    pub stray_ppm: u32,
    /// The limit of each core's cache memory, in bytes.
    pub cache_bytes: usize,
    /// The part of `cache_bytes` that is not ready for use, as while a real cache grows.
    pub cache_bytes_unready: usize,
    /// The values to which `cache_bytes` and its ready part occasionally change.
    pub cache_limits: &'static [usize],
    /// The size of a slab, if it is smaller than a real one. It must not change while the cache has memory.
    pub cache_slab_bytes: Option<usize>,
    /// Whether every slab counts as spliced, so that it can be reused only after the shard's next tick.
    pub cache_is_spliced: bool,
    /// Whether reads into cache memory return a corrupt byte.
    pub cache_rots: bool,
    /// The extra latency of each flush.
    pub flushes_late: Duration,
    /// The extra latency of every read.
    pub reads_late: Duration,
    /// The extra latency of every write.
    pub writes_late: Duration,
    /// Whether the device lacks a volatile cache, so that flushing direct overwrites costs no time and no operation. A
    /// power loss still tears unflushed writes, because the broker may rely only on the kernel's guarantees.
    pub is_write_through: bool,
    /// Limits the write bandwidth that all cores share.
    pub write_cap: Option<WriteCap>,
    /// Limits the operations and the bandwidth that all cores share, also for reads.
    pub io_cap: Option<IoCap>,
    /// Whether operations never have their occasional long latency.
    pub is_quiet: bool,
    /// The total capacity for all files in bytes, or `None` for no limit.
    pub capacity: Option<u64>,
    /// The maximum number of segment files that a shard keeps open, or `None` for a generous default.
    pub files_max: Option<usize>,
    /// The number of segment files that the process can open before it gets EMFILE, or `None` for no limit.
    pub descriptors: Option<usize>,
    /// The rare but legal behaviours, such as slow flushes, that this simulation run makes frequent.
    pub buggify: Buggify,
}

impl Faults {
    pub(crate) fn slab_bytes(&self) -> usize {
        self.cache_slab_bytes.unwrap_or(base::io::SLAB_BYTES)
    }

    pub(crate) fn cache_resident(&self) -> usize {
        self.cache_bytes.saturating_sub(self.cache_bytes_unready) / self.slab_bytes() * self.slab_bytes()
    }
}

/// Returns the typical and the occasional long latency of an operation, in microseconds.
pub(crate) fn delay_us(op: DiskOp) -> (u64, u64) {
    match op {
        DiskOp::Read => (200, 10_000),
        DiskOp::Write => (300, 20_000),
        DiskOp::Flush => (800, 50_000),
        _ => (600, 20_000),
    }
}

/// One in this many operations has the long latency.
pub(crate) const LONG_DELAY_EVERY: u64 = 50;

/// An operation that the disk skips while reporting success.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SilentFault {
    /// Skips the flush of every file.
    Flush,
    /// Skips the flushes of journal files.
    JournalFlush,
    /// Skips the flushes of individual segments, such as the flush after a large batch is written directly to its
    /// segment (an *extent*).
    SegmentFlush,
    /// Skips the combined flush of segments that a checkpoint depends on.
    CheckpointFlush,
    /// Skips the flush of a segment that compaction wrote.
    CleanedFlush,
    /// Skips the syncs of directory entries.
    Names,
    /// Reports a failed journal write as successful.
    JournalWrite,
}

impl SilentFault {
    /// Every variant.
    pub const ALL: [SilentFault; 7] = [
        SilentFault::Flush,
        SilentFault::JournalFlush,
        SilentFault::SegmentFlush,
        SilentFault::CheckpointFlush,
        SilentFault::CleanedFlush,
        SilentFault::Names,
        SilentFault::JournalWrite,
    ];
}

/// Rare but legal behaviours that a simulation run makes frequent. Each is enabled in a quarter of all runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Buggify {
    /// Buffer allocations fail although the pool has free memory, so the caller must wait or continue without the
    /// buffer.
    pub refuse_memory: bool,
    /// Flushes are slow, so that journal writes, checkpoints and segment rolls overlap.
    pub slow_flushes: bool,
    /// Directory operations are slow, so that deletions, segment rolls and checkpoints overlap.
    pub slow_names: bool,
    /// Writes complete out of order and far apart.
    pub slow_writes: bool,
    /// Reads are slow, so that their files change while they are in flight.
    pub slow_reads: bool,
    /// Timers fire late, including the shard's tick, so that background work accumulates.
    pub late_timers: bool,
    /// Very few segment files may stay open, so nearly every access reopens its file.
    pub few_files: bool,
}

impl Buggify {
    /// The probability that an enabled behaviour triggers, in parts per million.
    pub(crate) const FIRES_PPM: u32 = 250_000;

    /// Enables each behaviour with a probability of 1/4, except `few_files`, which the caller sets.
    #[must_use]
    pub fn draw(random: &mut crate::Random) -> Buggify {
        let mut on = || random.chance(250_000);
        Buggify {
            refuse_memory: on(),
            slow_flushes: on(),
            slow_names: on(),
            slow_writes: on(),
            slow_reads: on(),
            late_timers: on(),
            few_files: false,
        }
    }

    /// Returns whether operations of this kind are slowed down.
    pub(crate) fn slows(self, op: DiskOp) -> bool {
        match op {
            DiskOp::Flush => self.slow_flushes,
            DiskOp::Write => self.slow_writes,
            DiskOp::Read | DiskOp::List => self.slow_reads,
            _ => self.slow_names,
        }
    }
}

impl Faults {
    /// Returns the extra latency for operations of this kind.
    pub(crate) fn late(&self, op: DiskOp) -> Duration {
        match op {
            DiskOp::Flush => self.flushes_late,
            DiskOp::Read => self.reads_late,
            DiskOp::Write => self.writes_late,
            _ => Duration::ZERO,
        }
    }

    /// Returns whether a read of these blocks of a file fails.
    pub(crate) fn breaks_read_of(&self, name: &FileName, blocks: std::ops::Range<u64>) -> bool {
        self.bad_blocks.get(name).is_some_and(|bad| bad.range(blocks).next().is_some())
    }

    /// Makes these blocks of a file readable again after they were written.
    pub(crate) fn heal(&mut self, name: &FileName, blocks: std::ops::Range<u64>) {
        if let Some(bad) = self.bad_blocks.get_mut(name) {
            bad.retain(|block| !blocks.contains(block));
        }
    }

    pub(crate) fn stalls_write_of(&self, name: &FileName) -> bool {
        self.stall_writes_of.is_some_and(|end| name.as_str().ends_with(end))
    }

    pub(crate) fn breaks_write_of(&self, name: &FileName) -> bool {
        self.eio_writes_of.is_some_and(|end| name.as_str().ends_with(end))
    }

    /// Returns whether the flush of this file is silently skipped. `alone` is false if several files are flushed
    /// together.
    pub(crate) fn skips_flush(&self, name: &FileName, alone: bool) -> bool {
        let (name, of_segment) = (name.as_str(), name.as_str().ends_with(".log"));
        match self.lie {
            Some(SilentFault::Flush) => true,
            Some(SilentFault::JournalFlush) => is_journal(name),
            Some(SilentFault::SegmentFlush) => of_segment && alone,
            Some(SilentFault::CheckpointFlush) => of_segment && !alone,
            Some(SilentFault::CleanedFlush) => name.ends_with(".log.cleaned"),
            Some(SilentFault::Names | SilentFault::JournalWrite) | None => false,
        }
    }

    /// Returns whether a failed write to this file is reported as successful.
    pub(crate) fn hides_write_error(&self, name: &FileName) -> bool {
        self.lie == Some(SilentFault::JournalWrite) && is_journal(name.as_str())
    }

    /// Returns whether a write to this file may be lost or misdirected. Journal files are excluded, because the loss
    /// of a journal's last write would be indistinguishable from a torn write. They are corrupted only while the
    /// machine is down.
    pub(crate) fn may_stray(&self, name: &FileName) -> bool {
        let name = name.as_str();
        [".log", ".index", ".timeindex"].iter().any(|end| name.ends_with(end))
    }
}

pub(crate) fn is_journal(name: &str) -> bool {
    name.contains("/journal-")
}

/// The simulated outcome of one disk operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum IoOutcome {
    Works,
    Eio,
    Stalls,
}

/// Whether a crash happens before or after a step that modifies the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StepSide {
    /// The step has not begun.
    Before,
    /// The step has taken effect, but the caller has not seen the result.
    After,
}

/// A scheduled crash at the n-th step that modifies the disk, as counted by [`crate::Counters::persist_steps`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CrashPoint {
    /// The number of the disk-modifying step at which the machine stops.
    pub step: u64,
    /// Whether to crash before or after the step.
    pub side: StepSide,
}
