//! Partition replication. Each core pushes the partitions that it leads to the cores that host their followers, and
//! appends the batches that it receives from other leaders.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the replication state of one core |
//! | `role` | leader and follower transitions, and ISR maintenance |
//! | `stream` | the leader's requests to one core of another broker |
//! | `follow` | how a follower applies replication requests |
//! | `respond` | when a follower responds to the leader |
//! | `data_loss` | what happens when a replica turns out to lack committed records |
//! | `stale_leader` | which client errors become retriable while the leader may have been replaced |
//! | `delete` | DeleteRecords across the ISR |
//! | `repair` | repair of corrupt ranges from other replicas |
//! | `quarantine` | when an only copy that may have lost records returns to service |
//! | `rebuild` | when a corrupt or stale replica is discarded and replicated again |
//! | `counts` | the counts of under-replicated and offline partitions |
//! | `status` | partition counts and quorum status for metrics and admin pages |
//!
//! A leader sends batches while it is still writing them, so all replicas flush concurrently before an `acks=all`
//! request is acknowledged. A follower may therefore hold records that its leader loses in a crash; `ReplicaLog`
//! explains why that is safe.

pub(crate) mod counts;
mod data_loss;
pub(crate) mod delete;
pub(crate) mod follow;
mod quarantine;
mod rebuild;
pub(crate) mod repair;
mod respond;
pub(crate) mod role;
mod stale_leader;
pub(crate) mod state;
mod status;
pub(crate) mod stream;
