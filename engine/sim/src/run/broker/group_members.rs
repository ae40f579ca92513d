//! Simulated group members, which outlive broker restarts and remember the responses that they received.
//!
//! | group | requests |
//! |---|---|
//! | [`CLASSIC`] | JoinGroup, SyncGroup, Heartbeat, LeaveGroup |
//! | [`NEW`] | ConsumerGroupHeartbeat (KIP-848) |
//!
//! In the classic group, once a member has synced a generation, that generation's assignments never change, the
//! group's generation never decreases, and members of older generations cannot commit. This holds while the group has
//! members. A group without members and offsets is deleted and starts again at its first generation.
//!
//! In the KIP-848 group, two members never own a partition at once, and epochs never decrease. A member that received
//! all its responses is never removed, because no session expires during a run.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use base::PartitionKey;
use bytes::Bytes;
use coordinator::group::{
    ConsumerHeartbeatRequest, GroupError, GroupRequest, GroupResponse, JoinGroupRequest, JoinGroupResponse,
    LeavingMember, MemberRef, Protocol, SyncGroupRequest,
};

use super::groups::Groups;
use super::plan::GROUPS;
use super::topics::topic_name;
use crate::run::topic::CheckResult;

/// The index of the group that uses the classic protocol.
pub(super) const CLASSIC: usize = GROUPS;
/// The index of the group that uses the KIP-848 protocol.
pub(super) const NEW: usize = GROUPS + 1;
/// The number of members in each group.
pub(super) const MEMBERS: usize = 3;

/// The number of topics that the KIP-848 group subscribes to. Its offsets for other topics may expire.
const TOPICS: usize = 2;

/// A session and rebalance timeout that is longer than any run, so that members are never removed silently.
const FOR_EVER: Duration = Duration::from_secs(20 * 86_400);

/// The number of consecutive lost heartbeat responses after which a member may be fenced. The coordinator accepts a
/// member's previous epoch, but no older one.
const LOST_MAX: u32 = 2;

/// The members of the run's consumer groups.
pub(super) struct GroupClients {
    classic: Vec<RefCell<Member>>,
    new: Vec<RefCell<ConsumerProtocolMember>>,
    told: RefCell<ClassicGroupHistory>,
    /// A counter for generating unique member IDs and assignments.
    fresh: Cell<u64>,
    pub(super) synced: Cell<u64>,
    pub(super) beats: Cell<u64>,
}

/// The responses that the members of the classic group have received.
#[derive(Default)]
struct ClassicGroupHistory {
    /// The highest generation that any member has synced. It is reset whenever the group may have become empty.
    generation: i32,
    /// The candidate assignments for each generation: those that group leaders sent in SyncGroup and that match what
    /// the members have received.
    parts: BTreeMap<i32, Vec<BTreeMap<String, Bytes>>>,
}

/// A member that uses the classic protocol.
#[derive(Clone, Default)]
struct Member {
    is_busy: bool,
    id: String,
    /// The generation that the member has synced.
    generation: Option<i32>,
}

/// A member that uses the KIP-848 protocol.
#[derive(Clone, Default)]
struct ConsumerProtocolMember {
    is_busy: bool,
    epoch: i32,
    owned: BTreeSet<PartitionKey>,
    /// The number of consecutive heartbeats whose responses were lost.
    lost: u32,
}

impl GroupClients {
    pub(super) fn new() -> GroupClients {
        GroupClients {
            classic: vec![RefCell::default(); MEMBERS],
            new: vec![RefCell::default(); MEMBERS],
            told: RefCell::default(),
            fresh: Cell::new(0),
            synced: Cell::new(0),
            beats: Cell::new(0),
        }
    }

    /// Abandons the in-flight requests after the broker has stopped.
    pub(super) fn stopped(&self) {
        self.classic.iter().for_each(|member| member.borrow_mut().is_busy = false);
        for mate in &self.new {
            let mut mate = mate.borrow_mut();
            mate.lost += u32::from(std::mem::replace(&mut mate.is_busy, false));
        }
    }

    /// Runs one step of a classic member: it joins, sends a heartbeat and commits, or leaves.
    pub(super) async fn call(self: Rc<Self>, groups: Rc<Groups>, number: usize, leaves: bool) -> CheckResult {
        if std::mem::replace(&mut self.classic[number].borrow_mut().is_busy, true) {
            return Ok(());
        }
        let mut member = self.classic[number].borrow().clone();
        let called = match (member.generation, leaves) {
            (None, false) => self.join(&groups, &mut member).await,
            (None, true) => Ok(()),
            (Some(_), true) => {
                self.go_from_classic(number);
                leave(&groups, &mut member).await
            }
            (Some(generation), false) => self.stay(&groups, &mut member, generation, number).await,
        };
        member.is_busy = false;
        *self.classic[number].borrow_mut() = member;
        called
    }

