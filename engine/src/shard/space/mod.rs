//! Tracks free disk space and decides which writes it allows.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `SpaceMonitor` type, its state and its invariants |
//! | `admission` | Admission control by free disk space |
//! | `turns` | Lets the shards of a nearly full file system use its free space one at a time |
//! | `watch` | Polls the free disk space, releases space when it is low, and logs changes of the space level |

pub(super) mod admission;
pub(super) mod state;
pub(super) mod turns;
pub(super) mod watch;
