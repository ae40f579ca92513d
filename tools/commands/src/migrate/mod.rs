//! The administrative part of `ringlog migrate`. MirrorMaker 2 copies the records, and the `tools` crate compares them.
//!
//! | File | Purpose |
//! |---|---|
//! | `clusters` | Connects to both clusters, and describes the selected topics on each |
//! | `topic_settings` | Decides which settings are carried over, and in which step |
//! | `mirror_file` | Generates MirrorMaker's properties |
//! | `prepare` | `ringlog migrate prepare` |
//! | `positions` | Reads each group's committed offsets on both clusters |
//!
//! The source cluster receives only requests that read.

pub mod clusters;
mod mirror_file;
pub mod positions;
pub mod prepare;
pub mod topic_settings;
