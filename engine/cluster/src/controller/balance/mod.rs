//! Plans replica moves for `ringlog cluster rebalance` and `ringlog cluster decommission`.
//!
//! | File | Responsibility |
//! |---|---|
//! | `cost` | the cost function that every move must reduce |
//! | `plan` | the greedy search for moves |
//! | `swap` | replica swaps between two brokers, for when no single move helps |
//! | `topics` | evening out the replicas of each topic |
//! | `leaders` | evening out the preferred leaders of each topic |
//! | `steps` | grouping moves into batches, and estimating their duration |
//!
//! The planner needs only the brokers and sizes that the Kafka protocol reports, so it works for any Kafka cluster.

mod cost;
mod leaders;
mod plan;
mod steps;
mod swap;
#[cfg(test)]
mod tests;
mod topics;

use base::NodeId;
pub use cost::{PlacementCost, placement_cost};
pub use leaders::spread_leaders;
pub use plan::{PartitionMove, RebalancePlan, plan, plan_decommission};
pub use steps::{duration, steps};
pub use topics::spread_replicas;

/// How the rebalance planner treats a broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BrokerAvailability {
    /// Replicas can move to and from the broker.
    Active,
    /// The broker is being decommissioned, so all of its replicas must move.
    Leaving,
    /// The broker is unreachable. It keeps its replicas and receives no new ones.
    Unreachable,
}

/// A broker in the rebalance planner's input.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PlannerBroker {
    /// The broker ID.
    pub node: NodeId,
    /// The broker's rack. All brokers without a rack count as one rack.
    pub rack: Option<String>,
    /// The disk space available to partitions, in bytes, if known. See [`usable_capacity`].
    pub capacity: Option<u64>,
    /// Whether the broker is active, leaving or unreachable.
    pub availability: BrokerAvailability,
}

/// A partition in the rebalance planner's input.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PlannerPartition {
    /// The assigned brokers, preferred leader first.
    pub replicas: Vec<NodeId>,
    /// The size of one replica.
    pub bytes: u64,
    /// Whether the partition must not move, because it is already being reassigned or has no replica to copy from.
    pub is_fixed: bool,
    /// Whether the replication factor may be reduced if too few brokers remain.
    pub may_shrink: bool,
}

/// The percentage of each disk that a plan leaves free.
const FREE_PERCENT: u64 = 10;

/// Returns how many bytes partitions may use on a disk. The disk has `total` bytes, of which `free` are free and
/// `held` are already used by partitions.
#[must_use]
pub fn usable_capacity(total: u64, free: u64, held: u64) -> u64 {
    free.saturating_add(held).saturating_sub(total / 100 * FREE_PERCENT)
}
