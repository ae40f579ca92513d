//! A streams group, with the indexes that are derived from its members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::{Bug, Instant, planted};
use metadata::Image;
use metadata::config::GroupSettings;

use super::layout::TaskLayout;
use super::member::{StreamsMember, TaskAssignment};
use super::task::{TaskId, TaskReplica, TaskRole};
use super::topology::Topology;
use crate::group::limits::EPOCH_MAX;
use crate::group::managed::{ManagedGroup, MetadataCheck};
use crate::group::reconcile::Phase;
use crate::group::request::{CommitOffset, OffsetCommitRequest};
use crate::group::response::GroupError;
use crate::group::sessions::{Revocation, Sessions};

/// The inputs of a task assignment other than the members. A change to any of them starts a new group epoch.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct AssignmentInputs {
    pub(super) metadata_hash: i64,
    /// The topology epoch, or `None` unless all topics of the topology are usable.
    pub(super) validated_topology: Option<i32>,
    pub(super) standbys: usize,
    pub(super) rack_tags: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct StreamsGroup {
    pub(super) epoch: i32,
    pub(super) inputs: AssignmentInputs,
    pub(super) target_epoch: i32,
    pub(super) topology: Option<Arc<Topology>>,
    members: BTreeMap<Arc<str>, StreamsMember>,
    /// The tasks and partition counts as of `metadata_check`. This field and the following fields are not written to
    /// the log.
    pub(super) layout: Option<Arc<TaskLayout>>,
    pub(super) metadata_check: MetadataCheck,
    /// The end of the initial rebalance delay.
    pub(super) delayed_until: Instant,
    /// The member that requested a shutdown of the application. The request lasts until the group is empty.
    pub(super) shutdown_by: Option<String>,
    sessions: Sessions,
    /// The member ID of each static instance.
    instances: BTreeMap<String, Arc<str>>,
    /// The members that hold each task, including those that are revoking it.
    holders: BTreeMap<TaskId, Vec<(TaskRole, Arc<str>)>>,
    /// The wrapping sum of the members' endpoint hashes.
    endpoint_hash: u32,
    member_bytes: usize,
}

impl StreamsGroup {
    pub(super) fn members(&self) -> &BTreeMap<Arc<str>, StreamsMember> {
        &self.members
    }

    pub(super) fn static_member(&self, instance: &str) -> Option<&str> {
        self.instances.get(instance).map(|id| &**id)
    }

    pub(super) fn endpoint_hash(&self) -> u32 {
        self.endpoint_hash
    }

    /// Returns whether `member` must wait before it can take a task in the given role. It must wait while another
    /// member of its `process` has the task, or if it wants the active task and another member still has that role.
    pub(super) fn is_blocked(&self, (role, task): &TaskReplica, member: &str, process: &str) -> bool {
        if planted(Bug::ReassignRevokingTask) {
            return false;
        }
        let mut others = self.holders.get(task).into_iter().flatten().filter(|(_, id)| &**id != member);
        others.any(|(held_as, id)| {
            (*role, *held_as) == (TaskRole::Active, TaskRole::Active)
                || self.members[id].metadata.process == process
        })
    }

    /// Changes a member and updates the indexes. An unknown member is created, because compaction can leave its
    /// records in any order.
    pub(super) fn update_member(&mut self, id: &str, update: impl FnOnce(&mut StreamsMember)) {
        let mut member = self.remove_member(id).unwrap_or_default();
        update(&mut member);
        let id: Arc<str> = id.into();
        for (role, task) in member.current.held() {
            self.holders.entry(task.clone()).or_default().push((*role, id.clone()));
        }
        if let Some(instance) = &member.metadata.instance {
            self.instances.insert(instance.clone(), id.clone());
        }
        self.endpoint_hash = self.endpoint_hash.wrapping_add(member.endpoint_hash());
        self.member_bytes += id.len() + member.bytes();
        self.members.insert(id, member);
    }

    pub(super) fn remove_member(&mut self, id: &str) -> Option<StreamsMember> {
        let member = self.members.remove(id)?;
        for (_, task) in member.current.held() {
            let Some(holders) = self.holders.get_mut(task) else { continue };
            holders.retain(|(_, holder)| &**holder != id);
            if holders.is_empty() {
                self.holders.remove(task);
            }
        }
        if let Some(instance) = &member.metadata.instance
            && self.static_member(instance) == Some(id)
        {
            self.instances.remove(instance);
        }
        self.endpoint_hash = self.endpoint_hash.wrapping_sub(member.endpoint_hash());
        self.member_bytes -= id.len() + member.bytes();
        Some(member)
    }

    fn is_consistent(&self, id: &str, member: &StreamsMember) -> bool {
        let (current, process) = (&member.current, &member.metadata.process);
        self.topology.is_some()
            && !process.is_empty()
            && current.epoch <= self.target_epoch
            && (current.phase == Phase::Revoking || current.revoking.is_empty())
            && !current.held().any(|replica| self.is_blocked(replica, id, process))
    }

