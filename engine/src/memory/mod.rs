//! Divides the broker's memory. All steps are pure functions of figures that the server reads from the system.
//!
//! | Module | Purpose |
//! |---|---|
//! | `plan` | derives the guaranteed minimums and the shared budget from the memory limit at startup |
//! | `pressure` | derives the current sizes of the record cache and the shared budget from the available memory |
//! | `cache_shares` | divides the record cache between the shards |

mod cache_shares;
mod plan;
mod pressure;

pub use cache_shares::{CacheDemand, divide_cache};
pub use plan::{MemoryPlan, MemorySettings, OversizedPool};
pub use pressure::{CacheSize, MemorySample, resize_shared_budget};

const MIB: u64 = 1024 * 1024;
