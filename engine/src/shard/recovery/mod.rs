//! Startup recovery: rebuilds each core's state from its checkpoints and journal.
//!
//! | File | Purpose |
//! |---|---|
//! | `ownership` | checks whether each core can recover independently |
//! | `recover` | entry points; replays journals into segments |
//! | `state` | the in-memory state of a recovery |
//! | `replay` | reads a core's frames in sequence order |
//! | `replay_file` | reads one journal file, working around unreadable blocks |
//! | `stabilize` | ensures that later starts read the same journal contents |
//! | `apply` | applies a journal entry to its partition |
//! | `finish` | writes new checkpoints and sets corrupt files aside |
//! | `removed_cores` | cleans up after the core count is reduced |
//! | `report` | the summary of a recovery |
//! | `error` | recovery errors and their remedies |

mod apply;
pub(super) mod error;
mod finish;
mod ownership;
pub(super) mod recover;
pub(super) mod removed_cores;
pub(super) mod replay;
pub(super) mod replay_file;
pub(super) mod report;
mod stabilize;
mod state;
