//! Partitions that have replicas on other brokers: each core copies what it leads to the cores that follow, and takes what others lead.
//!
//! | file | decides |
//! |---|---|
//! | `state` | what a core remembers of that |
//! | `role` | what this broker is to each of its partitions, and who is in sync with what it leads |
//! | `stream` | what leaves for one core of another broker |
//! | `follow` | what becomes of copies that come |
//! | `answer` | when their leader is told of that |
//! | `data_loss` | what happens when a replica turns out to lack committed records |
//! | `doubt` | what a leader does not deny while another may have taken its place |
//! | `delete` | records are deleted on all in-sync replicas |
//! | `mend` | what is damaged here is put back from others |
//! | `quarantine` | when an only copy that may have lost records returns to service |
//! | `rebuild` | when a corrupt or stale replica is discarded and replicated again |
//! | `counts` | how many partitions lack a leader or in-sync replicas |
//! | `survey` | keeps that up for the pages of the broker |
//!
//! A leader gives what is on its way to its own disk. So each record is flushed on all disks at the same time before an `acks=all` is
//! answered. Followers may have what their leader loses; `shard/replicate` says why that harms nobody.

mod answer;
pub(crate) mod counts;
mod data_loss;
pub(crate) mod delete;
mod doubt;
pub(crate) mod follow;
pub(crate) mod mend;
mod quarantine;
mod rebuild;
pub(crate) mod role;
pub(crate) mod state;
pub(crate) mod stream;
mod survey;
