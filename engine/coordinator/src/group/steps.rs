//! Writes and applies the updates (*steps*) of each consumer, share or streams group, one at a time.
//!
//! While a step's records are being written, further requests for the group are queued. The requests are handled in
//! order afterwards, so every step is computed from durable state.

use std::collections::VecDeque;

use base::{Bug, Instant, Now, Token, WallMs, planted};

use super::change::GroupChange;
use super::classic::Group;
use super::consumer;
use super::context::{AfterAppend, GroupContext};
use super::coordinator::Coordinator;
use super::limits::{MEMBER_BYTES_MAX, WAITING_BYTES_MAX, WAITING_PER_GROUP_MAX};
use super::managed::{ChangeKind, Step, StepContext};
use super::request::{GroupRequest, LeavingMember};
use super::response::{Effect, GroupError, GroupRejection, GroupResponse, LeaveResult};

impl Coordinator {
    /// Queues the request if its group has an update in flight. Otherwise returns the request for the caller to
    /// handle now.
    pub(super) fn admit(
        &mut self,
        now: Now,
        token: Token,
        request: GroupRequest,
        out: &mut Vec<Effect>,
    ) -> Option<GroupRequest> {
        // These requests are not queued. They do not change the membership, so validating them against the durable
        // state is enough.
        if matches!(
            request,
            GroupRequest::Commit(_)
                | GroupRequest::EndTransaction(_)
                | GroupRequest::DeleteOffsets { .. }
                | GroupRequest::ShareState(_)
        ) {
            return Some(request);
        }
        let waiting_bytes = self.waiting_bytes;
        let (groups, mut cx) = self.groups_and_context(now, out);
        let Some(group) = groups.get_mut(request.group()).filter(|g| g.is_stepping) else {
            return Some(request);
        };
        if group.waiting.len() >= WAITING_PER_GROUP_MAX || waiting_bytes + request.bytes() > WAITING_BYTES_MAX
        {
            cx.answer(token, rejection(&request, GroupError::CoordinatorNotAvailable));
            return None;
        }
        // Renew the member's session now, so that it does not expire while its heartbeat is queued.
        if let (Some(member), Some(managed)) = (request.heartbeating_member(), group.managed_mut()) {
            managed.keep_alive(request.group(), member, cx.settings, cx.now, cx.timers);
        }
        self.enqueue(now, token, request);
        None
    }

    /// Queues a request until its group's current or next update has been written.
    pub(super) fn enqueue(&mut self, now: Now, token: Token, request: GroupRequest) {
        self.waiting_bytes += request.bytes();
        self.group_mut(request.group(), now.wall).waiting.push_back((token, request));
    }

    fn take_waiting(&mut self, name: &str) -> VecDeque<(Token, GroupRequest)> {
        let waiting = self.groups.get_mut(name).map(|g| std::mem::take(&mut g.waiting)).unwrap_or_default();
        self.waiting_bytes -= waiting.iter().map(|(_, request)| request.bytes()).sum::<usize>();
        waiting
    }

    pub(super) fn step_context<'a>(
        &'a self,
        group_id: &'a str,
        steady: Instant,
        wall: WallMs,
    ) -> StepContext<'a> {
        StepContext {
            group_id,
            image: &self.image,
            authorizer: self.authorizer.as_deref(),
            patterns: &self.patterns,
            settings: &self.settings,
            now: steady,
            wall,
            is_full: self.member_bytes > MEMBER_BYTES_MAX || self.timers.is_full(),
            charge: &self.charge,
        }
    }

    /// Appends the records of a group update, or completes the update immediately if it has no records.
    pub(super) fn start_step(
        &mut self,
        now: Now,
        token: Option<Token>,
        name: &str,
        mut step: Step<GroupChange>,
        out: &mut Vec<Effect>,
    ) {
        let records: Vec<_> = step.changes.iter().filter_map(|change| change.to_record(name)).collect();
        if !records.is_empty() {
            self.group_mut(name, now.wall).is_stepping = true;
            let (_, mut cx) = self.groups_and_context(now, out);
            return cx.append(records, AfterAppend::Stepped { token, group: name.to_owned(), step });
        }
        let (groups, mut cx) = self.groups_and_context(now, out);
        let response = token.zip(step.response.take());
        if let Some(group) = groups.get_mut(name) {
            apply_step(name, group, step, &mut cx);
        }
        out.extend(response.map(|(token, response)| Effect::Answer(token, response)));
    }

    /// Completes a group update after its append has succeeded or failed.
    pub(super) fn stepped(
        &mut self,
        now: Now,
        token: Option<Token>,
        name: &str,
        mut step: Step<GroupChange>,
        result: Result<(), GroupError>,
        out: &mut Vec<Effect>,
    ) {
        let (groups, mut cx) = self.groups_and_context(now, out);
        let group = groups.get_mut(name).expect("a group with a step in flight is kept");
        group.is_stepping = false;
        let response = token.zip(step.response.take());
        if let Err(error) = result {
            if let (Some(managed), Some(check)) = (group.managed_mut(), step.metadata_check) {
                // The append failed, so the group's metadata check must be repeated. Record the time of this attempt,
                // so that the check is not repeated on every heartbeat.
                managed.metadata_check_mut().at = check.at;
            }
            out.extend(response.map(|(token, response)| Effect::Answer(token, response.failed(error))));
            for (token, request) in self.take_waiting(name) {
                out.push(Effect::Answer(token, rejection(&request, error)));
            }
        } else {
            let lost_members = step.changes.iter().any(|c| matches!(c.kind(), ChangeKind::RemoveMember(_)));
            apply_step(name, group, step, &mut cx);
            out.extend(response.map(|(token, response)| Effect::Answer(token, response)));
            if lost_members {
                self.downgrade(now, name, out);
            }
        }
        self.resume(now, name, out);
    }

    /// Handles a group's queued requests until one of them starts another update of the group.
    fn resume(&mut self, now: Now, name: &str, out: &mut Vec<Effect>) {
        while let Some(group) = self.groups.get_mut(name).filter(|g| !g.is_stepping) {
            let Some((token, request)) = group.waiting.pop_front() else { break };
            self.waiting_bytes -= request.bytes();
            self.ask(now, token, request, out);
        }
        if self.groups.get(name).is_some_and(|g| g.is_nothing()) {
            self.remove_group(name);
        }
    }

    /// Completes a group's deletion after its append has succeeded or failed.
    pub(super) fn gone(
        &mut self,
        now: Now,
        token: Option<Token>,
        name: &str,
        result: Result<(), GroupError>,
        out: &mut Vec<Effect>,
    ) {
        let waiting = self.take_waiting(name);
        let group = self.groups.get_mut(name).expect("a group is kept until its deletion completes");
        (group.is_stepping, group.is_deleting) = (false, false);
        if result.is_ok() {
            self.member_bytes -= group.managed_bytes();
            group.cancel_timers(&mut self.timers);
            self.remove_group(name);
            self.open.pass_over_all(name);
            self.share_states.remove_group(name);
        }
        if let Some(token) = token {
            out.push(Effect::Answer(token, GroupResponse::Delete(result)));
        }
        for (token, request) in waiting {
            self.ask(now, token, request, out);
        }
        self.resume(now, name, out);
    }

    /// Applies the change of a replayed record.
    pub(super) fn replay_step(&mut self, name: &str, change: GroupChange) {
        if matches!(change, GroupChange::Consumer(consumer::Change::Holding { .. }))
            && planted(Bug::ForgetHoldings)
        {
            return;
        }
        if change.kind() == ChangeKind::Write {
            self.group_mut(name, WallMs(0));
        }
        if let Some(group) = self.groups.get_mut(name) {
            group.apply_managed(change, &mut self.timers);
        }
    }
}

