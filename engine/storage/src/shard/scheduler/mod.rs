//! Shares a disk's operations and bandwidth between commits, segment writes, reads, compaction, backfill and scrubbing.
//!
//! A volume with a limit is fast until its budget is spent, and then stalls every request. The scheduler spreads the
//! I/O out so that this does not happen. It uses only the limits that the operator or a cgroup has stated. Without
//! one, commits and segment writes wait only for the metadata log, reads are bounded beside commits, and background
//! work yields while appends queue for the disk.
//!
//! The scheduler only delays the start of an operation or the sealing of a frame, for a bounded time or until
//! earlier reads complete. A wait therefore cannot deadlock, and it does not count as time spent waiting for the disk.
//!
//! | File | Purpose |
//! |---|---|
//! | `load` | The quantities that a disk can limit |
//! | `budget` | The token buckets that give each class of I/O its priority and its guaranteed share |
//! | `congestion` | Detects that a shard's appends queue for disk bandwidth |
//! | `saturation` | Decides when segment writes are deferred and background work yields |
//! | `read_depth` | Bounds the reads in flight while commits wait behind them |
//! | `idle` | Detects that no shard of a disk commits, so that journal files can be zero-filled |
//! | `shared` | `DiskScheduler`, the state that the shards of one disk share |
//! | `scheduled_disk` | A shard's disk, which counts and paces its I/O |

pub(in crate::shard) mod budget;
mod congestion;
pub(in crate::shard) mod idle;
pub(in crate::shard) mod load;
mod read_depth;
mod saturation;
pub(in crate::shard) mod scheduled_disk;
pub(in crate::shard) mod shared;
