//! The engine's I/O layer: per-core executors on io_uring or epoll, and direct disk I/O. It contains no broker logic.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`executor`] | starts executors |
//! | `ring` | each core's I/O backend and task scheduler |
//! | `rlimit` | raises resource limits |
//! | `locked_memory` | fits rings and registered buffers into the limit on locked memory |
//! | [`huge_pages`] | huge pages for I/O buffers |
//! | [`fairness`] | makes busy tasks yield, so that the ring is polled |
//! | [`offload`] | background threads for work that would stall an executor |
//! | [`heap`] | returns unused heap memory to the OS |
//! | [`send`] | chooses how to send bytes to a socket, and splices them |
//! | [`lend`] | lends record bytes to another core |
//! | `memory` | each executor's registered buffer region |
//! | `glommio_region` | the buffer region when a core uses glommio's rings |
//! | `pool` | credit-based buffer allocation |
//! | `read_buffer` | allocates the pool buffer for a read |
//! | `cache_budget` | the memory that the record caches may use |
//! | `cache_memory` | the memory of one shard's record cache |
//! | `cache_pacer` | limits the CPU time that the record caches spend on growing |
//! | `cache_slab` | the states of a slab of cache memory, which keep spliced pages from being reused |
//! | `cache_supplier` | the thread that takes cache memory from the system and returns it |
//! | `chunk` | writable buffers and their immutable, shared form |
//! | `pooled_rc` | reusable reference-counted allocations |
//! | `file` | an open file |
//! | `direct_io` | reads, writes and flushes on every backend |
//! | `write_back` | detects when the kernel throttles buffered writes |
//! | `in_place` | finds the part of a file whose overwrites become durable with any flush of the device |
//! | `disk` | [`RingDisk`]: implements `base::io::Disk` |
//! | `disk_settings` | a disk's timeouts and resource limits |
//! | [`clock`] | the process's monotonic clock |
//! | `failpoint`, `faults` | crash and fault injection for tests; compiled out of releases |
//! | `watchdog` | detects operations that exceed their deadline |
//! | `blocking_fs` | calls that run on blocking threads, such as rename, list and directory fsync |
//! | [`file_system`] | unsuitable file systems and mount options |
//! | [`data_dir`] | the data directory lock and the direct I/O probe |
//! | [`file_owner`] | makes root create files as the owner of a data directory |
//! | [`private_files`] | hides a data directory's files from other accounts |
//! | `past_errors` | clears the write errors that the kernel stored for an earlier process |
//! | `read_only` | [`ReadOnlyDisk`]: reads a data directory without a runtime |
//! | `dir_watch` | detects a removed or replaced data directory |
//!
//! Invariants:
//! - A buffer acquires a credit for its rounded size before it is allocated. It holds the credit until the kernel
//!   has finished with it, even if the requesting future is dropped.
//! - Every operation has a deadline. After it the caller gets an error, and the operation continues in the
//!   background.
//! - Buffered writes are the only calls that may block an executor's thread. They move to other threads when `write_back`
//!   detects blocking.

pub mod clock;
pub mod data_dir;
pub mod executor;
pub mod fairness;
pub mod file_owner;
pub mod file_system;
pub mod heap;
pub mod huge_pages;
pub mod lend;
pub mod offload;
pub mod private_files;
pub mod send;

mod blocking_fs;
mod cache_budget;
mod cache_memory;
mod cache_pacer;
mod cache_slab;
mod cache_supplier;
mod chunk;
mod dir_watch;
mod direct_io;
mod disk;
mod disk_settings;
mod failpoint;
mod faults;
mod file;
mod glommio_region;
mod in_place;
mod locked_memory;
mod memory;
mod past_errors;
mod pool;
mod pooled_rc;
mod read_buffer;
mod read_only;
mod ring;
mod rlimit;
mod watchdog;
mod write_back;

pub use cache_budget::CacheBudget;
pub use chunk::{Buf, Chunk};
pub use dir_watch::{DirCheck, DirWatch};
pub use disk::{RingDisk, SYNCFS_ABOVE, ops_in_flight};
pub use disk_settings::{DiskSettings, OP_DEADLINE};
pub use faults::{FaultPoints, SkippedSync};
pub use file::File;
pub use pool::PoolStats;
pub use read_only::ReadOnlyDisk;
