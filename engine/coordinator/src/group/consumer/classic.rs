//! Serves classic protocol members of a KIP-848 consumer group during a migration.
//!
//! Such a member sees its member epoch as the generation. When its assignment must change, its heartbeat returns
//! REBALANCE_IN_PROGRESS. Its JoinGroup then reconciles the assignment, and SyncGroup returns it. There is no group
//! leader, because the coordinator computes the assignment.

use std::collections::BTreeMap;

use base::PartitionKey;
use bytes::Bytes;
use metadata::Image;
use wire::stored::consumer_protocol::{Subscription, assignment_bytes};

use super::change::Change;
use super::member::{ClassicMemberState, CurrentAssignment, Member, PartitionSet, Phase};
use super::member_update::{Draft, Step};
use super::state::ConsumerGroup;
use crate::group::managed::StepContext;
use crate::group::request::{JoinGroupRequest, LeavingMember, MemberRef, SyncGroupRequest};
use crate::group::response::{GroupResponse, JoinGroupResponse, SyncGroupResponse};
use crate::group::{GroupError, Protocol};

/// The only protocol type whose classic groups can migrate.
pub(crate) const CONSUMER: &str = "consumer";

impl ConsumerGroup {
    /// Handles JoinGroup from a new or rejoining classic member.
    pub(crate) fn join(&self, ask: &JoinGroupRequest, place: &StepContext<'_>) -> Result<Step, GroupError> {
        let migration = &place.settings.consumer.migration;
        // Reject classic members if both upgrade and downgrade are disabled, because the group would mix the two
        // protocols forever.
        if !migration.upgrade && !migration.downgrade {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        let protocol = self.agreed(ask)?;
        let subscription = Subscription::from_bytes(&protocol.metadata)
            .map_err(|_| GroupError::InconsistentGroupProtocol)?;
        let id = &ask.who.member;
        let (known, replaces) = self.identify_classic(&ask.who)?;
        let is_new = known.is_none() && replaces.is_none();
        if is_new && self.members.len() >= place.settings.consumer.members_max {
            return Err(GroupError::GroupMaxSizeReached);
        }
        let own_id = if id.is_empty() {
            let prefix = ask.who.instance.as_deref().unwrap_or(&ask.client_id);
            format!("{prefix}-{}", ask.fresh_id)
        } else {
            id.clone()
        };
        if id.is_empty() && ask.known_id_required && ask.who.instance.is_none() {
            let answer = GroupResponse::Join(Err((GroupError::MemberIdRequired, own_id)));
            return Ok(Step { response: Some(answer), ..Step::default() });
        }
        let member = Member {
            id: own_id.clone(),
            instance: ask.who.instance.clone(),
            rack: subscription.rack.map(str::to_owned),
            client_id: ask.client_id.clone(),
            client_host: ask.client_host.clone(),
            names: subscription.topics.iter().map(|t| (*t).to_owned()).collect(),
            regex: None,
            principal: None,
            rebalance: ask.rebalance,
            assignor: None,
            classic: Some(ClassicMemberState { session: ask.session, protocols: ask.protocols.clone() }),
        };
        let mut step = Step { alive: Some(own_id.clone()), ..Step::default() };
        let mut holding = self.holdings.get(&own_id).cloned().unwrap_or_default();
        if let Some(old) = replaces {
            let assigned = self.holdings.get(&old.id).map(|h| h.assigned.clone()).unwrap_or_default();
            holding = CurrentAssignment { assigned, ..CurrentAssignment::default() };
            step.changes.push(Change::HoldingGone(old.id.clone()));
            step.changes.push(Change::TargetGone(old.id.clone()));
            step.changes.push(Change::MemberGone(old.id.clone()));
        }
        // The owned partitions that the member reports are valid only if they are from its current generation.
        let owned = if subscription.generation == holding.epoch {
            parts_of(&subscription.owned, place.image)
        } else {
            PartitionSet::new()
        };
        let draft = Draft { group: self, place, was: known, replaces, member, holding, step };
        let (mut step, holding) = draft.compute_step(Some(&owned)).map_err(|refusal| refusal.error)?;
        step.response = Some(GroupResponse::Join(Ok(JoinGroupResponse {
            generation: holding.epoch,
            protocol_type: CONSUMER.to_owned(),
            protocol: protocol.name.clone(),
            leader: String::new(),
            member: own_id,
            skip_assignment: false,
            members: Vec::new(),
        })));
        Ok(step)
    }

    /// Returns the joining member's first protocol that all other classic members also support.
    fn agreed<'a>(&self, ask: &'a JoinGroupRequest) -> Result<&'a Protocol, GroupError> {
        let others = || {
            let others = self.members.values().filter(|m| m.id != ask.who.member);
            others.filter_map(|m| m.classic.as_ref())
        };
        let common = |p: &&Protocol| others().all(|face| face.protocols.iter().any(|o| o.name == p.name));
        let agreed = ask.protocols.iter().find(common).filter(|_| ask.protocol_type == CONSUMER);
        agreed.ok_or(GroupError::InconsistentGroupProtocol)
    }

    /// Returns the existing member that sent this request, or else the static member that the sender replaces.
    fn identify_classic(&self, who: &MemberRef) -> Result<(Option<&Member>, Option<&Member>), GroupError> {
        let known = self.members.get(&who.member);
        let Some(instance) = &who.instance else { return Ok((known, None)) };
        match self.statics.get(instance) {
            Some(id) if *id == who.member => Ok((known, None)),
            Some(id) if who.member.is_empty() => Ok((None, self.members.get(id))),
            Some(_) => Err(GroupError::FencedInstanceId),
            None if who.member.is_empty() => Ok((None, None)),
            None => Err(GroupError::UnknownMemberId),
        }
    }

    /// Validates a classic member's identity and generation, and returns the member and its assignment.
    fn check_classic(&self, who: &MemberRef) -> Result<(&Member, &CurrentAssignment), GroupError> {
        if let Some(instance) = &who.instance {
            match self.statics.get(instance) {
                None => return Err(GroupError::UnknownMemberId),
                Some(id) if *id != who.member => return Err(GroupError::FencedInstanceId),
                Some(_) => {}
            }
        }
        let member = self.members.get(&who.member).filter(|m| m.classic.is_some());
        let member = member.ok_or(GroupError::UnknownMemberId)?;
        let holding = self.holdings.get(&who.member).ok_or(GroupError::IllegalGeneration)?;
        if holding.epoch != who.generation {
            return Err(GroupError::IllegalGeneration);
        }
        Ok((member, holding))
    }

    /// Returns whether a classic member must rejoin for its assignment to make progress.
    fn must_rejoin(&self, id: &str, holding: &CurrentAssignment) -> bool {
        let free = |key: &PartitionKey| !holding.assigned.contains(key) && !self.held.contains_key(key);
        match holding.phase {
            // The member rejoins on its own once it has revoked its partitions.
            Phase::Revoking => false,
            Phase::Stable => holding.epoch < self.epoch,
            Phase::Waiting => {
                let target = self.targets.get(id);
                holding.epoch < self.epoch || target.is_some_and(|t| t.iter().any(free))
            }
        }
    }

    /// Handles SyncGroup from a classic member, and returns its current assignment.
    pub(crate) fn sync(
        &self,
        ask: &SyncGroupRequest,
        image: &Image,
    ) -> Result<SyncGroupResponse, GroupError> {
        let (member, holding) = self.check_classic(&ask.who)?;
        let protocols = member.classic.iter().flat_map(|face| &face.protocols);
        let wanted = |p: &&Protocol| ask.protocol.as_ref().is_none_or(|name| *name == p.name);
        let is_other = ask.protocol_type.as_ref().is_some_and(|kind| kind != CONSUMER);
        let protocol = protocols.clone().find(wanted).filter(|_| !is_other);
        let protocol = protocol.ok_or(GroupError::InconsistentGroupProtocol)?;
        if self.must_rejoin(&member.id, holding) {
            return Err(GroupError::RebalanceInProgress);
        }
        Ok(SyncGroupResponse {
            protocol_type: CONSUMER.to_owned(),
            protocol: protocol.name.clone(),
            assignment: assignment_of(&protocol.metadata, &holding.assigned, image),
        })
    }

    /// Handles Heartbeat from a classic member. Returns REBALANCE_IN_PROGRESS if the member must rejoin.
    pub(crate) fn classic_heartbeat(&self, who: &MemberRef) -> Result<(), GroupError> {
        let (member, holding) = self.check_classic(who)?;
        if self.must_rejoin(&member.id, holding) { Err(GroupError::RebalanceInProgress) } else { Ok(()) }
    }

    /// Returns the ID of the member that a LeaveGroup request names. Administrators use LeaveGroup to evict both
    /// classic and KIP-848 members.
    pub(crate) fn leaver(&self, leaver: &LeavingMember) -> Result<&str, GroupError> {
        let id = match &leaver.instance {
            None => &leaver.member,
            Some(instance) => {
                let id = self.statics.get(instance).ok_or(GroupError::UnknownMemberId)?;
                if !leaver.member.is_empty() && leaver.member != *id {
                    return Err(GroupError::FencedInstanceId);
                }
                id
            }
        };
        self.members.get(id).map(|m| m.id.as_str()).ok_or(GroupError::UnknownMemberId)
    }
}

/// Resolves topic names and partition indexes to partition keys, skipping those that do not exist.
pub(crate) fn parts_of(topics: &[(&str, Vec<i32>)], image: &Image) -> PartitionSet {
    let keys = |(name, partitions): &(&str, Vec<i32>)| {
        let topic = image.topic(name).map(|t| (t.id, t.partitions.len() as i32));
        let wanted = partitions.clone();
        topic.into_iter().flat_map(move |(topic, count)| {
            let real = wanted.clone().into_iter().filter(move |index| (0..count).contains(index));
            real.map(move |index| PartitionKey { topic, index }).collect::<Vec<_>>()
        })
    };
    topics.iter().flat_map(keys).collect()
}

/// Encodes `parts` as a classic assignment, in the version of the member's `subscription`.
pub(crate) fn assignment_of(subscription: &[u8], parts: &PartitionSet, image: &Image) -> Bytes {
    let version = Subscription::from_bytes(subscription).map_or(0, |s| s.version.min(3));
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for key in parts {
        if let Some(topic) = image.topic_by_id(key.topic) {
            topics.entry(&topic.name).or_default().push(key.index);
        }
    }
    let topics: Vec<_> = topics.into_iter().collect();
    Bytes::from(assignment_bytes(version, &topics))
}
