//! Computes the group changes and the response for a heartbeat from a member that joins or stays in a streams group.

use std::sync::Arc;

use metadata::config::StreamsGroupConfig;
use wire::streams_group_heartbeat::{Response, Status};

use super::assign::assign;
use super::change::Change;
use super::endpoints::{endpoint_epoch, endpoint_partitions};
use super::layout::TaskLayout;
use super::limits::MEMBER_METADATA_BYTES_MAX;
use super::member::{MemberMetadata, StreamsMember};
use super::messages::{JOIN_EPOCH, StreamsHeartbeatRequest, StreamsHeartbeatResponse, StreamsStatus};
use super::state::{AssignmentInputs, StreamsGroup};
use super::task::TaskRole::{Active, Standby};
use super::task::{self, TaskId, TaskReplica, TaskSet};
use super::topology::Topology;
use super::validate::invalid;
use crate::group::managed::{INITIAL_EPOCH, MetadataCheck, Step, StepContext, next_group_epoch};
use crate::group::reconcile::{ReportedOwnership, Target, next};
use crate::group::response::{GroupRejection, GroupResponse};

/// How often members report their changelog offsets. This is Kafka's default.
const TASK_OFFSET_INTERVAL_MS: i32 = 60_000;

/// The acceptable recovery lag that is sent to clients, which is Kafka's default. Clients apply it only to warm-up
/// tasks.
const ACCEPTABLE_RECOVERY_LAG: i32 = 10_000;

/// The group update for one heartbeat, while it is being computed.
pub(super) struct HeartbeatDraft<'a> {
    group: &'a StreamsGroup,
    request: &'a StreamsHeartbeatRequest,
    context: &'a StepContext<'a>,
    config: &'a StreamsGroupConfig,
    topology: &'a Arc<Topology>,
    layout: Arc<TaskLayout>,
    /// The sender's member ID before this heartbeat. It differs from the ID in the request if a static member has
    /// restarted.
    stored_id: &'a str,
    /// The sender's state before this heartbeat, or `None` for a new member.
    stored: Option<&'a StreamsMember>,
    /// The sender's state after this heartbeat.
    member: StreamsMember,
    step: Step<Change>,
}

impl<'a> HeartbeatDraft<'a> {
    pub(super) fn new(
        group: &'a StreamsGroup,
        request: &'a StreamsHeartbeatRequest,
        context: &'a StepContext<'a>,
        topology: &'a Arc<Topology>,
        stored_id: &'a str,
    ) -> Self {
        let mut step = Step { alive: Some(request.member.clone()), ..Step::default() };
        if group.topology.is_none() {
            step.changes.push(Change::Topology(Some(topology.clone())));
        }
        let layout = current_layout(group, topology, context, &mut step);
        let stored = group.members().get(stored_id);
        let mut member = stored.cloned().unwrap_or_default();
        if request.epoch == JOIN_EPOCH {
            member = StreamsMember { target: member.target, ..StreamsMember::default() };
        }
        let config = context.settings.streams.of(&request.group);
        HeartbeatDraft { group, request, context, config, topology, layout, stored_id, stored, member, step }
    }

    pub(super) fn finish(mut self) -> Result<Step<Change>, GroupRejection> {
        self.check_owned_tasks()?;
        self.update_metadata()?;
        self.update_offsets();
        if self.group.members().is_empty() {
            self.step.changes.push(Change::DelayUntil(self.context.now.after(self.config.initial_delay)));
        }
        let target_epoch = self.update_epochs();
        self.reconcile(target_epoch);
        let response = StreamsHeartbeatResponse {
            body: self.response(),
            topics_to_create: self.layout.topics_to_create.clone(),
        };
        self.step.response = Some(GroupResponse::StreamsHeartbeat(Ok(Box::new(response))));
        Ok(self.into_step())
    }

    /// Returns the update that adds a new member with the inputs that the assignor needs, but assigns no tasks.
    pub(super) fn enroll(mut self) -> Result<Step<Change>, GroupRejection> {
        self.check_owned_tasks()?;
        self.update_metadata()?;
        self.update_offsets();

        let id = &self.request.member;
        self.step.changes.push(Change::Member(id.clone(), Some(Box::new(self.member.metadata))));
        self.step.changes.push(Change::Progress(id.clone(), self.member.progress));
        Ok(Step { enrolled: vec![id.clone()], ..self.step })
    }

