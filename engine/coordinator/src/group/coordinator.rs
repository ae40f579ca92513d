//! The coordinator for all groups of one `__consumer_offsets` partition.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use base::{AppendId, Bug, Instant, Now, ProducerId, Token, WallMs, planted};
use metadata::Image;
use metadata::config::{GroupSettings, group_overrides};
use metadata::security::Authorizer;
use wire::DecodeError;
use wire::stored::group::Key;
use wire::stored::share_group::STATE_KEY;

use super::change::GroupChange;
use super::classic::Group;
use super::context::{AfterAppend, Appends, GroupContext};
use super::limits::{GROUP_ID_BYTES_MAX, PROTOCOLS_MAX, RETRY, TEXT_BYTES_MAX};
use super::pending_offsets::{PendingTxnOffsets, committed};
use super::request::{GroupRequest, JoinGroupRequest, LeavingMember};
use super::response::{
    DescribedConsumerGroup, Effect, FetchedOffsets, GroupDescription, GroupError, GroupListing,
    GroupRejection, GroupResponse, LeaveResult, OffsetAndMetadata,
};
use super::share::ShareStateStore;
use super::sizes::new_group_bytes;
use super::timers::{Timer, Timers};
use super::{consumer, join, records};
use crate::budget::BudgetCharge;

/// The result of replaying a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplayOutcome {
    /// The record was applied.
    Applied,
    /// The record was ignored, because it has this unknown key version from a newer broker.
    Unknown(i16),
}

/// The state machine for the groups of one `__consumer_offsets` partition.
///
/// Replay every record and call [`Coordinator::loaded`] before sending requests. Call [`Coordinator::tick`] about ten
/// times a second.
#[derive(Debug)]
pub struct Coordinator {
    pub(super) settings: GroupSettings,
    pub(super) groups: BTreeMap<String, Group>,
    pub(super) timers: Timers,
    pub(super) appends: Appends,
    /// The offsets committed in open transactions.
    pub(super) open: PendingTxnOffsets,
    pub(super) share_states: ShareStateStore,
    pub(super) member_bytes: usize,
    /// The memory used by groups and their committed offsets, in bytes. It is exact only once loading has finished.
    pub(super) stored_bytes: usize,
    pub(super) charge: BudgetCharge,
    /// The memory used by queued requests, in bytes.
    pub(super) waiting_bytes: usize,
    /// The current cluster metadata.
    pub(super) image: Image,
    /// The authorizer for the ACLs in `image`, or `None` if ACLs are off.
    pub(super) authorizer: Option<Rc<Authorizer>>,
    /// The cache of regex subscriptions and their matching topics.
    pub(super) patterns: consumer::Patterns,
}

/// Returns the `__consumer_offsets` partition for a group. Uses Java's `String.hashCode`, as clients that read the
/// topic expect.
///
/// # Panics
/// If there are no partitions.
#[must_use]
pub fn partition_of(group: &str, partitions: i32) -> i32 {
    assert!(partitions > 0, "a topic has partitions");
    let hash =
        group.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    (if hash == i32::MIN { 0 } else { hash.abs() }) % partitions
}

impl Coordinator {
    /// Creates a coordinator without groups.
    #[must_use]
    pub fn new(settings: GroupSettings) -> Coordinator {
        Coordinator {
            settings,
            groups: BTreeMap::new(),
            timers: Timers::default(),
            appends: Appends::default(),
            open: PendingTxnOffsets::default(),
            share_states: ShareStateStore::default(),
            member_bytes: 0,
            stored_bytes: 0,
            charge: BudgetCharge::unlimited(),
            waiting_bytes: 0,
            image: Image::default(),
            authorizer: None,
            patterns: consumer::Patterns::default(),
        }
    }

