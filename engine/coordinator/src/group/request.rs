//! The group coordinator's request types.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::{Offset, PartitionKey, ProducerEpoch, ProducerId, TopicId, Verification};
use bytes::Bytes;

use super::share::{ShareHeartbeatRequest, ShareStateRequest};
use super::streams::StreamsHeartbeatRequest;

/// A request to the group coordinator. The request owns its strings, because it may stay queued after its network
/// buffer is freed.
#[derive(Clone, Debug)]
pub enum GroupRequest {
    /// JoinGroup.
    Join(JoinGroupRequest),
    /// SyncGroup. The leader's request carries the assignments of all members.
    Sync(SyncGroupRequest),
    /// Heartbeat, in the classic protocol.
    Heartbeat(MemberRef),
    /// ConsumerGroupHeartbeat (KIP-848).
    ConsumerHeartbeat(ConsumerHeartbeatRequest),
    /// ShareGroupHeartbeat.
    ShareHeartbeat(ShareHeartbeatRequest),
    /// StreamsGroupHeartbeat.
    StreamsHeartbeat(Box<StreamsHeartbeatRequest>),
    /// Requests from partition leaders to load or store the delivery state of this coordinator's share groups. All
    /// requests are written in one append.
    ShareState(Vec<ShareStateRequest>),
    /// AlterShareGroupOffsets.
    AlterShareOffsets {
        /// The group, which is created if it does not exist.
        group: String,
        /// The new start offsets.
        offsets: BTreeMap<PartitionKey, Offset>,
    },
    /// DeleteShareGroupOffsets.
    DeleteShareOffsets {
        /// The group ID.
        group: String,
        /// The topics whose state is deleted.
        topics: BTreeSet<TopicId>,
    },
    /// LeaveGroup.
    Leave {
        /// The group ID.
        group: String,
        /// The members that leave.
        members: Vec<LeavingMember>,
    },
    /// OffsetCommit or TxnOffsetCommit.
    Commit(OffsetCommitRequest),
    /// A transaction marker, which applies or discards the offsets committed in that transaction.
    EndTransaction(TransactionEnd),
    /// DeleteGroups, which deletes a group and all its offsets.
    Delete {
        /// The group ID.
        group: String,
    },
    /// OffsetDelete, which deletes the offsets of some partitions.
    DeleteOffsets {
        /// The group ID.
        group: String,
        /// The partitions.
        partitions: Vec<(String, i32)>,
    },
}

impl GroupRequest {
    /// Returns the group ID, or an empty string if the request is not for a single group.
    pub(super) fn group(&self) -> &str {
        match self {
            GroupRequest::Join(ask) => &ask.who.group,
            GroupRequest::Sync(ask) => &ask.who.group,
            GroupRequest::Heartbeat(who) => &who.group,
            GroupRequest::ConsumerHeartbeat(ask) => &ask.group,
            GroupRequest::Commit(ask) => &ask.who.group,
            GroupRequest::ShareHeartbeat(request) => &request.group,
            GroupRequest::StreamsHeartbeat(request) => &request.group,
            GroupRequest::Leave { group, .. }
            | GroupRequest::AlterShareOffsets { group, .. }
            | GroupRequest::DeleteShareOffsets { group, .. }
            | GroupRequest::Delete { group }
            | GroupRequest::DeleteOffsets { group, .. } => group,
            GroupRequest::EndTransaction(_) | GroupRequest::ShareState(_) => "",
        }
    }

    /// The member ID, if this is a heartbeat of a consumer, share or streams group.
    #[must_use]
    pub fn heartbeating_member(&self) -> Option<&str> {
        match self {
            GroupRequest::ConsumerHeartbeat(request) => Some(&request.member),
            GroupRequest::ShareHeartbeat(request) => Some(&request.member),
            GroupRequest::StreamsHeartbeat(request) => Some(&request.member),
            _ => None,
        }
    }

