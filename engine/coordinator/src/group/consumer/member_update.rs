//! Computes the changes that one request makes to a consumer group, without modifying the group.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use base::{PartitionKey, TopicId};
use metadata::Image;
use metadata::config::{Assignor, GroupSettings};

use super::assign::{Subscriber, TopicPartitionCounts, assign};
use super::change::Change;
use super::member::{CurrentAssignment, MatchedTopics, Member, PartitionSet};
use super::patterns::{self, RegexLookup};
use super::state::ConsumerGroup;
use super::topics::{Subscriptions, acl_identity, racks_of};
use crate::group::GroupError;
use crate::group::limits::REGEXES_PER_GROUP_MAX;
use crate::group::managed::{self, MetadataCheck, StepContext, next_group_epoch};
use crate::group::reconcile::{ReportedOwnership, Target, next};
use crate::group::response::GroupRejection;

pub(super) type Step = managed::Step<Change>;

/// The result of resolving a group's regex subscriptions.
#[derive(Default)]
struct RegexResolution {
    /// Whether the matched topics of any pattern changed.
    found: bool,
    /// Whether any pattern is still being matched against the topics.
    is_partial: bool,
}

/// A pending update of one member, with the group that it applies to.
pub(super) struct Draft<'a> {
    pub(super) group: &'a ConsumerGroup,
    pub(super) place: &'a StepContext<'a>,
    /// The member before the update, or `None` if it is new.
    pub(super) was: Option<&'a Member>,
    /// The static member that this one replaces.
    pub(super) replaces: Option<&'a Member>,
    /// The member after the update.
    pub(super) member: Member,
    /// The member's assignment before the update.
    pub(super) holding: CurrentAssignment,
    pub(super) step: Step,
}

