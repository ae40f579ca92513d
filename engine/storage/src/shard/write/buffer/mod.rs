//! Manages the acknowledged batches that are still in memory.
//!
//! It queues their partitions for the segment writer, and evicts written batches when the buffer pool runs low.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `WriteBuffer` type, its state and its invariants |
//! | `memory` | Allocates I/O buffers, evicting written batches from memory when the pool runs low |
//! | `schedule` | Chooses the partition that a segment worker writes next |
//! | `write_behind` | Schedules partitions with little traffic for writing, before their batches fill the pool |
//! | `write_guard` | Holds a partition's write lock, and gives the partition back to the segment workers afterwards |

pub(in crate::shard) mod memory;
pub(in crate::shard) mod schedule;
pub(in crate::shard) mod state;
pub(in crate::shard) mod write_behind;
pub(in crate::shard) mod write_guard;
