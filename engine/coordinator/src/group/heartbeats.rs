//! Computes the group changes that result from the heartbeats and timeouts of consumer, share and streams groups. All
//! group types share one namespace of group IDs.

use std::collections::BTreeSet;

use base::{Instant, Now, Token};

use super::change::GroupChange;
use super::classic::Group;
use super::coordinator::Coordinator;
use super::limits::{EXPELLED_MAX, RETRY};
use super::managed::{ManagedChange, ManagedGroup, Step, StepContext, out_of_memory};
use super::queued_joins::{ManagedHeartbeat, plan_shared_join};
use super::request::{ConsumerHeartbeatRequest, GroupRequest};
use super::response::{Effect, GroupError, GroupRejection, GroupResponse};
use super::share::ShareHeartbeatRequest;
use super::sizes::new_group_bytes;
use super::streams::StreamsHeartbeatRequest;
use super::timers::Timer;
use super::{consumer, share, streams};

/// Describes one group type (consumer, share or streams): the field of [`Group`] that stores it, and which classic
/// groups it may replace.
pub(super) struct GroupType<C: ManagedChange> {
    select: fn(&Group) -> Option<&C::Group>,
    wrap: fn(C) -> GroupChange,
    may_replace: fn(&Group) -> bool,
}

const CONSUMER: GroupType<consumer::Change> = GroupType {
    select: |g| g.consumer.as_deref(),
    wrap: GroupChange::Consumer,
    may_replace: Group::is_empty,
};

const STREAMS: GroupType<streams::Change> =
    GroupType { select: |g| g.streams.as_deref(), wrap: GroupChange::Streams, may_replace: Group::is_empty };

/// The share group type. A share group has no use for committed offsets, so it never replaces a classic group that
/// still has offsets or other state.
pub(super) const SHARE: GroupType<share::Change> =
    GroupType { select: |g| g.share.as_deref(), wrap: GroupChange::Share, may_replace: Group::is_nothing };

impl Coordinator {
    pub(super) fn consumer_heartbeat(
        &mut self,
        now: Now,
        token: Token,
        request: &ConsumerHeartbeatRequest,
        out: &mut Vec<Effect>,
    ) {
        let (name, steady) = (&request.group, self.timers.steady(now.mono));
        let planned = consumer::check(request, &self.settings).and_then(|()| {
            self.look_for_patterns(name, Some(request), steady);
            if let Some(changes) = self.plan_upgrade(now, request)? {
                // Queue the heartbeat, so that it is handled again once the group has been upgraded to a consumer
                // group.
                self.enqueue(now, token, GroupRequest::ConsumerHeartbeat(request.clone()));
                return Ok(Step { changes, ..Step::default() });
            }
            self.plan_heartbeat(now, name, &CONSUMER, request)
        });
        match planned {
            Ok(step) => self.start_step(now, Some(token), name, step, out),
            Err(error) => out.push(Effect::Answer(token, GroupResponse::ConsumerHeartbeat(Err(error)))),
        }
    }

    pub(super) fn share_heartbeat(
        &mut self,
        now: Now,
        token: Token,
        request: &ShareHeartbeatRequest,
        out: &mut Vec<Effect>,
    ) {
        let name = &request.group;
        let planned = share::check(request).and_then(|()| self.plan_heartbeat(now, name, &SHARE, request));
        match planned {
            Ok(step) => self.start_step(now, Some(token), name, step, out),
            Err(error) => out.push(Effect::Answer(token, GroupResponse::ShareHeartbeat(Err(error)))),
        }
    }

    pub(super) fn streams_heartbeat(
        &mut self,
        now: Now,
        token: Token,
        request: &StreamsHeartbeatRequest,
        out: &mut Vec<Effect>,
    ) {
        let name = &request.group;
        let planned =
            streams::check(request).and_then(|()| self.plan_heartbeat(now, name, &STREAMS, request));
        match planned {
            Ok(step) => self.start_step(now, Some(token), name, step, out),
            Err(error) => out.push(Effect::Answer(token, GroupResponse::StreamsHeartbeat(Err(error)))),
        }
    }

    /// Computes the update for a validated heartbeat. A join shares its assignment with the joins that are queued.
    fn plan_heartbeat<H: ManagedHeartbeat>(
        &mut self,
        now: Now,
        name: &str,
        group_type: &GroupType<H::Change>,
        request: &H,
    ) -> Result<Step<GroupChange>, GroupRejection> {
        if request.is_join()
            && let Some(group) = self.groups.get(name)
            && let Some(managed) = (group_type.select)(group)
        {
            let steady = self.timers.steady(now.mono);
            let cx = self.step_context(name, steady, now.wall);
            let queued = group.waiting.iter().map(|(_, request)| request);
            if let Some(step) = plan_shared_join(managed, request, queued, &cx) {
                return Ok(step.map(group_type.wrap));
            }
        }

        self.plan_step(now, name, group_type, request.is_join(), |group, cx| request.plan(group, cx))
    }

