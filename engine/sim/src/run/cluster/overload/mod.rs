//! Overload: producers offer more than the brokers' links, disks or CPUs can carry.
//!
//! | Module | Purpose |
//! |---|---|
//! | `limit` | the scarce resource, and the capacity that it leaves |
//! | `load` | pipelining producers, with their throughput and latencies |
//! | `probes` | light clients whose requests must complete |
//! | `monitor` | checks the invariants |
//! | `scenario` | the steps that random runs and scripted tests share |
//! | `sickness` | one sick broker, and the throughput that producers must regain |
//! | `planned_change` | leader changes that must lose no `acks=1` record |
//! | `episode` | the overload of a random run |
//!
//! Invariants while no fault is active:
//! - No controller is elected, and no broker is fenced or reports a slow disk.
//! - Leadership moves only to preferred leaders, and no ISR shrinks, except that of a topic with `acks=1` load.
//! - No produce request fails, and every load makes progress.
//! - The requests that brokers have read but not acknowledged are bounded by a few seconds of capacity.
//! - Offset commits, transactions and topic creations complete, and a group member keeps its session.
//!
//! A CPU limit is shared by a broker's cores, so a broker with twice the cores of another is sick for its partitions. A
//! disk limit applies to each disk, so the same holds for a broker with half the disks of another. Such a broker may be
//! marked as slow. It then hands over its roles, and producers may get `NOT_LEADER_OR_FOLLOWER`, or lose their
//! connection if they use `acks=1`. Several such brokers keep their roles, but may leave ISRs.

mod episode;
mod limit;
mod load;
mod monitor;
mod planned_change;
mod probes;
mod scenario;
mod sickness;

pub(super) use episode::OverloadPlan;
pub use limit::Limit;
pub use load::{Load, LoadShape, Pace};
pub use planned_change::PlannedChange;
pub use scenario::{Scenario, script};
pub use sickness::{Sickness, check_recovered};
