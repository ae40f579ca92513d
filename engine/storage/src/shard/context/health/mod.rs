//! Tracks whether the shard is online, offline after a disk failure, or shutting down.
//!
//! Going offline or online wakes the waiting tasks, so that they can fail or resume.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Health` type, its state and its invariants |
//! | `causes` | Whether a core is offline, and why |
//! | `offline` | Takes a core offline when it cannot make writes durable, and brings it back online |

pub(in crate::shard) mod causes;
pub(in crate::shard) mod offline;
pub(in crate::shard) mod state;
