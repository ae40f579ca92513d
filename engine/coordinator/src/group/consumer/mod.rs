//! The consumer group protocol (KIP-848). The coordinator computes a target assignment, and each member converges
//! on it independently.
//!
//! 1. The group epoch increases when members, subscriptions or topics change.
//! 2. The assignor computes the target assignment for that epoch.
//! 3. Each member revokes the partitions that it loses, then moves to the new epoch. It receives new partitions
//!    as their previous owners revoke them.
//!
//! Heartbeats drive the protocol. Each is evaluated against the current state to produce a *step*: a list of
//! changes that are written as records and applied once durable. A group has one step in flight at a time, and
//! other requests queue until it completes. Replay applies the same changes.
//!
//! | Module | Purpose |
//! |---|---|
//! | `member` | a member's metadata and current assignment |
//! | `state` | the group's members and target assignment |
//! | `change` | state changes and their records |
//! | `heartbeat` | validates and handles ConsumerGroupHeartbeat |
//! | `member_update` | computes a step: epoch, target assignment and reconciliation |
//! | `classic` | classic protocol members during a migration |
//! | `topics` | resolves subscriptions to topics and hashes them |
//! | `patterns` | matches regular expression subscriptions |
//! | `repair` | repairs a group whose replayed records are inconsistent |
//! | `assign` | the `uniform` and `range` assignors |
//! | `managed` | the coordinator's interface: timeouts and the validation of offset commits |
//!
//! Invariants:
//! - A partition has at most one owner, including while it is being revoked.
//! - Member epoch ≤ target assignment epoch ≤ group epoch.
//! - Only a member in [`Phase::Revoking`] has partitions pending revocation.

mod assign;
mod change;
mod classic;
mod heartbeat;
mod managed;
mod member;
mod member_update;
mod patterns;
mod repair;
mod state;
mod topic_regex;
mod topics;

pub(super) use change::{Change, by_topic, of_topics, read};
pub(super) use classic::{CONSUMER, assignment_of, parts_of};
pub(super) use heartbeat::check;
pub(super) use member::{ClassicMemberState, CurrentAssignment, Member, PartitionSet};
pub(super) use patterns::Patterns;
pub(super) use state::ConsumerGroup;
pub(super) use topics::hash_topics;
