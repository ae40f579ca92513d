//! Validates and handles ShareGroupHeartbeat.

use std::collections::{BTreeMap, BTreeSet};

use metadata::Image;
use wire::stored::share_group::EpochValue;

use super::assign::{ShareSubscriber, assign};
use super::change::{Change, ShareAssignment, ShareMember};
use super::messages::ShareHeartbeatRequest;
use super::state::ShareGroup;
use crate::group::consumer::{PartitionSet, hash_topics};
use crate::group::managed::{MetadataCheck, Step, StepContext, check_ids, next_group_epoch};
use crate::group::response::{ConsumerHeartbeatResponse, GroupError, GroupRejection, GroupResponse};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

/// Validates the parts of a heartbeat that do not depend on the group.
pub(crate) fn check(request: &ShareHeartbeatRequest) -> Result<(), GroupRejection> {
    check_ids(&request.group, &request.member)?;
    let text = if request.rack.as_ref().is_some_and(|rack| rack.trim().is_empty()) {
        "RackId can't be empty."
    } else if request.epoch == JOIN_EPOCH && request.topics.as_ref().is_none_or(BTreeSet::is_empty) {
        "A joining member must subscribe to at least one topic."
    } else if request.epoch < LEAVE_EPOCH {
        "MemberEpoch is invalid."
    } else {
        return Ok(());
    };
    Err(GroupRejection::new(GroupError::InvalidRequest, text.to_owned()))
}

impl ShareGroup {
    /// Computes the group changes and the response for a heartbeat that has passed [`check`].
    pub(crate) fn heartbeat(
        &self,
        request: &ShareHeartbeatRequest,
        cx: &StepContext<'_>,
    ) -> Result<Step<Change>, GroupRejection> {
        let (id, unassigned) = (&request.member, ShareAssignment::default());
        let current = self.assignments.get(id).unwrap_or(&unassigned);
        self.check_member(request, current, cx)?;
        let respond = |epoch, assignment| {
            let interval = cx.settings.share.of(&request.group).heartbeat;
            Some(GroupResponse::ShareHeartbeat(Ok(ConsumerHeartbeatResponse {
                member: id.clone(),
                epoch,
                interval,
                assignment,
            })))
        };
        if request.epoch == LEAVE_EPOCH {
            return Ok(Step {
                response: respond(LEAVE_EPOCH, None),
                ..self.without(std::slice::from_ref(id), cx)
            });
        }

        let mut step = Step { alive: Some(id.clone()), ..Step::default() };
        let member = updated_member(self.members.get(id), request);
        if self.members.get(id) != Some(&member) {
            cx.check_capacity()?;
            step.changes.push(Change::Member(id.clone(), Some(member.clone())));
        }
        let epoch = self.update_epoch(id, &member, cx, &mut step);
        let partitions = if epoch > self.target_epoch {
            self.update_targets(id, &member, epoch, cx.image, &mut step)
        } else {
            self.targets.get(id).cloned().unwrap_or_default()
        };
        // Also send the assignment if the request repeats the subscription. Clients repeat it after an error, when
        // they may have missed an assignment.
        let is_news =
            request.topics.is_some() || request.epoch != current.epoch || partitions != current.partitions;
        step.response = respond(epoch, is_news.then(|| partitions.clone()));
        if epoch != current.epoch {
            let next = ShareAssignment { epoch, previous_epoch: current.epoch, partitions };
            step.changes.push(Change::Current(id.clone(), Some(next)));
        } else if request.epoch == JOIN_EPOCH {
            // A join always writes a record. See `Step::changes`.
            step.changes.push(Change::Current(id.clone(), Some(current.clone())));
        }
        Ok(step)
    }

    /// Returns the update that only adds the sender of a join, if it is a new member that the group accepts.
    pub(crate) fn enroll(
        &self,
        request: &ShareHeartbeatRequest,
        cx: &StepContext<'_>,
    ) -> Option<Step<Change>> {
        if self.members.contains_key(&request.member) {
            return None;
        }
        check(request).and_then(|()| cx.check_capacity()).ok()?;
        self.check_member(request, &ShareAssignment::default(), cx).ok()?;

        let changes = vec![Change::Member(request.member.clone(), Some(updated_member(None, request)))];
        Some(Step { changes, enrolled: vec![request.member.clone()], ..Step::default() })
    }

