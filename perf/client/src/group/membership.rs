//! A member's view of its consumer group.

use std::collections::BTreeMap;
use std::time::Duration;

use wire::{DecodeError, ErrorCode, consumer_group_heartbeat, join_group, sync_group};

use super::GroupProtocol;
use super::assignment::{AssignedPartitions, decode_assignment, encode_assignment};
use super::range_assignor::{MemberSubscription, assign};
use super::requests::MemberIdentity;

/// A member's progress in joining its group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JoinState {
    /// The next request is JoinGroup or, with KIP-848, a heartbeat with epoch 0.
    Joining,
    /// The next request is SyncGroup.
    Syncing,
    /// The member sends heartbeats.
    Joined,
}

/// The result of a JoinGroup request.
#[derive(Debug)]
pub enum JoinOutcome {
    /// The member leads the group, and must pass these subscriptions to [`GroupMembership::assign`] before it syncs.
    Leader(Vec<MemberSubscription>),
    /// Another member leads the group.
    Follower,
    /// The join failed with this error. After MEMBER_ID_REQUIRED, the member has an ID and can join again at once.
    Failed(ErrorCode),
}

/// Whether an error means that the member has lost its partitions and must call [`GroupMembership::rejoin`].
#[must_use]
pub fn requires_rejoin(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::RebalanceInProgress
            | ErrorCode::IllegalGeneration
            | ErrorCode::UnknownMemberId
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::GroupIdNotFound
    )
}

/// The state machine of one group member. It applies responses and performs no I/O, so `ringlog consume` can drive it
/// with blocking calls, and the load generator can drive it from its event loop.
///
/// A classic member sends [`MemberIdentity::join`], then [`GroupMembership::sync`], then
/// [`MemberIdentity::heartbeat`]. A KIP-848 member sends only [`GroupMembership::consumer_heartbeat`].
#[derive(Debug)]
pub struct GroupMembership {
    protocol: GroupProtocol,
    identity: MemberIdentity,
    state: JoinState,
    /// Holds the encoded assignments if this member is the group leader.
    assignments: Vec<(String, Vec<u8>)>,
}

impl GroupMembership {
    /// A member that has not joined yet. With KIP-848, `identity` must already have a member ID.
    #[must_use]
    pub fn new(protocol: GroupProtocol, identity: MemberIdentity) -> GroupMembership {
        GroupMembership { protocol, identity, state: JoinState::Joining, assignments: Vec::new() }
    }

    /// The rebalance protocol.
    #[inline]
    #[must_use]
    pub fn protocol(&self) -> GroupProtocol {
        self.protocol
    }

    /// The group, member ID and generation.
    #[inline]
    #[must_use]
    pub fn identity(&self) -> &MemberIdentity {
        &self.identity
    }

    /// Returns the join state, which determines the member's next request.
    #[inline]
    #[must_use]
    pub fn state(&self) -> JoinState {
        self.state
    }

    /// Resets the member so that its next request joins the group again. `code` is the error that the coordinator
    /// returned.
    pub fn rejoin(&mut self, code: ErrorCode) {
        self.state = JoinState::Joining;
        if self.protocol == GroupProtocol::Classic && code == ErrorCode::UnknownMemberId {
            self.identity.member_id.clear();
        }
    }

    /// Discards the member ID, so that a classic coordinator assigns a new one.
    pub fn rejoin_as_new_member(&mut self) {
        self.rejoin(ErrorCode::UnknownMemberId);
    }

    /// Applies a JoinGroup response.
    ///
    /// # Errors
    /// The member leads the group and cannot decode a subscription.
    pub fn on_join(&mut self, response: &join_group::Response<'_>) -> Result<JoinOutcome, DecodeError> {
        if matches!(response.error_code, ErrorCode::None | ErrorCode::MemberIdRequired) {
            self.identity.member_id = response.member_id.to_string();
        }
        if response.error_code.is_err() {
            return Ok(JoinOutcome::Failed(response.error_code));
        }
        self.identity.generation = response.generation_id;
        self.state = JoinState::Syncing;
        self.assignments.clear();
        if response.leader != response.member_id || response.skip_assignment {
            return Ok(JoinOutcome::Follower);
        }
        let members: Result<_, _> = response.members.iter().map(MemberSubscription::decode).collect();
        members.map(JoinOutcome::Leader)
    }

    /// Computes the assignments that the group leader sends, given the partition count of each topic.
    pub fn assign(&mut self, members: &[MemberSubscription], partitions: &BTreeMap<String, i32>) {
        let assignments = assign(members, partitions).into_iter();
        self.assignments = assignments.map(|(id, assigned)| (id, encode_assignment(&assigned))).collect();
    }

    /// Like [`GroupMembership::assign`], but gives the partitions to the members in turn. All members must subscribe
    /// to the same topics.
    pub fn assign_round_robin(&mut self, members: &[MemberSubscription], partitions: &[(&str, i32)]) {
        let assignment = |(index, member): (usize, &MemberSubscription)| {
            let mut assigned = AssignedPartitions::new();
            for &(topic, partition) in partitions.iter().skip(index).step_by(members.len()) {
                assigned.entry(topic.to_owned()).or_default().push(partition);
            }
            (member.id.clone(), encode_assignment(&assigned))
        };
        self.assignments = members.iter().enumerate().map(assignment).collect();
    }

