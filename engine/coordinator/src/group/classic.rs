//! A group's state in the coordinator, including the classic protocol's state machine.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use base::{Instant, Token, WallMs};

use super::consumer::ConsumerGroup;
use super::managed::ManagedGroup;
use super::member::Member;
use super::request::{GroupRequest, MemberRef, Protocol};
use super::response::{
    DescribedMember, Effect, GroupDescription, GroupError, GroupResponse, OffsetAndMetadata,
};
use super::share::ShareGroup;
use super::state::State;
use super::streams::StreamsGroup;
use super::timers::{Timer, Timers};

/// The coordinator's state for one group of any type.
#[derive(Clone, Debug)]
pub(super) struct Group {
    pub(super) name: String,
    pub(super) state: State,
    /// When the group entered its current state. For an empty group, offset retention counts from this time.
    pub(super) since: WallMs,
    pub(super) protocol_type: Option<String>,
    pub(super) generation: i32,
    pub(super) protocol: Option<String>,
    pub(super) leader: Option<String>,
    pub(super) members: BTreeMap<String, Member>,
    /// The member IDs of static members, by group instance ID.
    pub(super) statics: BTreeMap<String, String>,
    /// Member IDs that were assigned (KIP-394), but whose members have not joined yet.
    pub(super) pending: BTreeSet<String>,
    /// Whether any member has joined since the initial delay was last extended.
    pub(super) more_joined: bool,
    /// The end of the initial delay, during the first rebalance of an empty group.
    pub(super) initial_until: Option<Instant>,
    /// Whether the group's assignment is being written to the log.
    pub(super) is_writing: bool,
    pub(super) offsets: BTreeMap<(String, i32), OffsetAndMetadata>,
    /// The state of a KIP-848 consumer group. At most one of `consumer`, `share` and `streams` is set, and the
    /// classic state is then empty. They are separate fields so that each group type replays its records
    /// independently, regardless of which records compaction has removed.
    pub(super) consumer: Option<Box<ConsumerGroup>>,
    pub(super) share: Option<Box<ShareGroup>>,
    pub(super) streams: Option<Box<StreamsGroup>>,
    /// Whether an update of the group, or its deletion, is being written to the log.
    pub(super) is_stepping: bool,
    /// The group's deletion is being written.
    pub(super) is_deleting: bool,
    /// The requests that are queued while `is_stepping` is set.
    pub(super) waiting: VecDeque<(Token, GroupRequest)>,
}

impl Group {
    pub(super) fn new(name: String, since: WallMs) -> Group {
        Group {
            name,
            state: State::Empty,
            since,
            protocol_type: None,
            generation: 0,
            protocol: None,
            leader: None,
            members: BTreeMap::new(),
            statics: BTreeMap::new(),
            pending: BTreeSet::new(),
            more_joined: false,
            initial_until: None,
            is_writing: false,
            offsets: BTreeMap::new(),
            consumer: None,
            share: None,
            streams: None,
            is_stepping: false,
            is_deleting: false,
            waiting: VecDeque::new(),
        }
    }

    /// Returns whether the group has no members under any protocol. As in Kafka, pending member IDs do not count,
    /// because those members may never join.
    pub(super) fn is_empty(&self) -> bool {
        self.state == State::Empty && self.managed().is_none_or(|g| !g.has_members())
    }

    /// Returns whether the group has no state worth keeping, so that the coordinator can drop it.
    pub(super) fn is_nothing(&self) -> bool {
        self.is_empty()
            && self.pending.is_empty()
            && self.offsets.is_empty()
            && self.generation == 0
            && self.managed().is_none()
            && !self.is_stepping
            && self.waiting.is_empty()
    }

    /// Clears the classic protocol state. Committed offsets and any consumer, share or streams state are kept.
    pub(super) fn reset_classic(&mut self) {
        let fresh = Group::new(std::mem::take(&mut self.name), self.since);
        *self = Group {
            offsets: std::mem::take(&mut self.offsets),
            consumer: self.consumer.take(),
            share: self.share.take(),
            streams: self.streams.take(),
            is_stepping: self.is_stepping,
            waiting: std::mem::take(&mut self.waiting),
            ..fresh
        };
    }

