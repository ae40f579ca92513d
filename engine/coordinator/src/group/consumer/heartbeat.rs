//! Validates and handles ConsumerGroupHeartbeat requests.

use std::collections::BTreeMap;

use metadata::config::GroupSettings;

use super::change::Change;
use super::member::{CurrentAssignment, Member, PartitionSet, Phase};
use super::member_update::{Draft, Step};
use super::state::ConsumerGroup;
use crate::group::GroupError;
use crate::group::managed::{StepContext, check_ids};
use crate::group::request::ConsumerHeartbeatRequest;
use crate::group::response::{ConsumerHeartbeatResponse, GroupRejection, GroupResponse};

/// The member epoch in a request to join.
const JOINS: i32 = 0;
/// The member epoch in a request to leave.
pub(crate) const LEAVES: i32 = -1;
/// The member epoch with which a static member leaves temporarily.
const LEAVES_FOR_A_WHILE: i32 = -2;

fn refuse<T>(error: GroupError, text: impl Into<String>) -> Result<T, GroupRejection> {
    Err(GroupRejection::new(error, text.into()))
}

/// Validates a heartbeat's fields, independently of the group's state.
pub(crate) fn check(ask: &ConsumerHeartbeatRequest, settings: &GroupSettings) -> Result<(), GroupRejection> {
    let invalid = |text: &str| refuse(GroupError::InvalidRequest, text);
    let is_blank = |text: &Option<String>| text.as_ref().is_some_and(|t| t.trim().is_empty());
    check_ids(&ask.group, &ask.member)?;
    if is_blank(&ask.instance) {
        return invalid("InstanceId can't be empty.");
    }
    if is_blank(&ask.rack) {
        return invalid("RackId can't be empty.");
    }
    match ask.epoch {
        JOINS => {
            if ask.rebalance.is_none() {
                return invalid("RebalanceTimeoutMs must be provided in first request.");
            }
            if ask.owned.as_ref().is_none_or(|owned| !owned.is_empty()) {
                return invalid("TopicPartitions must be empty when (re-)joining.");
            }
            if ask.names.is_none() && ask.regex.is_none() {
                return invalid(
                    "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
                );
            }
        }
        LEAVES_FOR_A_WHILE if ask.instance.is_none() => return invalid("InstanceId can't be null."),
        LEAVES | LEAVES_FOR_A_WHILE => {}
        epoch if epoch < LEAVES_FOR_A_WHILE => return invalid("MemberEpoch is invalid."),
        _ => {}
    }
    let allowed = &settings.consumer.assignors;
    if let Some(wanted) = &ask.assignor
        && !allowed.iter().any(|a| a.name() == wanted)
    {
        let names: Vec<&str> = allowed.iter().map(|a| a.name()).collect();
        let text =
            format!("ServerAssignor {wanted} is not supported. Supported assignors: {}.", names.join(", "));
        return refuse(GroupError::UnsupportedAssignor, text);
    }
    Ok(())
}

/// The existing members that a heartbeat refers to.
struct Caller<'a> {
    /// The sender, if it is already a member.
    known: Option<&'a Member>,
    /// The static member that the sender replaces.
    replaces: Option<&'a Member>,
}

