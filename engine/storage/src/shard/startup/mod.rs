//! Checking, recovering and salvaging a log directory before the shard opens.
//!
//! | Module | Component | Purpose |
//! |---|---|---|
//! | `inventory` | | Records which files must exist, and checks a directory before recovery |
//! | `recovery` | | Rebuilds a shard from its checkpoints and journal at startup |
//! | `salvage` | | Rebuilds an incomplete log directory offline, from the files that remain |

pub(super) mod inventory;
pub(super) mod recovery;
pub(super) mod salvage;
