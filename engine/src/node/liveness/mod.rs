//! [`BrokerLiveness`](state::BrokerLiveness) decides which brokers are available. It runs on core 0.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `BrokerLiveness` |
//! | `sessions` | broker registration, fencing and preferred leader election |
//! | `unflushed` | tracking topics that may have unflushed acknowledged records |
//! | `reachability` | detecting that the voters cannot connect to this broker |
//! | `disk_health` | reporting a failed, slow or full disk |

pub(crate) mod disk_health;
mod reachability;
mod sessions;
pub(crate) mod state;
mod unflushed;
