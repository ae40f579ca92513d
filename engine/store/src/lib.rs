//! Cores on io_uring, and direct I/O: the hands of the engine. It executes; it decides nothing.
//!
//! | module | what |
//! |---|---|
//! | [`runtime`] | the only way to start an executor |
//! | `ring` | one ring a core, and the tasks that wait for it; glommio beside them |
//! | [`large_pages`] | large pages under what transfers use |
//! | [`fairness`] | gives the ring its turn |
//! | [`aside`] | what would hold up an executor, on threads beside it |
//! | [`heap`] | gives back what the heap no longer uses |
//! | [`lend`] | record bytes lent to another core |
//! | `memory` | one registered region per executor |
//! | `guest_region` | glommio's, where a core has its rings |
//! | `pool` | the same, handed out by credit |
//! | `chunk` | a buffer being filled, and its sealed, shared form |
//! | `file` | an open file |
//! | `transfers` | what a ring does with one: the core's own, or glommio's |
//! | `page_cache` | reads by way of the system's memory, in CPU time that nobody else wants |
//! | `write_back` | whether writes to the page cache wait for the disk |
//! | `write_gate` | keeps direct and buffered writes to a file apart |
//! | `in_place` | how much of a file can be overwritten so that any file's flush makes it durable |
//! | `disk` | [`RingDisk`]: `engine::io::Disk` over the above |
//! | [`clock`] | the monotonic clock of the process |
//! | `failpoint` | ends a test's process at one step of its I/O; nothing in a release |
//! | `watch` | finds operations that do not end |
//! | `names` | what blocks (rename, list, fsync of a directory …), for the blocking threads |
//! | [`data_dir`] | the lock on a data directory and the probe for direct I/O |
//! | `read_only` | [`ReadOnlyDisk`]: a directory for the engine's readers alone, without a runtime |
//! | `dir_watch` | looks whether it is still there |
//!
//! Invariants:
//! - Every buffer holds a credit for its rounded size before it exists, and keeps it until the
//!   kernel is done with it, whatever became of the future that asked.
//! - No operation waits for ever: each has a deadline, after which it goes on unattended.
//! - Nothing that may block runs on an executor's own thread, but writes to the page cache: `write_back` ends those that wait.

pub mod aside;
pub mod clock;
pub mod data_dir;
pub mod fairness;
pub mod heap;
pub mod large_pages;
pub mod lend;
pub mod runtime;

mod boxes;
mod chunk;
mod dir_watch;
mod disk;
mod failpoint;
mod faults;
mod file;
mod guest_region;
mod in_place;
mod memory;
mod names;
mod page_cache;
mod pool;
mod read_only;
mod ring;
mod transfers;
mod watch;
mod write_back;
mod write_gate;

pub use chunk::{Buf, Chunk};
pub use dir_watch::{DirWatch, Look};
pub use disk::{DiskSettings, OP_DEADLINE, RingDisk, SYNCFS_ABOVE, ops_in_flight};
pub use faults::{FaultPoints, Skip};
pub use file::File;
pub use pool::PoolStats;
pub use read_only::ReadOnlyDisk;