    /// Records that a member leaves. If no other member is known to remain, the group's generation may restart.
    fn go_from_classic(&self, number: usize) {
        self.classic[number].borrow_mut().generation = None;
        if self.classic.iter().all(|member| member.borrow().generation.is_none()) {
            self.told.borrow_mut().generation = 0;
        }
    }

    async fn join(&self, groups: &Groups, member: &mut Member) -> CheckResult {
        self.fresh.set(self.fresh.get() + 1);
        let ask = JoinGroupRequest {
            who: who(CLASSIC, -1, &member.id),
            fresh_id: format!("member-{}", self.fresh.get()),
            client_id: "client".to_owned(),
            client_host: "/127.0.0.1".to_owned(),
            session: FOR_EVER,
            rebalance: FOR_EVER,
            protocol_type: "consumer".to_owned(),
            protocols: vec![Protocol { name: "range".to_owned(), metadata: Bytes::from_static(b"topics") }],
            known_id_required: false,
            may_skip_assignment: false,
        };
        let joined = match groups.ask(GroupRequest::Join(ask)).await {
            GroupResponse::Join(Ok(joined)) => joined,
            GroupResponse::Join(Err((error, _))) => {
                member.forget_if(error);
                return Ok(());
            }
            other => return Err(format!("a join was answered with {other:?}")),
        };
        let synced = self.told.borrow().generation;
        if joined.generation < synced {
            return Err(format!("generation {} after {synced} was synced", joined.generation));
        }
        member.id.clone_from(&joined.member);
        self.sync(groups, member, &joined).await
    }

    async fn sync(&self, groups: &Groups, member: &mut Member, joined: &JoinGroupResponse) -> CheckResult {
        let generation = joined.generation;
        let mut parts = BTreeMap::new();
        if joined.leader == joined.member {
            self.fresh.set(self.fresh.get() + 1);
            let part = |id: &String| Bytes::from(format!("part {} of {id}", self.fresh.get()));
            parts = joined.members.iter().map(|m| (m.id.clone(), part(&m.id))).collect();
            self.told.borrow_mut().parts.entry(generation).or_default().push(parts.clone());
        }
        let ask = SyncGroupRequest {
            who: who(CLASSIC, generation, &member.id),
            protocol_type: None,
            protocol: None,
            assignments: parts.into_iter().collect(),
        };
        match groups.ask(GroupRequest::Sync(ask)).await {
            GroupResponse::Sync(Ok(synced)) => {
                let mut told = self.told.borrow_mut();
                told.generation = told.generation.max(generation);
                let sent = told.parts.entry(generation).or_default();
                sent.retain(|parts| parts.get(&member.id) == Some(&synced.assignment));
                if sent.is_empty() {
                    let (id, part) = (&member.id, &synced.assignment);
                    return Err(format!(
                        "{id} is told {part:?} in generation {generation}: nobody sent that"
                    ));
                }
                member.generation = Some(generation);
                self.synced.set(self.synced.get() + 1);
                Ok(())
            }
            GroupResponse::Sync(Err(error)) => {
                member.forget_if(error);
                Ok(())
            }
            other => Err(format!("a sync was answered with {other:?}")),
        }
    }

    async fn stay(
        &self,
        groups: &Groups,
        member: &mut Member,
        generation: i32,
        number: usize,
    ) -> CheckResult {
        let newest = self.told.borrow().generation;
        if groups.commit(who(CLASSIC, generation, &member.id), (CLASSIC, number)).await?
            && generation < newest
        {
            return Err(format!("a member of generation {generation} has committed, {newest} was synced"));
        }
        match groups.ask(GroupRequest::Heartbeat(who(CLASSIC, generation, &member.id))).await {
            GroupResponse::Heartbeat(Ok(())) => Ok(()),
            GroupResponse::Heartbeat(Err(error)) => {
                member.generation = None;
                member.forget_if(error);
                Ok(())
            }
            other => Err(format!("a heartbeat was answered with {other:?}")),
        }
    }

    /// Runs one step of a KIP-848 member: it sends a heartbeat or leaves.
    pub(super) async fn sleep_until_tick(
        self: Rc<Self>,
        groups: Rc<Groups>,
        number: usize,
        leaves: bool,
    ) -> CheckResult {
        if std::mem::replace(&mut self.new[number].borrow_mut().is_busy, true) {
            return Ok(());
        }
        let mate = self.new[number].borrow().clone();
        let found = match leaves {
            true if mate.epoch == 0 => Ok(()),
            true => self.go(&groups, number).await,
            false => self.turn(&groups, number, mate).await,
        };
        self.new[number].borrow_mut().is_busy = false;
        found
    }

