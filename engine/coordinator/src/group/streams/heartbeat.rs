//! Identifies and fences the sender of a heartbeat, and removes members.

use std::collections::BTreeMap;
use std::sync::Arc;

use wire::streams_group_heartbeat::Response;

use super::change::Change;
use super::draft::HeartbeatDraft;
use super::member::{StreamsMember, TaskAssignment};
use super::messages::{
    JOIN_EPOCH, LEAVE_EPOCH, STATIC_LEAVE_EPOCH, StreamsHeartbeatRequest, StreamsHeartbeatResponse,
};
use super::state::StreamsGroup;
use super::task::{TaskReplica, TaskRole, TaskSet};
use super::topology::Topology;
use super::validate::{check, invalid};
use crate::group::managed::{Step, StepContext};
use crate::group::reconcile::Phase;
use crate::group::response::{GroupError, GroupRejection, GroupResponse};

impl StreamsGroup {
    /// Computes the group changes and the response for a validated heartbeat.
    pub(crate) fn heartbeat(
        &self,
        request: &StreamsHeartbeatRequest,
        context: &StepContext<'_>,
    ) -> Result<Step<Change>, GroupRejection> {
        let stored_id = if request.epoch == JOIN_EPOCH {
            self.admit(request, context)?
        } else {
            let member = self.identify(request)?;
            if request.epoch < JOIN_EPOCH {
                return Ok(self.leave(request, member));
            }
            check_epoch(request, &member.current)?;
            &request.member
        };
        HeartbeatDraft::new(self, request, context, self.topology_for(request)?, stored_id).finish()
    }

    /// Returns the update that only adds the sender of a join, if it is a new member that the group accepts. The first
    /// member is left to its own heartbeat, which starts the initial rebalance delay.
    pub(crate) fn enroll(
        &self,
        request: &StreamsHeartbeatRequest,
        context: &StepContext<'_>,
    ) -> Option<Step<Change>> {
        let stored_id = self.admit(request, context).ok()?;
        if self.members().is_empty() || self.members().contains_key(stored_id) {
            return None;
        }
        check(request).ok()?;

        HeartbeatDraft::new(self, request, context, self.topology_for(request).ok()?, stored_id).enroll().ok()
    }

