//! The group coordinator's outputs: responses to send and records to append.

use std::collections::BTreeSet;
use std::time::Duration;

use base::{AppendId, LeaderEpoch, Offset, PartitionKey, Token, TopicId};
use bytes::Bytes;

use super::request::{TransactionEnd, TxnContext};
use super::share::{ShareStateError, ShareStateResult};
use super::state::State;
use super::streams::StreamsHeartbeatResponse;

/// An action that the coordinator's caller must perform.
#[derive(Debug)]
pub enum Effect {
    /// Send this response.
    Answer(Token, GroupResponse),
    /// Append these key-value records as one batch, and report the result to
    /// [`Coordinator::appended`](super::Coordinator::appended). Appends must become durable in order.
    Append(AppendId, Vec<(Vec<u8>, Option<Vec<u8>>)>),
    /// Like `Append`, but as part of a producer's transaction.
    AppendInTransaction(AppendId, TxnContext, Vec<(Vec<u8>, Option<Vec<u8>>)>),
    /// Append a transaction marker, and report the result as for `Append`.
    AppendEnd(AppendId, TransactionEnd),
}

/// A group coordinator error. Each variant corresponds to a Kafka error code.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[expect(missing_docs, reason = "the names are the same as in Kafka")]
pub enum GroupError {
    InvalidGroupId,
    InvalidSessionTimeout,
    UnknownMemberId,
    MemberIdRequired,
    FencedInstanceId,
    IllegalGeneration,
    InconsistentGroupProtocol,
    RebalanceInProgress,
    GroupMaxSizeReached,
    CoordinatorNotAvailable,
    OffsetMetadataTooLarge,
    InvalidCommitOffsetSize,
    GroupIdNotFound,
    NonEmptyGroup,
    GroupSubscribedToTopic,
    InvalidRequest,
    FencedMemberEpoch,
    StaleMemberEpoch,
    UnreleasedInstanceId,
    UnsupportedAssignor,
    UnsupportedVersion,
    InvalidRegularExpression,
    StreamsInvalidTopology,
    /// The coordinator was unloaded before it could respond.
    NotCoordinator,
    /// The record was too large for the topic.
    UnknownServerError,
    /// The producer was fenced by a newer epoch.
    InvalidProducerEpoch,
}

/// The response to a [`GroupRequest`](super::GroupRequest).
#[derive(Clone, PartialEq, Debug)]
pub enum GroupResponse {
    /// The response to JoinGroup.
    Join(Result<JoinGroupResponse, (GroupError, String)>),
    /// The response to SyncGroup.
    Sync(Result<SyncGroupResponse, GroupError>),
    /// The response to Heartbeat.
    Heartbeat(Result<(), GroupError>),
    /// The response to ConsumerGroupHeartbeat.
    ConsumerHeartbeat(Result<ConsumerHeartbeatResponse, GroupRejection>),
    /// The response to ShareGroupHeartbeat.
    ShareHeartbeat(Result<ConsumerHeartbeatResponse, GroupRejection>),
    /// The response to StreamsGroupHeartbeat.
    StreamsHeartbeat(Result<Box<StreamsHeartbeatResponse>, GroupRejection>),
    /// The results of partition leaders' requests to load or store share group state, in request order.
    ShareState(Vec<ShareStateResult>),
    /// The response to AlterShareGroupOffsets.
    AlterShareOffsets(Result<(), GroupRejection>),
    /// The response to DeleteShareGroupOffsets, which lists the topics that had state.
    DeleteShareOffsets(Result<BTreeSet<TopicId>, GroupRejection>),
    /// The response to LeaveGroup.
    Leave(Result<Vec<LeaveResult>, GroupError>),
    /// The response to OffsetCommit, with one result per offset in request order.
    Commit(Vec<OffsetResult>),
    /// The result of writing a transaction marker.
    EndTransaction(Result<(), GroupError>),
    /// The response to DeleteGroups.
    Delete(Result<(), GroupError>),
    /// The response to OffsetDelete, with one result per partition in request order.
    DeleteOffsets(Result<Vec<OffsetResult>, GroupError>),
}

impl GroupResponse {
    pub(super) fn share_state_unavailable(count: usize) -> GroupResponse {
        GroupResponse::ShareState(vec![Err(ShareStateError::Unavailable); count])
    }

