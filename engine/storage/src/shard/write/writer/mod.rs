//! Copies acknowledged batches to their segments, rolls segments and handles their I/O errors.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `SegmentWriter` type, its state and its invariants |
//! | `cache` | Copies the blocks of a segment write to the record cache |
//! | `defer` | Leaves gathered batches in the journal instead of writing them to their segment |
//! | `failed_flush` | Recovers the active segment after a failed flush |
//! | `idle` | Skips the segment workers while they have nothing to do |
//! | `preallocate` | Grows a segment file ahead of its writes |
//! | `roll` | Rolls segments in groups that share one flush |
//! | `seal` | Completes the files of an active segment |
//! | `shutdown` | Seals the active segments and writes the partition metadata files at a clean shutdown |
//! | `write` | The segment writer: copies acknowledged batches from memory to their segment files |

pub(in crate::shard) mod cache;
pub(in crate::shard) mod defer;
pub(in crate::shard) mod failed_flush;
mod idle;
pub(in crate::shard) mod preallocate;
mod roll;
mod seal;
mod shutdown;
pub(in crate::shard) mod state;
pub(in crate::shard) mod write;
