//! The state of a consumer group: its members and their assignments.

use std::collections::BTreeMap;

use base::PartitionKey;
use metadata::config::GroupSettings;
use rustc_hash::FxHashMap;

use super::change::Change;
use super::member::{CurrentAssignment, MatchedTopics, Member, PartitionSet};
use super::patterns::bytes_of_name;
use crate::group::managed::{ManagedGroup, MetadataCheck};
use crate::group::sessions::Sessions;
use crate::group::{DescribedConsumer, DescribedConsumerGroup};

/// A group that uses the consumer protocol (KIP-848).
#[derive(Clone, Debug, Default)]
pub(crate) struct ConsumerGroup {
    pub(crate) epoch: i32,
    /// The hash of the subscribed topics' metadata at the current group epoch.
    pub(crate) hash: i64,
    /// The group epoch that the target assignment was computed for.
    pub(crate) target_epoch: i32,
    pub(crate) members: BTreeMap<String, Member>,
    /// The target assignment by member ID. A missing entry means an empty target.
    pub(crate) targets: BTreeMap<String, PartitionSet>,
    pub(crate) holdings: BTreeMap<String, CurrentAssignment>,
    pub(crate) regexes: BTreeMap<String, MatchedTopics>,
    /// The member IDs of static members, by group instance ID.
    pub(crate) statics: BTreeMap<String, String>,
    /// For each partition, the number of members that own it or are revoking it. The count exceeds 1 only while
    /// inconsistent records are replayed.
    pub(crate) held: FxHashMap<PartitionKey, u32>,
    pub(super) sessions: Sessions,
    /// The partitions that each member was assigned but has never reported as owned. This is not stored, because
    /// clients report their owned partitions again after any error, including a coordinator restart.
    pub(super) unclaimed: BTreeMap<String, PartitionSet>,
    pub(crate) metadata_check: MetadataCheck,
    /// The memory used by members, assignments and matched topics.
    pub(super) bytes: usize,
}

impl ConsumerGroup {
    /// Describes the group for ConsumerGroupDescribe.
    pub(crate) fn describe(&self, group: &str, settings: &GroupSettings) -> DescribedConsumerGroup {
        let nothing = CurrentAssignment::default();
        let member = |m: &Member| {
            let holding = self.holdings.get(&m.id).unwrap_or(&nothing);
            DescribedConsumer {
                id: m.id.clone(),
                instance: m.instance.clone(),
                rack: m.rack.clone(),
                epoch: holding.epoch,
                client_id: m.client_id.clone(),
                client_host: m.client_host.clone(),
                names: m.names.clone(),
                regex: m.regex.clone(),
                assigned: holding.held().copied().collect(),
                target: self.targets.get(&m.id).cloned().unwrap_or_default(),
                is_classic: m.classic.is_some(),
            }
        };
        DescribedConsumerGroup {
            group: group.to_owned(),
            state: self.state(),
            epoch: self.epoch,
            target_epoch: self.target_epoch,
            assignor: self.assignor(settings).name(),
            members: self.members.values().map(member).collect(),
        }
    }

    /// Returns the tombstones that delete the group.
    pub(crate) fn end(&self) -> Vec<Change> {
        let ids = |ids: Vec<&String>, gone: fn(String) -> Change| -> Vec<Change> {
            ids.into_iter().map(|id| gone(id.clone())).collect()
        };
        let mut changes = ids(self.holdings.keys().collect(), Change::HoldingGone);
        changes.extend(ids(self.targets.keys().collect(), Change::TargetGone));
        changes.extend(ids(self.members.keys().collect(), Change::MemberGone));
        changes.extend(ids(self.regexes.keys().collect(), Change::RegexGone));
        changes.extend([Change::TargetEpochGone, Change::EpochGone]);
        changes
    }