    /// Rejects a heartbeat that reports owning a task which the topology does not have. Tasks that are still assigned
    /// to the member are accepted, because a topic may have been recreated with fewer partitions.
    fn check_owned_tasks(&self) -> Result<(), GroupRejection> {
        let is_held = |role, task: &TaskId| self.member.current.holds(&(role, task.clone()));
        let mut owned = self.request.owned.iter().flatten().map(|(_, task)| task);
        match owned
            .find(|task| !self.layout.contains(task) && !is_held(Active, task) && !is_held(Standby, task))
        {
            Some(task) if self.layout.problem.is_none() => {
                invalid(format!("The topology has no task {}_{}.", task.subtopology, task.partition))
            }
            _ => Ok(()),
        }
    }

    fn update_metadata(&mut self) -> Result<(), GroupRejection> {
        let (request, old) = (self.request, std::mem::take(&mut self.member.metadata));
        let process = match request.process.as_ref().filter(|process| !process.is_empty()) {
            process if request.epoch == JOIN_EPOCH => process.unwrap_or(&request.member).clone(),
            Some(process) if *process != old.process => {
                return invalid("A member must rejoin to change its ProcessId.");
            }
            _ => old.process,
        };
        self.member.metadata = MemberMetadata {
            instance: request.instance.clone().or(old.instance),
            rack: request.rack.clone().or(old.rack),
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            rebalance_timeout: request.rebalance_timeout.unwrap_or(old.rebalance_timeout),
            topology_epoch: request.topology.as_ref().map_or(old.topology_epoch, |topology| topology.epoch),
            process,
            endpoint: request.endpoint.clone().or(old.endpoint),
            tags: request.tags.clone().unwrap_or(old.tags),
        };
        let bytes = self.member.metadata.bytes();
        if bytes > MEMBER_METADATA_BYTES_MAX {
            return invalid(format!(
                "The member's IDs, endpoint and tags exceed {MEMBER_METADATA_BYTES_MAX} bytes."
            ));
        }
        if self.stored.is_none_or(|stored| stored.metadata.bytes() < bytes) {
            self.context.check_capacity()?;
        }
        Ok(())
    }

    /// Stores the changelog offsets that the member reports. They are only hints for the assignor, so they are
    /// dropped when memory is short.
    fn update_offsets(&mut self) {
        let (request, progress) = (self.request, &mut self.member.progress);
        for (kept, reported) in
            [(&mut progress.offsets, &request.offsets), (&mut progress.end_offsets, &request.end_offsets)]
        {
            let Some(reported) = reported else { continue };
            let known =
                reported.iter().filter(|(task, _)| !self.context.is_full && self.layout.contains(task));
            *kept = known.map(|(task, offset)| (task.clone(), *offset)).collect();
        }
    }

    fn is_delayed(&self) -> bool {
        match self.group.members().is_empty() {
            true => !self.config.initial_delay.is_zero(),
            false => self.context.now < self.group.delayed_until,
        }
    }

    /// Advances the group epoch and recomputes the target assignment if necessary. Returns the target assignment
    /// epoch.
    fn update_epochs(&mut self) -> i32 {
        let inputs = AssignmentInputs {
            metadata_hash: self.layout.hash,
            validated_topology: self.layout.problem.is_none().then_some(self.topology.epoch),
            standbys: self.config.standbys,
            rack_tags: self.config.rack_tags.clone(),
        };
        let new = &self.member.metadata;
        let is_same_member = self.stored.map(|stored| &stored.metadata).is_some_and(|old| {
            (&old.process, &old.tags, old.topology_epoch) == (&new.process, &new.tags, new.topology_epoch)
        });
        let needs_repair = self.group.layout.is_none() && self.group.has_incomplete_target(&self.layout);
        let mut epoch = self.group.epoch;
        if !is_same_member || needs_repair || inputs != self.group.inputs || epoch < INITIAL_EPOCH {
            epoch = next_group_epoch(epoch);
            self.step.changes.push(Change::Epoch(Some((epoch, inputs.clone()))));
        }
        let mut target_epoch = self.group.target_epoch.max(INITIAL_EPOCH);
        if epoch > target_epoch && !self.is_delayed() {
            target_epoch = epoch;
            self.update_targets(&inputs);
        }
        if target_epoch != self.group.target_epoch {
            self.step.changes.push(Change::TargetEpoch(Some(target_epoch)));
        }
        target_epoch
    }

