//! The heartbeats of share group members, and the requests with which partition leaders load and store a group's
//! delivery state.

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

/// A partition leader's request to load or store the delivery state of one share group in one partition. The request
/// succeeds only after its effect is durable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareStateRequest {
    /// The share group.
    pub group: String,
    /// The partition.
    pub key: PartitionKey,
    /// Identifies the sender. The partition leader chooses a new random ID each time it loads the state, and repeats
    /// that ID in its writes.
    pub owner: Uuid,
    /// The operation.
    pub operation: ShareStateOperation,
}

/// The operation that a [`ShareStateRequest`] performs on the stored delivery state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShareStateOperation {
    /// Reads the delivery state, and makes the sender the only partition leader that may write it.
    Claim {
        /// The sender's leader epoch.
        leader_epoch: LeaderEpoch,
    },
    /// Replaces the delivery state. The sender must be the partition leader that last claimed the state.
    Write {
        /// The write's sequence number. The partition leader increases it for each new snapshot, and may repeat it in
        /// a retry.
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
    /// The partition's leader epoch when the state was written or reset, if known.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Why a [`ShareStateRequest`] failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShareStateError {
    /// The write is stale. Its sender no longer has the right to write this state, or a write with a higher sequence
    /// number came first.
    Fenced,
    /// A partition leader with a higher leader epoch has already loaded the state.
    StaleLeaderEpoch,
    /// A partition leader tried to load the state of a group that does not exist or is not a share group.
    UnknownGroup,
    /// The coordinator has no memory for the state of another partition.
    Full,
    /// A temporary failure. The operation may or may not have taken effect.
    Unavailable,
}

/// The result of a [`ShareStateRequest`]. A successful `Claim` returns the stored state if there is any. A successful
/// `Write` returns `None`.
pub type ShareStateResult = Result<Option<StoredShareState>, ShareStateError>;
