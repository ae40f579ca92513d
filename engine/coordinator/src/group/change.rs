//! A change to a group of any type.

use wire::DecodeError;
use wire::stored::group::Key;

use super::classic::Group;
use super::managed::{ChangeKind, ManagedChange, ManagedGroup, Record};
use super::timers::Timers;
use super::{consumer, records, share, streams};

#[derive(Debug)]
pub(super) enum GroupChange {
    Consumer(consumer::Change),
    Share(share::Change),
    Streams(streams::Change),
    /// Removes the classic group with this group ID. Its committed offsets are kept.
    ClassicGone,
    /// Replaces a consumer group with this classic group.
    BecomeClassic(Box<Group>),
}

impl GroupChange {
    /// Decodes a record of a consumer, share or streams group into its group ID and change. Returns `None` for other
    /// records.
    pub(super) fn read<'a>(
        key: &Key<'a>,
        raw_key: &'a [u8],
        value: Option<&[u8]>,
    ) -> Result<Option<(&'a str, GroupChange)>, DecodeError> {
        if !matches!(key, Key::Unknown(_)) {
            return Ok(
                consumer::read(key, value)?.map(|(group, change)| (group, GroupChange::Consumer(change)))
            );
        }
        if let Some((group, change)) = share::read(raw_key, value)? {
            return Ok(Some((group, GroupChange::Share(change))));
        }
        Ok(streams::read(raw_key, value)?.map(|(group, change)| (group, GroupChange::Streams(change))))
    }

    pub(super) fn kind(&self) -> ChangeKind<'_> {
        match self {
            GroupChange::Consumer(change) => change.kind(),
            GroupChange::Share(change) => change.kind(),
            GroupChange::Streams(change) => change.kind(),
            GroupChange::ClassicGone => ChangeKind::Amend,
            GroupChange::BecomeClassic(_) => ChangeKind::Write,
        }
    }

    pub(super) fn to_record(&self, group: &str) -> Option<Record> {
        match self {
            GroupChange::Consumer(change) => change.to_record(group),
            GroupChange::Share(change) => change.to_record(group),
            GroupChange::Streams(change) => change.to_record(group),
            GroupChange::ClassicGone => Some(records::group_tombstone(group)),
            GroupChange::BecomeClassic(classic) => Some(records::group_record(classic, None)),
        }
    }
}

impl Group {
    /// Applies a change to a consumer, share or streams group. The caller must apply changes to a classic group.
    pub(super) fn apply_managed(&mut self, change: GroupChange, timers: &mut Timers) {
        if let ChangeKind::RemoveMember(id) = change.kind() {
            timers.cancel_member(&self.name, id);
        }
        match change {
            GroupChange::Consumer(change) => apply(&mut self.consumer, change),
            GroupChange::Share(change) => apply(&mut self.share, change),
            GroupChange::Streams(change) => apply(&mut self.streams, change),
            GroupChange::ClassicGone | GroupChange::BecomeClassic(_) => {}
        }
    }

    /// Returns the changes that remove the group. Its committed offsets are kept.
    pub(super) fn end(&self) -> Vec<GroupChange> {
        match (&self.consumer, &self.share, &self.streams) {
            (Some(group), ..) => group.end().into_iter().map(GroupChange::Consumer).collect(),
            (_, Some(group), _) => group.end().into_iter().map(GroupChange::Share).collect(),
            (.., Some(group)) => group.end().into_iter().map(GroupChange::Streams).collect(),
            (None, None, None) => vec![GroupChange::ClassicGone],
        }
    }
}

fn apply<C: ManagedChange>(slot: &mut Option<Box<C::Group>>, change: C) {
    match (change.kind(), slot.as_mut()) {
        (ChangeKind::RemoveGroup, _) => *slot = None,
        (ChangeKind::Write, None) => *slot = Some(Box::default()),
        (ChangeKind::RemoveMember(id), Some(group)) => group.sessions_mut().remove(id),
        _ => {}
    }
    if let Some(group) = slot {
        change.apply_to(group);
    }
}
