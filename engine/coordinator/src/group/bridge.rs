//! Serves classic protocol requests for KIP-848 consumer groups, and migrates groups between the two protocols.

use std::collections::BTreeSet;

use base::{Now, Token};

use super::change::GroupChange;
use super::classic::{Group, release};
use super::consumer::{CONSUMER, ConsumerGroup};
use super::context::GroupContext;
use super::coordinator::Coordinator;
use super::join;
use super::managed::{ManagedGroup, Step};
use super::migrate::{self, GroupUpgradeError};
use super::request::{ConsumerHeartbeatRequest, GroupRequest, LeavingMember, MemberRef};
use super::response::{Effect, GroupError, GroupRejection, GroupResponse, LeaveResult};

impl Coordinator {
    /// Handles a classic protocol request that is addressed to a KIP-848 consumer group. Any other request is
    /// returned, and the caller must handle it.
    pub(super) fn handle_classic_in_consumer_group(
        &mut self,
        now: Now,
        token: Token,
        ask: GroupRequest,
        out: &mut Vec<Effect>,
    ) -> Option<GroupRequest> {
        let steady = self.timers.steady(now.mono);
        if let GroupRequest::Join(join) = &ask {
            self.look_for_patterns(&join.who.group, None, steady);
        }
        let place = self.step_context(ask.group(), steady, now.wall);
        let Some(group) = self.groups.get(ask.group()).filter(|g| g.managed().is_some()) else {
            return Some(ask);
        };
        if matches!(ask, GroupRequest::Join(_)) && group.is_empty() && group.share.is_none() {
            // A JoinGroup turns an empty group into a classic group again, with its offsets kept. The request is
            // queued until that change completes.
            let (name, step) = (group.name.clone(), Step { changes: group.end(), ..Step::default() });
            self.enqueue(now, token, ask);
            self.start_step(now, None, &name, step, out);
            return None;
        }
        let Some(group) = &group.consumer else { return Some(ask) };
        match &ask {
            GroupRequest::Join(join) => match group.join(join, &place) {
                Ok(step) => {
                    self.start_step(now, Some(token), &join.who.group, step.map(GroupChange::Consumer), out)
                }
                Err(error) => {
                    let answer = GroupResponse::Join(Err((error, join.who.member.clone())));
                    out.push(Effect::Answer(token, answer));
                }
            },
            GroupRequest::Sync(sync) => {
                let result = group.sync(sync, place.image);
                self.alive(now, &sync.who, result.is_ok(), out);
                out.push(Effect::Answer(token, GroupResponse::Sync(result)));
            }
            GroupRequest::Heartbeat(who) => {
                let result = group.classic_heartbeat(who);
                let is_alive = matches!(result, Ok(()) | Err(GroupError::RebalanceInProgress));
                self.alive(now, who, is_alive, out);
                out.push(Effect::Answer(token, GroupResponse::Heartbeat(result)));
            }
            GroupRequest::Leave { group: name, members } => {
                let ids: Vec<Result<&str, GroupError>> = members.iter().map(|l| group.leaver(l)).collect();
                let gone: BTreeSet<&str> = ids.iter().flatten().copied().collect();
                let told = |(l, id): (&LeavingMember, &Result<&str, GroupError>)| LeaveResult {
                    member: l.member.clone(),
                    instance: l.instance.clone(),
                    result: id.as_ref().map(|_| ()).map_err(|error| *error),
                };
                let answer = GroupResponse::Leave(Ok(members.iter().zip(&ids).map(told).collect()));
                let gone: Vec<String> = gone.into_iter().map(str::to_owned).collect();
                let mut step = if gone.is_empty() { Step::default() } else { group.without(&gone, &place) };
                step.response = Some(answer);
                self.start_step(now, Some(token), name, step.map(GroupChange::Consumer), out);
            }
            _ => return Some(ask),
        }
        None
    }

    fn alive(&mut self, now: Now, who: &MemberRef, is_alive: bool, out: &mut Vec<Effect>) {
        let (groups, desk) = self.groups_and_context(now, out);
        if let Some(consumer) = groups.get_mut(&who.group).and_then(|g| g.consumer.as_mut())
            && is_alive
        {
            consumer.keep_alive(&who.group, &who.member, desk.settings, desk.now, desk.timers);
        }
    }

