//! Consumer group membership. Requests and assignments come from [`client::group`].
//!
//! | File | Purpose |
//! |---|---|
//! | `channel` | One typed request at a time to the coordinator, with timeouts |
//! | `protocol` | Joining and heartbeats, classic and KIP-848 |
//! | `positions` | A consumer's partitions and fetch offsets |
//! | `member` | Applies assignments and commits offsets without blocking |
//! | `restart_schedule` | When each member of a group restarts |
//! | `share_member` | Creates share groups, and sends their heartbeats without blocking |
//! | `stats` | Commit latency, lag and rebalance pauses |
//! | `share_stats` | Deliveries and acknowledgements of share groups |
//! | `cleanup` | Leaves and deletes groups after the run |

mod channel;
pub(super) mod cleanup;
pub(super) mod member;
pub(super) mod positions;
mod protocol;
mod restart_schedule;
pub(super) mod share_member;
mod share_stats;
mod stats;

pub use share_stats::ShareStats;
pub use stats::GroupStats;
