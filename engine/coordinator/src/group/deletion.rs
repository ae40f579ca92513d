//! Removes groups and committed offsets on request, on expiry, or when their topic is deleted.
//!
//! While a group's deletion is being written, all requests for the group are queued. A deletion also writes
//! tombstones for the offset commits that are still in flight.

use std::collections::{BTreeMap, BTreeSet};

use base::{AppendId, Now, Token};

use super::classic::Group;
use super::context::{AfterAppend, Appends};
use super::coordinator::Coordinator;
use super::managed::Record;
use super::response::{Effect, GroupError, GroupResponse, OffsetResult};

impl Coordinator {
    pub(super) fn delete(&mut self, now: Now, token: Token, name: String, out: &mut Vec<Effect>) {
        let open: Vec<_> = self.open.places(&name).cloned().collect();
        let (groups, mut desk) = self.groups_and_context(now, out);
        let refused = match groups.get(&name) {
            None => Some(GroupError::GroupIdNotFound),
            Some(group) if !group.is_empty() => Some(GroupError::NonEmptyGroup),
            Some(_) => None,
        };
        if let Some(error) = refused {
            desk.answer(token, GroupResponse::Delete(Err(error)));
            return;
        }
        let group = groups.get_mut(&name).expect("the group exists");
        // Queue all requests for this group until its deletion is durable.
        (group.is_stepping, group.is_deleting) = (true, true);
        let mut coming = desk.appends.commits_of(&name);
        coming.extend(open);
        let end = end_of(group, coming);
        let records = self.share_states.tombstones(&name).chain(end).collect();
        let (_, mut desk) = self.groups_and_context(now, out);
        desk.append_tombstones(records, AfterAppend::Gone { token: Some(token), group: name });
    }

    pub(super) fn delete_offsets(
        &mut self,
        now: Now,
        token: Token,
        name: &str,
        partitions: Vec<(String, i32)>,
        out: &mut Vec<Effect>,
    ) {
        let (groups, mut desk) = self.groups_and_context(now, out);
        let Some(group) = groups.get(name).filter(|g| g.share.is_none()) else {
            return desk.answer(token, GroupResponse::DeleteOffsets(Err(GroupError::GroupIdNotFound)));
        };
        if !group.is_empty() && group.managed().is_none() && group.kind() != Some("consumer") {
            return desk.answer(token, GroupResponse::DeleteOffsets(Err(GroupError::NonEmptyGroup)));
        }
        let subscribed = group.subscribed();
        let verdict = |(topic, _): &(String, i32)| {
            let is_read = subscribed.as_ref().is_none_or(|topics| topics.contains(topic));
            if is_read { Err(GroupError::GroupSubscribedToTopic) } else { Ok(()) }
        };
        let results: Vec<OffsetResult> = partitions.iter().map(verdict).collect();
        let free = |(key, result): (&(String, i32), &OffsetResult)| result.is_ok().then(|| key.clone());
        // Skip duplicates, because each tombstone repeats the group ID.
        let mut seen = BTreeSet::new();
        let known = |key: &(String, i32)| group.offsets.contains_key(key) && seen.insert(key.clone());
        let gone: Vec<_> = partitions.iter().zip(&results).filter_map(free).filter(known).collect();
        if gone.is_empty() {
            return desk.answer(token, GroupResponse::DeleteOffsets(Ok(results)));
        }
        let records = group.tombstones(&gone);
        let group = name.to_owned();
        desk.append_tombstones(
            records,
            AfterAppend::Forgotten { answer: Some((token, results)), group, partitions: gone },
        );
    }

