//! Implements the coordinator's interface for consumer groups.

use std::collections::BTreeSet;
use std::time::Duration;

use base::PartitionKey;
use metadata::Image;
use metadata::config::GroupSettings;

use super::change::Change;
use super::member::{CurrentAssignment, Phase};
use super::state::ConsumerGroup;
use crate::group::managed::{ChangeKind, ManagedChange, ManagedGroup, MetadataCheck, Record};
use crate::group::request::OffsetCommitRequest;
use crate::group::response::GroupError;
use crate::group::sessions::{Revocation, Sessions};

impl ManagedChange for Change {
    type Group = ConsumerGroup;

    fn kind(&self) -> ChangeKind<'_> {
        match self {
            Change::Epoch { .. }
            | Change::Member(_)
            | Change::TargetEpoch(_)
            | Change::Target { .. }
            | Change::Holding { .. }
            | Change::Regex { .. } => ChangeKind::Write,
            Change::TargetGone(_)
            | Change::HoldingGone(_)
            | Change::RegexGone(_)
            | Change::TargetEpochGone
            | Change::Unclaimed { .. } => ChangeKind::Amend,
            Change::MemberGone(id) => ChangeKind::RemoveMember(id),
            Change::EpochGone => ChangeKind::RemoveGroup,
        }
    }

    fn to_record(&self, group: &str) -> Option<Record> {
        self.encode(group)
    }

    fn apply_to(self, group: &mut ConsumerGroup) {
        group.apply(self);
    }
}

impl ManagedGroup for ConsumerGroup {
    fn group_type(&self) -> &'static str {
        "consumer"
    }

    fn state(&self) -> &'static str {
        let settled = |h: &CurrentAssignment| h.phase == Phase::Stable && h.epoch == self.target_epoch;
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch > self.target_epoch {
            "Assigning"
        } else if self.members.keys().all(|id| self.holdings.get(id).is_some_and(settled)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    fn member_ids(&self) -> Vec<String> {
        self.members.keys().cloned().collect()
    }

    fn member_bytes(&self) -> usize {
        self.bytes
    }

    fn subscribed(&self) -> BTreeSet<String> {
        let names = self.members.values().flat_map(|m| &m.names);
        let patterns: BTreeSet<&String> = self.members.values().filter_map(|m| m.regex.as_ref()).collect();
        let matched = patterns.into_iter().filter_map(|r| self.regexes.get(r)).flat_map(|m| &m.topics);
        let all: BTreeSet<&String> = names.chain(matched).collect();
        all.into_iter().cloned().collect()
    }

    fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    fn sessions_mut(&mut self) -> &mut Sessions {
        &mut self.sessions
    }

    fn metadata_check_mut(&mut self) -> &mut MetadataCheck {
        &mut self.metadata_check
    }

    fn session_timeout(&self, group: &str, member: &str, settings: &GroupSettings) -> Option<Duration> {
        let classic = self.members.get(member)?.classic.as_ref();
        Some(classic.map_or_else(|| settings.consumer.session_of(group), |classic| classic.session))
    }

    /// Returns the member's pending revocation. A classic member that must rejoin because the group epoch has
    /// advanced also counts as revoking, so the same timeout applies.
    fn revocation(&self, member: &str) -> Option<Revocation> {
        let (member, current) = (self.members.get(member)?, self.holdings.get(member)?);
        let is_pending =
            current.phase == Phase::Revoking || (member.classic.is_some() && current.epoch < self.epoch);
        is_pending.then_some(Revocation { epoch: current.epoch, timeout: member.rebalance })
    }

    /// Validates an offset commit. An older member epoch is accepted if the member has owned all the committed
    /// partitions since that epoch (KIP-1251).
    fn check_commit(&self, request: &OffsetCommitRequest, image: &Image) -> Result<(), GroupError> {
        let (member, epoch) = (&request.who.member, request.who.generation);
        if self.members.get(member).is_some_and(|m| m.classic.is_none()) && !request.knows_epochs {
            return Err(GroupError::UnsupportedVersion);
        }
        let mut partitions = request.offsets.iter().map(|offset| {
            Some(PartitionKey { topic: image.topic(&offset.topic)?.id, index: offset.partition })
        });
        let checked = self.check_member_epoch(member, epoch);
        if checked == Err(GroupError::StaleMemberEpoch)
            && let Some(current) = self.holdings.get(member).filter(|current| epoch < current.epoch)
            && partitions.all(|key| {
                key.and_then(|key| current.assignment_epoch(&key)).is_some_and(|since| since <= epoch)
            })
        {
            return Ok(());
        }
        checked
    }

    fn check_member_epoch(&self, member: &str, epoch: i32) -> Result<(), GroupError> {
        let Some(known) = self.members.get(member) else { return Err(GroupError::UnknownMemberId) };
        let current = self.holdings.get(member).map_or(0, |current| current.epoch);
        match (epoch == current, &known.classic) {
            (true, _) => Ok(()),
            (false, Some(_)) => Err(GroupError::IllegalGeneration),
            (false, None) => Err(GroupError::StaleMemberEpoch),
        }
    }

    fn repair(&mut self) -> bool {
        self.mend()
    }

    fn assert_consistent(&self) {
        let held: usize = self.holdings.values().map(|h| h.held().count()).sum();
        assert_eq!(held, self.held.len(), "a partition has two owners");
        assert!(self.target_epoch <= self.epoch, "the target assignment epoch exceeds the group epoch");
        for (id, holding) in &self.holdings {
            assert!(self.members.contains_key(id), "{id} owns partitions but is not a member");
            assert!(holding.epoch <= self.target_epoch, "the epoch of member {id} exceeds the target epoch");
            assert!(holding.phase == Phase::Revoking || holding.revoking.is_empty());
        }
        assert!(
            self.statics.values().all(|id| self.members.contains_key(id)),
            "a static instance ID maps to an unknown member"
        );
    }
}
