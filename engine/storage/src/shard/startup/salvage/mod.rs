//! `ringlog log salvage`: rebuilds a stopped log directory from the files that remain.
//!
//! Unlike recovery, salvage reads every batch and trusts no file to exist. Records keep their offsets, and empty batches
//! take the place of lost ones. An interrupted salvage can be repeated.
//!
//! | File | Purpose |
//! |---|---|
//! | `directory` | the entry point; replaces the checkpoints and sets the journals aside |
//! | `partition` | rebuilds one partition's state |
//! | `output` | writes one segment and its indexes |
//! | `source` | finds the valid batches of one segment |
//! | `compacted` | finds the segments that compaction has rewritten, if no checkpoint lists them |
//! | `evidence` | collects what the remaining checkpoints and journals say about each partition |
//! | `files` | unaligned reads, and moves to `set-aside/` |

mod compacted;
pub(in crate::shard) mod directory;
mod evidence;
mod files;
mod output;
pub(in crate::shard) mod partition;
mod source;
