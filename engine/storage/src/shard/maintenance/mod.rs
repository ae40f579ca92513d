//! Background work on segments.
//!
//! | Module | Component | Purpose |
//! |---|---|---|
//! | `cleaner` | `Cleaner` | Compacts the closed segments of topics with `cleanup.policy=compact` |
//! | `eraser` | `Eraser` | Erases deleted records from the journal and the checkpoints |
//! | `retention` | `Retention` | Advances log start offsets and deletes old segments, by time, by size or on request |
//! | `scrubber` | `Scrubber` | Searches segments for corruption in the background, and repairs it with data from other replicas |
//! | `trimmer` | `Trimmer` | Releases the unused space of active segment files when the disk fills up, or when it holds deleted records |

pub(super) mod cleaner;
pub(super) mod eraser;
pub(super) mod retention;
pub(super) mod scrubber;
pub(super) mod trimmer;
