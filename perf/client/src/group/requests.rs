//! Builds the requests of a group member and reads their responses. Performs no I/O.

use std::time::Duration;

use wire::{
    ErrorCode, consumer_group_heartbeat, heartbeat, join_group, leave_group, offset_commit, offset_fetch,
    sync_group,
};

/// The last OffsetFetch version that identifies topics by name.
pub const OFFSET_FETCH_BY_NAME: i16 = 9;

/// The assignor that every client supports.
const ASSIGNOR: &str = "range";

const PROTOCOL_TYPE: &str = "consumer";

/// The member epoch with which a KIP-848 member leaves.
const LEAVE_EPOCH: i32 = -1;

/// The fields that identify a member in its requests.
#[derive(Clone, Debug)]
pub struct MemberIdentity {
    /// The group ID.
    pub group: String,
    /// The member ID, or empty until the member has one.
    pub member_id: String,
    /// The generation, or the member epoch in the KIP-848 protocol.
    pub generation: i32,
}

impl MemberIdentity {
    /// A member that has not joined yet.
    #[must_use]
    pub fn new(group: String) -> MemberIdentity {
        MemberIdentity { group, member_id: String::new(), generation: -1 }
    }

    /// Builds a JoinGroup request with an encoded subscription. `timeout` is both the session and the rebalance
    /// timeout.
    #[must_use]
    pub fn join<'a>(&'a self, subscription: &'a [u8], timeout: Duration) -> join_group::Request<'a> {
        join_group::Request {
            group_id: &self.group,
            session_timeout_ms: timeout.as_millis() as i32,
            rebalance_timeout_ms: timeout.as_millis() as i32,
            member_id: &self.member_id,
            protocol_type: PROTOCOL_TYPE,
            protocols: vec![join_group::Protocol { name: ASSIGNOR, metadata: subscription }],
            ..join_group::Request::default()
        }
    }

    /// Builds a SyncGroup request. `assignments` holds the encoded assignments by member ID, and is empty unless this
    /// member is the group leader.
    #[must_use]
    pub(super) fn sync<'a>(&'a self, assignments: &'a [(String, Vec<u8>)]) -> sync_group::Request<'a> {
        let assignments = assignments
            .iter()
            .map(|(member_id, assignment)| sync_group::Assignment { member_id, assignment });
        sync_group::Request {
            group_id: &self.group,
            generation_id: self.generation,
            member_id: &self.member_id,
            protocol_type: Some(PROTOCOL_TYPE),
            protocol_name: Some(ASSIGNOR),
            assignments: assignments.collect(),
            ..sync_group::Request::default()
        }
    }

    /// Builds a Heartbeat request of the classic protocol.
    #[must_use]
    pub fn heartbeat(&self) -> heartbeat::Request<'_> {
        heartbeat::Request {
            group_id: &self.group,
            generation_id: self.generation,
            member_id: &self.member_id,
            ..heartbeat::Request::default()
        }
    }

    /// Builds an OffsetCommit request, which is valid in versions up to [`offset_commit::NEWEST_BY_NAME`].
    pub fn commit<'a>(
        &'a self,
        topics: impl IntoIterator<Item = (&'a str, Vec<offset_commit::Partition<'a>>)>,
    ) -> offset_commit::Request<'a> {
        let topic = |(name, partitions)| offset_commit::Topic { name, partitions, ..Default::default() };
        offset_commit::Request {
            group_id: &self.group,
            generation_id_or_member_epoch: self.generation,
            member_id: &self.member_id,
            topics: topics.into_iter().map(topic).collect(),
            ..offset_commit::Request::default()
        }
    }

    /// Builds a LeaveGroup request.
    #[must_use]
    pub fn leave(&self) -> leave_group::Request<'_> {
        let member = leave_group::Member { member_id: &self.member_id, ..leave_group::Member::default() };
        leave_group::Request { group_id: &self.group, member_id: &self.member_id, members: vec![member] }
    }

    /// Builds the heartbeat with which a KIP-848 member leaves.
    #[must_use]
    pub fn consumer_leave(&self) -> consumer_group_heartbeat::Request<'_> {
        consumer_group_heartbeat::Request {
            group_id: &self.group,
            member_id: &self.member_id,
            member_epoch: LEAVE_EPOCH,
            ..consumer_group_heartbeat::Request::default()
        }
    }
}

/// Returns the first partition error in an OffsetCommit response, or `ErrorCode::None`.
#[must_use]
pub fn commit_error(response: &offset_commit::Response<'_>) -> ErrorCode {
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|partition| partition.error_code).find(|code| code.is_err()).unwrap_or_default()
}

/// Builds an OffsetFetch request for all of a group's offsets, which is valid in versions up to
/// [`OFFSET_FETCH_BY_NAME`].
#[must_use]
pub fn offset_fetch_request(group_id: &str) -> offset_fetch::Request<'_> {
    let groups = vec![offset_fetch::Group { group_id, topics: None, ..offset_fetch::Group::default() }];
    offset_fetch::Request { group_id, topics: None, groups, ..offset_fetch::Request::default() }
}

/// One partition of an OffsetFetch response.
#[derive(Debug)]
pub struct CommittedOffset<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The partition within the topic.
    pub partition: i32,
    /// The committed offset, or a negative value if there is none.
    pub offset: i64,
    /// The text that was committed with the offset.
    pub metadata: Option<&'a str>,
    /// The partition's error.
    pub error: ErrorCode,
}

/// The group's error and offsets, from either the single-group or the batched response format.
#[must_use]
pub fn committed_offsets<'a>(
    response: &'a offset_fetch::Response<'_>,
) -> (ErrorCode, Vec<CommittedOffset<'a>>) {
    let mut offsets = Vec::new();
    let mut add = |topic: &'a str, partition, offset, metadata, error| {
        offsets.push(CommittedOffset { topic, partition, offset, metadata, error });
    };
    for topic in &response.topics {
        for p in &topic.partitions {
            add(&topic.name, p.partition_index, p.committed_offset, p.metadata.as_deref(), p.error_code);
        }
    }
    for topic in response.groups.iter().flat_map(|group| &group.topics) {
        for p in &topic.partitions {
            add(&topic.name, p.partition_index, p.committed_offset, p.metadata.as_deref(), p.error_code);
        }
    }
    (response.groups.first().map_or(response.error_code, |group| group.error_code), offsets)
}