    /// Checks that a member may join. Returns the ID of the static member that it replaces, or else the joining
    /// member's own ID.
    fn admit<'a>(
        &'a self,
        request: &'a StreamsHeartbeatRequest,
        context: &StepContext<'_>,
    ) -> Result<&'a str, GroupRejection> {
        let is_known = self.members().contains_key(request.member.as_str());
        let owner = request.instance.as_deref().and_then(|instance| self.static_member(instance));
        if let Some(owner) = owner.filter(|owner| *owner != request.member) {
            if is_known || self.members()[owner].current.epoch != STATIC_LEAVE_EPOCH {
                let text = format!("Member {owner} still uses this instance ID.");
                return Err(GroupRejection::new(GroupError::UnreleasedInstanceId, text));
            }
            return Ok(owner);
        }
        let members_max = context.settings.streams.members_max;
        if !is_known && self.members().len() >= members_max {
            let text =
                format!("The streams group has reached its maximum capacity of {members_max} members.");
            return Err(GroupRejection::new(GroupError::GroupMaxSizeReached, text));
        }
        Ok(&request.member)
    }

    fn identify(&self, request: &StreamsHeartbeatRequest) -> Result<&StreamsMember, GroupRejection> {
        let owner = request.instance.as_deref().map(|instance| self.static_member(instance));
        let (error, text) = match (owner, self.members().get(request.member.as_str())) {
            (Some(None), _) => (GroupError::UnknownMemberId, "The instance ID is unknown.".to_owned()),
            (Some(Some(owner)), _) if owner != request.member => {
                (GroupError::FencedInstanceId, format!("Member {owner} has taken over this instance ID."))
            }
            (_, None) => (
                GroupError::UnknownMemberId,
                format!("Member {} is not a member of the group.", request.member),
            ),
            (_, Some(member)) => return Ok(member),
        };
        Err(GroupRejection::new(error, text))
    }

    /// Returns the group's topology. The first member to join sets the topology with its request.
    fn topology_for<'a>(
        &'a self,
        request: &'a StreamsHeartbeatRequest,
    ) -> Result<&'a Arc<Topology>, GroupRejection> {
        match (&self.topology, &request.topology) {
            (Some(stored), Some(sent))
                if sent.epoch > stored.epoch
                    || (sent.epoch == stored.epoch && sent.subtopologies != stored.subtopologies) =>
            {
                invalid(
                    "The topology of a streams group cannot change. Delete the group or use a new application.id.",
                )
            }
            (Some(topology), _) | (None, Some(topology)) => Ok(topology),
            (None, None) => invalid("The group has no topology."),
        }
    }

    fn leave(&self, request: &StreamsHeartbeatRequest, member: &StreamsMember) -> Step<Change> {
        let id = &request.member;
        let mut changes = Vec::from_iter(request.shutdown.then(|| Change::Shutdown(id.clone())));
        if request.epoch == LEAVE_EPOCH {
            changes.extend(self.without(std::slice::from_ref(id)).changes);
        } else {
            let reserved = TaskAssignment {
                epoch: STATIC_LEAVE_EPOCH,
                previous: member.current.epoch,
                phase: Phase::Stable,
                assigned: member.current.assigned.clone(),
                revoking: TaskSet::new(),
                assigned_earlier: BTreeMap::new(),
            };
            changes.push(Change::Current(id.clone(), Some(reserved)));
        }
        let body = Response {
            member_id: id.clone().into(),
            member_epoch: request.epoch,
            status: Some(Vec::new()),
            ..Response::default()
        };
        let response = Box::new(StreamsHeartbeatResponse { body, topics_to_create: Vec::new() });
        Step { changes, response: Some(GroupResponse::StreamsHeartbeat(Ok(response))), ..Step::default() }
    }

    /// Returns the changes that remove `members`, which must be distinct members of the group. The next heartbeat
    /// reassigns their tasks.
    pub(crate) fn without(&self, members: &[String]) -> Step<Change> {
        let mut changes: Vec<Change> = members.iter().flat_map(|id| Change::remove_member(id)).collect();
        let epoch = self.epoch.saturating_add(1);
        changes.push(Change::Epoch(Some((epoch, self.inputs.clone()))));
        if members.len() == self.members().len() {
            // Advance the target assignment epoch now, because an empty group gets no heartbeat that would advance
            // it.
            changes.push(Change::TargetEpoch(Some(epoch)));
        }
        Step { changes, ..Step::default() }
    }

    /// The changes that delete the group.
    pub(crate) fn end(&self) -> Vec<Change> {
        let members = self.members().keys().flat_map(|id| Change::remove_member(id));
        members.chain([Change::TargetEpoch(None), Change::Topology(None), Change::Epoch(None)]).collect()
    }
}

/// Validates the member epoch in a heartbeat. The previous epoch, which a member sends after a lost response, is also
/// accepted if all the tasks that the member reports are still assigned to it.
fn check_epoch(request: &StreamsHeartbeatRequest, current: &TaskAssignment) -> Result<(), GroupRejection> {
    let may_own = |replica: &TaskReplica| {
        current.holds(replica) || current.holds(&(TaskRole::Active, replica.1.clone()))
    };
    let is_previous = request.epoch == current.previous && request.epoch < current.epoch;
    if request.epoch == current.epoch
        || (is_previous && request.owned.as_ref().is_some_and(|owned| owned.iter().all(may_own)))
    {
        return Ok(());
    }
    let text = format!(
        "The member sent epoch {}, but its epoch is {}. It must close its tasks and rejoin.",
        request.epoch, current.epoch
    );
    Err(GroupRejection::new(GroupError::FencedMemberEpoch, text))
}