impl Draft<'_> {
    /// Computes the changes for the member's update. Bumps the group epoch and recomputes the target assignment if
    /// necessary, and then moves the member towards its target. Returns the changes and the member's new assignment.
    pub(super) fn compute_step(
        mut self,
        owned: Option<&PartitionSet>,
    ) -> Result<(Step, CurrentAssignment), GroupRejection> {
        let (group, place) = (self.group, self.place);
        if self.was != Some(&self.member) {
            place.check_capacity()?;
            self.step.changes.push(Change::Member(Box::new(self.member.clone())));
        }
        let before = self.was.or(self.replaces);
        let resubscribed = before.is_none_or(|b| {
            (&b.names, &b.regex, &b.rack) != (&self.member.names, &self.member.regex, &self.member.rack)
                || acl_identity(b, place.authorizer) != acl_identity(&self.member, place.authorizer)
                || b.assignor != self.member.assignor
                    && assignor(self.members(), place.settings) != group.assignor(place.settings)
        });
        let stale = group.metadata_check.is_due(place.image, place.now);
        let mut regexes = Cow::Borrowed(&group.regexes);
        let looked = self.look_at_patterns(stale, &mut regexes)?;

        let mut epoch = group.epoch;
        if resubscribed || stale || looked.found {
            let mut subscriptions = Subscriptions::new(place.image, place.authorizer, &regexes);
            self.members().for_each(|m| drop(subscriptions.of(m)));
            let hash = subscriptions.hash();
            if resubscribed || hash != group.hash {
                epoch = next_group_epoch(epoch);
                self.step.changes.push(Change::Epoch { epoch, hash });
            }
            let position =
                if looked.is_partial { group.metadata_check.position } else { place.image.position() };
            self.step.metadata_check = Some(MetadataCheck { position, at: place.now });
        }

        let mut target = group.targets.get(&self.member.id).cloned().unwrap_or_default();
        if let Some(old) = self.replaces {
            target = group.targets.get(&old.id).cloned().unwrap_or_default();
            self.step.changes.push(Change::Target { member: self.member.id.clone(), parts: target.clone() });
        }
        let mut target_epoch = group.target_epoch;
        if epoch > target_epoch {
            target_epoch = epoch;
            let (changes, own) = self.assign(&regexes, &target);
            self.step.changes.extend(changes);
            target = own;
            self.step.changes.push(Change::TargetEpoch(epoch));
        }

        let old = before.and_then(|b| group.holdings.get(&b.id));
        let is_own =
            |key: &PartitionKey| old.is_some_and(|h| h.assigned.contains(key) || h.revoking.contains(key));
        let target = Target { epoch: target_epoch, parts: &target };
        let nothing = PartitionSet::new();
        let unclaimed = group.unclaimed.get(&self.member.id).unwrap_or(&nothing);
        // Do not ask a restarted static member to revoke partitions. It owns none, and could not confirm a revocation
        // in epoch 0.
        let waits = self.member.classic.is_some() || self.replaces.is_some();
        let said = ReportedOwnership { owned, unclaimed, waits };
        let (holding, unclaimed) =
            next(&self.holding, &target, &said, |key| group.held.contains_key(key) && !is_own(key));
        if group.holdings.get(&self.member.id) != Some(&holding) {
            let (member, holding) = (self.member.id.clone(), holding.clone());
            self.step.changes.push(Change::Holding { member, holding });
        }
        let parts = if self.member.classic.is_some() { PartitionSet::new() } else { unclaimed };
        if parts != *said.unclaimed {
            self.step.changes.push(Change::Unclaimed { member: self.member.id, parts });
        }
        Ok((self.step, holding))
    }

    /// Returns all members as they will be after the update.
    fn members(&self) -> impl Iterator<Item = &Member> {
        let gone = self.replaces.map(|m| m.id.as_str());
        let others = self
            .group
            .members
            .values()
            .filter(move |m| m.id != self.member.id && Some(m.id.as_str()) != gone);
        others.chain(std::iter::once(&self.member))
    }

    /// Resolves newly subscribed patterns, and all patterns if the topic metadata is `stale`.
    fn look_at_patterns(
        &mut self,
        stale: bool,
        regexes: &mut Cow<'_, BTreeMap<String, MatchedTopics>>,
    ) -> Result<RegexResolution, GroupRejection> {
        let (image, wall) = (self.place.image, self.place.wall);
        let mut looked = RegexResolution::default();
        let was = self.was.or(self.replaces).and_then(|m| m.regex.clone());
        if was != self.member.regex
            && let Some(pattern) = &was
            && self.members().all(|m| m.regex.as_ref() != Some(pattern))
        {
            regexes.to_mut().remove(pattern);
            self.step.changes.push(Change::RegexGone(pattern.clone()));
        }
        let mut patterns: Vec<String> = if stale { regexes.keys().cloned().collect() } else { Vec::new() };
        if let Some(pattern) = &self.member.regex
            && !regexes.contains_key(pattern)
        {
            if regexes.len() >= REGEXES_PER_GROUP_MAX {
                let text = format!("A group may have at most {REGEXES_PER_GROUP_MAX} regular expressions.");
                return Err(GroupRejection::new(GroupError::InvalidRegularExpression, text));
            }
            if !self.place.patterns.has(pattern) {
                patterns::check(pattern)?;
            }
            patterns.push(pattern.clone());
        }
        for pattern in patterns {
            let topics = match self.place.patterns.topics(&pattern) {
                RegexLookup::Found(topics) => topics,
                RegexLookup::NotYet => {
                    looked.is_partial = true;
                    continue;
                }
                RegexLookup::TooMany if regexes.contains_key(&pattern) => continue,
                RegexLookup::TooMany => {
                    let text =
                        "SubscribedTopicRegex matches more topics than a group may subscribe to.".to_owned();
                    return Err(GroupRejection::new(GroupError::InvalidRegularExpression, text));
                }
            };
            if regexes.get(&pattern).is_some_and(|known| known.topics == *topics) {
                continue;
            }
            looked.found = true;
            let matched =
                MatchedTopics { topics: topics.clone(), version: image.position().index as i64, at: wall.0 };
            regexes.to_mut().insert(pattern.clone(), matched.clone());
            self.step.changes.push(Change::Regex { pattern, matched });
        }
        Ok(looked)
    }

    /// Recomputes the target assignment. `own` is this member's previous target. Returns the changes and this
    /// member's new target.
    fn assign(
        &self,
        regexes: &BTreeMap<String, MatchedTopics>,
        own: &PartitionSet,
    ) -> (Vec<Change>, PartitionSet) {
        let (group, image) = (self.group, self.place.image);
        let nothing = PartitionSet::new();
        let mut subscriptions = Subscriptions::new(image, self.place.authorizer, regexes);
        let members: Vec<(&Member, Rc<[TopicId]>)> =
            self.members().map(|m| (m, subscriptions.of(m))).collect();
        let is_self = |m: &Member| m.id == self.member.id;
        let subscriber = |(m, topics): &'_ (&Member, Rc<[TopicId]>)| {
            let current = if is_self(m) { own } else { group.targets.get(&m.id).unwrap_or(&nothing) };
            (m.instance.clone().unwrap_or_else(|| m.id.clone()), topics.clone(), current)
        };
        let known: Vec<_> = members.iter().map(subscriber).collect();
        let racks = members.iter().map(|(member, _)| member.rack.as_deref());
        let subscribers: Vec<Subscriber<'_>> = known
            .iter()
            .zip(racks)
            .map(|((name, topics, current), rack)| Subscriber { name, rack, topics, current })
            .collect();
        let ids = subscribers.iter().flat_map(|s| s.topics).copied();
        let ids: BTreeSet<TopicId> = ids.collect();
        let counts: TopicPartitionCounts =
            ids.into_iter().filter_map(|id| Some((id, count(image, id)?))).collect();
        let lies_in = |key, rack: &str| {
            image.partition(key).is_some_and(|state| racks_of(image, state).any(|one| one == rack))
        };
        let parts = assign(assignor(self.members(), self.place.settings), &subscribers, &counts, &lies_in);
        let (mut changes, mut own) = (Vec::new(), PartitionSet::new());
        for ((member, _), parts) in members.into_iter().zip(parts) {
            if group.targets.get(&member.id) != Some(&parts) {
                changes.push(Change::Target { member: member.id.clone(), parts: parts.clone() });
            }
            if is_self(member) {
                own = parts;
            }
        }
        (changes, own)
    }
}

