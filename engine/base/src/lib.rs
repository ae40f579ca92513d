//! The types that every other crate uses: identifiers, offsets, epochs, time, [record batches](record) and the
//! [I/O traits](io). The crate also holds clock jump detection and the simulator's fault injection hooks.
//!
//! Values that could be confused have distinct types: an [`Offset`] is not a file position, and an [`Instant`] is
//! not a wall-clock time.

pub mod io;
pub mod record;

mod budget;
mod buggify;
mod clock;
mod ids;
mod log_limiter;
mod planted;
mod shared_map;
mod signal;
mod time;
mod time_estimate;
mod token;
mod tombstones;
mod txn_verification;

pub use budget::{BudgetAccount, SharedBudget};
#[cfg(all(feature = "buggify", debug_assertions))]
pub use buggify::{BuggifyHook, decide};
pub use buggify::{HAS_SITES, Site, buggify};
pub use clock::{ClockEvent, ClockGuard, ClockReport, JUMP_MS, PersistedTime, STEADY};
pub use ids::{
    CoreId, LeaderEpoch, NodeId, Offset, PartitionKey, ProducerEpoch, ProducerId, TopicId, VoterId,
};
pub use log_limiter::LogRateLimiter;
#[cfg(all(feature = "planted", debug_assertions))]
pub use planted::plant;
pub use planted::{Bug, planted};
pub use shared_map::SharedMap;
pub use signal::{Signal, Wait};
pub use time::{Instant, Now, WallMs};
pub use time_estimate::{FIRST_DAY, KnownTime, OFF_MAX, TimeEstimate, is_unset};
pub use token::{AppendId, Token};
pub use tombstones::Tombstones;
pub use txn_verification::Verification;