    fn other_members(&self) -> impl Iterator<Item = (&'a Arc<str>, &'a StreamsMember)> + use<'a> {
        let sender = self.stored_id;
        self.group.members().iter().filter(move |(id, _)| id.as_ref() != sender)
    }

    /// Returns whether a member has an older topology than the group. Such a member gets no tasks, because the same
    /// task IDs refer to different tasks in its topology.
    fn is_stale(&self, member: &StreamsMember) -> bool {
        member.metadata.topology_epoch < self.topology.epoch
    }

    fn update_targets(&mut self, inputs: &AssignmentInputs) {
        let (ids, mut members): (Vec<&Arc<str>>, Vec<&StreamsMember>) =
            self.other_members().filter(|(_, member)| !self.is_stale(member)).unzip();
        if !self.is_stale(&self.member) {
            members.push(&self.member);
        }
        let (stateless, stateful): (Vec<TaskId>, Vec<TaskId>) = self
            .layout
            .tasks()
            .partition(|task| self.topology.subtopologies[&task.subtopology].changelogs.is_empty());
        let mut targets = assign(&members, &stateful, &stateless, inputs).into_iter();
        for (id, target) in ids.into_iter().zip(&mut targets) {
            if self.group.members()[id].target != target {
                self.step.changes.push(Change::Target(id.to_string(), Some(target)));
            }
        }
        self.member.target = targets.next().unwrap_or_default();
    }

    /// Moves the sender towards its target assignment.
    ///
    /// A standby task that is to become active is not revoked first, because that would discard its in-memory stores.
    /// The member keeps the standby until the active task is free, and a single response then replaces the standby
    /// with the active task.
    fn reconcile(&mut self, target_epoch: i32) {
        let StreamsMember { metadata, target, current, progress } = &mut self.member;
        let mut wanted = target.clone();
        wanted.extend(promoted(&current.assigned, target).map(|task| (Standby, task)));
        // A member that missed the promotion of a standby still reports that task as a standby. Count the active task
        // as owned, because the member has not released the task's state.
        let owned: Option<TaskSet> = self.request.owned.as_ref().map(|owned| {
            promoted(owned, &current.revoking)
                .map(|task| (Active, task))
                .chain(owned.iter().cloned())
                .collect()
        });
        let reported =
            ReportedOwnership { owned: owned.as_ref(), unclaimed: &progress.unclaimed, waits: false };
        let is_blocked =
            |replica: &TaskReplica| self.group.is_blocked(replica, self.stored_id, &metadata.process);
        let (mut updated, unclaimed) =
            next(current, &Target { epoch: target_epoch, parts: &wanted }, &reported, is_blocked);
        let replaced: TaskSet =
            promoted(&updated.assigned, &updated.assigned).map(|task| (Standby, task)).collect();
        updated.assigned.retain(|replica| !replaced.contains(replica));
        updated.assigned_earlier.retain(|replica, _| !replaced.contains(replica));

        progress.unclaimed = unclaimed;
        progress.is_confirmed = self.request.epoch != JOIN_EPOCH
            && updated.assigned == current.assigned
            && self.request.owned.as_ref().map_or(progress.is_confirmed, |owned| *owned == updated.assigned);
        *current = updated;
    }

    fn response(&self) -> Response<'static> {
        let (request, member) = (self.request, &self.member);
        let tasks = (!member.progress.is_confirmed).then_some(&member.current.assigned);
        let others_hash =
            self.group.endpoint_hash().wrapping_sub(self.stored.map_or(0, StreamsMember::endpoint_hash));
        let endpoint_epoch = endpoint_epoch(others_hash.wrapping_add(member.endpoint_hash()), &self.layout);
        let endpoints = (endpoint_epoch != request.endpoint_epoch).then(|| {
            let members = self.other_members().map(|(_, other)| other).chain([member]);
            members.filter_map(|member| endpoint_partitions(member, self.topology, &self.layout)).collect()
        });
        Response {
            member_id: request.member.clone().into(),
            member_epoch: member.current.epoch,
            heartbeat_interval_ms: i32::try_from(self.config.heartbeat_interval().as_millis())
                .unwrap_or(i32::MAX),
            acceptable_recovery_lag_legacy: ACCEPTABLE_RECOVERY_LAG,
            acceptable_recovery_lag: ACCEPTABLE_RECOVERY_LAG.into(),
            task_offset_interval_ms: TASK_OFFSET_INTERVAL_MS,
            status: Some(self.statuses()),
            active_tasks: tasks.map(|tasks| task::to_wire(tasks, Active)),
            standby_tasks: tasks.map(|tasks| task::to_wire(tasks, Standby)),
            warmup_tasks: tasks.map(|_| Vec::new()),
            endpoint_information_epoch: endpoint_epoch,
            partitions_by_user_endpoint: endpoints,
            ..Response::default()
        }
    }

    fn statuses(&self) -> Vec<Status<'static>> {
        let mut statuses = Vec::new();
        if self.is_stale(&self.member) {
            let detail = format!(
                "The member's topology is older than the group's, which has epoch {}.",
                self.topology.epoch
            );
            statuses.push(StreamsStatus::StaleTopology.with(detail));
        }
        if self.is_delayed() {
            let detail = "The group is waiting for more members before its first assignment.";
            statuses.push(StreamsStatus::AssignmentDelayed.with(detail.to_owned()));
        }
        statuses.extend(self.layout.problem.clone());
        if let Some(id) =
            self.group.shutdown_by.as_ref().or(self.request.shutdown.then_some(&self.request.member))
        {
            let detail = format!("Member {id} requested a shutdown of the application.");
            statuses.push(StreamsStatus::ShutdownApplication.with(detail));
        }
        if let Some(tag) =
            self.config.rack_tags.iter().find(|tag| !self.member.metadata.tags.contains_key(*tag))
        {
            let detail =
                format!("Rack-aware standby assignment needs the client setting client.tag.{tag:.255}.");
            statuses.push(StreamsStatus::MissingClientTags.with(detail));
        }
        statuses
    }

    /// Returns the finished group update, with a change for each part of the sender's state that differs from the
    /// stored state.
    fn into_step(self) -> Step<Change> {
        let HeartbeatDraft { group, request, stored_id, member, mut step, .. } = self;
        let id = &request.member;
        let old = group.members().get(id.as_str());
        if stored_id != id {
            step.changes.extend(Change::remove_member(stored_id));
        }
        if old.is_none_or(|old| old.metadata != member.metadata) {
            step.changes.push(Change::Member(id.clone(), Some(Box::new(member.metadata))));
        }
        if old.is_none_or(|old| old.target != member.target) {
            step.changes.push(Change::Target(id.clone(), Some(member.target)));
        }
        // A join always writes a record. See `Step::changes`.
        if request.epoch == JOIN_EPOCH || old.is_none_or(|old| old.current != member.current) {
            step.changes.push(Change::Current(id.clone(), Some(member.current)));
        }
        if old.is_none_or(|old| old.progress != member.progress) {
            step.changes.push(Change::Progress(id.clone(), member.progress));
        }
        if request.shutdown && group.shutdown_by.is_none() {
            step.changes.push(Change::Shutdown(id.clone()));
        }
        step
    }
}

/// Returns the group's cached tasks and partition counts, or derives them again from the cluster metadata. A group
/// that is waiting for topics derives them again after every metadata change.
fn current_layout(
    group: &StreamsGroup,
    topology: &Topology,
    context: &StepContext<'_>,
    step: &mut Step<Change>,
) -> Arc<TaskLayout> {
    let (check, position) = (group.metadata_check, context.image.position());
    if let Some(layout) = &group.layout
        && (check.position == position
            || (layout.problem.is_none() && !check.is_due(context.image, context.now)))
    {
        return layout.clone();
    }
    let layout = Arc::new(TaskLayout::new(topology, context.image));
    step.changes.push(Change::Layout(layout.clone()));
    step.metadata_check = Some(MetadataCheck { position, at: context.now });
    layout
}

/// The tasks that are standbys in `from` and active in `to`.
fn promoted(from: &TaskSet, to: &TaskSet) -> impl Iterator<Item = TaskId> {
    let standbys = from.iter().filter(|(role, _)| *role == Standby);
    standbys.map(|(_, task)| task.clone()).filter(move |task| to.contains(&(Active, task.clone())))
}