    /// Returns the memory that the request uses while it is queued.
    pub(super) fn bytes(&self) -> usize {
        let text = |t: &Option<String>| t.as_ref().map_or(0, String::len);
        let more = match self {
            GroupRequest::Join(ask) => ask.who.bytes() + ask.bytes(),
            GroupRequest::Sync(ask) => {
                let part =
                    |(id, part): &(String, Bytes)| size_of::<(String, Bytes)>() + id.len() + part.len();
                ask.who.bytes()
                    + text(&ask.protocol_type)
                    + text(&ask.protocol)
                    + ask.assignments.iter().map(part).sum::<usize>()
            }
            GroupRequest::Heartbeat(who) => who.bytes(),
            GroupRequest::ConsumerHeartbeat(ask) => {
                let name = |name: &String| size_of::<String>() + name.len();
                let owned = ask.owned.as_ref().map_or(0, BTreeSet::len);
                let texts = [&ask.instance, &ask.rack, &ask.regex, &ask.principal, &ask.assignor];
                ask.group.len()
                    + ask.member.len()
                    + ask.client_id.len()
                    + texts.into_iter().map(text).sum::<usize>()
                    + ask.names.iter().flatten().map(name).sum::<usize>()
                    + owned * size_of::<PartitionKey>()
            }
            GroupRequest::Leave { group, members } => {
                let member =
                    |l: &LeavingMember| size_of::<LeavingMember>() + l.member.len() + text(&l.instance);
                group.len() + members.iter().map(member).sum::<usize>()
            }
            GroupRequest::Commit(ask) => {
                let offset = |o: &CommitOffset| size_of::<CommitOffset>() + o.topic.len() + o.metadata.len();
                ask.who.bytes() + ask.offsets.iter().map(offset).sum::<usize>()
            }
            GroupRequest::ShareHeartbeat(request) => request.bytes(),
            GroupRequest::StreamsHeartbeat(request) => request.bytes(),
            GroupRequest::AlterShareOffsets { group, offsets } => {
                group.len() + offsets.len() * size_of::<(PartitionKey, Offset)>()
            }
            GroupRequest::DeleteShareOffsets { group, topics } => {
                group.len() + topics.len() * size_of::<TopicId>()
            }
            GroupRequest::EndTransaction(_) | GroupRequest::ShareState(_) => 0,
            GroupRequest::Delete { group } => group.len(),
            GroupRequest::DeleteOffsets { group, partitions } => {
                let place = |(topic, _): &(String, i32)| size_of::<(String, i32)>() + topic.len();
                group.len() + partitions.iter().map(place).sum::<usize>()
            }
        };
        size_of::<GroupRequest>() + more
    }
}

impl MemberRef {
    fn bytes(&self) -> usize {
        self.group.len() + self.member.len() + self.instance.as_ref().map_or(0, String::len)
    }
}

impl JoinGroupRequest {
    /// Returns the memory that the coordinator needs to store this request's client ID, host and protocols for the
    /// member.
    pub(super) fn bytes(&self) -> usize {
        let protocol = |p: &Protocol| size_of::<Protocol>() + p.name.len() + p.metadata.len();
        self.client_id.len() + self.client_host.len() + self.protocols.iter().map(protocol).sum::<usize>()
    }
}

/// The fields that identify a member in a request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MemberRef {
    /// The group ID.
    pub group: String,
    /// The member's generation, or -1 for a request from outside the group.
    pub generation: i32,
    /// The member ID.
    pub member: String,
    /// The group instance ID of a static member.
    pub instance: Option<String>,
}

/// A protocol (assignor) that a member supports, with its subscription metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Protocol {
    /// The assignor's name.
    pub name: String,
    /// The subscription metadata, which the coordinator treats as opaque.
    pub metadata: Bytes,
}

