//! Verifies the batches of a segment and quarantines corrupt ranges.
//!
//! The ranges are stored with their partition, so that checkpoints include them.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `SegmentVerifier` type and its dependencies |
//! | `header_walk` | Scans the batch headers of a segment to find individual batches |
//! | `quarantine` | Confirms and quarantines corruption that a reader or the scrubber finds in a segment |
//! | `range_end` | Finds the end of a corrupt range |

pub(in crate::shard) mod header_walk;
pub(in crate::shard) mod quarantine;
pub(in crate::shard) mod range_end;
pub(in crate::shard) mod state;
