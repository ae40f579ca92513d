//! The state that all components of a shard share.
//!
//! | Module | Component | Purpose |
//! |---|---|---|
//! | `env` | | The environment that every component runs in: the disk, the settings, the signals and the counters |
//! | `settings` | | The inputs for building a shard: its settings and its checkpointed state |
//! | `shutdown_budget` | | Bounds how much of the backlog a clean shutdown copies to segments |
//! | `counters` | | The counters and gauges of a shard |
//! | `clock` | `ShardClock` | Keeps the shard's current time and detects wall clock jumps |
//! | `health` | `Health` | Tracks whether the shard is online, offline after a disk failure, or shutting down |
//! | `table` | `PartitionTable` | Holds the partitions of one core, indexed by key and by slot |

pub(super) mod clock;
pub(super) mod counters;
pub(super) mod env;
pub(super) mod health;
pub(super) mod settings;
pub(super) mod shutdown_budget;
pub(super) mod table;
