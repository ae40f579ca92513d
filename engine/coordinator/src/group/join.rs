//! JoinGroup, and the rebalance that it starts.
//!
//! A rebalance completes when every member has rejoined, or when the longest rebalance timeout expires. Members that
//! have not rejoined are then removed, except for static members, which stay until their session expires. The first
//! rebalance of an empty group waits briefly for more members.

use std::time::Duration;

use base::{Instant, Token};

use super::classic::{Group, release};
use super::context::{AfterAppend, GroupContext};
use super::limits::{MEMBER_BYTES_MAX, NEW_MEMBER_JOIN, RETRY};
use super::member::Member;
use super::records;
use super::request::JoinGroupRequest;
use super::response::{GroupError, GroupResponse, JoinGroupResponse, JoinedMember};
use super::state::State;
use super::timers::Timer;

impl Group {
    /// Handles JoinGroup from a new or rejoining member.
    pub(super) fn join(&mut self, token: Token, ask: &JoinGroupRequest, desk: &mut GroupContext<'_>) {
        let bytes_before = self.base_bytes();
        if let Err(error) = self.try_join(token, ask, desk) {
            desk.answer(token, GroupResponse::Join(Err((error, ask.who.member.clone()))));
        }
        *desk.stored_bytes = *desk.stored_bytes + self.base_bytes() - bytes_before;
    }

