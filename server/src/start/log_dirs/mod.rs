//! Opens the directories of `log.dirs` and `metadata.log.dir`.
//!
//! A directory is identified by its `node.json`, not by its path or its position in the list.
//!
//! | File | Purpose |
//! |---|---|
//! | `survey` | Finds the metadata directory, and rejects duplicate, nested and foreign directories |
//! | `locked` | Locks the directories, formats new ones and takes failed ones offline |
//! | `prepare` | Checks that one directory can be written |
//! | `roster` | Remembers the directories of the previous start and their mount points |
//! | `deadline` | Limits how long a hung disk can delay these steps |
//! | `stored` | Identifies directories for offline commands |

mod deadline;
mod locked;
mod prepare;
mod roster;
mod stored;
mod survey;
#[cfg(test)]
mod tests;

pub(super) use deadline::run_each;
pub(super) use locked::{LockedDirs, planned};
pub(super) use roster::KnownDir;
pub use stored::StoredDirs;
