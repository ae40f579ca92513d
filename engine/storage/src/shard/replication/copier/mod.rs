//! Writes a leader's closed segments directly to a lagging follower's files.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `SegmentCopier` type, its state and its invariants |
//! | `copy` | Segment copy: a lagging follower writes the leader's closed segments directly to files |

pub(in crate::shard) mod copy;
pub(in crate::shard) mod state;