    fn try_join(
        &mut self,
        token: Token,
        ask: &JoinGroupRequest,
        desk: &mut GroupContext<'_>,
    ) -> Result<(), GroupError> {
        if !self.agrees(&ask.protocol_type, &ask.protocols) {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        let id = &ask.who.member;
        if !id.is_empty() && !self.pending.contains(id) {
            self.check_identity(&ask.who)?;
            return self.rejoin(token, ask, desk);
        }
        if let Some(instance) = &ask.who.instance
            && let Some(old) = self.statics.get(instance).cloned()
        {
            may_grow(self.members.get(&old), ask, desk)?;
            self.replace_static(&old, token, ask, desk);
            return Ok(());
        }
        let is_full = self.members.len() + self.pending.len() >= desk.settings.members_max;
        if (is_full && !self.pending.contains(id))
            || *desk.member_bytes > MEMBER_BYTES_MAX
            || desk.timers.is_full()
        {
            return Err(GroupError::GroupMaxSizeReached);
        }
        if !desk.charge.admits_growth(&ask.who.group, ask.bytes()) {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        if !id.is_empty() {
            self.take_pending(id, desk);
            self.add(id.clone(), token, ask, desk);
        } else if ask.known_id_required && ask.who.instance.is_none() {
            let id = format!("{}-{}", ask.client_id, ask.fresh_id);
            self.pending.insert(id.clone());
            let timer = Timer::Pending { group: self.name.clone(), member: id.clone() };
            desk.timers.set(desk.now.after(ask.session), timer);
            desk.answer(token, GroupResponse::Join(Err((GroupError::MemberIdRequired, id))));
        } else {
            self.add(new_id(ask), token, ask, desk);
        }
        Ok(())
    }

    /// Removes a pending member ID, because its member has joined or left. Returns whether the ID was pending.
    pub(super) fn take_pending(&mut self, id: &str, desk: &mut GroupContext<'_>) -> bool {
        let was_pending = self.pending.remove(id);
        if was_pending {
            desk.timers.cancel(&Timer::Pending { group: self.name.clone(), member: id.to_owned() });
        }
        was_pending
    }

    fn add(&mut self, id: String, token: Token, ask: &JoinGroupRequest, desk: &mut GroupContext<'_>) {
        if self.members.is_empty() {
            self.protocol_type = Some(ask.protocol_type.clone());
        }
        let mut member = Member::new(id.clone(), ask);
        member.joining = Some(token);
        *desk.member_bytes += member.bytes();
        if let Some(instance) = &member.instance {
            self.statics.insert(instance.clone(), id.clone());
        }
        self.members.insert(id.clone(), member);
        self.keep_alive(&id, NEW_MEMBER_JOIN, desk);
        self.more_joined = true;
        self.prepare(desk);
    }

    fn rejoin(
        &mut self,
        token: Token,
        ask: &JoinGroupRequest,
        desk: &mut GroupContext<'_>,
    ) -> Result<(), GroupError> {
        let id = &ask.who.member;
        let is_leader = self.leader.as_ref() == Some(id);
        let member = self.members.get_mut(id).expect("the member ID was validated");
        let changed = member.protocols != ask.protocols;
        let joins = match self.state {
            State::Empty => return Err(GroupError::UnknownMemberId),
            State::PreparingRebalance => true,
            State::CompletingRebalance => changed,
            // The leader rejoins to trigger a rebalance, for example after a topic change.
            State::Stable => changed || is_leader,
        };
        if joins {
            may_grow(Some(member), ask, desk)?;
            *desk.member_bytes -= member.bytes();
            release(member, GroupError::RebalanceInProgress, desk.out);
            member.update(ask);
            member.joining = Some(token);
            *desk.member_bytes += member.bytes();
            self.prepare(desk);
        } else {
            let session = member.session;
            let answer = self.joined(id);
            desk.answer(token, GroupResponse::Join(Ok(answer)));
            self.keep_alive(id, session, desk);
        }
        Ok(())
    }

    /// Gives a restarted static member a new member ID, and fences its old ID. If nothing else changed, no rebalance
    /// is needed (KIP-345).
    fn replace_static(
        &mut self,
        old: &str,
        token: Token,
        ask: &JoinGroupRequest,
        desk: &mut GroupContext<'_>,
    ) {
        let mut member = self.members.remove(old).expect("a static instance ID maps to a member");
        release(&mut member, GroupError::FencedInstanceId, desk.out);
        *desk.member_bytes -= member.bytes();
        // The session timer is restarted under the new member ID below.
        desk.timers.cancel_member(&self.name, old);
        member.watched_until = Instant(0);
        (member.is_new, member.is_committing) = (false, false);
        let id = new_id(ask);
        member.id.clone_from(&id);
        member.update(ask);
        *desk.member_bytes += member.bytes();
        let session = member.session;
        self.statics.insert(member.instance.clone().expect("a static member has an instance ID"), id.clone());
        self.members.insert(id.clone(), member);
        self.keep_alive(&id, session, desk);
        let was_leader = self.leader.as_deref() == Some(old);
        if was_leader {
            self.leader = Some(id.clone());
        }
        if self.state == State::Stable && self.vote() == self.protocol {
            let mut answer = self.joined(&id);
            answer.skip_assignment = was_leader && ask.may_skip_assignment;
            if was_leader && !ask.may_skip_assignment {
                // Report the old member ID as the leader. An older client does not support `skip_assignment`, and
                // would compute a new assignment if it saw itself as the leader.
                answer.leader = old.to_owned();
                answer.members.clear();
            }
            let record = records::group_record(self, None);
            desk.append(vec![record], AfterAppend::Answer(token, GroupResponse::Join(Ok(answer))));
            return;
        }
        self.members.get_mut(&id).expect("just inserted").joining = Some(token);
        self.prepare(desk);
    }

    /// Starts a rebalance, unless one is already in progress.
    pub(super) fn prepare(&mut self, desk: &mut GroupContext<'_>) {
        if self.state == State::CompletingRebalance {
            self.is_writing = false;
            self.answer_syncing(Err(GroupError::RebalanceInProgress), desk.out);
        }
        if self.state != State::PreparingRebalance {
            let longest = self.rebalance_timeout();
            let delay = desk.settings.initial_rebalance_delay.min(longest);
            let waits_for_more = self.state == State::Empty && !delay.is_zero();
            self.initial_until = waits_for_more.then(|| desk.now.after(longest));
            self.more_joined = false;
            self.set_state(State::PreparingRebalance, desk);
            self.wait_for_joins(if waits_for_more { delay } else { longest }, desk);
        }
        self.complete_if_all_joined(desk);
    }

    fn wait_for_joins(&mut self, wait: Duration, desk: &mut GroupContext<'_>) {
        desk.timers.set(desk.now.after(wait), Timer::Join { group: self.name.clone() });
    }

    /// Handles the expiry of the rebalance timeout or of the initial rebalance delay.
    pub(super) fn join_time_is_over(&mut self, desk: &mut GroupContext<'_>) {
        if self.state != State::PreparingRebalance {
            return;
        }
        if let Some(limit) = self.initial_until {
            if self.more_joined && desk.now < limit {
                self.more_joined = false;
                let left = limit.since(desk.now);
                self.wait_for_joins(desk.settings.initial_rebalance_delay.min(left), desk);
                return;
            }
            self.initial_until = None;
        }
        self.complete(desk);
    }

    pub(super) fn complete_if_all_joined(&mut self, desk: &mut GroupContext<'_>) {
        let all = self.pending.is_empty() && self.members.values().all(|m| m.joining.is_some());
        let may = self.initial_until.is_none() || self.members.is_empty();
        if self.state == State::PreparingRebalance && all && may {
            self.complete(desk);
        }
    }

    fn complete(&mut self, desk: &mut GroupContext<'_>) {
        self.initial_until = None;
        let gone: Vec<String> = self
            .members
            .values()
            .filter(|m| m.joining.is_none() && m.instance.is_none())
            .map(|m| m.id.clone())
            .collect();
        gone.iter().for_each(|id| self.forget(id, desk));
        let joined = |m: &Member| m.joining.is_some();
        if !self.members.is_empty() && !self.members.values().any(joined) {
            // Only static members remain, and none has rejoined. Wait until they do or their sessions expire.
            // A client may set a timeout of zero, with which the timer would fire again before any time has passed.
            self.wait_for_joins(self.rebalance_timeout().max(RETRY), desk);
            return;
        }
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        if self.members.is_empty() {
            self.protocol = None;
            self.leader = None;
            self.set_state(State::Empty, desk);
            let record = records::group_record(self, None);
            desk.append(vec![record], AfterAppend::Nothing);
            return;
        }
        let leads = |id: &String| self.members.get(id).is_some_and(joined);
        if !self.leader.as_ref().is_some_and(leads) {
            self.leader = self.members.values().find(|m| joined(m)).map(|m| m.id.clone());
        }
        self.protocol = self.vote();
        assert!(self.protocol.is_some(), "members that joined have a protocol in common");
        self.set_state(State::CompletingRebalance, desk);
        let ids: Vec<(String, Duration)> = self.members.values().map(|m| (m.id.clone(), m.session)).collect();
        for (id, session) in ids {
            let answer = self.joined(&id);
            let member = self.members.get_mut(&id).expect("listed");
            member.has_synced = false;
            if let Some(token) = member.joining.take() {
                member.is_new = false;
                desk.answer(token, GroupResponse::Join(Ok(answer)));
                self.keep_alive(&id, session, desk);
            }
        }
        let timer = Timer::Sync { group: self.name.clone() };
        desk.timers.set(desk.now.after(self.rebalance_timeout()), timer);
    }

    /// Builds the JoinGroup response for a member of the current generation.
    fn joined(&self, id: &str) -> JoinGroupResponse {
        let protocol = self.protocol.clone().unwrap_or_default();
        let leader = self.leader.clone().unwrap_or_default();
        let members = if leader == id {
            let told = |m: &Member| JoinedMember {
                id: m.id.clone(),
                instance: m.instance.clone(),
                metadata: m.metadata(&protocol),
            };
            self.members.values().map(told).collect()
        } else {
            Vec::new()
        };
        JoinGroupResponse {
            generation: self.generation,
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            protocol,
            leader,
            member: id.to_owned(),
            skip_assignment: false,
            members,
        }
    }

    fn rebalance_timeout(&self) -> Duration {
        self.members.values().map(|m| m.rebalance).max().unwrap_or_default()
    }

    /// Changes the state, and cancels the join and sync timers that do not apply to the new state.
    pub(super) fn set_state(&mut self, state: State, desk: &mut GroupContext<'_>) {
        self.state = state;
        self.since = desk.wall;
        if state != State::PreparingRebalance {
            desk.timers.cancel(&Timer::Join { group: self.name.clone() });
        }
        if !matches!(state, State::CompletingRebalance | State::Stable) {
            desk.timers.cancel(&Timer::Sync { group: self.name.clone() });
        }
    }

    /// Extends a member's session to `session` from now.
    pub(super) fn keep_alive(&mut self, id: &str, session: Duration, desk: &mut GroupContext<'_>) {
        let Some(member) = self.members.get_mut(id) else { return };
        member.alive_until = desk.now.after(session);
        watch(&self.name, member, desk);
    }

    /// Handles a member's session timer, and removes the member if its session has expired.
    pub(super) fn session_is_over(&mut self, id: &str, at: Instant, desk: &mut GroupContext<'_>) {
        let Some(member) = self.members.get_mut(id) else { return };
        if member.watched_until != at {
            return;
        }
        let waits = member.waits() && !member.is_new || member.is_committing;
        if waits || member.alive_until > desk.now {
            if waits {
                member.alive_until = desk.now.after(member.session);
            }
            member.watched_until = Instant(0);
            watch(&self.name, member, desk);
            return;
        }
        self.expel(id, desk);
    }

    /// Removes a member, along with its timers and memory accounting.
    fn forget(&mut self, id: &str, desk: &mut GroupContext<'_>) {
        if let Some(member) = self.remove(id, GroupError::UnknownMemberId, desk.out) {
            *desk.member_bytes -= member.bytes();
            desk.timers.cancel_member(&self.name, id);
        }
    }

    /// Removes a member and rebalances the group.
    pub(super) fn expel(&mut self, id: &str, desk: &mut GroupContext<'_>) {
        self.forget(id, desk);
        match self.state {
            State::Empty => {}
            State::PreparingRebalance => self.complete_if_all_joined(desk),
            State::CompletingRebalance | State::Stable => self.prepare(desk),
        }
    }
}

/// Makes sure that the member's session timer fires no later than the session expires. A timer that fires earlier is
/// left in place, and is set again when it fires.
pub(super) fn watch(group: &str, member: &mut Member, desk: &mut GroupContext<'_>) {
    if member.watched_until != Instant(0) && member.watched_until <= member.alive_until {
        return;
    }
    member.watched_until = member.alive_until;
    let timer = Timer::Session { group: group.to_owned(), member: member.id.clone() };
    desk.timers.set(member.alive_until, timer);
}

/// Rejects a rejoin that would enlarge the member's metadata while the coordinator is at its memory limit.
fn may_grow(
    member: Option<&Member>,
    ask: &JoinGroupRequest,
    desk: &GroupContext<'_>,
) -> Result<(), GroupError> {
    let grows = member.is_none_or(|m| ask.bytes() > m.bytes());
    if grows && *desk.member_bytes > MEMBER_BYTES_MAX {
        return Err(GroupError::GroupMaxSizeReached);
    }
    if grows && !desk.charge.admits_growth(&ask.who.group, ask.bytes()) {
        return Err(GroupError::CoordinatorNotAvailable);
    }
    Ok(())
}

fn new_id(ask: &JoinGroupRequest) -> String {
    let prefix = ask.who.instance.as_deref().unwrap_or(&ask.client_id);
    format!("{prefix}-{}", ask.fresh_id)
}