impl ConsumerGroup {
    /// Returns the changes that remove the members in `gone`. The target assignment is recomputed on the next
    /// heartbeat.
    pub(crate) fn without(&self, gone: &[String], place: &StepContext<'_>) -> Step {
        let mut step = Step::default();
        for id in gone {
            step.changes.push(Change::HoldingGone(id.clone()));
            step.changes.push(Change::TargetGone(id.clone()));
            step.changes.push(Change::MemberGone(id.clone()));
        }
        let set: BTreeSet<&String> = gone.iter().collect();
        let left = || self.members.values().filter(|m| !set.contains(&m.id));
        for pattern in self.regexes.keys() {
            if left().all(|m| m.regex.as_ref() != Some(pattern)) {
                step.changes.push(Change::RegexGone(pattern.clone()));
            }
        }
        let mut subscriptions = Subscriptions::new(place.image, place.authorizer, &self.regexes);
        left().for_each(|m| drop(subscriptions.of(m)));
        step.changes.push(Change::Epoch { epoch: self.epoch.saturating_add(1), hash: subscriptions.hash() });
        step
    }

    /// Returns the assignor that the most members request. If no member requests one, returns the first configured
    /// assignor.
    pub(crate) fn assignor(&self, settings: &GroupSettings) -> Assignor {
        assignor(self.members.values(), settings)
    }
}

fn assignor<'m>(members: impl Iterator<Item = &'m Member>, settings: &GroupSettings) -> Assignor {
    let allowed = &settings.consumer.assignors;
    let mut votes = vec![0; allowed.len()];
    for wanted in members.filter_map(|m| m.assignor.as_deref()) {
        if let Some(place) = allowed.iter().position(|a| a.name() == wanted) {
            votes[place] += 1;
        }
    }
    // Ties go to the assignor that is configured first.
    let best = (0..votes.len()).rev().max_by_key(|&place| votes[place]).unwrap_or(0);
    allowed[best]
}

fn count(image: &Image, id: TopicId) -> Option<i32> {
    Some(image.topic_by_id(id)?.partitions.len() as i32)
}
