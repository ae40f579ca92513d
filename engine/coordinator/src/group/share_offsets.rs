//! Requests for the delivery state of share groups, from partition leaders and from administrators.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use base::{Now, Offset, PartitionKey, Token, TopicId};

use super::context::AfterAppend;
use super::coordinator::Coordinator;
use super::heartbeats::SHARE;
use super::limits::GROUP_ID_BYTES_MAX;
use super::managed::{ManagedGroup, Step};
use super::request::GroupRequest;
use super::response::{
    DescribedConsumerGroup, Effect, GroupError, GroupRejection, GroupResponse, ShareOffset,
};
use super::share::{
    Change, ShareGroup, ShareStateError, ShareStateOperation, ShareStateRequest, ShareStateResult,
    StagedUpdates,
};
use crate::share::ShareSnapshot;

impl Coordinator {
    /// Describes a share group and its members.
    ///
    /// # Errors
    /// GROUP_ID_NOT_FOUND if there is no share group of that name.
    pub fn describe_share(&self, name: &str) -> Result<DescribedConsumerGroup, GroupRejection> {
        Ok(self.share_group(name)?.describe(name))
    }

    /// Returns the share groups and partitions that have records waiting for the dead-letter topic.
    #[must_use]
    pub fn pending_dead_letters(&self) -> Vec<(String, PartitionKey)> {
        self.share_states.pending_dead_letters().map(|(group, key)| (group.clone(), key)).collect()
    }

    /// The durable delivery state of every share group, ordered by group and partition.
    pub fn share_snapshots(&self) -> impl Iterator<Item = (&str, PartitionKey, &ShareSnapshot)> {
        let store = &self.share_states;
        store.groups().flat_map(move |group| {
            let topics = store.topics(group).into_iter().filter_map(move |id| self.image.topic_by_id(id));
            topics.flat_map(|topic| topic.keyed()).filter_map(move |(key, _)| {
                Some((group.as_str(), key, &store.durable(group, key, &self.image)?.snapshot))
            })
        })
    }

    /// The existing topics that a share group subscribes to or has state for.
    #[must_use]
    pub fn share_topics(&self, name: &str) -> BTreeSet<String> {
        let stored = self.share_states.topics(name);
        let mut topics = self.share_group(name).map(ShareGroup::subscribed).unwrap_or_default();
        topics.retain(|topic| self.image.topic(topic).is_some());
        topics.extend(stored.into_iter().filter_map(|id| Some(self.image.topic_by_id(id)?.name.clone())));
        topics
    }

    /// A share group's durable progress in a partition, or `None` if it has no start offset yet.
    #[must_use]
    pub fn share_offset(&self, name: &str, key: PartitionKey) -> Option<ShareOffset> {
        let state = self.share_states.durable(name, key, &self.image)?;
        Some(ShareOffset { start: state.snapshot.start_offset(), leader_epoch: state.leader_epoch })
    }

    /// Returns how many offsets in the range `readable` a share group has not finished, or `None` if the group has no
    /// start offset in the partition.
    #[must_use]
    pub fn share_lag(&self, name: &str, key: PartitionKey, readable: Range<Offset>) -> Option<i64> {
        Some(self.share_states.durable(name, key, &self.image)?.snapshot.lag_within(readable))
    }

    fn share_group(&self, name: &str) -> Result<&ShareGroup, GroupRejection> {
        self.groups.get(name).and_then(|g| g.share.as_deref()).ok_or_else(|| self.not_found(name, "share"))
    }

    /// Handles partition leaders' requests to load or store delivery state. Even an unchanged snapshot is written,
    /// because a successful append proves that this coordinator has not been replaced.
    pub(super) fn update_share_state(
        &mut self,
        now: Now,
        token: Token,
        requests: Vec<ShareStateRequest>,
        out: &mut Vec<Effect>,
    ) {
        let mut updates = StagedUpdates::default();
        let results =
            requests.into_iter().map(|request| self.stage_operation(request, &mut updates)).collect();
        self.append_share_state(now, updates, Some((token, GroupResponse::ShareState(results))), out);
    }

