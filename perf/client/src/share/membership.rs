//! A member's view of its share group.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use uuid::Uuid;
use wire::share_group_heartbeat::{Request, Response};
use wire::{ApiKey, ErrorCode};

use super::session::PartitionId;
use crate::group::requests::MemberIdentity;
use crate::{Client, ClientError, refused};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// Builds heartbeats and applies their responses. Performs no I/O.
#[derive(Debug)]
pub struct ShareMembership {
    identity: MemberIdentity,
    assignment: BTreeSet<PartitionId>,
    assignments: u64,
    interval: Duration,
}

impl ShareMembership {
    /// The heartbeat interval while a member has no partitions. It is short because Kafka assigns no partitions in
    /// its first heartbeat response.
    pub const JOINING_INTERVAL: Duration = Duration::from_millis(200);

    /// A member that has not joined yet.
    #[must_use]
    pub fn new(group: String) -> ShareMembership {
        // Kafka expects the member ID in its own UUID text format, which is URL-safe Base64.
        let member_id = BASE64_URL_SAFE_NO_PAD.encode(Uuid::new_v4());
        let identity = MemberIdentity { group, member_id, generation: JOIN_EPOCH };
        ShareMembership {
            identity,
            assignment: BTreeSet::new(),
            assignments: 0,
            interval: Self::JOINING_INTERVAL,
        }
    }

    /// The group, member ID and member epoch.
    #[must_use]
    pub fn identity(&self) -> &MemberIdentity {
        &self.identity
    }

    /// The partitions to fetch.
    #[must_use]
    pub fn assignment(&self) -> &BTreeSet<PartitionId> {
        &self.assignment
    }

    /// Returns the number of times that the member's assignment has changed.
    #[must_use]
    pub fn assignments(&self) -> u64 {
        self.assignments
    }

    /// The time between heartbeats.
    #[must_use]
    pub fn interval(&self) -> Duration {
        if self.assignment.is_empty() { Self::JOINING_INTERVAL } else { self.interval }
    }

    /// Builds a ShareGroupHeartbeat request with all fields set, so that it stays valid if it is resent to another
    /// coordinator.
    #[must_use]
    pub fn heartbeat<'a>(&'a self, topics: &'a [String]) -> Request<'a> {
        Request {
            group_id: &self.identity.group,
            member_id: &self.identity.member_id,
            member_epoch: self.identity.generation,
            subscribed_topic_names: Some(topics.iter().map(String::as_str).collect()),
            ..Request::default()
        }
    }

    /// Applies a response. A fenced member rejoins with its next heartbeat; other errors are returned.
    pub fn apply(&mut self, response: &Response<'_>) -> Result<(), ErrorCode> {
        match response.error_code {
            ErrorCode::None => {}
            ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch | ErrorCode::GroupIdNotFound
                if self.identity.generation != JOIN_EPOCH =>
            {
                self.identity.generation = JOIN_EPOCH;
                self.assignment.clear();
                return Ok(());
            }
            code => return Err(code),
        }
        self.identity.generation = response.member_epoch;
        self.interval = Duration::from_millis(response.heartbeat_interval_ms.max(1) as u64);
        if let Some(assignment) = &response.assignment {
            let topics = assignment.topic_partitions.iter();
            let assigned: BTreeSet<_> =
                topics.flat_map(|t| t.partitions.iter().map(|p| (t.topic_id, *p))).collect();
            self.assignments += u64::from(assigned != self.assignment);
            self.assignment = assigned;
        }
        Ok(())
    }
}

/// Removes a member from its share group. `client` must be connected to the coordinator.
pub fn leave(client: &mut Client, member: &MemberIdentity) -> Result<ErrorCode, ClientError> {
    let request = Request {
        group_id: &member.group,
        member_id: &member.member_id,
        member_epoch: LEAVE_EPOCH,
        ..Request::default()
    };
    Ok(client.call::<_, Response<'_>>(&request)?.error_code)
}

/// Fails if the broker does not advertise share groups.
pub fn require_support(client: &Client) -> Result<(), ClientError> {
    if client.versions().of(ApiKey::ShareFetch).is_some() {
        return Ok(());
    }
    let what = format!("{} does not support share groups", client.address());
    Err(refused(what, ErrorCode::UnsupportedVersion, Some("upgrade all brokers of the cluster".to_owned())))
}
