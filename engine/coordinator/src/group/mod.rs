//! The group coordinator: membership, partition assignment and committed offsets.
//!
//! One [`Coordinator`] owns the groups of one `__consumer_offsets` partition. It takes a [`GroupRequest`] and the
//! current time, and emits [`Effect`]s: responses to send and records to append. A record changes the state only
//! once it is durable, or when it is replayed.
//!
//! A classic group moves through these states:
//!
//! ```text
//!         a member joins                  all joined, or timeout
//!   Empty ──────────────▶ PreparingRebalance ──────────────▶ CompletingRebalance
//!     ▲                    │        ▲                               │ the leader's assignment
//!     │ no members remain  │        │ membership changes            ▼ is durable
//!     └────────────────────┘        └─────────────────────────── Stable
//! ```
//!
//! | Module | Purpose |
//! |---|---|
//! | `request`, `response` | the coordinator's inputs and outputs |
//! | `limits` | limits on the coordinator's state |
//! | `memory` | the estimate of the coordinator's memory, which counts against the broker's budget |
//! | `sizes` | the memory of an empty group and of a committed offset |
//! | `context` | the timers, appends and effects that group operations use |
//! | `state`, `member`, `classic` | a classic group, its states and its members |
//! | `join`, `sync`, `leave` | JoinGroup, SyncGroup, Heartbeat and LeaveGroup (KIP-345, KIP-394, KIP-814) |
//! | `offsets` | committed offsets |
//! | `activity` | ranks groups for the lag metrics |
//! | `pending_offsets`, `transactions` | transactional offset commits and their completion |
//! | `timers` | deadlines, which exclude any time that the broker was stalled |
//! | `records` | encodes groups and offsets as records |
//! | `consumer` | the consumer group protocol (KIP-848) |
//! | `share`, `share_offsets` | share groups (KIP-932), and the requests for their stored delivery state |
//! | `streams` | streams groups (KIP-1071) |
//! | `reconcile` | moves a consumer or streams member towards its target assignment |
//! | `managed`, `sessions`, `change` | what consumer, share and streams groups have in common |
//! | `heartbeats`, `steps` | plan the updates of those groups, and run them one at a time |
//! | `queued_joins` | lets concurrent joins share one target assignment |
//! | `bridge`, `migrate` | classic members in KIP-848 groups, and migration between the protocols |
//! | `deletion` | deletion and expiry of groups and offsets |
//! | `coordinator` | request routing, replay and admin operations |
//!
//! Invariants:
//! - The generation increases once per completed rebalance.
//! - A member has at most one pending JoinGroup and one pending SyncGroup request.
//! - Only the group leader receives the member list.
//! - An offset commit is acknowledged only after its record is durable.
//! - A restart loses only state that was never acknowledged.

mod activity;
mod bridge;
mod change;
mod classic;
mod consumer;
mod context;
mod coordinator;
mod deletion;
mod heartbeats;
mod join;
mod leave;
mod limits;
mod managed;
mod member;
mod memory;
mod migrate;
mod offsets;
mod pending_offsets;
mod queued_joins;
mod reconcile;
mod records;
mod request;
mod response;
mod sessions;
mod share;
mod share_offsets;
mod sizes;
mod state;
mod steps;
mod streams;
mod sync;
mod timers;
mod transactions;

pub use activity::GroupActivity;
pub use base::{AppendId, Token};
pub use coordinator::{Coordinator, ReplayOutcome, partition_of};
pub use limits::GROUP_ID_BYTES_MAX;
pub use request::{
    CommitOffset, ConsumerHeartbeatRequest, GroupRequest, JoinGroupRequest, LeavingMember, MemberRef,
    OffsetCommitRequest, Protocol, SyncGroupRequest, TransactionEnd, TxnContext,
};
pub use response::{
    ConsumerHeartbeatResponse, DescribedConsumer, DescribedConsumerGroup, DescribedMember, Effect,
    FetchedOffsets, GroupDescription, GroupError, GroupListing, GroupRejection, GroupResponse,
    JoinGroupResponse, JoinedMember, LeaveResult, OffsetAndMetadata, OffsetResult, ShareOffset,
    SyncGroupResponse,
};
pub use share::{
    ShareHeartbeatRequest, ShareStateError, ShareStateOperation, ShareStateRequest, ShareStateResult,
    StoredShareState,
};
pub use state::State;
pub use streams::{StreamsHeartbeatRequest, StreamsHeartbeatResponse, StreamsStatus};
