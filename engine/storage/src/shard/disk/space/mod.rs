//! Tracks free disk space and decides which writes it allows.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `SpaceMonitor` type, its state and its invariants |
//! | `admission` | Admission control by free disk space |
//! | `preallocation` | Bounds the space that active segment files hold beyond their records |
//! | `turns` | Lets the shards of a nearly full file system use its free space one at a time |
//! | `unused` | The count of the space that active segment files hold beyond their records |
//! | `watch` | Polls the free disk space, releases space when it is low, and logs changes of the space level |

pub(in crate::shard) mod admission;
pub(in crate::shard) mod preallocation;
pub(in crate::shard) mod state;
pub(in crate::shard) mod turns;
pub(in crate::shard) mod unused;
pub(in crate::shard) mod watch;
