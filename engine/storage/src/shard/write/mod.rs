//! The write path: from an append through the journal to segments and checkpoints.
//!
//! | Module | Component | Purpose |
//! |---|---|---|
//! | `append` | `Appender` | Checks batches against producer state, assigns their offsets and adds them to the open frame |
//! | `buffer` | `WriteBuffer` | Manages the acknowledged batches that are still in memory |
//! | `journal` | `Journal` | The write-ahead log that all partitions of a core share |
//! | `commit` | `Committer` | Runs the group commit, which writes and flushes sealed frames and their extents |
//! | `writer` | `SegmentWriter` | Copies acknowledged batches to their segments, rolls segments and handles their I/O errors |
//! | `backlog` | `Backlog` | Keeps records in their journal files while the disk is saturated, and reads them from there |
//! | `checkpoint` | `Checkpointer` | Records the state of all partitions in checkpoints, so that older journal files can be reused |
//! | `backfill` | `Backfiller` | Copies the backlog from journal files to segments |
//! | `journal_watch` | | Saves the records of journal files that are deleted while the shard runs |

pub(super) mod append;
pub(super) mod backfill;
pub(super) mod backlog;
pub(super) mod buffer;
pub(super) mod checkpoint;
pub(super) mod commit;
pub(super) mod journal;
pub(super) mod journal_watch;
pub(super) mod writer;
