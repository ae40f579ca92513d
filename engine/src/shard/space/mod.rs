//! Tracks free disk space and decides which writes it allows.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | The `SpaceMonitor` type, its state and its invariants |
//! | `admission` | Admission control by free disk space |
//! | `watch` | Polls the free disk space, releases space when it is low, and logs changes of the space level |

pub(super) mod admission;
pub(super) mod state;
pub(super) mod watch;
