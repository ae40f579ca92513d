//! `ringlog report index`: one page for all reports below a directory.
//!
//! | File | Purpose |
//! |---|---|
//! | `scan` | Finds and reads the reports |
//! | `entry` | Summarizes one report |

mod entry;
mod scan;

pub use entry::{Badge, IndexEntry, ReportKind};
pub use scan::RunIndex;
