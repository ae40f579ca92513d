//! The two rebalance protocols, and how a member leaves its group in each.

use wire::{ErrorCode, consumer_group_heartbeat, leave_group};

use super::requests::MemberIdentity;
use crate::{Client, ClientError};

/// Kafka's `group.protocol`.
#[derive(
    Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "kebab-case")]
pub enum GroupProtocol {
    /// JoinGroup and SyncGroup, with client-side assignment.
    #[default]
    Classic,
    /// ConsumerGroupHeartbeat, with server-side assignment (KIP-848).
    Consumer,
}

impl std::fmt::Display for GroupProtocol {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            GroupProtocol::Classic => "classic",
            GroupProtocol::Consumer => "consumer",
        })
    }
}

/// Removes a member from its group. `client` must be connected to the coordinator.
pub fn leave(
    client: &mut Client,
    member: &MemberIdentity,
    protocol: GroupProtocol,
) -> Result<ErrorCode, ClientError> {
    if protocol == GroupProtocol::Classic {
        return Ok(client.call::<_, leave_group::Response<'_>>(&member.leave())?.error_code);
    }
    Ok(client.call::<_, consumer_group_heartbeat::Response<'_>>(&member.consumer_leave())?.error_code)
}
