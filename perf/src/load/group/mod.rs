//! Consumer group membership. `ringlog consume` and `ringlog group` share the public modules.
//!
//! | File | Purpose |
//! |---|---|
//! | `assignment`, `range_assignor` | Assignments in the classic protocol |
//! | `requests` | Builds group requests and reads their responses |
//! | `channel` | One typed request at a time to the coordinator, with timeouts |
//! | `protocol` | Joining and heartbeats, classic and KIP-848 |
//! | `positions` | A consumer's partitions and fetch offsets |
//! | `member` | Applies assignments and commits offsets without blocking |
//! | `share_member` | Creates share groups, and sends their heartbeats without blocking |
//! | `stats` | Commit latency, lag and rebalance pauses |
//! | `cleanup` | Leaves and deletes groups after the run |

pub mod assignment;
mod channel;
pub(super) mod cleanup;
pub(super) mod member;
pub(super) mod positions;
mod protocol;
pub mod range_assignor;
pub mod requests;
pub(super) mod share_member;
mod stats;

pub use cleanup::leave;
pub use stats::GroupStats;