    /// Converts this response into an error response, after the append that it depends on has failed.
    pub(super) fn failed(self, error: GroupError) -> GroupResponse {
        let rejection = GroupRejection::new(error, String::new());
        match self {
            GroupResponse::Join(Ok(joined)) => GroupResponse::Join(Err((error, joined.member))),
            GroupResponse::Join(Err((_, member))) => GroupResponse::Join(Err((error, member))),
            GroupResponse::Sync(_) => GroupResponse::Sync(Err(error)),
            GroupResponse::Heartbeat(_) => GroupResponse::Heartbeat(Err(error)),
            GroupResponse::ConsumerHeartbeat(_) => GroupResponse::ConsumerHeartbeat(Err(rejection)),
            GroupResponse::ShareHeartbeat(_) => GroupResponse::ShareHeartbeat(Err(rejection)),
            GroupResponse::StreamsHeartbeat(_) => GroupResponse::StreamsHeartbeat(Err(rejection)),
            GroupResponse::ShareState(results) => GroupResponse::share_state_unavailable(results.len()),
            GroupResponse::AlterShareOffsets(_) => GroupResponse::AlterShareOffsets(Err(rejection)),
            GroupResponse::DeleteShareOffsets(_) => GroupResponse::DeleteShareOffsets(Err(rejection)),
            GroupResponse::Leave(_) => GroupResponse::Leave(Err(error)),
            GroupResponse::Commit(results) => GroupResponse::Commit(vec![Err(error); results.len()]),
            GroupResponse::EndTransaction(_) => GroupResponse::EndTransaction(Err(error)),
            GroupResponse::Delete(_) => GroupResponse::Delete(Err(error)),
            GroupResponse::DeleteOffsets(_) => GroupResponse::DeleteOffsets(Err(error)),
        }
    }
}

/// A group error with a human-readable message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupRejection {
    /// The error, which determines the Kafka error code.
    pub error: GroupError,
    /// The error message, which may be empty.
    pub text: String,
}

impl GroupRejection {
    /// Creates a rejection with the given message.
    #[must_use]
    pub fn new(error: GroupError, text: String) -> GroupRejection {
        GroupRejection { error, text }
    }
}

/// The response to a heartbeat in a consumer group or a share group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerHeartbeatResponse {
    /// The member ID.
    pub member: String,
    /// The member epoch.
    pub epoch: i32,
    /// The interval until the member's next heartbeat.
    pub interval: Duration,
    /// The member's full assignment, or `None` if it is unchanged.
    pub assignment: Option<BTreeSet<PartitionKey>>,
}

/// The result of committing or deleting one partition's offset.
pub type OffsetResult = Result<(), GroupError>;

/// A successful JoinGroup response. A failed join returns the member ID with its error instead, which is how
/// MEMBER_ID_REQUIRED assigns an ID.
#[derive(Clone, PartialEq, Debug)]
pub struct JoinGroupResponse {
    /// The new generation.
    pub generation: i32,
    /// The group's protocol type.
    pub protocol_type: String,
    /// The selected protocol (assignor).
    pub protocol: String,
    /// The group leader's member ID.
    pub leader: String,
    /// The joining member's ID.
    pub member: String,
    /// Whether the leader must skip computing an assignment (KIP-814).
    pub skip_assignment: bool,
    /// All members of the group. Empty unless the recipient is the leader.
    pub members: Vec<JoinedMember>,
}

/// A member as listed in the leader's JoinGroup response.
#[derive(Clone, PartialEq, Debug)]
pub struct JoinedMember {
    /// The member ID.
    pub id: String,
    /// The group instance ID of a static member.
    pub instance: Option<String>,
    /// The member's subscription metadata.
    pub metadata: Bytes,
}

/// A successful SyncGroup response, with the member's assignment.
#[derive(Clone, PartialEq, Debug)]
pub struct SyncGroupResponse {
    /// The group's protocol type.
    pub protocol_type: String,
    /// The selected protocol (assignor).
    pub protocol: String,
    /// The assignment, which the coordinator treats as opaque.
    pub assignment: Bytes,
}

/// The LeaveGroup result for one member.
#[derive(Clone, PartialEq, Debug)]
pub struct LeaveResult {
    /// The member ID from the request.
    pub member: String,
    /// The group instance ID from the request.
    pub instance: Option<String>,
    /// Whether the member was removed.
    pub result: Result<(), GroupError>,
}

