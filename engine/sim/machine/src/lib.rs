//! Simulated machines: their executor, clock, disks and network, with fault injection. The crate does not depend on the
//! broker, so storage tests can use it alone.
//!
//! | Module | Purpose |
//! |---|---|
//! | [`world`] | [`World`]: one machine, with an executor, virtual time and disks; it can crash and restart |
//! | [`universe`] | [`Universe`]: several machines that share a virtual clock |
//! | [`network`] | [`Net`]: connections between machines, which can be refused, stall or break |
//! | [`disk`] | [`SimDisk`]: implements `base::io::Disk` |
//! | [`runtime`] | [`SimRuntime`]: implements `base::io::Runtime` |
//! | `device`, `bandwidth` | misdirected writes, and the caps on bandwidth and operations ([`WriteCap`], [`IoCap`]) |
//! | `file`, `descriptor`, `in_flight` | tracking of open files and in-flight writes |
//! | [`start`] | recovers a broker's storage without starting the rest of the broker |
//! | [`script`] | starts a shard, produces and reads, for scripted tests |
//! | [`null`] | [`NullDisk`]: discards all data, so that allocation tests measure only the engine |
//! | [`file_system`], `inode` | directory entries and file contents, split into durable and cached state |
//! | `volume` | one of a machine's disks |
//! | `memory` | the I/O buffer pool |
//! | `task`, `cpu` | tasks, and the CPU time that they take on a limited machine |
//! | `hang` | cores that stop running their tasks |
//! | `timer` | a pending wake-up in virtual time |
//! | `trace` | the event trace and its hash |
//! | [`faults`] | disk fault configuration |
//! | `tamper` | disk snapshots, rollback and file corruption |
//! | [`contract`] | tests that both the simulated and the real I/O layer must pass |
//! | `clock_model` | bounds on the wall-clock time that a broker may trust |
//! | [`sites`] | enables buggify sites, which force rare code paths |
//! | [`random`] | the seeded random number generator |
//!
//! A run uses no additional threads, no real clock and no randomness other than its seed. The same seed always
//! produces the same run, including its crashes and lost writes.

mod bandwidth;
mod clock_model;
pub mod contract;
mod cpu;
mod descriptor;
mod device;
pub mod disk;
pub mod faults;
mod file;
pub mod file_system;
mod hang;
mod in_flight;
mod inode;
mod memory;
pub mod network;
pub mod null;
pub mod random;
pub mod runtime;
pub mod script;
pub mod sites;
pub mod start;
mod tamper;
mod task;
mod timer;
mod trace;
pub mod universe;
mod volume;
pub mod world;

pub use bandwidth::{IoCap, WriteCap};
pub use disk::SimDisk;
pub use faults::{Faults, SilentFault};
pub use file_system::Counters;
pub use inode::PageCorruption;
pub use memory::joined;
pub use network::Net;
pub use null::NullDisk;
pub use random::Random;
pub use runtime::SimRuntime;
pub use start::{Recovered, recover};
pub use tamper::{Corruption, DiskSnapshot};
pub use universe::Universe;
pub use world::World;