    /// Calls `plan` to compute the changes to the named group. If no group of this type exists, `plan` gets a new
    /// group, provided that `may_create` is set and the group ID is available.
    pub(super) fn plan_step<C: ManagedChange>(
        &mut self,
        now: Now,
        name: &str,
        group_type: &GroupType<C>,
        may_create: bool,
        plan: impl FnOnce(&C::Group, &StepContext<'_>) -> Result<Step<C>, GroupRejection>,
    ) -> Result<Step<GroupChange>, GroupRejection> {
        let steady = self.timers.steady(now.mono);
        let (cx, existing) = (self.step_context(name, steady, now.wall), self.groups.get(name));
        if let Some(group) = existing.and_then(group_type.select) {
            return Ok(plan(group, &cx)?.map(group_type.wrap));
        }
        let new = C::Group::default();
        if !may_create || existing.is_some_and(|g| g.managed().is_some() || !(group_type.may_replace)(g)) {
            return Err(self.not_found(name, new.group_type()));
        }
        if existing.is_none() && !self.charge.admits_new(name, new_group_bytes(name)) {
            return Err(out_of_memory());
        }
        let mut step = plan(&new, &cx)?.map(group_type.wrap);
        if existing.is_some_and(|classic| classic.protocol_type.is_some()) {
            step.changes.insert(0, GroupChange::ClassicGone);
        }
        Ok(step)
    }

    /// The error for a group that does not exist or is not of the expected type.
    pub(super) fn not_found(&self, name: &str, expected_type: &str) -> GroupRejection {
        let text = if self.groups.contains_key(name) {
            format!("Group {name} is not a {expected_type} group.")
        } else {
            format!("Group {name} not found.")
        };
        GroupRejection::new(GroupError::GroupIdNotFound, text)
    }

    /// Starts matching the regex subscriptions that a consumer group's next update needs. These are the new regex in
    /// `request`, and all of the group's regexes if the metadata has changed.
    pub(super) fn look_for_patterns(
        &mut self,
        name: &str,
        request: Option<&ConsumerHeartbeatRequest>,
        steady: Instant,
    ) {
        let mut wanted: BTreeSet<String> = BTreeSet::new();
        let group = self.groups.get(name).and_then(|g| g.consumer.as_ref());
        let mut of_member =
            request.and_then(|request| request.regex.clone()).filter(|pattern| !pattern.is_empty());
        if let Some(group) = group {
            if group.metadata_check.is_due(&self.image, steady) {
                wanted.extend(group.regexes.keys().cloned());
            }
            let member = request.and_then(|request| group.members.get(&request.member));
            of_member = of_member.or_else(|| member.and_then(|m| m.regex.clone()));
            of_member = of_member.filter(|pattern| !group.regexes.contains_key(pattern));
        }
        wanted.extend(of_member);
        if !wanted.is_empty() {
            self.patterns.look_for(&self.image, &wanted, steady);
        }
    }

    /// Handles the session timer that was set for `at`. All expired members are removed in one group update.
    pub(super) fn session_timer_fired(
        &mut self,
        now: Now,
        name: &str,
        member: &str,
        at: Instant,
        out: &mut Vec<Effect>,
    ) {
        let (groups, cx) = self.groups_and_context(now, out);
        let Some(group) = groups.get_mut(name) else { return };
        let is_stepping = group.is_stepping;
        let Some(managed) = group.managed_mut() else { return };
        if managed.sessions_mut().timer_fired(name, member, at, cx.now, cx.timers) && !is_stepping {
            let expired: Vec<_> = managed.sessions().expired(cx.now).take(EXPELLED_MAX).cloned().collect();
            self.expel(now, name, &expired, out);
        }
    }

    /// Handles a revocation timer. All members that have missed their revocation deadline are removed in one group
    /// update.
    pub(super) fn revocation_timer_fired(
        &mut self,
        now: Now,
        name: &str,
        member: &str,
        out: &mut Vec<Effect>,
    ) {
        let (groups, cx) = self.groups_and_context(now, out);
        let Some(group) = groups.get(name) else { return };
        let Some(managed) = group.managed().filter(|g| g.is_revocation_overdue(member, cx.now)) else {
            return;
        };
        // Set the timer again, because the member's removal may be delayed or fail.
        cx.timers
            .set(cx.now.after(RETRY), Timer::Revoke { group: name.to_owned(), member: member.to_owned() });
        if !group.is_stepping {
            let mut overdue = managed.member_ids();
            overdue.retain(|id| managed.is_revocation_overdue(id, cx.now));
            overdue.truncate(EXPELLED_MAX);
            self.expel(now, name, &overdue, out);
        }
    }

    fn expel(&mut self, now: Now, name: &str, members: &[String], out: &mut Vec<Effect>) {
        let steady = self.timers.steady(now.mono);
        let (cx, group) = (self.step_context(name, steady, now.wall), &self.groups[name]);
        let step = match (&group.consumer, &group.share, &group.streams) {
            (Some(group), ..) => group.without(members, &cx).map(GroupChange::Consumer),
            (_, Some(group), _) => group.without(members, &cx).map(GroupChange::Share),
            (.., Some(group)) => group.without(members).map(GroupChange::Streams),
            (None, None, None) => return,
        };
        self.start_step(now, None, name, step, out);
    }
}