    /// Switches to a new metadata image. Topic changes and per-group settings take effect on a group's next
    /// heartbeat.
    pub fn follow(&mut self, image: Image) {
        if !Arc::ptr_eq(self.image.group_configs(), image.group_configs()) {
            let consumer = &mut self.settings.consumer;
            let of_group = |(group, own): (&String, &BTreeMap<String, String>)| {
                (group.clone(), group_overrides::resolve(own, consumer))
            };
            let overrides = image.group_configs().iter().map(of_group).collect();
            consumer.overrides = overrides;
            self.settings.share.set_overrides(image.group_configs());
            self.settings.streams.set_overrides(image.group_configs());
        }
        self.image = image;
    }

    /// Sets the ACLs that limit regex subscriptions. Call it together with [`Coordinator::follow`], because groups re-evaluate
    /// their subscriptions only when the image changes.
    pub fn set_authorizer(&mut self, authorizer: Option<Rc<Authorizer>>) {
        self.authorizer = authorizer;
    }

    /// Lists all groups of this coordinator.
    pub fn list(&self) -> impl Iterator<Item = GroupListing> + '_ {
        self.groups.values().map(|g| GroupListing {
            group: g.name.clone(),
            protocol_type: g.kind().unwrap_or_default().to_owned(),
            state: g.state_name(),
            group_type: g.managed().map_or("classic", |managed| managed.group_type()),
        })
    }

    /// Describes a classic group, or returns `None` if there is no classic group of that name.
    #[must_use]
    pub fn describe(&self, group: &str) -> Option<GroupDescription> {
        self.groups.get(group).filter(|g| g.managed().is_none()).map(Group::describe)
    }

    /// Describes a consumer group (KIP-848) and its members.
    ///
    /// # Errors
    /// GROUP_ID_NOT_FOUND if there is no consumer group of that name.
    pub fn describe_consumer(&self, group: &str) -> Result<DescribedConsumerGroup, GroupRejection> {
        let consumer = self.groups.get(group).and_then(|g| g.consumer.as_ref());
        consumer.map(|c| c.describe(group, &self.settings)).ok_or_else(|| self.not_found(group, "consumer"))
    }

    /// Validates the member of an OffsetFetch request. A request without a member ID and with a negative epoch is
    /// always allowed.
    ///
    /// # Errors
    /// UNKNOWN_MEMBER_ID or STALE_MEMBER_EPOCH, or ILLEGAL_GENERATION for a classic member.
    pub fn may_fetch(&self, group: &str, member: Option<&str>, epoch: i32) -> Result<(), GroupError> {
        match (self.groups.get(group).and_then(Group::managed), member) {
            (None, _) => Ok(()),
            (Some(_), None | Some("")) if epoch < 0 => Ok(()),
            (Some(managed), member) => managed.check_member_epoch(member.unwrap_or_default(), epoch),
        }
    }

    /// Returns a group's committed offsets for `partitions`, or for all partitions if it is `None`.
    #[must_use]
    pub fn fetch(&self, group: &str, partitions: Option<&[(String, i32)]>) -> Vec<FetchedOffsets> {
        let offsets = self.groups.get(group).map(|g| &g.offsets);
        let is_unstable = self.open.unstable_in(group);
        let fetched = |place: &(String, i32), committed: Option<&OffsetAndMetadata>| FetchedOffsets {
            topic: place.0.clone(),
            partition: place.1,
            committed: committed.cloned(),
            is_unstable: is_unstable(place),
        };
        match partitions {
            Some(list) => list.iter().map(|key| fetched(key, offsets.and_then(|o| o.get(key)))).collect(),
            None => {
                offsets.into_iter().flatten().map(|(key, committed)| fetched(key, Some(committed))).collect()
            }
        }
    }

    /// Asserts the invariants that must hold between inputs.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn check(&self) {
        self.groups.values().for_each(Group::assert_consistent);
        let bytes: usize = self.groups.values().map(Group::member_bytes).sum();
        assert_eq!(self.member_bytes, bytes, "member memory accounting is wrong");
        self.check_memory();
        self.share_states.assert_consistent();
        let nobody_waits = self.groups.values().all(|g| g.waiting.is_empty());
        assert_eq!(self.waiting_bytes == 0, nobody_waits, "queued request accounting is wrong");
    }

    // Loading.

    /// Replays the next record of the partition.
    ///
    /// # Errors
    /// [`DecodeError`] if the record is malformed.
    pub fn replay(&mut self, raw_key: &[u8], value: Option<&[u8]>) -> Result<ReplayOutcome, DecodeError> {
        let key = Key::read(raw_key)?;
        if let Some((group, change)) = GroupChange::read(&key, raw_key, value)? {
            self.replay_step(group, change);
            return Ok(ReplayOutcome::Applied);
        }
        match key {
            Key::Unknown(STATE_KEY) => self.share_states.replay(raw_key, value)?,
            Key::Unknown(version) => return Ok(ReplayOutcome::Unknown(version)),
            Key::Offset(key) => {
                let place = (key.topic.to_owned(), key.partition);
                self.open.pass_over(key.group, &place);
                match value {
                    Some(value) => {
                        let committed = records::committed(value)?;
                        let is_known =
                            || self.groups.get(key.group).is_some_and(|g| g.offsets.contains_key(&place));
                        if !planted(Bug::LoseCommits) || !is_known() {
                            self.store_offset(key.group, place, committed);
                        }
                    }
                    None => {
                        if let Some(group) = self.groups.get_mut(key.group)
                            && !planted(Bug::ForgetCommitEnds)
                        {
                            group.remove_offset(&place, &mut self.stored_bytes);
                        }
                    }
                }
            }
            Key::Group(key) => match value {
                Some(value) => records::restore(self.group_mut(key.group, WallMs(0)), value)?,
                // A tombstone removes the classic group but keeps its offsets. The offsets have their own records,
                // and survive a change of the group's protocol.
                None => {
                    if let Some(group) = self.groups.get_mut(key.group) {
                        group.reset_classic();
                    }
                }
            },
            Key::Epoch(_)
            | Key::Partitions(_)
            | Key::Member(_)
            | Key::TargetEpoch(_)
            | Key::Target(_)
            | Key::Current(_)
            | Key::Regex(_) => {}
        }
        Ok(ReplayOutcome::Applied)
    }

    /// Like [`Coordinator::replay`], for a record that is part of `producer`'s transaction. The record's offset
    /// commit takes effect when that transaction commits.
    ///
    /// # Errors
    /// [`DecodeError`] if the record is malformed.
    pub fn replay_in_transaction(
        &mut self,
        producer: ProducerId,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<ReplayOutcome, DecodeError> {
        match (Key::read(key)?, value) {
            (Key::Offset(key), Some(value)) => {
                let place = (key.topic.to_owned(), key.partition);
                self.open.keep(producer, key.group, place, records::committed(value)?);
                Ok(ReplayOutcome::Applied)
            }
            _ => self.replay(key, value),
        }
    }

    fn is_managed(&self, name: &str) -> bool {
        self.groups.get(name).is_some_and(|g| g.managed().is_some())
    }

    /// Finishes loading, and starts a new session for every member. Returns the groups whose records were
    /// inconsistent and had to be repaired. The affected members must rejoin.
    pub fn loaded(&mut self, now: Now) -> Vec<String> {
        let mut out = Vec::new();
        // Recreate any share group that has delivery state but whose group records were lost, so that the state stays
        // reachable.
        for name in self.share_states.groups() {
            let new = || Group::new(name.clone(), now.wall);
            self.groups.entry(name.clone()).or_insert_with(new).share.get_or_insert_default();
        }
        let damaged = self.groups.values_mut().filter_map(|g| g.repair().then(|| g.name.clone())).collect();
        self.groups.retain(|_, g| !g.is_nothing());
        let (groups, mut desk) = self.groups_and_context(now, &mut out);
        for (name, group) in groups {
            for member in group.members.values_mut() {
                *desk.member_bytes += member.bytes();
                member.alive_until = desk.now.after(member.session);
                join::watch(&group.name, member, &mut desk);
            }
            if let Some(managed) = group.managed_mut() {
                *desk.member_bytes += managed.member_bytes();
                managed.start_sessions(name, desk.settings, desk.now, desk.timers);
            }
        }
        self.stored_bytes = self.groups.values().map(Group::stored_bytes).sum();
        self.charge.set_loaded(self.memory_bytes());
        self.count_holders();
        self.check();
        damaged
    }

    // Requests.

    /// Handles a request. The response is emitted as an [`Effect`], either now or by a later call.
    pub fn ask(&mut self, now: Now, token: Token, ask: GroupRequest, out: &mut Vec<Effect>) {
        self.route(now, token, ask, out);
        self.update_charge();
    }

    fn route(&mut self, now: Now, token: Token, ask: GroupRequest, out: &mut Vec<Effect>) {
        if let GroupRequest::Join(join) = &ask
            && let Err(error) = self.check_join(join)
        {
            let answer = GroupResponse::Join(Err((error, join.who.member.clone())));
            return out.push(Effect::Answer(token, answer));
        }
        let Some(ask) = self.admit(now, token, ask, out) else { return };
        let Some(ask) = self.handle_classic_in_consumer_group(now, token, ask, out) else { return };
        match ask {
            GroupRequest::ConsumerHeartbeat(ask) => self.consumer_heartbeat(now, token, &ask, out),
            GroupRequest::ShareHeartbeat(request) => self.share_heartbeat(now, token, &request, out),
            GroupRequest::StreamsHeartbeat(request) => self.streams_heartbeat(now, token, &request, out),
            GroupRequest::ShareState(requests) => self.update_share_state(now, token, requests, out),
            GroupRequest::AlterShareOffsets { group, offsets } => {
                self.alter_share_offsets(now, token, &group, offsets, out)
            }
            GroupRequest::DeleteShareOffsets { group, topics } => {
                self.delete_share_offsets(now, token, &group, &topics, out)
            }
            GroupRequest::Join(ask) => self.join(now, token, &ask, out),
            GroupRequest::Sync(ask) => {
                let (groups, mut desk) = self.groups_and_context(now, out);
                match groups.get_mut(&ask.who.group) {
                    Some(group) => group.sync(token, ask, &mut desk),
                    None => desk.answer(token, GroupResponse::Sync(Err(GroupError::UnknownMemberId))),
                }
            }
            GroupRequest::Heartbeat(who) => {
                let (groups, mut desk) = self.groups_and_context(now, out);
                let group = groups.get_mut(&who.group).ok_or(GroupError::UnknownMemberId);
                let result = group.and_then(|group| group.heartbeat(&who, &mut desk));
                desk.answer(token, GroupResponse::Heartbeat(result));
            }
            GroupRequest::Leave { group, members } => self.leave(now, token, &group, members, out),
            GroupRequest::Commit(ask) => self.commit(now, token, ask, out),
            GroupRequest::EndTransaction(end) => self.end_transaction(token, end, out),
            GroupRequest::Delete { group } => self.delete(now, token, group, out),
            GroupRequest::DeleteOffsets { group, partitions } => {
                self.delete_offsets(now, token, &group, partitions, out)
            }
        }
    }

    /// Validates the fields of a JoinGroup request, independently of the group's protocol.
    fn check_join(&self, ask: &JoinGroupRequest) -> Result<(), GroupError> {
        let name = &ask.who.group;
        if name.is_empty() || name.len() > GROUP_ID_BYTES_MAX {
            return Err(GroupError::InvalidGroupId);
        }
        if !(self.settings.session_timeout_min..=self.settings.session_timeout_max).contains(&ask.session) {
            return Err(GroupError::InvalidSessionTimeout);
        }
        if ask.protocols.len() > PROTOCOLS_MAX {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        let of_member = [&ask.who.member, &ask.client_id, &ask.protocol_type].into_iter();
        let texts = of_member.chain(&ask.who.instance).chain(ask.protocols.iter().map(|p| &p.name));
        if texts.map(String::len).any(|length| length > TEXT_BYTES_MAX) {
            return Err(GroupError::InvalidRequest);
        }
        Ok(())
    }

    fn join(&mut self, now: Now, token: Token, ask: &JoinGroupRequest, out: &mut Vec<Effect>) {
        let refuse = |error, out: &mut Vec<Effect>| {
            out.push(Effect::Answer(token, GroupResponse::Join(Err((error, ask.who.member.clone())))));
        };
        let name = &ask.who.group;
        if self.is_managed(name) {
            return refuse(GroupError::InconsistentGroupProtocol, out);
        }
        if !self.groups.contains_key(name) {
            if !ask.who.member.is_empty() {
                return refuse(GroupError::UnknownMemberId, out);
            }
            if !self.charge.admits_new(name, new_group_bytes(name) + ask.bytes()) {
                return refuse(GroupError::CoordinatorNotAvailable, out);
            }
            self.group_mut(name, now.wall);
        }
        let (groups, mut desk) = self.groups_and_context(now, out);
        groups.get_mut(name).expect("the group exists").join(token, ask, &mut desk);
    }

    fn leave(
        &mut self,
        now: Now,
        token: Token,
        name: &str,
        members: Vec<LeavingMember>,
        out: &mut Vec<Effect>,
    ) {
        let (groups, mut desk) = self.groups_and_context(now, out);
        let answer = match groups.get_mut(name) {
            Some(group) => group.leave(members, &mut desk),
            None => {
                let unknown = |l: LeavingMember| LeaveResult {
                    member: l.member,
                    instance: l.instance,
                    result: Err(GroupError::UnknownMemberId),
                };
                members.into_iter().map(unknown).collect()
            }
        };
        desk.answer(token, GroupResponse::Leave(Ok(answer)));
    }

    // Append completions and timers.

    /// Reports that an append is durable or has failed. Must be called in append order.
    ///
    /// # Panics
    /// If appends are reported out of order.
    pub fn appended(
        &mut self,
        now: Now,
        id: AppendId,
        result: Result<(), GroupError>,
        out: &mut Vec<Effect>,
    ) {
        let (next, after) = self.appends.waiting.pop_front().expect("an append is pending");
        assert_eq!(next, id, "appends become durable in order");
        match after {
            AfterAppend::Nothing => {}
            AfterAppend::Answer(token, answer) => {
                let answer = result.map_or_else(|error| answer.clone().failed(error), |()| answer.clone());
                out.push(Effect::Answer(token, answer));
            }
            AfterAppend::Stepped { token, group, step } => {
                self.stepped(now, token, &group, step, result, out)
            }
            AfterAppend::Assigned { group, generation, assignments } => {
                let (groups, mut desk) = self.groups_and_context(now, out);
                if let Some(group) = groups.get_mut(&group) {
                    group.assigned(generation, assignments, result, &mut desk);
                }
            }
            AfterAppend::Committed {
                token,
                group,
                member,
                offsets,
                mut results,
                at,
                expires,
                transaction,
                reserved_bytes,
            } => {
                self.appends.reserved_bytes -= reserved_bytes;
                if let Some(member) = member {
                    self.resume_session(now, &group, &member, out);
                }

                match (result, transaction) {
                    (Ok(()), Some(producer)) => {
                        for (place, offset) in committed(offsets, at, expires) {
                            self.open.keep(producer, &group, place, offset);
                        }
                    }
                    (Ok(()), None) => {
                        for (place, offset) in committed(offsets, at, expires) {
                            self.open.pass_over(&group, &place);
                            self.store_offset(&group, place, offset);
                        }
                    }
                    (Err(error), _) => results.iter_mut().for_each(|r| *r = r.and(Err(error))),
                }
                out.push(Effect::Answer(token, GroupResponse::Commit(results)));
            }
            AfterAppend::ShareState { staged, response } => {
                self.share_state_appended(&staged, response, result, out)
            }
            AfterAppend::Ended { token, end } => self.ended(token, end, result, out),
            AfterAppend::Forgotten { answer, group, partitions } => {
                if result.is_ok() {
                    partitions.iter().for_each(|place| self.open.pass_over(&group, place));
                }
                if let (Ok(()), Some(group)) = (result, self.groups.get_mut(&group)) {
                    partitions.iter().for_each(|key| group.remove_offset(key, &mut self.stored_bytes));
                }
                if let Some((token, mut results)) = answer {
                    results.iter_mut().for_each(|r| *r = r.and(result));
                    out.push(Effect::Answer(token, GroupResponse::DeleteOffsets(Ok(results))));
                }
            }
            AfterAppend::Gone { token, group } => self.gone(now, token, &group, result, out),
        }
        self.update_charge();
    }

    /// Returns when the next timer is due, or `None` if there is no timer.
    ///
    /// Call [`Coordinator::tick`] at that time, and regularly before it. A gap of more than two seconds between calls
    /// is treated as a broker stall.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        self.timers.next_due()
    }

    /// Handles the timers that are due at `now`.
    pub fn tick(&mut self, now: Now, out: &mut Vec<Effect>) {
        let steady = self.timers.steady(now.mono);
        while let Some((at, timer)) = self.timers.due(steady) {
            match timer {
                Timer::Session { group, member } if self.is_managed(&group) => {
                    self.session_timer_fired(now, &group, &member, at, out);
                }
                Timer::Revoke { group, member } => self.revocation_timer_fired(now, &group, &member, out),
                classic => self.classic_time_is_over(now, at, classic, out),
            }
        }
        self.patterns.go_on(steady);
        self.update_charge();
    }

    fn classic_time_is_over(&mut self, now: Now, at: Instant, timer: Timer, out: &mut Vec<Effect>) {
        let (groups, mut desk) = self.groups_and_context(now, out);
        if groups.get(timer.group()).is_some_and(|g| g.is_stepping) {
            // The group is changing its protocol, which will cancel this timer. Set the timer again for later, in
            // case the protocol change fails.
            let again = desk.now.after(RETRY);
            if let Timer::Session { group, member } = &timer
                && let Some(member) = groups.get_mut(group).and_then(|g| g.members.get_mut(member))
                && member.watched_until == at
            {
                member.watched_until = again;
            }
            return desk.timers.set(again, timer);
        }
        match timer {
            Timer::Session { group, member } => {
                if let Some(group) = groups.get_mut(&group) {
                    group.session_is_over(&member, at, &mut desk);
                }
            }
            Timer::Pending { group, member } => {
                if let Some(group) = groups.get_mut(&group)
                    && group.pending.remove(&member)
                {
                    group.complete_if_all_joined(&mut desk);
                }
            }
            Timer::Join { group } => {
                if let Some(group) = groups.get_mut(&group) {
                    group.join_time_is_over(&mut desk);
                }
            }
            Timer::Sync { group } => {
                if let Some(group) = groups.get_mut(&group) {
                    group.sync_time_is_over(&mut desk);
                }
            }
            Timer::Revoke { .. } => {}
        }
    }

    pub(super) fn groups_and_context<'a>(
        &'a mut self,
        now: Now,
        out: &'a mut Vec<Effect>,
    ) -> (&'a mut BTreeMap<String, Group>, GroupContext<'a>) {
        let steady = self.timers.steady(now.mono);
        let desk = GroupContext {
            image: &self.image,
            settings: &self.settings,
            timers: &mut self.timers,
            appends: &mut self.appends,
            member_bytes: &mut self.member_bytes,
            stored_bytes: &mut self.stored_bytes,
            charge: &self.charge,
            now: steady,
            wall: now.wall,
            out,
        };
        (&mut self.groups, desk)
    }
}
