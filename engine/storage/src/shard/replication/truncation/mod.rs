//! Truncates or discards a partition's log, and journals the resulting state.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Truncator` type and its dependencies |
//! | `truncate` | Log truncation, which a leader requests when a follower's log has diverged from its own |
//! | `restart` | Discarding a whole log |
//! | `start_state` | The producer state with which a replica of a tiered partition starts |

mod restart;
mod start_state;
pub(in crate::shard) mod state;
pub(in crate::shard) mod truncate;
