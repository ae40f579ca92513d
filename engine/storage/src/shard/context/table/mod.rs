//! Holds the partitions of one core, indexed by key and by slot.
//!
//! Other components borrow the table to work on a partition. A method with a `table` parameter runs under its
//! caller's borrow; any other method may borrow the table itself.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `PartitionTable` type, its state and its invariants |
//! | `changes` | Tracks which partitions have changed, so that delayed produce and fetch requests can be completed |
//! | `observers` | Reports every change of a partition's readable range, so that fetches need not poll |
//! | `observe` | Registers and wakes the observers of a partition |
//! | `locks` | The maintenance lock, which gives one task exclusive use of a partition's closed segments |
//! | `prefetch` | Loads the partitions of a request into the CPU cache |
//! | `producer_budget` | Decides when to evict or refuse producers |
//! | `producers` | Bounds the memory used for producer state |

pub(in crate::shard) mod changes;
pub(in crate::shard) mod locks;
pub(in crate::shard) mod observe;
pub(in crate::shard) mod observers;
mod prefetch;
mod producer_budget;
pub(in crate::shard) mod producers;
pub(in crate::shard) mod state;