    /// Deletes expired offsets and groups. Called every `offsets.retention.check.interval.ms`.
    pub fn expire(&mut self, now: Now, out: &mut Vec<Effect>) {
        self.charge.expire_count();

        let retention = i64::try_from(self.settings.offsets_retention.as_millis()).unwrap_or(i64::MAX);
        self.remove_deleted_share_topics(now, out);
        // Skip groups with offsets in an open transaction, whose outcome is not known yet. Also skip groups with
        // share delivery state, which never expires.
        let in_transactions = self.open.groups().map(str::to_owned);
        let kept: BTreeSet<String> = in_transactions.chain(self.share_states.groups().cloned()).collect();
        let (groups, mut desk) = self.groups_and_context(now, out);
        let in_use = desk.appends.groups_that_commit();
        for group in groups.values_mut().filter(|g| !g.is_stepping && !kept.contains(&g.name)) {
            let mut old = group.expired(retention, now.wall);
            if !old.is_empty() && in_use.contains(&group.name) {
                // Skip offsets with a commit in flight, because the tombstone would follow that commit and delete it.
                let coming = desk.appends.commits_of(&group.name);
                old.retain(|key| !coming.contains(key));
            }
            // A group with a pending member ID is still in use, because that member may yet join.
            let is_unused = group.is_empty() && group.pending.is_empty();
            if is_unused && old.len() == group.offsets.len() {
                if in_use.contains(&group.name) {
                    continue;
                }
                (group.is_stepping, group.is_deleting) = (true, true);
                let records = end_of(group, BTreeSet::new());
                desk.append_tombstones(records, AfterAppend::Gone { token: None, group: group.name.clone() });
            } else if !old.is_empty() {
                let after = AfterAppend::Forgotten {
                    answer: None,
                    group: group.name.clone(),
                    partitions: old.clone(),
                };
                desk.append_tombstones(group.tombstones(&old), after);
            }
        }
    }

    /// Deletes all committed offsets of deleted topics, in one pass over the groups.
    pub fn forget_topics(&mut self, now: Now, topics: &BTreeSet<&str>, out: &mut Vec<Effect>) {
        // Include the commits that are still in flight or in open transactions.
        let mut coming = self.appends.commits_to(topics);
        for group in self.open.groups() {
            let open = self.open.places(group).filter(|(topic, _)| topics.contains(topic.as_str())).cloned();
            coming.entry(group.to_owned()).or_default().extend(open);
        }

        let (groups, mut desk) = self.groups_and_context(now, out);
        for group in groups.values() {
            let known = group.offsets.keys().filter(|(topic, _)| topics.contains(topic.as_str())).cloned();
            let mut partitions: BTreeSet<_> = coming.remove(&group.name).unwrap_or_default();
            partitions.extend(known);
            if !partitions.is_empty() {
                let partitions: Vec<_> = partitions.into_iter().collect();
                let records = group.tombstones(&partitions);
                desk.append_tombstones(
                    records,
                    AfterAppend::Forgotten { answer: None, group: group.name.clone(), partitions },
                );
            }
        }
    }
}

impl Appends {
    /// Returns the partitions for which a group has offset commits in flight.
    fn commits_of(&self, name: &str) -> BTreeSet<(String, i32)> {
        let of_group = |after: &'_ AfterAppend| match after {
            AfterAppend::Committed { group, offsets, .. } if group == name => {
                offsets.iter().map(|o| (o.topic.clone(), o.partition)).collect()
            }
            _ => Vec::new(),
        };
        self.waiting.iter().flat_map(|(_, after)| of_group(after)).collect()
    }

    /// Returns the partitions of `topics` that have offset commits in flight, by group.
    fn commits_to(&self, topics: &BTreeSet<&str>) -> BTreeMap<String, BTreeSet<(String, i32)>> {
        let mut list: BTreeMap<String, BTreeSet<(String, i32)>> = BTreeMap::new();
        for (_, after) in &self.waiting {
            let AfterAppend::Committed { group, offsets, .. } = after else { continue };
            let of_topic = offsets.iter().filter(|o| topics.contains(o.topic.as_str()));
            let keys: BTreeSet<_> = of_topic.map(|o| (o.topic.clone(), o.partition)).collect();
            if !keys.is_empty() {
                list.entry(group.clone()).or_default().extend(keys);
            }
        }
        list
    }

    /// Returns the groups that have offset commits in flight.
    fn groups_that_commit(&self) -> BTreeSet<String> {
        let committing = |(_, after): &(AppendId, AfterAppend)| match after {
            AfterAppend::Committed { group, .. } => Some(group.clone()),
            _ => None,
        };
        self.waiting.iter().filter_map(committing).collect()
    }
}

/// Returns the tombstones for a group, its committed offsets, and the pending commits in `offsets`.
fn end_of(group: &Group, mut offsets: BTreeSet<(String, i32)>) -> Vec<Record> {
    offsets.extend(group.offsets.keys().cloned());
    let all: Vec<(String, i32)> = offsets.into_iter().collect();
    let mut records = group.tombstones(&all);
    records.extend(group.end().iter().filter_map(|change| change.to_record(&group.name)));
    records
}
