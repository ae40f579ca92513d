//! Disk space and the files of segments.
//!
//! | Module | Component | Purpose |
//! |---|---|---|
//! | `directory` | | The state that the shards of one log directory share |
//! | `space` | `SpaceMonitor` | Tracks free disk space and decides which writes it allows |
//! | `files` | `SegmentFiles` | Opens, caches and flushes segment and index files within the core's descriptor limit |
//! | `recycler` | `FileRecycler` | Keeps the files of deleted segments, so that new segments can reuse them |
//! | `remover` | `FileRemover` | Removes files and directories through the log directory's paced queue |
//! | `transfer` | | Helpers for writing several buffers to consecutive file positions without allocating, and for yielding |

pub(super) mod directory;
pub(super) mod files;
pub(super) mod recycler;
pub(super) mod remover;
pub(super) mod space;
pub(super) mod transfer;