    fn stage_operation(
        &mut self,
        request: ShareStateRequest,
        updates: &mut StagedUpdates,
    ) -> ShareStateResult {
        let ShareStateRequest { group: name, key, owner, operation } = request;
        let is_claim = matches!(operation, ShareStateOperation::Claim { .. });
        let group = self.groups.get(&name).filter(|g| g.share.is_some());
        if group.is_some_and(|g| g.is_deleting) {
            return Err(ShareStateError::Unavailable);
        }
        let entry = match self.share_states.latest(&name, key) {
            _ if group.is_none() && is_claim => return Err(ShareStateError::UnknownGroup),
            Some(entry) if group.is_some() => entry.after(owner, operation)?,
            _ if !is_claim => return Err(ShareStateError::Fenced),
            // Report an unknown partition as a temporary failure, because its leader may learn of a new partition
            // before this broker does.
            _ if self.image.partition(key).is_none() => return Err(ShareStateError::Unavailable),
            _ if !self.share_states.has_capacity(&name, 1, &self.charge) => {
                return Err(ShareStateError::Full);
            }
            _ => self.share_states.new_entry(&name, key.topic, &self.image).after(owner, operation)?,
        };
        let state = entry.state.as_ref().or_else(|| self.share_states.implied(&name, key));
        let loaded = state.filter(|_| is_claim).cloned();
        self.share_states.stage(name, key, Some(entry), updates);
        Ok(loaded)
    }

    pub(super) fn alter_share_offsets(
        &mut self,
        now: Now,
        token: Token,
        name: &str,
        offsets: BTreeMap<PartitionKey, Offset>,
        out: &mut Vec<Effect>,
    ) {
        let mut updates = StagedUpdates::default();
        let result = if name.trim().is_empty() || name.len() > GROUP_ID_BYTES_MAX {
            Err(GroupRejection::new(
                GroupError::InvalidGroupId,
                "The group ID is empty or too long.".to_owned(),
            ))
        } else if self.share_group(name).is_ok() {
            self.stage_resets(name, offsets, &mut updates)
        } else {
            let create = Step { changes: Change::create_group(), ..Step::default() };
            match self.plan_step(now, name, &SHARE, true, |_, _| Ok(create)) {
                Ok(step) => {
                    self.enqueue(
                        now,
                        token,
                        GroupRequest::AlterShareOffsets { group: name.to_owned(), offsets },
                    );
                    return self.start_step(now, None, name, step, out);
                }
                Err(error) => Err(error),
            }
        };
        self.append_share_state(now, updates, Some((token, GroupResponse::AlterShareOffsets(result))), out);
    }

    fn stage_resets(
        &mut self,
        name: &str,
        offsets: BTreeMap<PartitionKey, Offset>,
        updates: &mut StagedUpdates,
    ) -> Result<(), GroupRejection> {
        self.check_share_group_is_empty(name)?;
        let unavailable =
            |text: &str| Err(GroupRejection::new(GroupError::CoordinatorNotAvailable, text.to_owned()));
        if offsets.keys().any(|key| self.image.partition(*key).is_none()) {
            return unavailable("A topic was created or deleted during the request.");
        }
        let added = offsets.keys().filter(|key| self.share_states.latest(name, **key).is_none()).count();
        if !self.share_states.has_capacity(name, added, &self.charge) {
            return unavailable("The coordinator has reached its memory limit for share state.");
        }
        offsets.into_iter().for_each(|(key, start)| self.stage_reset(name, key, start, updates));
        Ok(())
    }

    /// Queues a reset of the group's start offset in one partition, together with the partition's leader epoch. That
    /// epoch is too old if this broker's metadata lags, which can cause records to be delivered again but never
    /// skipped.
    fn stage_reset(&mut self, name: &str, key: PartitionKey, start: Offset, updates: &mut StagedUpdates) {
        let new = self.share_states.new_entry(name, key.topic, &self.image);
        let leader_epoch = self.image.partition(key).map(|state| state.leader_epoch);
        let entry = self.share_states.latest(name, key).unwrap_or(&new).reset_to(start, leader_epoch);
        self.share_states.stage(name.to_owned(), key, Some(entry), updates);
    }