    fn check_member(
        &self,
        request: &ShareHeartbeatRequest,
        current: &ShareAssignment,
        cx: &StepContext<'_>,
    ) -> Result<(), GroupRejection> {
        let (is_member, max) = (self.members.contains_key(&request.member), cx.settings.share.members_max);
        let (error, text) = match request.epoch {
            JOIN_EPOCH if is_member || self.members.len() < max => return Ok(()),
            JOIN_EPOCH => (
                GroupError::GroupMaxSizeReached,
                format!("The share group already has {max} members (group.share.max.size)."),
            ),
            _ if !is_member => (
                GroupError::UnknownMemberId,
                format!("Member {} is not a member of the group.", request.member),
            ),
            epoch if [LEAVE_EPOCH, current.epoch, current.previous_epoch].contains(&epoch) => return Ok(()),
            epoch => (
                GroupError::FencedMemberEpoch,
                format!("The member's epoch is {}, not {epoch}. The member must rejoin.", current.epoch),
            ),
        };
        Err(GroupRejection::new(error, text))
    }

    /// All members, with `member` added or replaced.
    fn members_with<'a>(
        &'a self,
        id: &'a str,
        member: &'a ShareMember,
    ) -> BTreeMap<&'a str, &'a ShareMember> {
        let mut members: BTreeMap<_, _> =
            self.members.iter().map(|(id, member)| (id.as_str(), member)).collect();
        members.insert(id, member);
        members
    }

    /// Returns the group epoch, which advances if a subscription or a subscribed topic has changed.
    fn update_epoch(
        &self,
        id: &str,
        member: &ShareMember,
        cx: &StepContext<'_>,
        step: &mut Step<Change>,
    ) -> i32 {
        let resubscribed = self.members.get(id).is_none_or(|old| old.topics != member.topics);
        if !resubscribed && !self.metadata_check.is_due(cx.image, cx.now) {
            return self.epoch;
        }
        step.metadata_check = Some(MetadataCheck { position: cx.image.position(), at: cx.now });
        let next = self.next_epoch(self.members_with(id, member).into_values(), cx.image);
        if !resubscribed && next.metadata_hash == self.metadata_hash {
            return self.epoch;
        }
        let epoch = next.epoch;
        step.changes.push(Change::Epoch(Some(next)));
        epoch
    }

    fn next_epoch<'a>(&self, members: impl Iterator<Item = &'a ShareMember>, image: &Image) -> EpochValue {
        let topics = members.flat_map(|member| &member.topics).filter_map(|name| Some(image.topic(name)?.id));
        let metadata_hash = hash_topics(image, &topics.collect(), false) as i64;
        EpochValue { epoch: next_group_epoch(self.epoch), metadata_hash }
    }

    /// Computes the group's target assignment for `epoch`, and returns the partitions of member `id`.
    fn update_targets(
        &self,
        id: &str,
        member: &ShareMember,
        epoch: i32,
        image: &Image,
        step: &mut Step<Change>,
    ) -> PartitionSet {
        let (members, nothing) = (self.members_with(id, member), PartitionSet::new());
        let subscribers: Vec<_> = members
            .iter()
            .map(|(id, member)| ShareSubscriber {
                topics: &member.topics,
                current: self.targets.get(*id).unwrap_or(&nothing),
            })
            .collect();
        let mut own = PartitionSet::new();
        for (other, target) in members.into_keys().zip(assign(&subscribers, image)) {
            if other == id {
                own.clone_from(&target);
            }
            if self.targets.get(other) != Some(&target) {
                step.changes.push(Change::Target(other.to_owned(), Some(target)));
            }
        }
        step.changes.push(Change::TargetEpoch(Some(epoch)));
        own
    }

    /// Removes members. The next heartbeat computes the new target assignment.
    pub(crate) fn without(&self, removed: &[String], cx: &StepContext<'_>) -> Step<Change> {
        let remaining = self.members.iter().filter(|(id, _)| !removed.contains(id)).map(|(_, member)| member);
        let mut changes: Vec<_> = removed.iter().flat_map(|id| Change::remove_member(id)).collect();
        changes.push(Change::Epoch(Some(self.next_epoch(remaining, cx.image))));
        Step { changes, ..Step::default() }
    }
}

/// Returns the member as updated by a heartbeat. Fields that the heartbeat omits keep their values.
fn updated_member(old: Option<&ShareMember>, request: &ShareHeartbeatRequest) -> ShareMember {
    ShareMember {
        rack: request.rack.clone().or_else(|| old?.rack.clone()),
        client_id: request.client_id.clone(),
        client_host: request.client_host.clone(),
        topics: request.topics.as_ref().or(old.map(|old| &old.topics)).cloned().unwrap_or_default(),
    }
}
