//! What a coordinator answers, and what must happen first.

use std::collections::BTreeSet;
use std::time::Duration;

use base::{AppendId, LeaderEpoch, Offset, PartitionKey, Token, TopicId};
use bytes::Bytes;

use super::request::{TransactionEnd, TxnContext};
use super::share::{ShareStateError, ShareStateResult};
use super::state::State;
use super::streams::StreamsHeartbeatResponse;

/// What must happen now.
#[derive(Debug)]
pub enum Effect {
    /// Send this answer.
    Answer(Token, GroupResponse),
    /// Append these records (key, value) as one batch, then say so with
    /// [`Coordinator::appended`](super::Coordinator::appended). Appends become durable in order.
    Append(AppendId, Vec<(Vec<u8>, Option<Vec<u8>>)>),
    /// The same in the transaction of a producer.
    AppendInTransaction(AppendId, TxnContext, Vec<(Vec<u8>, Option<Vec<u8>>)>),
    /// Append the end of such a transaction, and say so.
    AppendEnd(AppendId, TransactionEnd),
}

/// Why a group refuses: one for each of Kafka's error codes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[expect(missing_docs, reason = "Kafka's own names")]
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
    /// The coordinator gave its groups up before it could answer.
    NotCoordinator,
    /// The record was too large for the topic.
    UnknownServerError,
    /// A newer producer has the transaction.
    InvalidProducerEpoch,
    /// The transaction has ended.
    InvalidTxnState,
}

/// An answer to an [`Ask`](super::Ask).
#[derive(Clone, PartialEq, Debug)]
pub enum GroupResponse {
    /// To a join.
    Join(Result<JoinGroupResponse, (GroupError, String)>),
    /// To a sync.
    Sync(Result<SyncGroupResponse, GroupError>),
    /// To a heartbeat.
    Heartbeat(Result<(), GroupError>),
    /// To a heartbeat of the new protocol.
    ConsumerHeartbeat(Result<ConsumerHeartbeatResponse, GroupRejection>),
    /// To ShareGroupHeartbeat.
    ShareHeartbeat(Result<ConsumerHeartbeatResponse, GroupRejection>),
    /// To StreamsGroupHeartbeat.
    StreamsHeartbeat(Result<Box<StreamsHeartbeatResponse>, GroupRejection>),
    /// To claims and writes of share state: one result each, in request order.
    ShareState(Vec<ShareStateResult>),
    /// To AlterShareGroupOffsets.
    AlterShareOffsets(Result<(), GroupRejection>),
    /// To DeleteShareGroupOffsets: the topics that had state.
    DeleteShareOffsets(Result<BTreeSet<TopicId>, GroupRejection>),
    /// To a leave.
    Leave(Result<Vec<LeaveResult>, GroupError>),
    /// To a commit: a result for each offset, in its order.
    Commit(Vec<OffsetResult>),
    /// To the end of a transaction.
    EndTransaction(Result<(), GroupError>),
    /// To the deletion of a group.
    Delete(Result<(), GroupError>),
    /// To the deletion of offsets: a result for each partition, in its order.
    DeleteOffsets(Result<Vec<OffsetResult>, GroupError>),
}

impl GroupResponse {
    pub(super) fn share_state_unavailable(count: usize) -> GroupResponse {
        GroupResponse::ShareState(vec![Err(ShareStateError::Unavailable); count])
    }

    /// The same answer after what it rests on could not be made durable.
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

/// Why a group of the new protocol refuses, with a text for people.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupRejection {
    /// The error.
    pub error: GroupError,
    /// The text, may be empty.
    pub text: String,
}

impl GroupRejection {
    /// One with this text.
    #[must_use]
    pub fn new(error: GroupError, text: String) -> GroupRejection {
        GroupRejection { error, text }
    }
}

/// The response to a heartbeat in a consumer group or a share group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsumerHeartbeatResponse {
    /// Its id.
    pub member: String,
    /// Its epoch.
    pub epoch: i32,
    /// When it shall call again.
    pub interval: Duration,
    /// Everything that it is assigned, where that is news.
    pub assignment: Option<BTreeSet<PartitionKey>>,
}

/// What became of one partition's offset.
pub type OffsetResult = Result<(), GroupError>;

