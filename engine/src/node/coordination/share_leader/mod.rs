//! [`ShareLeader`](state::ShareLeader) serves share groups (KIP-932) for the partitions that this core leads.
//!
//! | file | responsibility |
//! |---|---|
//! | `state` | the loaded share partitions of a core, and the checks that they are still led here |
//! | `partition` | one loaded share partition: its records, and how much of their state is durable |
//! | `waiters` | the queue of fetches that wait for a share partition |
//! | `lifecycle` | the task of a share partition: loading, storing, lock expiry, dead letters and unloading |
//! | `resume` | loading the share partitions that have pending dead letters |
//! | `stalls` | reporting the share partitions whose dead letters cannot be written |
//! | `poll` | finding the partitions that have records for a fetch |
//! | `batches` | classifying the batches of a read, and selecting the acquired ones |
//! | `acquire` | reading and locking records |
//! | `fetch` | a fetch across cores: its long poll and its limits |
//! | `acknowledge` | acknowledgements, and releasing the locks of a closed session |
//!
//! Invariants:
//!
//! - An acknowledgement is confirmed only after a snapshot that includes it is durable.
//! - A session gets a partition's records only after a write that began after the session added the partition. That
//!   write fails if the group's offsets were reset, or if another leader has claimed the state.
//! - Leadership and the session are checked after a read, with no await before its records are locked.

pub(crate) mod acknowledge;
pub(crate) mod acquire;
mod batches;
pub(crate) mod fetch;
mod lifecycle;
mod partition;
mod poll;
mod resume;
mod stalls;
pub(crate) mod state;
mod waiters;
