//! Migrates a non-empty group between the classic and the consumer protocol.
//!
//! An upgrade turns the members into classic members of a consumer group. The generation becomes their epoch, and
//! they keep the leader's assignment.
//!
//! A downgrade happens when the last KIP-848 member leaves. The group epoch becomes the generation, and the remaining
//! members rebalance.

use std::collections::BTreeSet;

use base::{Instant, WallMs};
use metadata::Image;
use wire::stored::consumer_protocol::{Assignment, Subscription};

use super::classic::Group;
use super::consumer::{
    CONSUMER, Change, ClassicMemberState, ConsumerGroup, CurrentAssignment, Member as Modern, PartitionSet,
    assignment_of, parts_of,
};
use super::member::Member;
use super::request::Protocol;
use super::state::State;

/// The reason that a classic group cannot be upgraded to a consumer group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum GroupUpgradeError {
    /// A member's subscription or assignment is not in the consumer protocol's format.
    Malformed,
    /// The assignment contains user data from a custom assignor, which the upgrade would lose.
    CustomAssignor,
}

/// Returns the changes that convert a classic group into a consumer group.
pub(super) fn upwards(group: &Group, image: &Image) -> Result<Vec<Change>, GroupUpgradeError> {
    let epoch = group.generation;
    // Start with a topic metadata hash of 0, so that the group's first metadata check computes the real hash.
    let mut changes = vec![Change::Epoch { epoch, hash: 0 }];
    let mut holdings = Vec::new();
    let mut taken = PartitionSet::new();
    for member in group.members.values() {
        let protocol = member.protocols.first().ok_or(GroupUpgradeError::Malformed)?;
        let subscription =
            Subscription::from_bytes(&protocol.metadata).map_err(|_| GroupUpgradeError::Malformed)?;
        changes.push(Change::Member(Box::new(modern(member, &subscription))));
        let mut assigned = match group.state {
            State::Stable => {
                let assignment =
                    Assignment::from_bytes(&member.assignment).map_err(|_| GroupUpgradeError::Malformed)?;
                if !assignment.user_data.is_empty() {
                    return Err(GroupUpgradeError::CustomAssignor);
                }
                parts_of(&assignment.topics, image)
            }
            State::Empty | State::PreparingRebalance | State::CompletingRebalance => PartitionSet::new(),
        };
        // The leader's assignment is untrusted, so make sure that no partition has two owners.
        assigned.retain(|key| taken.insert(*key));
        changes.push(Change::Target { member: member.id.clone(), parts: assigned.clone() });
        let holding = CurrentAssignment { epoch, previous: epoch, assigned, ..CurrentAssignment::default() };
        holdings.push(Change::Holding { member: member.id.clone(), holding });
    }
    changes.push(Change::TargetEpoch(epoch));
    changes.extend(holdings);
    Ok(changes)
}

fn modern(member: &Member, subscription: &Subscription<'_>) -> Modern {
    Modern {
        id: member.id.clone(),
        instance: member.instance.clone(),
        rack: subscription.rack.map(str::to_owned),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        names: subscription.topics.iter().map(|t| (*t).to_owned()).collect(),
        regex: None,
        principal: None,
        rebalance: member.rebalance,
        assignor: None,
        classic: Some(ClassicMemberState { session: member.session, protocols: member.protocols.clone() }),
    }
}

/// Converts a consumer group into a classic group. Returns `None` if the group is empty, or has a member that does
/// not use the classic protocol.
pub(super) fn downwards(
    name: &str,
    group: &ConsumerGroup,
    image: &Image,
    wall: WallMs,
) -> Option<Box<Group>> {
    let faces: Option<Vec<(&Modern, &ClassicMemberState)>> =
        group.members.values().map(|m| Some((m, m.classic.as_ref()?))).collect();
    let faces = faces.filter(|list| !list.is_empty())?;
    let names = |face: &ClassicMemberState| -> BTreeSet<String> {
        face.protocols.iter().map(|p: &Protocol| p.name.clone()).collect()
    };
    let common = faces.iter().map(|(_, face)| names(face)).reduce(|a, b| &a & &b)?;
    let mut classic = Group::new(name.to_owned(), wall);
    classic.protocol_type = Some(CONSUMER.to_owned());
    classic.protocol = Some(common.into_iter().next()?);
    classic.generation = group.epoch;
    classic.state = State::Stable;
    classic.leader = faces.first().map(|(member, _)| member.id.clone());
    for (member, face) in faces {
        if let Some(instance) = &member.instance {
            classic.statics.insert(instance.clone(), member.id.clone());
        }
        let nothing = PartitionSet::new();
        let parts = group.holdings.get(&member.id).map_or(&nothing, |h| &h.assigned);
        let subscription = face.protocols.first().map(|p| p.metadata.clone()).unwrap_or_default();
        let member = Member {
            id: member.id.clone(),
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            session: face.session,
            rebalance: member.rebalance,
            protocols: face.protocols.clone(),
            assignment: assignment_of(&subscription, parts, image),
            joining: None,
            syncing: None,
            is_committing: false,
            is_new: false,
            has_synced: true,
            alive_until: Instant(0),
            watched_until: Instant(0),
        };
        classic.members.insert(member.id.clone(), member);
    }
    Some(Box::new(classic))
}
