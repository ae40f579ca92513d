//! A disk that tears, loses and fails from one seed, and the worlds run over it.
//!
//! | module | what |
//! |---|---|
//! | [`world`] | [`World`]: one machine: a task executor with virtual time over one disk; it crashes and starts again |
//! | [`universe`] | [`Universe`]: several of them under one clock |
//! | [`network`] | [`Net`]: the connections between them, which are refused, stall and break |
//! | [`disk`] · `descriptor` · `under_way` | [`SimDisk`]: `engine::io::Disk` over the machine's storage · its open files are numbered · writes that have not returned |
//! | [`node`] · [`runtime`] | [`SimNode`]: the broker itself over a world, and clients that speak frames to it |
//! | [`start`] | the storage of a node without the node: recovered as a broker does |
//! | [`null`] | [`NullDisk`]: a disk that keeps nothing, to measure the engine alone |
//! | [`storage`] · `inode` | names and contents: what the platter holds and what only the caches do |
//! | `memory` · `trace` | the pool of I/O memory · what happened, as a hash and as lines |
//! | [`quorum`] | the metadata quorum alone, over connections that fail |
//! | [`crowd`] | one real broker among a hundred that only seem to be there, for figures of scale |
//! | [`run`] | whole runs: clients, crashes, and what must hold after them |
//! | [`faults`] | what goes wrong when |
//! | `tamper` | disk snapshots, rollback and file corruption |
//! | [`contract`] | every rule of `engine::io::Disk`, run against this disk and against the real one |
//! | `belief` | what a machine may believe of its clock |
//! | [`sites`] | rare ways of the engine made usual |
//! | [`random`] | the one source of chance |
//!
//! Invariants: no thread, no clock, no chance but the seed's. The same seed gives the same run,
//! crash and losses included.

mod belief;
pub mod contract;
pub mod crowd;
mod descriptor;
pub mod disk;
pub mod faults;
mod inode;
mod memory;
pub mod network;
pub mod node;
pub mod null;
pub mod quorum;
pub mod random;
pub mod run;
pub mod runtime;
pub mod sites;
pub mod start;
pub mod storage;
mod tamper;
mod trace;
mod under_way;
pub mod universe;
pub mod world;

pub use disk::SimDisk;
pub use faults::{Faults, Lie};
pub use inode::Harm;
pub use memory::joined;
pub use network::Net;
pub use node::SimNode;
pub use null::NullDisk;
pub use random::Random;
pub use runtime::SimRuntime;
pub use start::{Recovered, recover};
pub use storage::Counters;
pub use tamper::{Corruption, DiskSnapshot};
pub use universe::Universe;
pub use world::World;
