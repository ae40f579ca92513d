//! Flow control for replication, without I/O. `docs/internals/replication.md` describes how the parts work together.
//!
//! | file | responsibility |
//! |---|---|
//! | `drain` | how many bytes may be outstanding, given the recent drain rate |
//! | `produce_window` | which produce request is admitted next |
//! | `stream_window` | how in-sync and catch-up requests share a stream to one follower core |
//! | `partition_queue` | which partition a stream serves next |
//! | `follower_health` | whether a follower broker is far slower than the others, or cannot catch up with the producers |
//! | `probation` | when a sick disk or follower counts as recovered |
//! | `slowdown` | what slows producers down, in words for the operator |
//! | `slowdown_reports` | which brokers are to blame, given the reports of all brokers |

mod drain;
mod follower_health;
mod partition_queue;
mod probation;
mod produce_window;
mod slowdown;
mod slowdown_reports;
mod stream_window;

pub use drain::{Horizon, RecentBytes};
pub use follower_health::{
    FollowerHealth, FollowerSample, FollowerVerdict, RateReport, SAMPLE_INTERVAL, SaturatedRate,
    responding_lag_max,
};
pub use partition_queue::{PartitionQueue, QueueCursor};
pub use probation::Probation;
pub use produce_window::{ProduceWindow, WindowEntry};
pub use slowdown::{Slowdown, SlowdownCause};
pub use slowdown_reports::SlowdownReports;
pub use stream_window::{StreamWindow, Traffic};
