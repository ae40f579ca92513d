//! [`BrokerLiveness`](state::BrokerLiveness) decides which brokers are available. It runs on core 0.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `BrokerLiveness` |
//! | `broker_sessions` | broker registration and fencing |
//! | `unflushed` | tracking topics that may have unflushed acknowledged records |
//! | `reachability` | detecting that the voters cannot connect to this broker |
//! | `membership_fault` | whether this node is in contact, unfenced and voting, for health checks |
//! | `maintenance` | moving leadership off brokers in maintenance mode |
//! | `registration` | comparing the data directory with the previous registration |
//! | `registration_status` | the reason that a starting node has not registered |
//! | `disk_health` | reporting a failed, slow or full disk |
//! | `hung_shards` | reporting a hung shard |
//! | `overload` | distinguishing overload from a slow disk |
//! | `slowdowns` | sharing what slows producers down |
//! | `ack_backlog` | sharing which brokers have an `acks=1` backlog |
//! | `planned_change`, `drain` | replacing a working leader without a loss: the requester's side and the leader's |
//! | `handover` | moving leadership off a degraded broker, and back to preferred leaders |
//! | `shutdown` | giving up all leaderships in a controlled shutdown |
//! | `undrained` | remembering the partitions that a shutdown could not hand over |
//! | `log_dirs` | publishing the health of each log directory |

mod ack_backlog;
mod broker_sessions;
pub(crate) mod disk_health;
mod drain;
mod handover;
mod hung_shards;
mod log_dirs;
pub(crate) mod maintenance;
pub(crate) mod membership_fault;
mod overload;
pub(crate) mod planned_change;
mod reachability;
mod registration;
mod registration_status;
mod shutdown;
mod slowdowns;
pub(crate) mod state;
pub(crate) mod undrained;
mod unflushed;
