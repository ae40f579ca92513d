//! SyncGroup and Heartbeat for classic groups. Members receive their assignments only once the leader's assignment is
//! durable.

use base::Token;
use bytes::Bytes;

use super::classic::Group;
use super::context::{AfterAppend, GroupContext};
use super::limits::ASSIGNED_BYTES_MAX;
use super::records;
use super::request::{MemberRef, SyncGroupRequest};
use super::response::{GroupError, GroupResponse, SyncGroupResponse};
use super::state::State;

impl Group {
    /// Handles SyncGroup. The leader's request carries the assignments of all members.
    pub(super) fn sync(&mut self, token: Token, ask: SyncGroupRequest, desk: &mut GroupContext<'_>) {
        if let Err(error) = self.try_sync(token, ask, desk) {
            desk.answer(token, GroupResponse::Sync(Err(error)));
        }
    }

    fn try_sync(
        &mut self,
        token: Token,
        ask: SyncGroupRequest,
        desk: &mut GroupContext<'_>,
    ) -> Result<(), GroupError> {
        self.check(&ask.who)?;
        let differs = |asked: &Option<String>, ours: &Option<String>| asked.is_some() && asked != ours;
        if differs(&ask.protocol_type, &self.protocol_type) || differs(&ask.protocol, &self.protocol) {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        let id = &ask.who.member;
        let member = self.members.get_mut(id).expect("the member ID was validated");
        let session = member.session;
        match self.state {
            State::Empty => return Err(GroupError::UnknownMemberId),
            State::PreparingRebalance => return Err(GroupError::RebalanceInProgress),
            State::Stable => {
                member.has_synced = true;
                let answer = SyncGroupResponse {
                    protocol_type: self.protocol_type.clone().unwrap_or_default(),
                    protocol: self.protocol.clone().unwrap_or_default(),
                    assignment: member.assignment.clone(),
                };
                desk.answer(token, GroupResponse::Sync(Ok(answer)));
            }
            State::CompletingRebalance => {
                member.has_synced = true;
                if let Some(before) = member.syncing.replace(token) {
                    desk.answer(before, GroupResponse::Sync(Err(GroupError::RebalanceInProgress)));
                }
                if self.leader.as_ref() == Some(id) && !self.is_writing {
                    let bytes = ask.assignments.iter().map(|(_, part)| part.len()).sum::<usize>();
                    let replaced = self.members.values().map(|member| member.assignment.len()).sum::<usize>();
                    let is_over_budget =
                        bytes > replaced && !desk.charge.admits_growth(&self.name, bytes - replaced);
                    if *desk.member_bytes + bytes > ASSIGNED_BYTES_MAX || is_over_budget {
                        self.members.get_mut(id).expect("the leader is a member").syncing = None;
                        return Err(GroupError::CoordinatorNotAvailable);
                    }
                    self.is_writing = true;
                    let record = records::group_record(self, Some(&ask.assignments));
                    let (group, generation) = (self.name.clone(), self.generation);
                    let assignments = ask.assignments;
                    desk.append(vec![record], AfterAppend::Assigned { group, generation, assignments });
                }
            }
        }
        self.keep_alive(&ask.who.member, session, desk);
        Ok(())
    }

    /// Completes the rebalance once the leader's assignment is durable, or restarts it if the append failed.
    pub(super) fn assigned(
        &mut self,
        generation: i32,
        assignments: Vec<(String, Bytes)>,
        result: Result<(), GroupError>,
        desk: &mut GroupContext<'_>,
    ) {
        if self.state != State::CompletingRebalance || self.generation != generation || !self.is_writing {
            return;
        }
        self.is_writing = false;
        if let Err(error) = result {
            self.answer_syncing(Err(error), desk.out);
            self.prepare(desk);
            return;
        }
        for member in self.members.values_mut() {
            *desk.member_bytes -= member.bytes();
            member.assignment = Bytes::new();
        }
        for (id, assignment) in assignments {
            if let Some(member) = self.members.get_mut(&id) {
                member.assignment = assignment;
            }
        }
        *desk.member_bytes += self.members.values().map(super::member::Member::bytes).sum::<usize>();
        self.set_state(State::Stable, desk);
        self.answer_syncing(Ok(()), desk.out);
        let alive: Vec<_> =
            self.members.values().filter(|m| m.has_synced).map(|m| (m.id.clone(), m.session)).collect();
        for (id, session) in alive {
            self.keep_alive(&id, session, desk);
        }
    }

    /// Removes the members that joined but did not send SyncGroup in time.
    pub(super) fn sync_time_is_over(&mut self, desk: &mut GroupContext<'_>) {
        if !matches!(self.state, State::CompletingRebalance | State::Stable) {
            return;
        }
        let silent: Vec<String> =
            self.members.values().filter(|m| !m.has_synced).map(|m| m.id.clone()).collect();
        for id in silent {
            self.expel(&id, desk);
        }
    }

    /// Handles Heartbeat, which renews the member's session.
    pub(super) fn heartbeat(
        &mut self,
        who: &MemberRef,
        desk: &mut GroupContext<'_>,
    ) -> Result<(), GroupError> {
        self.check(who)?;
        let session = self.members[&who.member].session;
        self.keep_alive(&who.member, session, desk);
        match self.state {
            State::Empty => Err(GroupError::UnknownMemberId),
            State::PreparingRebalance => Err(GroupError::RebalanceInProgress),
            State::CompletingRebalance | State::Stable => Ok(()),
        }
    }
}
