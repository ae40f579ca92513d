//! What clients ask of a group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::{Offset, PartitionKey, ProducerEpoch, ProducerId, TopicId, Verification};
use bytes::Bytes;

use super::share::{ShareHeartbeatRequest, ShareStateRequest};
use super::streams::StreamsHeartbeatRequest;

/// A request to a coordinator. Texts are owned: a request may wait longer than its frame lives.
#[derive(Clone, Debug)]
pub enum GroupRequest {
    /// A member wants in.
    Join(JoinGroupRequest),
    /// A member wants its assignment; the leader brings all of them.
    Sync(SyncGroupRequest),
    /// A member is alive.
    Heartbeat(MemberRef),
    /// A member of the new protocol: everything in one.
    ConsumerHeartbeat(ConsumerHeartbeatRequest),
    /// ShareGroupHeartbeat.
    ShareHeartbeat(ShareHeartbeatRequest),
    /// StreamsGroupHeartbeat.
    StreamsHeartbeat(Box<StreamsHeartbeatRequest>),
    /// Claims and writes from partition leaders, for any of this coordinator's groups. They share one append.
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
        /// The group.
        group: String,
        /// The topics whose state is deleted.
        topics: BTreeSet<TopicId>,
    },
    /// Members leave.
    Leave {
        /// The group.
        group: String,
        /// Who leaves.
        members: Vec<LeavingMember>,
    },
    /// Offsets to keep.
    Commit(OffsetCommitRequest),
    /// A producer's transaction is over: offsets that were committed in it count, or do not.
    EndTransaction(TransactionEnd),
    /// Offsets to forget: all of a group, with the group (DeleteGroups).
    Delete {
        /// The group.
        group: String,
    },
    /// Offsets of partitions to forget (OffsetDelete).
    DeleteOffsets {
        /// The group.
        group: String,
        /// The partitions.
        partitions: Vec<(String, i32)>,
    },
}

impl GroupRequest {
    /// The group that is asked.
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

    /// Bytes that it takes while it waits.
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
    /// Bytes that it makes its member take.
    pub(super) fn bytes(&self) -> usize {
        let protocol = |p: &Protocol| size_of::<Protocol>() + p.name.len() + p.metadata.len();
        self.client_id.len() + self.client_host.len() + self.protocols.iter().map(protocol).sum::<usize>()
    }
}

/// A member as it names itself in a request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MemberRef {
    /// The group.
    pub group: String,
    /// The generation that it believes current; -1: outside of any.
    pub generation: i32,
    /// Its id.
    pub member: String,
    /// The static member that it is.
    pub instance: Option<String>,
}

/// A protocol (an assignor) that a member supports, and its subscription for it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Protocol {
    /// The assignor's name.
    pub name: String,
    /// Opaque to us.
    pub metadata: Bytes,
}

/// JoinGroup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct JoinGroupRequest {
    /// Group, member id (empty: none yet) and instance; the generation is not used.
    pub who: MemberRef,
    /// An id that nobody has, from which the new member's is made.
    pub fresh_id: String,
    /// The client's id.
    pub client_id: String,
    /// Its address.
    pub client_host: String,
    /// How long it may be silent.
    pub session: Duration,
    /// How long it may take to join again.
    pub rebalance: Duration,
    /// `consumer` for consumers.
    pub protocol_type: String,
    /// Most wanted first.
    pub protocols: Vec<Protocol>,
    /// A dynamic member must come again under the id that it is given (KIP-394, version 4 on).
    pub known_id_required: bool,
    /// The client understands `skip_assignment` (KIP-814, version 9).
    pub may_skip_assignment: bool,
}

/// SyncGroup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SyncGroupRequest {
    /// Who asks.
    pub who: MemberRef,
    /// What it believes the group's type to be (version 5 on).
    pub protocol_type: Option<String>,
    /// What it believes the group agreed on (version 5 on).
    pub protocol: Option<String>,
    /// From the leader: each member's part.
    pub assignments: Vec<(String, Bytes)>,
}

/// ConsumerGroupHeartbeat (KIP-848). What is `None` is as it was.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ConsumerHeartbeatRequest {
    /// The group.
    pub group: String,
    /// The member.
    pub member: String,
    /// Its epoch: 0 joins, -1 leaves, -2 leaves for a while (static).
    pub epoch: i32,
    /// The static member that it is.
    pub instance: Option<String>,
    /// Its rack.
    pub rack: Option<String>,
    /// How long it may take to give partitions up.
    pub rebalance: Option<Duration>,
    /// Topics that it wants.
    pub names: Option<BTreeSet<String>>,
    /// Pattern of topics that it wants; an empty one ends the subscription by pattern.
    pub regex: Option<String>,
    /// The authenticated principal; `None` if ACLs are off.
    pub principal: Option<String>,
    /// The assignor that it wants.
    pub assignor: Option<String>,
    /// Partitions that it owns.
    pub owned: Option<BTreeSet<PartitionKey>>,
    /// The client's id.
    pub client_id: String,
    /// Its address.
    pub client_host: String,
}

/// Somebody who leaves.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeavingMember {
    /// Its id, may be empty for a static one.
    pub member: String,
    /// The static member that it is.
    pub instance: Option<String>,
}

/// OffsetCommit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OffsetCommitRequest {
    /// Who commits; generation -1 and no member: from outside of the group. In a group of the new
    /// protocol the generation is the member's epoch.
    pub who: MemberRef,
    /// The client can be told STALE_MEMBER_EPOCH (version 9 on).
    pub knows_epochs: bool,
    /// How long they are kept, ms, whatever becomes of the group (versions 2 to 4); `None` is as long as the
    /// broker keeps all others (KIP-211).
    pub retention_ms: Option<u64>,
    /// The transaction in which they are committed.
    pub transaction: Option<TxnContext>,
    /// The offsets.
    pub offsets: Vec<CommitOffset>,
}

/// Whose transaction something belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TxnContext {
    /// The producer.
    pub producer: ProducerId,
    /// Its epoch.
    pub epoch: ProducerEpoch,
    /// That it has not ended when the record comes to the coordinator's partition.
    pub verification: Verification,
}

/// An offset to keep.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommitOffset {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset of the next record to read.
    pub offset: i64,
    /// Leader epoch of the last record read, -1 unknown.
    pub leader_epoch: i32,
    /// Text of the client.
    pub metadata: String,
}

/// How a producer's transaction ends in the coordinator's partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TransactionEnd {
    /// The producer.
    pub producer: ProducerId,
    /// Its epoch from now on.
    pub epoch: ProducerEpoch,
    /// Epoch of the coordinator that decided.
    pub coordinator_epoch: i32,
    /// Whether its offsets count.
    pub committed: bool,
    /// The `transaction.version` under which it ended.
    pub version: i8,
}