    /// Returns the changes that upgrade a non-empty classic group to a consumer group, so that the sender of the
    /// heartbeat `ask` can join. Returns `None` if the group is not a non-empty classic group, or if the heartbeat is
    /// not a join.
    ///
    /// # Errors
    /// GROUP_ID_NOT_FOUND if the upgrade is disabled or impossible, COORDINATOR_NOT_AVAILABLE if it must be retried,
    /// or the error with which the upgraded group would reject the heartbeat.
    pub(super) fn plan_upgrade(
        &mut self,
        now: Now,
        ask: &ConsumerHeartbeatRequest,
    ) -> Result<Option<Vec<GroupChange>>, GroupRejection> {
        let steady = self.timers.steady(now.mono);
        let place = self.step_context(&ask.group, steady, now.wall);
        let classic = self.groups.get(&ask.group).filter(|g| g.consumer.is_none() && !g.members.is_empty());
        let Some(group) = classic.filter(|_| ask.epoch == 0) else { return Ok(None) };
        let refuse = |reason: &str| {
            let text =
                format!("Cannot upgrade classic group {} to consumer group because {reason}", ask.group);
            Err(GroupRejection::new(GroupError::GroupIdNotFound, text))
        };
        if !self.settings.consumer.migration.upgrade {
            return refuse("online upgrade is disabled.");
        }
        if group.protocol_type.as_deref() != Some(CONSUMER) {
            return refuse("the group does not use the consumer embedded protocol.");
        }
        if group.members.len() > self.settings.consumer.members_max {
            return refuse("the group size exceeds the consumer group maximum size.");
        }
        if group.is_writing {
            // The group leader's assignment is still being written. Make the client retry, so that the upgrade
            // includes that assignment.
            return Err(GroupRejection::new(GroupError::CoordinatorNotAvailable, String::new()));
        }
        let changes = match migrate::upwards(group, &self.image) {
            Ok(changes) => changes,
            Err(GroupUpgradeError::Malformed) => {
                return refuse("the embedded consumer protocol is malformed.");
            }
            Err(GroupUpgradeError::CustomAssignor) => {
                return refuse(
                    "an unsupported custom assignor is in use. Please refer to the documentation or switch to \
                     a default assignor before re-attempting the upgrade.",
                );
            }
        };
        // Try the heartbeat on a copy first, so that a rejected heartbeat does not upgrade the group.
        let mut upgraded = ConsumerGroup::default();
        changes.iter().for_each(|change| upgraded.apply(change.clone()));
        upgraded.heartbeat(ask, &place)?;
        let changes = changes.into_iter().map(GroupChange::Consumer);
        Ok(Some(std::iter::once(GroupChange::ClassicGone).chain(changes).collect()))
    }

    /// Converts a consumer group that has only classic members to a classic group, if the migration policy allows
    /// downgrades.
    pub(super) fn downgrade(&mut self, now: Now, name: &str, out: &mut Vec<Effect>) {
        let Some(group) = self.groups.get(name).filter(|g| !g.is_stepping) else { return };
        let Some(consumer) = &group.consumer else { return };
        if !self.settings.consumer.migration.downgrade {
            return;
        }
        let comes =
            |ask: &GroupRequest| matches!(ask, GroupRequest::ConsumerHeartbeat(ask) if ask.epoch == 0);
        if group.waiting.iter().any(|(_, ask)| comes(ask)) {
            return;
        }
        let Some(classic) = migrate::downwards(name, consumer, &self.image, now.wall) else { return };
        let mut changes = group.end();
        changes.push(GroupChange::BecomeClassic(classic));
        self.start_step(now, None, name, Step { changes, ..Step::default() }, out);
    }
}

impl Group {
    /// Clears the classic state after an upgrade. Pending JoinGroup and SyncGroup requests get REBALANCE_IN_PROGRESS,
    /// so that their members rejoin.
    pub(super) fn leave_classic(&mut self, desk: &mut GroupContext<'_>) {
        for member in self.members.values_mut() {
            *desk.member_bytes -= member.bytes();
            release(member, GroupError::RebalanceInProgress, desk.out);
        }
        self.cancel_timers(desk.timers);
        self.reset_classic();
    }

    /// Installs the classic state after a downgrade, and starts a rebalance.
    pub(super) fn become_classic(&mut self, classic: Group, desk: &mut GroupContext<'_>) {
        let (offsets, waiting) = (std::mem::take(&mut self.offsets), std::mem::take(&mut self.waiting));
        *self = Group { offsets, waiting, ..classic };
        for member in self.members.values_mut() {
            *desk.member_bytes += member.bytes();
            member.alive_until = desk.now.after(member.session);
            join::watch(&self.name, member, desk);
        }
        self.prepare(desk);
    }
}
