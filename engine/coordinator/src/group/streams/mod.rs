//! The streams group protocol (KIP-1071).
//!
//! It works like the [consumer protocol](super::consumer), but assigns *tasks*. A task is one partition number of one
//! subtopology. A member is a stream thread, and the members of one application instance share a process ID.
//!
//! | Module | Purpose |
//! |---|---|
//! | `limits` | limits on topologies and members |
//! | `task` | task IDs, roles and sets |
//! | `topology` | the topology that members submit, and its validation |
//! | `layout` | derives partition counts, tasks and missing topics from a topology and the metadata |
//! | `messages`, `validate` | heartbeat requests and responses |
//! | `member`, `state` | the state of a member and a group |
//! | `change` | state changes and their records |
//! | `assign` | the `sticky` assignor |
//! | `heartbeat` | identifies and fences members, and removes them |
//! | `draft` | computes a step: epoch, target assignment, reconciliation and response |
//! | `endpoints` | the partitions behind each interactive-query endpoint |
//! | `describe` | StreamsGroupDescribe |
//!
//! Invariants, which include tasks that are being revoked:
//! - At most one member holds a task as active.
//! - A process holds a task at most once, because its members share the task's state directory.
//! - Member epoch ≤ target assignment epoch ≤ group epoch.

mod assign;
mod change;
mod describe;
mod draft;
mod endpoints;
mod heartbeat;
mod layout;
mod limits;
mod member;
mod messages;
mod state;
mod task;
mod topology;
mod validate;

pub(super) use change::{Change, read};
pub use messages::{StreamsHeartbeatRequest, StreamsHeartbeatResponse, StreamsStatus};
pub(super) use state::StreamsGroup;
pub(super) use validate::check;
