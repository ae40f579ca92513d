//! Committed offsets.

use base::{Bug, Now, Token, WallMs, planted};

use super::classic::Group;
use super::context::{AfterAppend, GroupContext};
use super::coordinator::Coordinator;
use super::limits::{
    COMMIT_KEYS_BYTES_MAX, GROUP_ID_BYTES_MAX, GROUP_KEYS_BYTES_MAX, GUARANTEED_METADATA_BYTES,
    METADATA_BYTES_MAX, OFFSETS_PER_GROUP_MAX,
};
use super::managed::Record;
use super::request::{CommitOffset, OffsetCommitRequest};
use super::response::{Effect, GroupError, GroupResponse, OffsetAndMetadata, OffsetResult};
use super::sizes::{new_group_bytes, offset_bytes};
use super::state::State;
use super::{pending_offsets, records};

impl Coordinator {
    pub(super) fn commit(&mut self, now: Now, token: Token, ask: OffsetCommitRequest, out: &mut Vec<Effect>) {
        let name = &ask.who.group;
        let offsets = || ask.offsets.iter().map(|offset| offset_bytes(&offset.topic, &offset.metadata));
        let bytes = || new_group_bytes(name) + offsets().sum::<usize>();
        let refused = match self.groups.get(name) {
            Some(group) => {
                self.exceeds_key_limit(group, &ask.offsets).then_some(GroupError::InvalidCommitOffsetSize)
            }
            None if ask.who.generation >= 0 && ask.knows_epochs => Some(GroupError::GroupIdNotFound),
            None if ask.who.generation >= 0 => Some(GroupError::IllegalGeneration),
            None if name.len() > GROUP_ID_BYTES_MAX => Some(GroupError::InvalidGroupId),
            None if !self.charge.admits_new(name, bytes()) => Some(GroupError::CoordinatorNotAvailable),
            None => None,
        };
        let is_full = ask.transaction.is_some() && self.open.is_full();
        let refused = refused.or(is_full.then_some(GroupError::CoordinatorNotAvailable));
        if let Some(error) = refused {
            out.push(Effect::Answer(token, GroupResponse::Commit(vec![Err(error); ask.offsets.len()])));
            return;
        }
        self.group_mut(name, now.wall);
        let (groups, mut desk) = self.groups_and_context(now, out);
        groups.get_mut(&ask.who.group).expect("the group exists").commit(token, ask, &mut desk);
    }

    /// Restarts the session of a member whose commit has completed or failed.
    pub(super) fn resume_session(&mut self, now: Now, group: &str, id: &str, out: &mut Vec<Effect>) {
        let (groups, mut desk) = self.groups_and_context(now, out);
        let Some(group) = groups.get_mut(group) else { return };
        let Some(member) = group.members.get_mut(id) else { return };

        member.is_committing = false;
        let session = member.session;
        if !member.is_new {
            group.keep_alive(id, session, &mut desk);
        }
    }

    /// Returns whether `offsets` adds a partition to a group that has reached [`GROUP_KEYS_BYTES_MAX`].
    fn exceeds_key_limit(&self, group: &Group, offsets: &[CommitOffset]) -> bool {
        let keys = group.offsets.len() + self.open.partition_count(&group.name);
        let is_pending = self.open.unstable_in(&group.name);
        let is_new = |offset: &CommitOffset| {
            let key = (offset.topic.clone(), offset.partition);
            !group.offsets.contains_key(&key) && !is_pending(&key)
        };
        keys * group.name.len() >= GROUP_KEYS_BYTES_MAX && offsets.iter().any(is_new)
    }

    /// Lists the committed offsets as group, topic, partition and offset.
    ///
    /// Share groups are omitted. A commit that races with the creation of a share group can leave offsets in that
    /// group, and their metrics would have the same labels as the group's start offsets.
    pub fn committed(&self) -> impl Iterator<Item = (&str, &str, i32, i64)> {
        self.groups.values().filter(|group| group.share.is_none()).flat_map(|group| {
            let name = group.name.as_str();
            group.offsets.iter().map(move |(key, at)| (name, key.0.as_str(), key.1, at.offset))
        })
    }

    /// Returns the number of committed offsets across all groups.
    #[must_use]
    pub fn committed_count(&self) -> usize {
        self.groups.values().map(|group| group.offsets.len()).sum()
    }
}

impl Group {
    /// Handles OffsetCommit. The response is sent once the offsets are durable.
    pub(super) fn commit(&mut self, token: Token, ask: OffsetCommitRequest, desk: &mut GroupContext<'_>) {
        if let Err(error) = self.may_commit(&ask, desk) {
            desk.answer(token, GroupResponse::Commit(vec![Err(error); ask.offsets.len()]));
            return;
        }
        let keep = |ms| desk.wall.0.saturating_add(i64::try_from(ms).unwrap_or(i64::MAX));
        let expires = ask.retention_ms.map(keep);
        let mut results: Vec<OffsetResult> = Vec::with_capacity(ask.offsets.len());
        let mut records = Vec::new();
        let (mut kept, mut reserved_bytes) = (Vec::new(), 0);
        for offset in ask.offsets {
            let result = self.admit(&offset, ask.transaction.is_some(), &mut reserved_bytes, desk);
            results.push(result);
            if result.is_ok() {
                records.push(records::offset_record(&self.name, &offset, desk.wall, expires));
                kept.push(offset);
            }
        }
        if records.is_empty() {
            desk.answer(token, GroupResponse::Commit(results));
            return;
        }
        if planted(Bug::CommitTooEarly) {
            for (key, offset) in pending_offsets::committed(kept, desk.wall, expires) {
                self.put_offset(key, offset, desk.stored_bytes);
            }
            desk.append(records, AfterAppend::Nothing);
            desk.answer(token, GroupResponse::Commit(results));
            return;
        }

        // A transactional commit arrives on the producer's connection, so it delays no heartbeat.
        let member =
            self.members.get_mut(&ask.who.member).filter(|_| ask.transaction.is_none()).map(|member| {
                member.is_committing = true;
                member.id.clone()
            });

        let (group, at) = (self.name.clone(), desk.wall);
        let transaction = ask.transaction.map(|transaction| transaction.producer);
        let after = AfterAppend::Committed {
            token,
            group,
            member,
            offsets: kept,
            results,
            at,
            expires,
            transaction,
            reserved_bytes,
        };
        desk.appends.reserved_bytes += reserved_bytes;
        match ask.transaction {
            None => desk.append(records, after),
            Some(transaction) => {
                let id = desk.appends.push(after);
                desk.out.push(Effect::AppendInTransaction(id, transaction, records));
            }
        }
    }