/// A member is in the new generation. With the error of a failed join goes the member id, which
/// MEMBER_ID_REQUIRED assigns.
#[derive(Clone, PartialEq, Debug)]
pub struct JoinGroupResponse {
    /// The generation.
    pub generation: i32,
    /// The group's type.
    pub protocol_type: String,
    /// The assignor agreed on.
    pub protocol: String,
    /// The leader's id.
    pub leader: String,
    /// The member's own id.
    pub member: String,
    /// The leader need not assign.
    pub skip_assignment: bool,
    /// For the leader: everybody.
    pub members: Vec<JoinedMember>,
}

/// A member, as the leader is told.
#[derive(Clone, PartialEq, Debug)]
pub struct JoinedMember {
    /// Its id.
    pub id: String,
    /// The static member that it is.
    pub instance: Option<String>,
    /// Its subscription.
    pub metadata: Bytes,
}

/// A member's part.
#[derive(Clone, PartialEq, Debug)]
pub struct SyncGroupResponse {
    /// The group's type.
    pub protocol_type: String,
    /// The assignor.
    pub protocol: String,
    /// Opaque to us.
    pub assignment: Bytes,
}

/// What became of somebody who left.
#[derive(Clone, PartialEq, Debug)]
pub struct LeaveResult {
    /// As asked.
    pub member: String,
    /// As asked.
    pub instance: Option<String>,
    /// Whether it left.
    pub result: Result<(), GroupError>,
}

/// A committed offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OffsetAndMetadata {
    /// The offset of the next record to read.
    pub offset: i64,
    /// Leader epoch of the last record read, -1 unknown.
    pub leader_epoch: i32,
    /// Text of the client.
    pub metadata: String,
    /// When, ms since the epoch.
    pub timestamp: i64,
    /// When it may go, ms since the epoch, if its client said so; else `offsets.retention.minutes` decides.
    pub expires: Option<i64>,
}

/// Offsets of a partition that were asked for: none was committed where it is `None`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchedOffsets {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub committed: Option<OffsetAndMetadata>,
    /// It may be another one as soon as a transaction ends.
    pub is_unstable: bool,
}

/// A share group's progress in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ShareOffset {
    /// The first unfinished offset.
    pub start: Offset,
    /// The epoch of the leader that stored the state, or `None` after an offset reset.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// A group in a list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupListing {
    /// Its id.
    pub group: String,
    /// Its type, empty if nobody was ever in it.
    pub protocol_type: String,
    /// Its state, in Kafka's words.
    pub state: &'static str,
    /// `classic`, `consumer`, `share` or `streams`.
    pub group_type: &'static str,
}

/// The description of a consumer group or a share group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DescribedConsumerGroup {
    /// Its id.
    pub group: String,
    /// Its state, in Kafka's words.
    pub state: &'static str,
    /// Its epoch.
    pub epoch: i32,
    /// The epoch that the target was made for.
    pub target_epoch: i32,
    /// The assignor's name.
    pub assignor: &'static str,
    /// Its members.
    pub members: Vec<DescribedConsumer>,
}

impl DescribedConsumerGroup {
    /// Bytes that it takes.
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
    /// Its id.
    pub id: String,
    /// The static member that it is.
    pub instance: Option<String>,
    /// Its rack.
    pub rack: Option<String>,
    /// Its epoch.
    pub epoch: i32,
    /// The client's id.
    pub client_id: String,
    /// Its address.
    pub client_host: String,
    /// Topics that it wants.
    pub names: BTreeSet<String>,
    /// Pattern of topics that it wants.
    pub regex: Option<String>,
    /// What it has.
    pub assigned: BTreeSet<PartitionKey>,
    /// What it shall have.
    pub target: BTreeSet<PartitionKey>,
    /// It speaks the classic protocol.
    pub is_classic: bool,
}

/// A group in full.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupDescription {
    /// Its id.
    pub group: String,
    /// Its type, empty if nobody was ever in it.
    pub protocol_type: String,
    /// Its state.
    pub state: State,
    /// The assignor, empty unless it is stable.
    pub protocol: String,
    /// Its members.
    pub members: Vec<DescribedMember>,
}

impl GroupDescription {
    /// Bytes that it takes.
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

/// A member in full.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DescribedMember {
    /// Its id.
    pub id: String,
    /// The static member that it is.
    pub instance: Option<String>,
    /// The client's id.
    pub client_id: String,
    /// Its address.
    pub client_host: String,
    /// Its subscription under the agreed assignor; empty unless the group is stable.
    pub metadata: Bytes,
    /// Its part; empty unless the group is stable.
    pub assignment: Bytes,
}