/// A committed offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OffsetAndMetadata {
    /// The offset of the next record to read.
    pub offset: i64,
    /// The leader epoch of the last consumed record, or -1 if unknown.
    pub leader_epoch: i32,
    /// The client's metadata string.
    pub metadata: String,
    /// The commit time, in milliseconds since the Unix epoch.
    pub timestamp: i64,
    /// The expiry time that the client requested, in milliseconds since the Unix epoch. If `None`,
    /// `offsets.retention.minutes` applies.
    pub expires: Option<i64>,
}

/// The OffsetFetch result for one partition. `committed` is `None` if the group has no offset for it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchedOffsets {
    /// The topic name.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The committed offset and its metadata, if there is one.
    pub committed: Option<OffsetAndMetadata>,
    /// Whether an open transaction has a pending offset commit for this partition.
    pub is_unstable: bool,
}

/// A share group's progress in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShareOffset {
    /// The share group's start offset: the lowest offset whose delivery is not finished.
    pub start: Offset,
    /// The epoch of the leader that stored the state, or `None` after an offset reset.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// One entry of a ListGroups response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupListing {
    /// The group ID.
    pub group: String,
    /// The protocol type, or an empty string if the group has never had members.
    pub protocol_type: String,
    /// Kafka's name for the group's state.
    pub state: &'static str,
    /// `classic`, `consumer`, `share` or `streams`.
    pub group_type: &'static str,
}

/// The description of a consumer group or a share group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DescribedConsumerGroup {
    /// The group ID.
    pub group: String,
    /// Kafka's name for the group's state.
    pub state: &'static str,
    /// The group epoch.
    pub epoch: i32,
    /// The group epoch that the target assignment was computed for.
    pub target_epoch: i32,
    /// The assignor's name.
    pub assignor: &'static str,
    /// The group's members.
    pub members: Vec<DescribedConsumer>,
}

impl DescribedConsumerGroup {
    /// Returns the memory that the description uses, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let text = |t: &Option<String>| t.as_ref().map_or(0, String::len);
        let member = |m: &DescribedConsumer| {
            let names = m.names.iter().map(|n| size_of::<String>() + n.len()).sum::<usize>();
            let texts = m.id.len() + m.client_id.len() + m.client_host.len() + text(&m.regex);
            let parts = (m.assigned.len() + m.target.len()) * size_of::<PartitionKey>();
            size_of::<DescribedConsumer>() + names + texts + text(&m.instance) + text(&m.rack) + parts
        };
        size_of::<DescribedConsumerGroup>()
            + self.group.len()
            + self.members.iter().map(member).sum::<usize>()
    }
}

/// A member of a consumer group or a share group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DescribedConsumer {
    /// The member ID.
    pub id: String,
    /// The group instance ID of a static member.
    pub instance: Option<String>,
    /// The member's rack.
    pub rack: Option<String>,
    /// The member epoch.
    pub epoch: i32,
    /// The client ID.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// The subscribed topic names.
    pub names: BTreeSet<String>,
    /// The subscription regex.
    pub regex: Option<String>,
    /// The member's current assignment.
    pub assigned: BTreeSet<PartitionKey>,
    /// The member's target assignment.
    pub target: BTreeSet<PartitionKey>,
    /// Whether the member uses the classic protocol.
    pub is_classic: bool,
}

/// The description of a classic group, for DescribeGroups.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupDescription {
    /// The group ID.
    pub group: String,
    /// The protocol type, or an empty string if the group has never had members.
    pub protocol_type: String,
    /// The group's state.
    pub state: State,
    /// The selected protocol (assignor). Empty unless the group is stable.
    pub protocol: String,
    /// The group's members.
    pub members: Vec<DescribedMember>,
}

impl GroupDescription {
    /// Returns the memory that the description uses, in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let member = |m: &DescribedMember| {
            let instance = m.instance.as_ref().map_or(0, String::len);
            let texts = m.id.len() + instance + m.client_id.len() + m.client_host.len();
            size_of::<DescribedMember>() + texts + m.metadata.len() + m.assignment.len()
        };
        let texts = self.group.len() + self.protocol_type.len() + self.protocol.len();
        size_of::<GroupDescription>() + texts + self.members.iter().map(member).sum::<usize>()
    }
}

/// The description of a classic group's member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DescribedMember {
    /// The member ID.
    pub id: String,
    /// The group instance ID of a static member.
    pub instance: Option<String>,
    /// The client ID.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// The member's subscription metadata for the selected protocol. Empty unless the group is stable.
    pub metadata: Bytes,
    /// The member's assignment. Empty unless the group is stable.
    pub assignment: Bytes,
}
