//! [`RemoteLogManager`](state::RemoteLogManager) moves the records of tiered topics to the bucket, and deletes them
//! from both tiers.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the state of `RemoteLogManager`, and the conditions under which it may act |
//! | `tick` | the periodic check that starts all other work, and the status |
//! | `status` | the types that report upload lag and faults |
//! | `identity` | creating the cluster's area in the bucket, and checking its marker |
//! | `lost_range` | when an upload continues past corrupt records |
//! | `aborted` | reading aborted transactions from a follower |
//! | `producers` | the producer state at the end of a remote log |
//! | `upload` | reading closed segments, and uploading them as objects |
//! | `initial_gap` | a failover during the first uploads to a replica whose log starts after them |
//! | `log_change` | the changes that a leader makes to a remote log, and when they are valid |
//! | `commit` | combining the changes of all cores into few metadata changes |
//! | `retention` | local retention on every replica, and total retention on the leader |
//! | `orphans` | the proof that an upload was never committed |
//! | `report` | the facts that brokers report to the metadata, and when they are valid |
//! | `reporter` | committing those reports |
//! | `janitor_state` | the state of the janitor, the one core in the cluster that deletes objects |
//! | `claims` | the janitor's claims, which reveal copies of the cluster |
//! | `sweep` | the janitor's deletion of released objects |
//! | `job` | the backoff of repeated work |
//!
//! No task exists while tiered storage is unused. Otherwise the tick inspects memory only, and spawns a task for each
//! piece of work, so that a slow request delays nothing else. A shutdown does not wait for these tasks, which change
//! nothing once it has begun.
//!
//! # Invariants
//!
//! - A broker uploads and deletes nothing until it has read the cluster's marker from its own bucket.
//! - An object is committed only after it and all objects before it were verified, and only in the leader epoch in
//!   which its records were read.
//! - A local segment is deleted only below the committed end of the remote log or a committed log start offset, unless
//!   uploads are disabled and the remote log is empty.
//! - An object is deleted only after a metadata record has released it, and no copy of the cluster has appeared since.

mod aborted;
mod claims;
mod commit;
mod identity;
mod initial_gap;
mod janitor_state;
mod job;
mod log_change;
mod lost_range;
mod orphans;
mod producers;
mod report;
mod reporter;
mod retention;
pub(crate) mod state;
pub(crate) mod status;
mod sweep;
mod tick;
mod upload;
