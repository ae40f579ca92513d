//! [`ReplicaManager`](state::ReplicaManager) decides which partitions a core leads, and pushes their batches to the
//! cores that host the followers. It is the only component that sets a replica's role in the shard.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `ReplicaManager` |
//! | `throttle` | replication throttles for replicas that are catching up |
//! | `role` | leader and follower transitions |
//! | `progress` | the high watermark and ISR maintenance |
//! | `request` | building a replication request |
//! | `stream` | the leader's requests to one core of another broker |
//! | `stream_state` | the queues and the window of such a stream |
//! | `health` | whether a follower is fit for the ISR, and how long it may lag |
//! | `leader_acks` | the backlog of `acks=1` records, and their drain |
//! | `missed_deletion` | how a new leader applies a DeleteRecords that it missed |
//! | `remote_end` | what a new leader does if its log lacks or contradicts uploaded records |
//! | `local_start` | how a leader starts a follower at a tiered partition's local log start offset |
//! | `lost_range` | what a leader sends in place of batches that no replica can read |
//! | `data_loss` | what the leader does when it lacks committed records |
//! | `stale_leader` | which client errors become retriable while the leader may have been replaced |
//! | `full_disks` | what leaders and followers do when too few replicas have free disk space |
//! | `expired_tail` | retention of uncommitted records that fit on no follower |
//! | `delete` | DeleteRecords across the ISR |
//! | `tiered_delete` | DeleteRecords on a tiered partition |
//! | `counts` | the counts of under-replicated and offline partitions |
//! | `status` | partition counts and log reports |
//! | `produce` | appending produced batches, including those from other cores |
//! | `roll_holds` | making producers wait while their partition has too many pending segment rolls |
//!
//! A leader sends batches while it is still writing them, so all replicas flush concurrently before an `acks=all`
//! request is acknowledged. A follower may therefore hold records that its leader loses in a crash; `ReplicaLog`
//! explains why that is safe.

pub(crate) mod counts;
pub(crate) mod data_loss;
mod delete;
mod expired_tail;
mod full_disks;
mod health;
pub(crate) mod leader_acks;
mod local_start;
mod lost_range;
mod missed_deletion;
mod produce;
mod progress;
mod remote_end;
mod request;
mod role;
mod roll_holds;
mod stale_leader;
pub(crate) mod state;
mod status;
mod stream;
mod stream_state;
mod throttle;
mod tiered_delete;
