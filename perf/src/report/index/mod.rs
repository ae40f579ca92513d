//! `ringlog report index`: one page for all reports below a directory.
//!
//! | File | Purpose |
//! |---|---|
//! | `scan` | Finds and reads the reports |
//! | `entry` | Summarizes one report |
//! | `command` | Arguments, and writing the page |

pub(super) mod command;
mod entry;
mod scan;

pub use entry::{Badge, IndexEntry, ReportKind};
pub use scan::RunIndex;