    fn may_commit(
        &mut self,
        ask: &OffsetCommitRequest,
        desk: &mut GroupContext<'_>,
    ) -> Result<(), GroupError> {
        if self.share.is_some() {
            return Err(GroupError::GroupIdNotFound);
        }
        if self.name.len() * ask.offsets.len() > COMMIT_KEYS_BYTES_MAX {
            return Err(GroupError::InvalidCommitOffsetSize);
        }
        if ask.who.generation < 0 && self.is_empty() {
            // A commit from outside the group, by a consumer with manual assignment or an admin client.
            return Ok(());
        }
        let in_transaction = ask.transaction.is_some();
        if ask.who.generation < 0 && ask.who.member.is_empty() && ask.who.instance.is_none() {
            // Older transactional producers send no member ID, so accept their commits without one. Such producers
            // are fenced through their transactional ID instead.
            return if in_transaction { Ok(()) } else { Err(GroupError::UnknownMemberId) };
        }
        if let Some(managed) = self.managed() {
            return managed.check_commit(ask, desk.image);
        }
        self.check(&ask.who)?;
        let session = self.members[&ask.who.member].session;
        self.keep_alive(&ask.who.member, session, desk);
        match self.state {
            _ if in_transaction => Ok(()),
            State::CompletingRebalance => Err(GroupError::RebalanceInProgress),
            State::Empty => Err(GroupError::UnknownMemberId),
            State::PreparingRebalance | State::Stable => Ok(()),
        }
    }

    /// Validates one offset of a commit, and adds the memory that it needs to the commit's `reserved_bytes`.
    fn admit(
        &self,
        offset: &CommitOffset,
        in_transaction: bool,
        reserved_bytes: &mut usize,
        desk: &GroupContext<'_>,
    ) -> OffsetResult {
        if offset.metadata.len() > desk.settings.metadata_bytes_max.min(METADATA_BYTES_MAX) {
            return Err(GroupError::OffsetMetadataTooLarge);
        }
        let known = self.offsets.get(&(offset.topic.clone(), offset.partition));
        let growth = match known {
            // The old metadata stays in memory until the transaction ends.
            Some(_) if in_transaction && offset.metadata.len() > GUARANTEED_METADATA_BYTES => {
                offset.metadata.len()
            }
            Some(known) => offset.metadata.len().saturating_sub(known.metadata.len()),
            None if self.offsets.len() >= OFFSETS_PER_GROUP_MAX => {
                return Err(GroupError::CoordinatorNotAvailable);
            }
            None => offset_bytes(&offset.topic, &offset.metadata),
        };
        if growth > 0 && !desk.charge.admits_growth(&self.name, *reserved_bytes + growth) {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        *reserved_bytes += growth;
        Ok(())
    }

    /// Returns the offsets whose retention has expired (KIP-211). As in Kafka, a retention time sent by the client
    /// applies regardless of how long the group has been empty.
    pub(super) fn expired(&self, retention_ms: i64, wall: WallMs) -> Vec<(String, i32)> {
        let old = |since: i64| wall.0.saturating_sub(since) >= retention_ms;
        let (is_read_by_members, is_left) = match (&self.protocol_type, self.state) {
            _ if self.managed().is_some() => (true, true),
            // The group never had members, so each offset expires by its own commit time.
            (None, State::Empty) => (false, true),
            (Some(_), State::Empty) => (false, old(self.since.0)),
            (Some(kind), State::Stable) if kind == "consumer" => (true, true),
            _ => return Vec::new(),
        };
        let over = |(_, committed): &(&(String, i32), &OffsetAndMetadata)| match committed.expires {
            Some(at) => wall.0 >= at,
            None => is_left && old(committed.timestamp),
        };
        let mut list: Vec<_> = self.offsets.iter().filter(over).map(|(key, _)| key.clone()).collect();
        if is_read_by_members && !list.is_empty() {
            match self.subscribed() {
                Some(topics) => list.retain(|(topic, _)| !topics.contains(topic)),
                None => list.clear(),
            }
        }
        list
    }

    /// Returns the tombstones for these offsets.
    pub(super) fn tombstones(&self, partitions: &[(String, i32)]) -> Vec<Record> {
        partitions
            .iter()
            .map(|(topic, partition)| records::offset_tombstone(&self.name, topic, *partition))
            .collect()
    }
}