    /// Cancels all classic protocol timers, when the group is deleted or upgraded.
    pub(super) fn cancel_timers(&self, timers: &mut Timers) {
        let group = || self.name.clone();
        timers.cancel(&Timer::Join { group: group() });
        timers.cancel(&Timer::Sync { group: group() });
        self.members.keys().for_each(|id| timers.cancel_member(&self.name, id));
        for member in self.pending.iter().cloned() {
            timers.cancel(&Timer::Pending { group: group(), member });
        }
    }

    /// Makes the replayed state consistent. Returns whether it had to change anything.
    pub(super) fn repair(&mut self) -> bool {
        let types_before = self.all_managed().count();
        // If tombstones were lost, one group ID can have state for several group types. Keep the type that has
        // members.
        let has_members = !self.members.is_empty() || self.all_managed().any(|g| g.has_members());
        self.share.take_if(|g| has_members && !g.has_members());
        self.streams.take_if(|g| self.share.is_some() || (has_members && !g.has_members()));
        let is_taken = self.share.is_some() || self.streams.is_some();
        self.consumer
            .take_if(|g| is_taken || (!g.has_members() && (has_members || g.epoch.max(g.target_epoch) <= 0)));
        let mut repaired = self.all_managed().count() != types_before;
        if let Some(managed) = self.managed_mut() {
            repaired |= managed.repair();
            if !self.members.is_empty() {
                self.reset_classic();
                repaired = true;
            }
        }
        repaired
    }

    fn all_managed(&self) -> impl Iterator<Item = &dyn ManagedGroup> {
        let consumer = self.consumer.as_deref().map(|g| g as &dyn ManagedGroup);
        let share = self.share.as_deref().map(|g| g as &dyn ManagedGroup);
        let streams = self.streams.as_deref().map(|g| g as &dyn ManagedGroup);
        [consumer, share, streams].into_iter().flatten()
    }

    /// The consumer, share or streams group; `None` for a classic group.
    pub(super) fn managed(&self) -> Option<&dyn ManagedGroup> {
        self.all_managed().next()
    }

    pub(super) fn managed_mut(&mut self) -> Option<&mut dyn ManagedGroup> {
        match (&mut self.consumer, &mut self.share, &mut self.streams) {
            (Some(group), ..) => Some(&mut **group),
            (_, Some(group), _) => Some(&mut **group),
            (.., Some(group)) => Some(&mut **group),
            (None, None, None) => None,
        }
    }

    pub(super) fn managed_bytes(&self) -> usize {
        self.managed().map_or(0, |g| g.member_bytes())
    }

    /// Returns the group's protocol type, or `None` if it has never had members.
    pub(super) fn kind(&self) -> Option<&str> {
        self.managed().map(|g| g.group_type()).or(self.protocol_type.as_deref())
    }

