//! A share group's members and assignments.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::PartitionKey;
use metadata::Image;
use metadata::config::GroupSettings;

use super::change::{Change, ShareAssignment, ShareMember};
use crate::group::consumer::PartitionSet;
use crate::group::limits::EPOCH_MAX;
use crate::group::managed::{ChangeKind, ManagedChange, ManagedGroup, MetadataCheck, Record};
use crate::group::request::OffsetCommitRequest;
use crate::group::response::{DescribedConsumer, DescribedConsumerGroup, GroupError};
use crate::group::sessions::{Revocation, Sessions};

#[derive(Clone, Debug, Default)]
pub(crate) struct ShareGroup {
    pub(super) epoch: i32,
    /// The hash of the subscribed topics in this epoch.
    pub(super) metadata_hash: i64,
    /// The group epoch for which `targets` was computed.
    pub(super) target_epoch: i32,
    pub(super) members: BTreeMap<String, ShareMember>,
    pub(super) targets: BTreeMap<String, PartitionSet>,
    pub(super) assignments: BTreeMap<String, ShareAssignment>,
    pub(super) metadata_check: MetadataCheck,
    sessions: Sessions,
    bytes: usize,
}

impl ShareGroup {
    pub(crate) fn describe(&self, group: &str) -> DescribedConsumerGroup {
        let describe_member = |(id, member): (&String, &ShareMember)| {
            let current = self.assignments.get(id).cloned().unwrap_or_default();
            DescribedConsumer {
                id: id.clone(),
                instance: None,
                rack: member.rack.clone(),
                epoch: current.epoch,
                client_id: member.client_id.clone(),
                client_host: member.client_host.clone(),
                names: member.topics.clone(),
                regex: None,
                assigned: current.partitions,
                target: self.targets.get(id).cloned().unwrap_or_default(),
                is_classic: false,
            }
        };
        DescribedConsumerGroup {
            group: group.to_owned(),
            state: self.state(),
            epoch: self.epoch,
            target_epoch: self.target_epoch,
            assignor: "simple",
            members: self.members.iter().map(describe_member).collect(),
        }
    }

    /// The changes that remove the group.
    pub(crate) fn end(&self) -> Vec<Change> {
        let members = self.members.keys().flat_map(|id| Change::remove_member(id));
        members.chain([Change::TargetEpoch(None), Change::Epoch(None)]).collect()
    }

    /// Returns the member IDs that have an assignment but are not in the group, or whose member epoch is above the
    /// group's target assignment epoch.
    fn inconsistent_ids(&self) -> Vec<String> {
        let orphans =
            self.targets.keys().chain(self.assignments.keys()).filter(|id| !self.members.contains_key(*id));
        let ahead = self.assignments.iter().filter(|(_, current)| current.epoch > self.target_epoch);
        orphans.chain(ahead.map(|(id, _)| id)).cloned().collect()
    }
}

/// Sets or removes a member's entry, and keeps `bytes` up to date.
fn update<V>(
    map: &mut BTreeMap<String, V>,
    id: String,
    value: Option<V>,
    bytes: &mut usize,
    heap_bytes: impl Fn(&V) -> usize,
) {
    let overhead = size_of::<(String, V)>() + id.len();
    *bytes -= map.remove(&id).map_or(0, |old| overhead + heap_bytes(&old));
    if let Some(value) = value {
        *bytes += overhead + heap_bytes(&value);
        map.insert(id, value);
    }
}

impl ManagedChange for Change {
    type Group = ShareGroup;

    fn kind(&self) -> ChangeKind<'_> {
        match self {
            Change::Epoch(None) => ChangeKind::RemoveGroup,
            Change::Member(id, None) => ChangeKind::RemoveMember(id),
            Change::TargetEpoch(None) | Change::Target(_, None) | Change::Current(_, None) => {
                ChangeKind::Amend
            }
            _ => ChangeKind::Write,
        }
    }

    fn to_record(&self, group: &str) -> Option<Record> {
        Some(self.encode(group))
    }

    fn apply_to(self, group: &mut ShareGroup) {
        let set_bytes = |set: &PartitionSet| set.len() * size_of::<PartitionKey>();
        let bytes = &mut group.bytes;
        match self {
            Change::Epoch(Some(value)) => {
                (group.epoch, group.metadata_hash) = (value.epoch, value.metadata_hash)
            }
            Change::Epoch(None) => {}
            Change::TargetEpoch(epoch) => group.target_epoch = epoch.unwrap_or(0),
            Change::Member(id, member) => {
                update(&mut group.members, id, member, bytes, ShareMember::heap_bytes)
            }
            Change::Target(id, target) => update(&mut group.targets, id, target, bytes, set_bytes),
            Change::Current(id, current) => {
                update(&mut group.assignments, id, current, bytes, |current| set_bytes(&current.partitions));
            }
        }
    }
}

impl ManagedGroup for ShareGroup {
    fn group_type(&self) -> &'static str {
        "share"
    }

    fn state(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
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
        let names: BTreeSet<&String> = self.members.values().flat_map(|member| &member.topics).collect();
        names.into_iter().cloned().collect()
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
        self.members.contains_key(member).then(|| settings.share.of(group).session)
    }

    fn revocation(&self, _member: &str) -> Option<Revocation> {
        None
    }

    fn check_commit(&self, _request: &OffsetCommitRequest, _image: &Image) -> Result<(), GroupError> {
        Err(GroupError::GroupIdNotFound)
    }

    /// Accepts any member and epoch, because OffsetFetch treats a share group like an unknown group, which has no
    /// offsets.
    fn check_member_epoch(&self, _member: &str, _epoch: i32) -> Result<(), GroupError> {
        Ok(())
    }

    /// Makes the replayed state consistent. A member whose assignment is dropped here is fenced on its next
    /// heartbeat, and rejoins.
    fn repair(&mut self) -> bool {
        let epochs = (self.epoch, self.target_epoch);
        self.target_epoch = self.target_epoch.clamp(0, EPOCH_MAX);
        self.epoch = self.epoch.clamp(self.target_epoch, EPOCH_MAX);
        let inconsistent = self.inconsistent_ids();
        let lacks_target = self.members.keys().any(|id| !self.targets.contains_key(id));
        if epochs == (self.epoch, self.target_epoch) && inconsistent.is_empty() && !lacks_target {
            return false;
        }
        for id in inconsistent {
            Change::Target(id.clone(), None).apply_to(self);
            Change::Current(id, None).apply_to(self);
        }
        self.epoch = self.epoch.max(self.target_epoch + 1);
        true
    }

    fn assert_consistent(&self) {
        assert!(self.target_epoch <= self.epoch, "the target assignment epoch exceeds the group epoch");
        assert!(self.inconsistent_ids().is_empty(), "a share group has an invalid assignment");
    }
}
