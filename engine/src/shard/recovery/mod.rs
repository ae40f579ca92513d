//! Recovery: how a core begins after whatever happened.
//!
//! | file | decides |
//! |---|---|
//! | `places` | whether each core can recover by itself |
//! | `recover` | journals are replayed into segments, and new checkpoints void them |
//! | `state` | what that has in memory |
//! | `replay` | the frames of a core in order |
//! | `replay_file` | one journal file, around what the disk cannot read |
//! | `make_sure` | what was read of a journal is what later starts read |
//! | `apply` | what an entry does to its partition |
//! | `conclude` | the new checkpoints, and what is kept aside |
//! | `cores_gone` | there are fewer cores than before |
//! | `report` | what was found and done |
//! | `error` | why a directory cannot be recovered, and what to do |

mod apply;
mod conclude;
pub(super) mod cores_gone;
pub(super) mod error;
mod make_sure;
mod places;
pub(super) mod recover;
pub(super) mod replay;
pub(super) mod replay_file;
pub(super) mod report;
mod state;
