//! The administrative part of `ringlog migrate`. MirrorMaker 2 copies the records, and the `tools` crate compares them.
//!
//! | File | Purpose |
//! |---|---|
//! | `clusters` | Connects to both clusters, and describes the selected topics on each |
//! | `topic_settings` | Decides which settings are carried over, and in which step |
//! | `durability` | Finds copied settings that are less safe than the target's defaults |
//! | `credentials` | Makes the client property files readable for MirrorMaker |
//! | `java_properties` | Escapes names and values for Java's properties files |
//! | `mirror_file` | Generates MirrorMaker's properties |
//! | `prepare` | `ringlog migrate prepare` |
//! | `finish` | `ringlog migrate prepare --finish` |
//! | `positions` | Reads each group's offsets on both clusters |
//! | `start_offsets` | Saves where the source's logs began before they were copied |
//!
//! The source cluster receives only requests that read.

pub mod clusters;
mod credentials;
mod durability;
mod finish;
mod java_properties;
mod mirror_file;
pub mod positions;
pub mod prepare;
pub mod start_offsets;
pub mod topic_settings;
