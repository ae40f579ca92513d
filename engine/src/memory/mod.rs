//! Divides the broker's memory. Both steps are pure functions of figures that the server reads from the system.
//!
//! | Module | Purpose |
//! |---|---|
//! | `plan` | derives every share from the memory limit at startup |
//! | `pressure` | derives the record cache's current limit from the memory that is still available |

mod plan;
mod pressure;

pub use plan::{MemoryPlan, MemorySettings, OversizedPool};
pub use pressure::{CacheSize, MemorySample};

const MIB: u64 = 1024 * 1024;