    /// Returns Kafka's name for the group's state.
    pub(super) fn state_name(&self) -> &'static str {
        self.managed().map_or(self.state.name(), |g| g.state())
    }

    /// Validates a member's identity and generation.
    pub(super) fn check(&self, who: &MemberRef) -> Result<(), GroupError> {
        self.check_identity(who)?;
        if who.generation != self.generation {
            return Err(GroupError::IllegalGeneration);
        }
        Ok(())
    }

    /// Validates a member ID and, for a static member, its group instance ID.
    pub(super) fn check_identity(&self, who: &MemberRef) -> Result<(), GroupError> {
        if let Some(instance) = &who.instance {
            match self.statics.get(instance) {
                None => return Err(GroupError::UnknownMemberId),
                Some(id) if *id != who.member => return Err(GroupError::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(&who.member) { Ok(()) } else { Err(GroupError::UnknownMemberId) }
    }

    /// Returns whether a joining member is compatible with the group. Its `protocol_type` must match the group's, and
    /// at least one of its `protocols` must be supported by every member.
    pub(super) fn agrees(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        if protocol_type.is_empty() || protocols.is_empty() {
            return false;
        }
        if self.members.is_empty() {
            return true;
        }
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|p| self.members.values().all(|m| m.supports(&p.name)))
    }

    /// Selects the protocol with the most votes among those that all members support.
    pub(super) fn vote(&self) -> Option<String> {
        let first = self.members.values().next()?;
        let mut common: BTreeSet<&str> = first.protocols.iter().map(|p| p.name.as_str()).collect();
        for member in self.members.values() {
            common.retain(|name| member.supports(name));
        }
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            if let Some(wanted) = member.protocols.iter().find(|p| common.contains(p.name.as_str())) {
                *votes.entry(&wanted.name).or_default() += 1;
            }
        }
        votes.into_iter().max_by_key(|(_, n)| *n).map(|(name, _)| name.to_owned())
    }

    /// Returns the topics that any member subscribes to, or `None` if they cannot be determined.
    pub(super) fn subscribed(&self) -> Option<BTreeSet<String>> {
        if let Some(managed) = self.managed() {
            return Some(managed.subscribed());
        }
        if self.protocol_type.as_deref() != Some("consumer") {
            return Some(BTreeSet::new());
        }
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            // Return `None` if a member's metadata cannot be parsed, because that member could subscribe to any
            // topic.
            topics.extend(super::member::subscribed_topics(&member.metadata(protocol))?);
        }
        Some(topics)
    }

    /// Responds to all pending SyncGroup requests.
    pub(super) fn answer_syncing(&mut self, result: Result<(), GroupError>, out: &mut Vec<Effect>) {
        let (kind, protocol) = (self.protocol_type.clone(), self.protocol.clone());
        for member in self.members.values_mut() {
            let Some(token) = member.syncing.take() else { continue };
            let answer = result.map(|()| super::response::SyncGroupResponse {
                protocol_type: kind.clone().unwrap_or_default(),
                protocol: protocol.clone().unwrap_or_default(),
                assignment: member.assignment.clone(),
            });
            out.push(Effect::Answer(token, GroupResponse::Sync(answer)));
        }
    }

    /// Removes a member and its static instance mapping. Its pending requests fail with `why`.
    pub(super) fn remove(&mut self, id: &str, why: GroupError, out: &mut Vec<Effect>) -> Option<Member> {
        let mut member = self.members.remove(id)?;
        if let Some(instance) = &member.instance
            && self.statics.get(instance).is_some_and(|current| current == id)
        {
            self.statics.remove(instance);
        }
        if self.leader.as_deref() == Some(id) {
            self.leader = self.members.values().find(|m| m.joining.is_some()).map(|m| m.id.clone());
        }
        release(&mut member, why, out);
        Some(member)
    }

    /// Describes the group for DescribeGroups.
    pub(super) fn describe(&self) -> GroupDescription {
        let stable = self.state == State::Stable;
        let protocol = self.protocol.clone().filter(|_| stable).unwrap_or_default();
        let members = self.members.values().map(|m| DescribedMember {
            id: m.id.clone(),
            instance: m.instance.clone(),
            client_id: m.client_id.clone(),
            client_host: m.client_host.clone(),
            metadata: if stable { m.metadata(&protocol) } else { Default::default() },
            assignment: if stable { m.assignment.clone() } else { Default::default() },
        });
        GroupDescription {
            group: self.name.clone(),
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            state: self.state,
            members: members.collect(),
            protocol,
        }
    }

    /// Asserts the invariants that must hold between events.
    pub(super) fn assert_consistent(&self) {
        if let Some(managed) = self.managed() {
            assert!(
                self.members.is_empty() && self.state == State::Empty,
                "a managed group still has classic group state"
            );
            assert_eq!(self.all_managed().count(), 1, "a group has several types");
            managed.assert_consistent();
        }
        assert!(
            self.is_stepping || self.waiting.is_empty(),
            "requests are queued, but no group update is in flight"
        );
        assert!(
            self.members.is_empty() == (self.state == State::Empty)
                || self.state == State::PreparingRebalance
        );
        assert!(
            self.statics.values().all(|id| self.members.contains_key(id)),
            "a static instance ID maps to an unknown member"
        );
        assert!(
            self.pending.iter().all(|id| !self.members.contains_key(id)),
            "a pending member has already joined"
        );
        if self.state == State::Stable {
            assert!(
                self.members.values().all(|m| !m.waits()),
                "a stable group has a pending JoinGroup or SyncGroup request"
            );
            assert!(
                self.leader.as_ref().is_none_or(|id| self.members.contains_key(id)),
                "the group leader is not a member"
            );
        }
    }
}

/// Fails a member's pending JoinGroup and SyncGroup requests with `why`.
pub(super) fn release(member: &mut Member, why: GroupError, out: &mut Vec<Effect>) {
    if let Some(token) = member.joining.take() {
        out.push(Effect::Answer(token, GroupResponse::Join(Err((why, member.id.clone())))));
    }
    if let Some(token) = member.syncing.take() {
        out.push(Effect::Answer(token, GroupResponse::Sync(Err(why))));
    }
}
