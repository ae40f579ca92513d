//! Manages the acknowledged batches that are still in memory.
//!
//! It queues their partitions for the segment writer, and evicts written batches when the buffer pool runs low.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `WriteBuffer` type, its state and its invariants |
//! | `copies` | Copies the batches that wait for a segment roll out of the buffer pool |
//! | `memory` | Allocates I/O buffers, evicting written batches from memory when the pool runs low |
//! | `roll_holds` | Decides which partitions have so many pending rolls that their producers must wait |
//! | `schedule` | Chooses the partition that a segment worker writes next |
//! | `spread` | Decides how many partitions the segment writer writes at once |
//! | `write_behind` | Schedules partitions with little traffic for writing, before their batches fill the pool |
//! | `write_guard` | Holds a partition's write lock, and gives the partition back to the segment workers afterwards |

mod copies;
pub(in crate::shard) mod memory;
mod roll_holds;
pub(in crate::shard) mod schedule;
pub(in crate::shard) mod spread;
pub(in crate::shard) mod state;
pub(in crate::shard) mod write_behind;
pub(in crate::shard) mod write_guard;