    async fn turn(&self, groups: &Groups, number: usize, mate: ConsumerProtocolMember) -> CheckResult {
        let ask = heartbeat(number, &mate);
        match groups.ask(GroupRequest::ConsumerHeartbeat(ask)).await {
            GroupResponse::ConsumerHeartbeat(Ok(answer)) => {
                if answer.epoch < mate.epoch {
                    return Err(format!("{}: epoch {} after {}", answer.member, answer.epoch, mate.epoch));
                }
                {
                    let mut mate = self.new[number].borrow_mut();
                    (mate.epoch, mate.lost) = (answer.epoch, 0);
                    if let Some(assignment) = answer.assignment {
                        mate.owned = assignment;
                    }
                }
                self.beats.set(self.beats.get() + 1);
                self.nothing_twice()?;
                let member = who(NEW, answer.epoch, &answer.member);
                groups.commit(member, (NEW, number)).await.map(drop)
            }
            GroupResponse::ConsumerHeartbeat(Err(refusal)) => {
                let mut mate = self.new[number].borrow_mut();
                let is_out = matches!(
                    refusal.error,
                    GroupError::FencedMemberEpoch | GroupError::UnknownMemberId | GroupError::GroupIdNotFound
                );
                if is_out && mate.lost < LOST_MAX && mate.epoch > 0 {
                    let (epoch, lost) = (mate.epoch, mate.lost);
                    return Err(format!(
                        "mate {number} of epoch {epoch} is out after {lost} lost answers: {refusal:?}"
                    ));
                }
                if is_out {
                    *mate = ConsumerProtocolMember { is_busy: true, ..ConsumerProtocolMember::default() };
                } else {
                    // The heartbeat's change may or may not have become durable.
                    mate.lost += 1;
                }
                Ok(())
            }
            other => Err(format!("a heartbeat was answered with {other:?}")),
        }
    }

    async fn go(&self, groups: &Groups, number: usize) -> CheckResult {
        let ask = {
            let mut mate = self.new[number].borrow_mut();
            *mate = ConsumerProtocolMember { is_busy: true, ..ConsumerProtocolMember::default() };
            ConsumerHeartbeatRequest {
                epoch: -1,
                owned: None,
                names: None,
                rebalance: None,
                ..heartbeat(number, &mate)
            }
        };
        match groups.ask(GroupRequest::ConsumerHeartbeat(ask)).await {
            GroupResponse::ConsumerHeartbeat(_) => Ok(()),
            other => Err(format!("a leave was answered with {other:?}")),
        }
    }

    fn nothing_twice(&self) -> CheckResult {
        let mut seen = BTreeSet::new();
        for (number, mate) in self.new.iter().enumerate() {
            if let Some(twice) = mate.borrow().owned.iter().find(|key| !seen.insert(**key)) {
                return Err(format!("mate {number} and another have {twice}"));
            }
        }
        Ok(())
    }
}

impl Member {
    /// Clears the member ID if `error` is UNKNOWN_MEMBER_ID, so that the client rejoins as a new member.
    fn forget_if(&mut self, error: GroupError) {
        if error == GroupError::UnknownMemberId {
            self.id.clear();
        }
    }
}

async fn leave(groups: &Groups, member: &mut Member) -> CheckResult {
    let leaver = LeavingMember { member: std::mem::take(&mut member.id), instance: None };
    member.generation = None;
    match groups.ask(GroupRequest::Leave { group: group_name(CLASSIC), members: vec![leaver] }).await {
        GroupResponse::Leave(_) => Ok(()),
        other => Err(format!("a leave was answered with {other:?}")),
    }
}

fn who(group: usize, generation: i32, member: &str) -> MemberRef {
    MemberRef { group: group_name(group), generation, member: member.to_owned(), instance: None }
}

/// Builds a member's next heartbeat: all fields when joining, and afterwards the owned partitions.
fn heartbeat(number: usize, mate: &ConsumerProtocolMember) -> ConsumerHeartbeatRequest {
    let joins = mate.epoch == 0;
    ConsumerHeartbeatRequest {
        group: group_name(NEW),
        member: format!("mate-{number}"),
        epoch: mate.epoch,
        rebalance: joins.then_some(FOR_EVER),
        names: joins.then(|| (0..TOPICS).map(topic_name).collect()),
        owned: Some(if joins { BTreeSet::new() } else { mate.owned.clone() }),
        client_id: "client".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        ..ConsumerHeartbeatRequest::default()
    }
}

pub(super) fn group_name(group: usize) -> String {
    format!("group-{group}")
}
