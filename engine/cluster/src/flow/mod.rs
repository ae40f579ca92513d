//! Flow control for replication, without I/O. `docs/internals/replication.md` describes how the parts work together.
//!
//! | file | responsibility |
//! |---|---|
//! | `drain` | how many bytes may be outstanding, given the recent drain rate |
//! | `produce_window` | which produce request is admitted next |
//! | `stream_window` | how in-sync and catch-up requests share a stream to one follower core |
//! | `partition_queue` | which partition a stream serves next |
//! | `follower_history` | whether a follower broker is the bottleneck, or cannot catch up with the producers |

mod drain;
mod follower_history;
mod partition_queue;
mod produce_window;
mod stream_window;

pub use drain::{Horizon, RecentBytes};
pub use follower_history::{FollowerHistory, FollowerSample, FollowerVerdict, SAMPLE_INTERVAL};
pub use partition_queue::{PartitionQueue, QueueCursor};
pub use produce_window::{ProduceWindow, WindowEntry};
pub use stream_window::{StreamWindow, Traffic};
