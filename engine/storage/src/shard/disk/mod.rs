//! Disk space and the files of segments.
//!
//! | Module | Component | Purpose |
//! |---|---|---|
//! | `space` | `SpaceMonitor` | Tracks free disk space and decides which writes it allows |
//! | `files` | `SegmentFiles` | Opens, caches and flushes segment and index files within the core's descriptor limit |
//! | `recycler` | `FileRecycler` | Disposes of deleted segment files, by reusing them or by reclaiming their space gradually |
//! | `transfer` | | Helpers for writing several buffers to consecutive file positions without allocating, and for yielding |

pub(super) mod files;
pub(super) mod recycler;
pub(super) mod space;
pub(super) mod transfer;