impl ConsumerGroup {
    /// Computes the group changes and the response for a heartbeat that has passed `check`.
    pub(crate) fn heartbeat(
        &self,
        ask: &ConsumerHeartbeatRequest,
        place: &StepContext<'_>,
    ) -> Result<Step, GroupRejection> {
        if ask.epoch < JOINS {
            return self.leave(ask, place);
        }
        let Caller { known, replaces } = self.identify(ask)?;
        if known.is_none() && replaces.is_none() && self.members.len() >= place.settings.consumer.members_max
        {
            let text = format!(
                "The consumer group has reached its maximum capacity of {} members.",
                place.settings.consumer.members_max
            );
            return refuse(GroupError::GroupMaxSizeReached, text);
        }
        let mut step = Step { alive: Some(ask.member.clone()), ..Step::default() };
        let mut holding = CurrentAssignment::default();
        if let Some(old) = replaces {
            holding.assigned = self.holdings.get(&old.id).map(|h| h.assigned.clone()).unwrap_or_default();
            step.changes.push(Change::HoldingGone(old.id.clone()));
            step.changes.push(Change::TargetGone(old.id.clone()));
            step.changes.push(Change::MemberGone(old.id.clone()));
        } else if ask.epoch != JOINS {
            // Only a continuing member keeps its assignment. A rejoining member starts with none.
            holding = self.holdings.get(&ask.member).cloned().unwrap_or_default();
        }
        let before = holding.assigned.clone();
        let is_late = ask.epoch != JOINS && ask.epoch != holding.epoch;
        let mut member = known.or(replaces).cloned().unwrap_or_default();
        update(&mut member, ask);
        let draft = Draft { group: self, place, was: known, replaces, member, holding, step };
        let (mut step, holding) = draft.compute_step(ask.owned.as_ref())?;

        // A join always writes a record. See `Step::changes`.
        if ask.epoch == JOINS && self.holdings.get(&ask.member) == Some(&holding) {
            step.changes.push(Change::Holding { member: ask.member.clone(), holding: holding.clone() });
        }

        let is_full =
            ask.rebalance.is_some() && (ask.names.is_some() || ask.regex.is_some()) && ask.owned.is_some();
        let tells = ask.epoch == JOINS || is_full || is_late || before != holding.assigned;
        step.response = Some(GroupResponse::ConsumerHeartbeat(Ok(ConsumerHeartbeatResponse {
            member: ask.member.clone(),
            epoch: holding.epoch,
            interval: place.settings.consumer.heartbeat_of(&ask.group),
            assignment: tells.then_some(holding.assigned),
        })));
        Ok(step)
    }

    /// Returns the update that only adds the sender of a join, if it is a new member that the group accepts. A member
    /// with a new regex is left to its own heartbeat, which resolves the regex or rejects it.
    pub(crate) fn enroll(&self, ask: &ConsumerHeartbeatRequest, place: &StepContext<'_>) -> Option<Step> {
        let Caller { known: None, replaces: None } = self.identify(ask).ok()? else { return None };
        check(ask, place.settings).and_then(|()| place.check_capacity()).ok()?;

        let mut member = Member::default();
        update(&mut member, ask);
        let is_resolved = member.regex.as_ref().is_none_or(|pattern| self.regexes.contains_key(pattern));
        if !is_resolved || self.members.len() >= place.settings.consumer.members_max {
            return None;
        }

        let changes = vec![Change::Member(Box::new(member))];
        Some(Step { changes, enrolled: vec![ask.member.clone()], ..Step::default() })
    }

