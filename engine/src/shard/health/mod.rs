//! A shard's health: offline state, free disk space, wall clock jumps and statistics.
//!
//! | File | Purpose |
//! |---|---|
//! | `state` | a core's disk space state |
//! | `offline_state` | the reasons why a core is offline |
//! | `offline` | takes a core offline and back online |
//! | `directory` | handles a lost or read-only data directory |
//! | `space` | decides which appends the free space allows |
//! | `space_watch` | polls the free space and manages the ballast file |
//! | `shard_clock` | a core's clock state |
//! | `clock` | detects wall clock jumps and persists the trusted time |
//! | `counters` | defines the counters and gauges |
//! | `stats` | collects their current values |

pub(super) mod clock;
pub(super) mod counters;
pub(super) mod directory;
pub(super) mod offline;
pub(super) mod offline_state;
pub(super) mod shard_clock;
pub(super) mod space;
pub(super) mod space_watch;
pub(super) mod state;
pub(super) mod stats;
