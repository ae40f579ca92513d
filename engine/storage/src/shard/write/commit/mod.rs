//! Runs the group commit, which writes and flushes sealed frames and their extents.
//!
//! It is separate from the `Journal` because extents go to segment files, whose flushing and reuse depend on the
//! journal.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `Committer` type, its state and its invariants |
//! | `extents` | Extents: the whole blocks of adjacent large batches, written directly to the segment |
//! | `pipeline` | Pipelined group commit |
//! | `relocate` | Journal failover: rewrites unacknowledged frames to another file after an I/O error |

pub(in crate::shard) mod extents;
pub(in crate::shard) mod pipeline;
pub(in crate::shard) mod relocate;
pub(in crate::shard) mod state;