/// A JoinGroup request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JoinGroupRequest {
    /// The group, member ID and instance ID. The member ID is empty on the first join, and the generation is unused.
    pub who: MemberRef,
    /// A unique string from which a new member's ID is built.
    pub fresh_id: String,
    /// The client ID.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// The session timeout.
    pub session: Duration,
    /// The rebalance timeout: how long the member may take to rejoin.
    pub rebalance: Duration,
    /// The protocol type, which is `consumer` for consumers.
    pub protocol_type: String,
    /// The supported protocols, in order of preference.
    pub protocols: Vec<Protocol>,
    /// Whether a new dynamic member must rejoin with its assigned member ID (KIP-394, from version 4).
    pub known_id_required: bool,
    /// Whether the client understands `skip_assignment` (KIP-814, from version 9).
    pub may_skip_assignment: bool,
}

/// A SyncGroup request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SyncGroupRequest {
    /// The requesting member.
    pub who: MemberRef,
    /// The protocol type that the member expects (from version 5).
    pub protocol_type: Option<String>,
    /// The protocol that the member expects the group to use (from version 5).
    pub protocol: Option<String>,
    /// The assignment of each member. Only the leader sends it.
    pub assignments: Vec<(String, Bytes)>,
}

/// ConsumerGroupHeartbeat (KIP-848). A field that is `None` is unchanged since the last heartbeat.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConsumerHeartbeatRequest {
    /// The group ID.
    pub group: String,
    /// The member ID.
    pub member: String,
    /// The member epoch: 0 to join, -1 to leave, or -2 for a static member to leave temporarily.
    pub epoch: i32,
    /// The group instance ID of a static member.
    pub instance: Option<String>,
    /// The member's rack.
    pub rack: Option<String>,
    /// The rebalance timeout: how long the member may take to revoke partitions.
    pub rebalance: Option<Duration>,
    /// The subscribed topic names.
    pub names: Option<BTreeSet<String>>,
    /// The subscription regex. An empty string removes it.
    pub regex: Option<String>,
    /// The authenticated principal; `None` if ACLs are off.
    pub principal: Option<String>,
    /// The preferred server-side assignor.
    pub assignor: Option<String>,
    /// The partitions that the member currently owns.
    pub owned: Option<BTreeSet<PartitionKey>>,
    /// The client ID.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
}

/// A member listed in a LeaveGroup request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeavingMember {
    /// The member ID, which may be empty for a static member.
    pub member: String,
    /// The group instance ID of a static member.
    pub instance: Option<String>,
}

/// OffsetCommit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OffsetCommitRequest {
    /// The committing member. Generation -1 with an empty member ID is a commit from outside the group. In a KIP-848
    /// group, the generation is the member epoch.
    pub who: MemberRef,
    /// Whether the client understands STALE_MEMBER_EPOCH (from version 9).
    pub knows_epochs: bool,
    /// The retention time of these offsets in milliseconds, which clients send in request versions 2 to 4. It applies
    /// regardless of the group's state. `None` selects the broker's retention (KIP-211).
    pub retention_ms: Option<u64>,
    /// The transaction, for TxnOffsetCommit.
    pub transaction: Option<TxnContext>,
    /// The offsets to commit.
    pub offsets: Vec<CommitOffset>,
}

/// The transaction that an offset commit belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TxnContext {
    /// The producer ID.
    pub producer: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
    /// The result of verifying the transaction with its coordinator. The `__consumer_offsets` partition uses it at
    /// append time to check that the transaction has not ended since.
    pub verification: Verification,
}

/// An offset to commit for one partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommitOffset {
    /// The topic name.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset of the next record to read.
    pub offset: i64,
    /// The leader epoch of the last consumed record, or -1 if unknown.
    pub leader_epoch: i32,
    /// The client's metadata string.
    pub metadata: String,
}

/// A transaction marker to append to this coordinator's `__consumer_offsets` partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TransactionEnd {
    /// The producer ID.
    pub producer: ProducerId,
    /// The producer's epoch from this marker on.
    pub epoch: ProducerEpoch,
    /// The epoch of the transaction coordinator that wrote the marker.
    pub coordinator_epoch: i32,
    /// Whether the transaction was committed, so that its offsets take effect.
    pub committed: bool,
    /// The `transaction.version` under which the transaction ended.
    pub version: i8,
}
