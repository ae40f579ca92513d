//! Basic types for all other modules: identifiers, offsets, epochs and time. The folder also holds clock jump
//! detection, small utilities and the simulator's fault injection hooks.
//!
//! Values that could be confused have distinct types: an [`Offset`] is not a file position, and an [`Instant`] is
//! not a wall-clock time.

mod buggify;
mod clock;
mod ids;
mod log_limiter;
mod planted;
mod present;
mod shared_map;
mod signal;
mod time;
mod token;
mod unended;

#[cfg(feature = "buggify")]
pub use buggify::{Decide, decide};
pub use buggify::{HAS_SITES, Site, buggify};
pub use clock::{ClockGuard, ClockNews, ClockReport, JUMP_MS, RememberedTime, STEADY};
pub use ids::{
    CoreId, LeaderEpoch, NodeId, Offset, PartitionKey, ProducerEpoch, ProducerId, TopicId, VoterId,
};
pub use log_limiter::LogRateLimiter;
#[cfg(all(feature = "planted", debug_assertions))]
pub use planted::plant;
pub use planted::{Bug, planted};
pub use present::{FIRST_DAY, KnownTime, OFF_MAX, Present, is_unset};
pub use shared_map::SharedMap;
pub use signal::{Signal, Wait};
pub use time::{Instant, Now, WallMs};
pub use token::{AppendId, Token};
pub use unended::Verification;
