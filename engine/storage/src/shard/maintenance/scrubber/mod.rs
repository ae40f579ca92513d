//! Searches segments for corruption in the background, and repairs it with data from other replicas.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Scrubber` type, its state and its invariants |
//! | `repair` | Repairs corrupt ranges with batches from another replica |
//! | `scrub` | The scrubber periodically verifies every segment at a limited rate |
//! | `unrepairable` | Marks a range that no replica can repair, for salvage |
//! | `verify_log` | Verifies a whole log before another replica is rebuilt from it |

pub(in crate::shard) mod repair;
pub(in crate::shard) mod scrub;
pub(in crate::shard) mod state;
pub(in crate::shard) mod unrepairable;
pub(in crate::shard) mod verify_log;