    /// The SyncGroup request that follows a successful JoinGroup.
    #[must_use]
    pub fn sync(&self) -> sync_group::Request<'_> {
        self.identity.sync(&self.assignments)
    }

    /// Applies a SyncGroup response, and returns the member's partitions or the coordinator's error.
    ///
    /// # Errors
    /// The assignment cannot be decoded.
    pub fn on_sync(
        &mut self,
        response: &sync_group::Response<'_>,
    ) -> Result<Result<AssignedPartitions, ErrorCode>, DecodeError> {
        if response.error_code.is_err() {
            return Ok(Err(response.error_code));
        }
        self.state = JoinState::Joined;
        self.assignments = Vec::new();
        decode_assignment(&response.assignment).map(Ok)
    }

    /// Builds a ConsumerGroupHeartbeat request with all fields set, so that it stays valid if it is resent to another
    /// coordinator.
    #[must_use]
    pub fn consumer_heartbeat<'a>(
        &'a self,
        topics: Vec<&'a str>,
        owned: Vec<consumer_group_heartbeat::TopicPartitions>,
        rebalance_timeout: Duration,
    ) -> consumer_group_heartbeat::Request<'a> {
        consumer_group_heartbeat::Request {
            group_id: &self.identity.group,
            member_id: &self.identity.member_id,
            member_epoch: if self.state == JoinState::Joined { self.identity.generation } else { 0 },
            rebalance_timeout_ms: rebalance_timeout.as_millis() as i32,
            subscribed_topic_names: Some(topics),
            topic_partitions: Some(owned),
            ..consumer_group_heartbeat::Request::default()
        }
    }

    /// Takes the member ID and epoch from a ConsumerGroupHeartbeat response, or returns the coordinator's error.
    pub fn on_consumer_heartbeat(
        &mut self,
        response: &consumer_group_heartbeat::Response<'_>,
    ) -> Result<(), ErrorCode> {
        if response.error_code.is_err() {
            return Err(response.error_code);
        }
        self.state = JoinState::Joined;
        self.identity.generation = response.member_epoch;
        if let Some(member_id) = &response.member_id {
            self.identity.member_id = member_id.to_string();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use wire::stored::consumer_protocol::subscription_bytes;

    use super::*;

    fn classic() -> GroupMembership {
        GroupMembership::new(GroupProtocol::Classic, MemberIdentity::new("group".to_owned()))
    }

    fn join_response(error_code: ErrorCode, leader: &str) -> join_group::Response<'_> {
        join_group::Response {
            error_code,
            generation_id: 3,
            leader: leader.into(),
            member_id: "a".into(),
            ..Default::default()
        }
    }

    #[test]
    fn the_member_id_is_kept_until_the_coordinator_rejects_it() {
        let mut membership = classic();
        let outcome = membership.on_join(&join_response(ErrorCode::MemberIdRequired, "")).unwrap();
        assert!(matches!(outcome, JoinOutcome::Failed(ErrorCode::MemberIdRequired)));
        membership.rejoin(ErrorCode::RebalanceInProgress);
        assert_eq!((membership.state(), membership.identity().member_id.as_str()), (JoinState::Joining, "a"));
        membership.rejoin(ErrorCode::UnknownMemberId);
        assert_eq!(membership.identity().member_id, "");
    }

    #[test]
    fn a_former_leader_syncs_without_its_old_assignments() {
        let mut membership = classic();
        let mut response = join_response(ErrorCode::None, "a");
        let metadata = subscription_bytes(&["orders"]).into();
        response.members.push(join_group::Member { member_id: "a".into(), metadata, ..Default::default() });
        let Ok(JoinOutcome::Leader(members)) = membership.on_join(&response) else {
            panic!("not the leader")
        };
        membership.assign(&members, &BTreeMap::from([("orders".to_owned(), 2)]));
        assert_eq!(decode_assignment(membership.sync().assignments[0].assignment).unwrap()["orders"], [0, 1]);
        let outcome = membership.on_join(&join_response(ErrorCode::None, "b")).unwrap();
        assert!(matches!(outcome, JoinOutcome::Follower) && membership.sync().assignments.is_empty());
    }

    #[test]
    fn round_robin_spreads_small_topics_over_all_members() {
        let mut membership =
            GroupMembership::new(GroupProtocol::Classic, MemberIdentity::new("g".to_owned()));
        let members = ["a", "b"].map(|id| MemberSubscription {
            id: id.to_owned(),
            instance: None,
            topics: Default::default(),
        });
        membership.assign_round_robin(&members, &[("x", 0), ("y", 0), ("z", 0)]);
        let topics = membership.assignments.iter().map(|(_, bytes)| decode_assignment(bytes).unwrap().len());
        assert_eq!(topics.collect::<Vec<_>>(), [2, 1]);
    }
}