    /// Rewrites the offset resets that an earlier release stored without a leader epoch, so that partition leaders
    /// can detect log truncations from now on. Call this after [`Coordinator::loaded`].
    pub fn upgrade_share_resets(&mut self, now: Now, out: &mut Vec<Effect>) {
        let store = &self.share_states;
        let partitions = store.groups().flat_map(|name| store.partitions(name).map(move |key| (name, key)));
        let resets = partitions.filter_map(|(name, key)| {
            let state = store.latest(name, key)?.state.as_ref()?;
            let is_due = state.leader_epoch.is_none() && self.image.partition(key).is_some();
            is_due.then(|| (name.clone(), key, state.snapshot.start_offset()))
        });
        for (name, key, start) in resets.collect::<Vec<_>>() {
            // Use one append per partition to keep each append small. The appends are later combined into batches of
            // a safe size.
            let mut updates = StagedUpdates::default();
            self.stage_reset(&name, key, start, &mut updates);
            self.append_share_state(now, updates, None, out);
        }
    }

    pub(super) fn delete_share_offsets(
        &mut self,
        now: Now,
        token: Token,
        name: &str,
        topics: &BTreeSet<TopicId>,
        out: &mut Vec<Effect>,
    ) {
        let mut updates = StagedUpdates::default();
        let result = self.check_share_group_is_empty(name).map(|()| {
            let keys: Vec<_> =
                self.share_states.partitions(name).filter(|key| topics.contains(&key.topic)).collect();
            keys.iter().for_each(|key| self.share_states.stage(name.to_owned(), *key, None, &mut updates));
            keys.iter().map(|key| key.topic).collect()
        });
        self.append_share_state(now, updates, Some((token, GroupResponse::DeleteShareOffsets(result))), out);
    }

    fn check_share_group_is_empty(&self, name: &str) -> Result<(), GroupRejection> {
        if self.share_group(name)?.has_members() {
            return Err(GroupRejection::new(GroupError::NonEmptyGroup, "The group is not empty.".to_owned()));
        }
        Ok(())
    }

    /// Deletes the delivery state of deleted topics. This is not urgent, because queries already omit that state and
    /// topic IDs are not reused.
    pub(super) fn remove_deleted_share_topics(&mut self, now: Now, out: &mut Vec<Effect>) {
        let is_kept = |name: &&String| self.groups.get(*name).is_none_or(|g| !g.is_deleting);
        let names: Vec<String> = self.share_states.groups().filter(is_kept).cloned().collect();
        for name in names {
            for key in self.share_states.orphans(&name, &self.image) {
                // Use one append per partition to keep each append small. The appends are later combined into batches
                // of a safe size.
                let mut updates = StagedUpdates::default();
                self.share_states.stage(name.clone(), key, None, &mut updates);
                self.append_share_state(now, updates, None, out);
            }
        }
    }

    fn append_share_state(
        &mut self,
        now: Now,
        updates: StagedUpdates,
        response: Option<(Token, GroupResponse)>,
        out: &mut Vec<Effect>,
    ) {
        if updates.records.is_empty() {
            return self.share_state_appended(&[], response, Ok(()), out);
        }
        let (_, mut cx) = self.groups_and_context(now, out);
        cx.append(updates.records, AfterAppend::ShareState { staged: updates.partitions, response });
    }

    pub(super) fn share_state_appended(
        &mut self,
        staged: &[(String, PartitionKey)],
        response: Option<(Token, GroupResponse)>,
        result: Result<(), GroupError>,
        out: &mut Vec<Effect>,
    ) {
        staged.iter().for_each(|(group, key)| self.share_states.complete(group, *key, result.is_ok()));
        out.extend(response.map(|(token, response)| match result {
            Ok(()) => Effect::Answer(token, response),
            Err(error) => Effect::Answer(token, response.failed(error)),
        }));
    }
}