    /// Whether the target assignment omits an active task, which happens if a record was lost.
    pub(super) fn has_incomplete_target(&self, layout: &TaskLayout) -> bool {
        let replicas = self.members.values().flat_map(|member| &member.target);
        self.epoch == self.target_epoch
            && replicas.filter(|(role, _)| *role == TaskRole::Active).count() < layout.tasks().count()
    }

    fn has_conflicting_targets(&self) -> bool {
        let (mut active, mut placed) = (BTreeSet::new(), BTreeSet::new());
        self.members.values().any(|member| {
            member.target.iter().any(|(role, task)| {
                !placed.insert((&member.metadata.process, task))
                    || (*role == TaskRole::Active && !active.insert(task))
            })
        })
    }

    /// Returns the member epoch in which the member was assigned the active task that reads the partition of
    /// `offset`. Returns `None` if that task is not in the member's assignment `current`.
    fn owned_since(&self, current: &TaskAssignment, offset: &CommitOffset) -> Option<i32> {
        let subtopology = self.topology.as_ref()?.readers.get(&offset.topic)?.clone();
        current.assignment_epoch(&(TaskRole::Active, TaskId { subtopology, partition: offset.partition }))
    }
}

impl ManagedGroup for StreamsGroup {
    fn group_type(&self) -> &'static str {
        "streams"
    }

    fn state(&self) -> &'static str {
        let is_reconciled =
            |m: &StreamsMember| m.current.phase == Phase::Stable && m.current.epoch == self.target_epoch;
        if self.members.is_empty() {
            "Empty"
        } else if self.inputs.validated_topology.is_none() {
            "NotReady"
        } else if self.epoch > self.target_epoch {
            "Assigning"
        } else if self.members.values().all(is_reconciled) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    fn member_ids(&self) -> Vec<String> {
        self.members.keys().map(|id| id.to_string()).collect()
    }

    /// Returns the memory of the members and the topology. The topology's size is doubled, to cover the tasks and
    /// partition counts that are derived from it.
    fn member_bytes(&self) -> usize {
        self.member_bytes + self.topology.as_ref().map_or(0, |topology| 2 * topology.bytes)
    }

    fn subscribed(&self) -> BTreeSet<String> {
        let topology = self.topology.iter().filter(|_| self.has_members());
        topology.flat_map(|topology| topology.readers.keys().cloned()).collect()
    }

    fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    fn sessions_mut(&mut self) -> &mut Sessions {
        &mut self.sessions
    }

    fn metadata_check_mut(&mut self) -> &mut MetadataCheck {
        &mut self.metadata_check
    }

    fn session_timeout(&self, group: &str, member: &str, settings: &GroupSettings) -> Option<Duration> {
        self.members.contains_key(member).then(|| settings.streams.of(group).session)
    }

    fn revocation(&self, member: &str) -> Option<Revocation> {
        let member = self.members.get(member).filter(|member| member.current.phase == Phase::Revoking)?;
        Some(Revocation { epoch: member.current.epoch, timeout: member.metadata.rebalance_timeout })
    }

    /// Validates an offset commit. An older member epoch is accepted if the member has owned the tasks since that
    /// epoch. Otherwise a rebalance could abort the transactions of members whose tasks did not change.
    fn check_commit(&self, request: &OffsetCommitRequest, _: &Image) -> Result<(), GroupError> {
        let current =
            &self.members.get(request.who.member.as_str()).ok_or(GroupError::UnknownMemberId)?.current;
        if !request.knows_epochs {
            return Err(GroupError::UnsupportedVersion);
        }
        let epoch = request.who.generation;
        let was_owned = |offset| {
            self.owned_since(current, offset).is_some_and(|since| since <= epoch)
                || planted(Bug::AcceptZombieCommit)
        };
        if epoch == current.epoch || (epoch < current.epoch && request.offsets.iter().all(was_owned)) {
            return Ok(());
        }
        Err(GroupError::StaleMemberEpoch)
    }

    fn check_member_epoch(&self, member: &str, epoch: i32) -> Result<(), GroupError> {
        let member = self.members.get(member).ok_or(GroupError::UnknownMemberId)?;
        if member.current.epoch == epoch { Ok(()) } else { Err(GroupError::StaleMemberEpoch) }
    }

    /// Drops the members whose replayed records are incomplete or conflicting. Those members rejoin after their next
    /// heartbeat.
    fn repair(&mut self) -> bool {
        let before = (self.epoch, self.target_epoch, self.members.len());
        self.target_epoch = self.target_epoch.clamp(0, EPOCH_MAX);
        self.epoch = self.epoch.clamp(self.target_epoch, EPOCH_MAX);
        for id in self.member_ids() {
            if !self.is_consistent(&id, &self.members[id.as_str()]) {
                self.remove_member(&id);
            }
        }
        let is_repaired =
            before != (self.epoch, self.target_epoch, self.members.len()) || self.has_conflicting_targets();
        self.epoch += i32::from(is_repaired);
        is_repaired
    }

    fn assert_consistent(&self) {
        assert!(self.target_epoch <= self.epoch, "the target assignment epoch exceeds the group epoch");
        for (id, member) in &self.members {
            assert!(self.is_consistent(id, member), "streams group member {id} is inconsistent: {member:?}");
        }
    }
}
