//! The heartbeats of share group members, and the requests with which partition leaders load and store their state.

use std::collections::BTreeSet;

use base::{LeaderEpoch, PartitionKey};
use uuid::Uuid;

use crate::share::ShareSnapshot;

/// ShareGroupHeartbeat. A field that is `None` is unchanged since the previous heartbeat.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ShareHeartbeatRequest {
    /// The group ID.
    pub group: String,
    /// The member ID, which the client generates.
    pub member: String,
    /// The member epoch: 0 to join and -1 to leave.
    pub epoch: i32,
    /// The member's `client.rack`.
    pub rack: Option<String>,
    /// The subscription.
    pub topics: Option<BTreeSet<String>>,
    /// The member's `client.id`.
    pub client_id: String,
    /// The member's address.
    pub client_host: String,
}

impl ShareHeartbeatRequest {
    /// The heap memory that the request holds while it is queued.
    pub(crate) fn bytes(&self) -> usize {
        let texts =
            [&self.group, &self.member, &self.client_id, &self.client_host].into_iter().chain(&self.rack);
        texts.chain(self.topics.iter().flatten()).map(|text| size_of::<String>() + text.len()).sum()
    }
}

/// An operation on the state of one group in one partition. It is durable before it succeeds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareStateRequest {
    /// The share group.
    pub group: String,
    /// The partition.
    pub key: PartitionKey,
    /// A random ID that the leader chooses for each claim.
    pub owner: Uuid,
    /// The operation.
    pub operation: ShareStateOperation,
}

/// See [`ShareStateRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShareStateOperation {
    /// Takes ownership of the state and reads it.
    Claim {
        /// The sender's leader epoch.
        leader_epoch: LeaderEpoch,
    },
    /// Replaces the state.
    Write {
        /// Increases with each snapshot of an owner. A retry may repeat it.
        sequence: u64,
        /// The new state.
        snapshot: ShareSnapshot,
    },
}

/// The stored state of a group in a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredShareState {
    /// The state.
    pub snapshot: ShareSnapshot,
    /// The leader epoch in which it was written or reset, if that is known.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Why a [`ShareStateRequest`] failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShareStateError {
    /// The sender is not the owner, or a write with a higher sequence number came first.
    Fenced,
    /// A leader with a higher epoch has claimed the state.
    StaleLeaderEpoch,
    /// A claim names a group that does not exist or is not a share group.
    UnknownGroup,
    /// The coordinator has no memory for the state of another partition.
    Full,
    /// A temporary failure. The operation may or may not have taken effect.
    Unavailable,
}

/// A successful claim returns the stored state if there is any. A write returns `None`.
pub type ShareStateResult = Result<Option<StoredShareState>, ShareStateError>;
