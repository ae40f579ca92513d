//! Startup recovery: rebuilds each core's state from its checkpoints and journal.
//!
//! | File | Purpose |
//! |---|---|
//! | `missing_files` | refuses, or takes replicas offline, if the inventory check finds a difference |
//! | `ownership` | checks whether each core can recover independently |
//! | `recover` | entry points; replays journals into segments |
//! | `state` | the in-memory state of a recovery |
//! | `coverage` | the frames and files that a checkpoint makes unnecessary to read |
//! | `merge` | merges the frames of a core's two lanes |
//! | `replay` | reads one lane's frames in sequence order |
//! | `read_frame` | the outcomes of reading one frame |
//! | `replay_file` | reads one journal file, working around unreadable blocks |
//! | `headless` | detects that the newest journal file has lost both its header and its first frame |
//! | `reconstructed` | decides whether a journal file's first frame may stand in for its header |
//! | `stabilize` | ensures that later starts read the same journal contents |
//! | `apply` | applies a journal entry to its partition |
//! | `backlog` | restores the backlog, and backfills partitions that change cores |
//! | `stray_filter`, `strays` | recognize and set aside the replicas that the metadata does not assign to the directory |
//! | `numbering` | chooses the sequence number and incarnation with which a lane continues |
//! | `finish` | writes new checkpoints and sets corrupt files aside |
//! | `removed_cores` | cleans up after the core count is reduced |
//! | `report` | the summary of a recovery |
//! | `error` | recovery errors and their remedies |

mod apply;
mod backlog;
pub(in crate::shard) mod coverage;
pub(in crate::shard) mod error;
mod finish;
mod flushed_frames;
mod headless;
pub(in crate::shard) mod merge;
mod missing_files;
mod numbering;
mod ownership;
pub(in crate::shard) mod read_frame;
mod reconstructed;
pub(in crate::shard) mod recover;
pub(in crate::shard) mod removed_cores;
pub(in crate::shard) mod replay;
pub(in crate::shard) mod replay_file;
pub(in crate::shard) mod report;
mod stabilize;
mod state;
pub(in crate::shard) mod stray_filter;
mod strays;
