//! Fits the default number of shards to the disk.
//!
//! Every shard commits to a journal of its own. Shards beyond what the disk can commit for only queue behind each
//! other: on a volume with 3,000 IOPS, a produce request takes 2 ms with 4 shards and 31 ms with 47.
//!
//! | File | Purpose |
//! |---|---|
//! | `capacity` | How many busy shards a disk serves, from a stated limit or a measurement |
//! | `directory` | The count of one log directory, and the advice to change it |
//! | `reason` | Why a directory has its count |
//! | `cpu_use` | Detects that the chosen shards are too few for the load |
//!
//! Invariants:
//! - The disk never raises a count above what the CPUs and the memory allow, and never removes an existing shard.
//! - A measurement only chooses the count. It never paces I/O.
//! - A probe with slow commits is never stored, so the next start probes again.

mod capacity;
mod cpu_use;
mod directory;
mod reason;
#[cfg(test)]
mod tests;

pub use capacity::{
    CommitMeasurement, CommitTimes, DiskCapacity, LONE_COMMIT_MAX, ProbeFailure, ProbeResult,
    SHARDS_PER_DISK_MIN, iops_needed, repeat_slow_probe,
};
pub use cpu_use::needs_more_shards;
pub use directory::{DirSizing, ShardAllowance, advised_total};
pub use reason::ShardReason;
