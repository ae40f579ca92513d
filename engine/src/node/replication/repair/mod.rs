//! [`ReplicaRepair`](state::ReplicaRepair) restores corrupt or stale replicas from other brokers.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `ReplicaRepair` |
//! | `ranges` | repair of corrupt ranges from other replicas |
//! | `rebuild` | when a corrupt or stale replica is discarded and replicated again |
//! | `handover` | replacing a corrupt leader whose followers cannot catch up |
//! | `lost_ranges` | replication and rebuilds past ranges that no replica can repair |
//! | `other_history` | finding different records with the same leader epoch |
//! | `leader_check` | verifying the leader's log before a removed replica is deleted |
//! | `sample` | reading one batch header from a partition's leader |

mod handover;
mod leader_check;
mod lost_ranges;
mod other_history;
mod ranges;
pub(crate) mod rebuild;
mod sample;
pub(crate) mod state;