fn apply_step(name: &str, group: &mut Group, step: Step<GroupChange>, cx: &mut GroupContext<'_>) {
    let (bytes_before, was_classic) = (group.managed_bytes(), !group.members.is_empty());
    let base_bytes_before = group.base_bytes();
    let has_changes = !step.changes.is_empty();
    for change in step.changes {
        match change {
            GroupChange::ClassicGone => group.leave_classic(cx),
            GroupChange::BecomeClassic(classic) => group.become_classic(*classic, cx),
            change => group.apply_managed(change, cx.timers),
        }
    }
    *cx.member_bytes = *cx.member_bytes + group.managed_bytes() - bytes_before;
    *cx.stored_bytes = *cx.stored_bytes + group.base_bytes() - base_bytes_before;
    let Some(managed) = group.managed_mut() else { return };
    if let Some(check) = step.metadata_check {
        *managed.metadata_check_mut() = check;
    }
    if was_classic {
        managed.start_sessions(name, cx.settings, cx.now, cx.timers);
    }
    for id in step.alive.iter().chain(&step.enrolled) {
        managed.keep_alive(name, id, cx.settings, cx.now, cx.timers);
    }
    if has_changes && !managed.has_members() {
        group.since = cx.wall;
    }
}

/// Builds the error response for `request`.
fn rejection(request: &GroupRequest, error: GroupError) -> GroupResponse {
    let rejection = GroupRejection::new(error, String::new());
    match request {
        GroupRequest::Join(join) => GroupResponse::Join(Err((error, join.who.member.clone()))),
        GroupRequest::Sync(_) => GroupResponse::Sync(Err(error)),
        GroupRequest::Heartbeat(_) => GroupResponse::Heartbeat(Err(error)),
        GroupRequest::ConsumerHeartbeat(_) => GroupResponse::ConsumerHeartbeat(Err(rejection)),
        GroupRequest::ShareHeartbeat(_) => GroupResponse::ShareHeartbeat(Err(rejection)),
        GroupRequest::StreamsHeartbeat(_) => GroupResponse::StreamsHeartbeat(Err(rejection)),
        GroupRequest::Leave { members, .. } => {
            let result = |leaving: &LeavingMember| LeaveResult {
                member: leaving.member.clone(),
                instance: leaving.instance.clone(),
                result: Err(error),
            };
            GroupResponse::Leave(Ok(members.iter().map(result).collect()))
        }
        GroupRequest::Commit(commit) => GroupResponse::Commit(vec![Err(error); commit.offsets.len()]),
        GroupRequest::EndTransaction(_) => GroupResponse::EndTransaction(Err(error)),
        GroupRequest::Delete { .. } => GroupResponse::Delete(Err(error)),
        GroupRequest::DeleteOffsets { .. } => GroupResponse::DeleteOffsets(Err(error)),
        GroupRequest::ShareState(requests) => GroupResponse::share_state_unavailable(requests.len()),
        GroupRequest::AlterShareOffsets { .. } => GroupResponse::AlterShareOffsets(Err(rejection)),
        GroupRequest::DeleteShareOffsets { .. } => GroupResponse::DeleteShareOffsets(Err(rejection)),
    }
}