    fn identify(&self, ask: &ConsumerHeartbeatRequest) -> Result<Caller<'_>, GroupRejection> {
        let joins = ask.epoch == JOINS;
        let known = self.members.get(&ask.member);
        match ask.instance.as_ref().map(|i| (i, self.statics.get(i))) {
            // Once it has joined, a static member may omit its instance ID.
            None if known.is_none() && !joins => return self.unknown(&ask.member),
            None => {}
            Some((instance, None)) if !joins => {
                return refuse(GroupError::UnknownMemberId, format!("Instance id {instance} is unknown."));
            }
            Some((_, None)) => {}
            Some((_, Some(id))) if *id == ask.member => {}
            Some((instance, Some(id))) if !joins => return self.fenced(&ask.member, instance, id),
            Some((instance, Some(id))) => {
                // An enrolled member has no assignment yet. If the broker chose its ID, it retries under another.
                if self.holdings.get(id).is_some_and(|h| h.epoch != LEAVES_FOR_A_WHILE) {
                    let text = format!(
                        "Static member {} with instance id {instance} cannot join the group because the \
                         instance id is owned by {id} member.",
                        ask.member
                    );
                    return refuse(GroupError::UnreleasedInstanceId, text);
                }
                return Ok(Caller { known: None, replaces: self.members.get(id) });
            }
        }
        if !joins {
            self.check_epoch(ask)?;
        }
        Ok(Caller { known, replaces: None })
    }

    fn unknown<T>(&self, member: &str) -> Result<T, GroupRejection> {
        refuse(GroupError::UnknownMemberId, format!("Member {member} is not a member of the group."))
    }

    fn fenced<T>(&self, member: &str, instance: &str, by: &str) -> Result<T, GroupRejection> {
        let text = format!("Static member {member} with instance id {instance} was fenced by member {by}.");
        refuse(GroupError::FencedInstanceId, text)
    }

    /// Validates the member epoch in a heartbeat. The member's previous epoch is also accepted if the last response
    /// may have been lost.
    fn check_epoch(&self, ask: &ConsumerHeartbeatRequest) -> Result<(), GroupRejection> {
        let nothing = CurrentAssignment::default();
        let holding = self.holdings.get(&ask.member).unwrap_or(&nothing);
        let owns_less = || ask.owned.as_ref().is_some_and(|owned| owned.is_subset(&holding.assigned));
        let comparison = match ask.epoch.cmp(&holding.epoch) {
            std::cmp::Ordering::Equal => return Ok(()),
            std::cmp::Ordering::Less if ask.epoch == holding.previous && owns_less() => return Ok(()),
            std::cmp::Ordering::Less => "smaller",
            std::cmp::Ordering::Greater => "greater",
        };
        let text = format!(
            "The consumer group member has a {comparison} member epoch ({}) than the one known by the group \
             coordinator ({}). The member must abandon all its partitions and rejoin.",
            ask.epoch, holding.epoch
        );
        refuse(GroupError::FencedMemberEpoch, text)
    }

    /// Handles a member that leaves permanently, or a static member that leaves temporarily.
    fn leave(&self, ask: &ConsumerHeartbeatRequest, place: &StepContext<'_>) -> Result<Step, GroupRejection> {
        match &ask.instance {
            None if !self.members.contains_key(&ask.member) => return self.unknown(&ask.member),
            None => {}
            Some(instance) => match self.statics.get(instance) {
                None => {
                    let text = format!("Instance id {instance} is unknown.");
                    return refuse(GroupError::UnknownMemberId, text);
                }
                Some(id) if *id != ask.member => return self.fenced(&ask.member, instance, id),
                Some(_) => {}
            },
        }
        let mut step = if ask.epoch == LEAVES {
            self.without(std::slice::from_ref(&ask.member), place)
        } else {
            let was = self.holdings.get(&ask.member).cloned().unwrap_or_default();
            let holding = CurrentAssignment {
                epoch: LEAVES_FOR_A_WHILE,
                previous: was.epoch,
                phase: Phase::Stable,
                revoking: PartitionSet::new(),
                assigned_earlier: BTreeMap::new(),
                ..was
            };
            let change = Change::Holding { member: ask.member.clone(), holding };
            Step { changes: vec![change], ..Step::default() }
        };
        step.response = Some(GroupResponse::ConsumerHeartbeat(Ok(ConsumerHeartbeatResponse {
            member: ask.member.clone(),
            epoch: ask.epoch,
            interval: place.settings.consumer.heartbeat_of(&ask.group),
            assignment: None,
        })));
        Ok(step)
    }
}

/// Updates a member from a heartbeat. Omitted fields keep their values.
fn update(member: &mut Member, ask: &ConsumerHeartbeatRequest) {
    fn take<T: Clone>(field: &mut Option<T>, said: &Option<T>) {
        if said.is_some() {
            field.clone_from(said);
        }
    }
    member.id.clone_from(&ask.member);
    member.client_id.clone_from(&ask.client_id);
    member.client_host.clone_from(&ask.client_host);
    member.classic = None;
    take(&mut member.instance, &ask.instance);
    take(&mut member.rack, &ask.rack);
    take(&mut member.assignor, &ask.assignor);
    take(&mut member.regex, &ask.regex);
    if let Some(names) = &ask.names {
        member.names.clone_from(names);
    }
    if ask.epoch == JOINS {
        member.names = ask.names.clone().unwrap_or_default();
        member.regex.clone_from(&ask.regex);
        member.assignor.clone_from(&ask.assignor);
    }
    // An empty pattern removes the regex subscription.
    member.regex = member.regex.take().filter(|r| !r.is_empty());
    member.principal = member.regex.as_ref().and(ask.principal.as_ref()).cloned();
    if let Some(rebalance) = ask.rebalance {
        member.rebalance = rebalance;
    }
}
