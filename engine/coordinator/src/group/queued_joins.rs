//! Lets the joins that are queued for a consumer, share or streams group share one target assignment.
//!
//! The update for a new member's join also *enrolls* the new members whose joins are queued behind it: it stores
//! their metadata, and computes the target assignment for all of them. Their requests stay in the queue. Each is then
//! handled like the repeated join of a known member, which needs no new assignment.
//!
//! No join waits for another to arrive. An enrolled member whose join is never handled, because a write fails or the
//! coordinator moves, is like a member whose response was lost: it joins again, or its session expires.

use super::managed::{ManagedChange, ManagedGroup, Step, StepContext};
use super::request::{ConsumerHeartbeatRequest, GroupRequest};
use super::response::GroupRejection;
use super::share::ShareHeartbeatRequest;
use super::streams::StreamsHeartbeatRequest;
use super::{consumer, share, streams};

/// The size of the members at which one update stops enrolling more. It bounds the update's append. The remaining
/// joins share a later assignment.
const ENROLLED_BYTES_MAX: usize = 512 << 10;

type GroupOf<H> = <<H as ManagedHeartbeat>::Change as ManagedChange>::Group;

/// The heartbeat request of a consumer, share or streams group.
pub(super) trait ManagedHeartbeat {
    type Change: ManagedChange<Group: Clone> + Clone;

    /// Returns `request` if it is a heartbeat of this type.
    fn select(request: &GroupRequest) -> Option<&Self>;

    fn is_join(&self) -> bool;

    /// Computes the group changes and the response for a validated heartbeat.
    fn plan(&self, group: &GroupOf<Self>, cx: &StepContext<'_>)
    -> Result<Step<Self::Change>, GroupRejection>;

    /// Returns the update that only adds the sender of a join to the group. Returns `None` if the sender is not a new
    /// member, or if [`ManagedHeartbeat::plan`] could reject the join.
    fn enroll(&self, group: &GroupOf<Self>, cx: &StepContext<'_>) -> Option<Step<Self::Change>>;

    /// Returns the update that starts a new group epoch for the current members.
    fn advance_epoch(group: &GroupOf<Self>, cx: &StepContext<'_>) -> Step<Self::Change>;
}

/// Computes the update for `join` that also enrolls the new members in `queued`. Returns `None` if `join` has no
/// assignment to share with them.
pub(super) fn plan_shared_join<'a, H: ManagedHeartbeat + 'a>(
    group: &GroupOf<H>,
    join: &H,
    queued: impl Iterator<Item = &'a GroupRequest>,
    cx: &StepContext<'_>,
) -> Option<Step<H::Change>> {
    let mut others = queued.filter_map(H::select).filter(|request| request.is_join()).peekable();
    others.peek()?;
    let own = join.enroll(group, cx)?;

    // The group itself changes only once the update is durable.
    let (mut draft, mut step) = (group.clone(), Step::default());
    extend(&mut step, &mut draft, own);
    for other in others {
        let key_bytes = step.enrolled.len() * cx.group_id.len();
        if draft.member_bytes() + key_bytes >= group.member_bytes() + ENROLLED_BYTES_MAX {
            break;
        }
        if let Some(enrollment) = other.enroll(&draft, cx) {
            extend(&mut step, &mut draft, enrollment);
        }
    }

    let new_epoch = H::advance_epoch(&draft, cx);
    extend(&mut step, &mut draft, new_epoch);

    let Step { changes, metadata_check, response, .. } = join.plan(&draft, cx).ok()?;
    step.changes.extend(changes);
    Some(Step { metadata_check: metadata_check.or(step.metadata_check), response, ..step })
}

/// Applies `part` to `draft`, and adds it to `step`.
fn extend<C: ManagedChange + Clone>(step: &mut Step<C>, draft: &mut C::Group, part: Step<C>) {
    part.changes.iter().for_each(|change| change.clone().apply_to(draft));
    if let Some(check) = part.metadata_check {
        *draft.metadata_check_mut() = check;
        step.metadata_check = Some(check);
    }

    step.changes.extend(part.changes);
    step.enrolled.extend(part.enrolled);
}

impl ManagedHeartbeat for ConsumerHeartbeatRequest {
    type Change = consumer::Change;

    fn select(request: &GroupRequest) -> Option<&Self> {
        if let GroupRequest::ConsumerHeartbeat(request) = request { Some(request) } else { None }
    }

    fn is_join(&self) -> bool {
        self.epoch == 0
    }

    fn plan(
        &self,
        group: &GroupOf<Self>,
        cx: &StepContext<'_>,
    ) -> Result<Step<Self::Change>, GroupRejection> {
        group.heartbeat(self, cx)
    }

    fn enroll(&self, group: &GroupOf<Self>, cx: &StepContext<'_>) -> Option<Step<Self::Change>> {
        group.enroll(self, cx)
    }

    fn advance_epoch(group: &GroupOf<Self>, cx: &StepContext<'_>) -> Step<Self::Change> {
        group.without(&[], cx)
    }
}

impl ManagedHeartbeat for ShareHeartbeatRequest {
    type Change = share::Change;

    fn select(request: &GroupRequest) -> Option<&Self> {
        if let GroupRequest::ShareHeartbeat(request) = request { Some(request) } else { None }
    }

    fn is_join(&self) -> bool {
        self.epoch == 0
    }

    fn plan(
        &self,
        group: &GroupOf<Self>,
        cx: &StepContext<'_>,
    ) -> Result<Step<Self::Change>, GroupRejection> {
        group.heartbeat(self, cx)
    }

    fn enroll(&self, group: &GroupOf<Self>, cx: &StepContext<'_>) -> Option<Step<Self::Change>> {
        group.enroll(self, cx)
    }

    fn advance_epoch(group: &GroupOf<Self>, cx: &StepContext<'_>) -> Step<Self::Change> {
        group.without(&[], cx)
    }
}

impl ManagedHeartbeat for StreamsHeartbeatRequest {
    type Change = streams::Change;

    fn select(request: &GroupRequest) -> Option<&Self> {
        if let GroupRequest::StreamsHeartbeat(request) = request { Some(request) } else { None }
    }

    fn is_join(&self) -> bool {
        self.epoch == 0
    }

    fn plan(
        &self,
        group: &GroupOf<Self>,
        cx: &StepContext<'_>,
    ) -> Result<Step<Self::Change>, GroupRejection> {
        group.heartbeat(self, cx)
    }

    fn enroll(&self, group: &GroupOf<Self>, cx: &StepContext<'_>) -> Option<Step<Self::Change>> {
        group.enroll(self, cx)
    }

    fn advance_epoch(group: &GroupOf<Self>, _: &StepContext<'_>) -> Step<Self::Change> {
        group.without(&[])
    }
}
