//! Keeps the shard's current time and detects wall clock jumps.
//!
//! Time-based deletion uses the *trusted time*, which ignores a forward jump until the jump is accepted.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `ShardClock` type, its state and its invariants |
//! | `jumps` | Detects and logs wall clock jumps, and persists the trusted time across restarts |

pub(in crate::shard) mod jumps;
pub(in crate::shard) mod state;