    /// Applies a change whose record is durable or is being replayed.
    pub(crate) fn apply(&mut self, change: Change) {
        match change {
            Change::Epoch { epoch, hash } => (self.epoch, self.hash) = (epoch, hash),
            Change::Member(member) => {
                self.forget_member(&member.id.clone());
                if let Some(instance) = &member.instance {
                    self.statics.insert(instance.clone(), member.id.clone());
                }
                self.bytes += bytes_of_member(&member);
                self.members.insert(member.id.clone(), *member);
            }
            Change::MemberGone(id) => {
                self.forget_member(&id);
                self.unclaimed.remove(&id);
            }
            Change::TargetEpoch(epoch) => self.target_epoch = epoch,
            Change::Target { member, parts } => {
                self.bytes += bytes_of_parts(parts.len());
                if let Some(old) = self.targets.insert(member, parts) {
                    self.bytes -= bytes_of_parts(old.len());
                }
            }
            Change::TargetGone(id) => {
                if let Some(old) = self.targets.remove(&id) {
                    self.bytes -= bytes_of_parts(old.len());
                }
            }
            Change::Holding { member, holding } => {
                if self.holdings.get(&member).is_none_or(|old| old.revoking != holding.revoking) {
                    self.sessions.restart_revocation(&member);
                }
                self.forget_holding(&member);
                self.bytes += bytes_of_parts(holding.held().count());
                holding.held().for_each(|key| *self.held.entry(*key).or_default() += 1);
                self.holdings.insert(member, holding);
            }
            Change::HoldingGone(id) => self.forget_holding(&id),
            Change::Regex { pattern, matched } => {
                self.forget_regex(&pattern);
                self.bytes += bytes_of_matched(&pattern, &matched);
                self.regexes.insert(pattern, matched);
            }
            Change::RegexGone(pattern) => self.forget_regex(&pattern),
            Change::Unclaimed { member, parts } => self.note_unclaimed(&member, parts),
            Change::EpochGone | Change::TargetEpochGone => {}
        }
    }

    fn note_unclaimed(&mut self, id: &str, parts: PartitionSet) {
        if parts.is_empty() {
            self.unclaimed.remove(id);
        } else if self.members.contains_key(id) {
            self.unclaimed.insert(id.to_owned(), parts);
        }
    }

    fn forget_member(&mut self, id: &str) {
        let Some(old) = self.members.remove(id) else { return };
        self.bytes -= bytes_of_member(&old);
        if let Some(instance) = &old.instance
            && self.statics.get(instance).is_some_and(|current| current == id)
        {
            self.statics.remove(instance);
        }
    }

    fn forget_holding(&mut self, id: &str) {
        let Some(old) = self.holdings.remove(id) else { return };
        self.bytes -= bytes_of_parts(old.held().count());
        for key in old.held() {
            if let Some(count) = self.held.get_mut(key) {
                *count -= 1;
                if *count == 0 {
                    self.held.remove(key);
                }
            }
        }
    }

    fn forget_regex(&mut self, pattern: &str) {
        if let Some(old) = self.regexes.remove(pattern) {
            self.bytes -= bytes_of_matched(pattern, &old);
        }
    }
}

pub(super) fn bytes_of_parts(count: usize) -> usize {
    count * size_of::<PartitionKey>()
}

pub(super) fn bytes_of_matched(pattern: &str, matched: &MatchedTopics) -> usize {
    size_of::<MatchedTopics>()
        + pattern.len()
        + matched.topics.iter().map(|name| bytes_of_name(name)).sum::<usize>()
}

pub(super) fn bytes_of_member(member: &Member) -> usize {
    let text = |t: &Option<String>| t.as_ref().map_or(0, String::len);
    let protocols = member.classic.iter().flat_map(|c| &c.protocols);
    size_of::<Member>()
        + member.id.len()
        + member.client_id.len()
        + member.client_host.len()
        + text(&member.instance)
        + text(&member.rack)
        + text(&member.regex)
        + text(&member.principal)
        + text(&member.assignor)
        + member.names.iter().map(|n| n.len() + size_of::<String>()).sum::<usize>()
        + protocols.map(|p| p.name.len() + p.metadata.len()).sum::<usize>()
}
