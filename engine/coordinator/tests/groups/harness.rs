//! A test harness for the group coordinator.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{Instant, Now, WallMs};
use bytes::Bytes;
use coordinator::group::{
    AppendId, CommitOffset, Coordinator, Effect, GroupError, GroupRequest, GroupResponse, JoinGroupRequest,
    JoinGroupResponse, LeavingMember, MemberRef, OffsetCommitRequest, Protocol, State, SyncGroupRequest,
    SyncGroupResponse, Token,
};
use metadata::config::GroupSettings;

pub(crate) const GROUP: &str = "shop";
pub(crate) const SESSION: Duration = Duration::from_secs(10);
pub(crate) const REBALANCE: Duration = Duration::from_secs(60);

pub(crate) type Record = (Vec<u8>, Option<Vec<u8>>);

/// A group coordinator with a simulated log, clients and clock.
pub(crate) struct World {
    pub(crate) coordinator: Coordinator,
    pub(crate) now: Duration,
    pub(crate) next: u64,
    pub(crate) answers: BTreeMap<u64, GroupResponse>,
    /// The pending appends, while the test delays their completion.
    pub(crate) held: Option<Vec<(AppendId, Vec<Record>)>>,
    pub(crate) log: Vec<Record>,
}

pub(crate) fn settings() -> GroupSettings {
    GroupSettings { initial_rebalance_delay: Duration::ZERO, ..GroupSettings::default() }
}

impl World {
    pub(crate) fn new(settings: GroupSettings) -> World {
        let mut coordinator = Coordinator::new(settings);
        coordinator.loaded(at(Duration::from_secs(1)));
        World {
            coordinator,
            now: Duration::from_secs(1),
            next: 0,
            answers: BTreeMap::new(),
            held: None,
            log: Vec::new(),
        }
    }

    /// Simulates a crash and restarts the coordinator from the durable records.
    pub(crate) fn restart(self, settings: GroupSettings) -> World {
        let mut world = World::new(settings);
        world.coordinator = replayed(&self.log, self.now);
        let known = told(&world.coordinator);
        for compacted_to in [0, self.log.len() / 2, self.log.len()] {
            for tombstones in [true, false] {
                let log = compacted(&self.log, compacted_to, tombstones);
                assert_eq!(told(&replayed(&log, self.now)), known, "compacted to {compacted_to}");
            }
        }
        world.now = self.now;
        world.log = self.log;
        world
    }

    pub(crate) fn ask(&mut self, ask: GroupRequest) -> u64 {
        self.next += 1;
        let id = self.next;
        let mut out = Vec::new();
        self.coordinator.ask(at(self.now), Token(id), ask, &mut out);
        self.carry_out(out);
        id
    }

    /// Runs the coordinator's expiry of offsets and groups.
    pub(crate) fn expire(&mut self) {
        let mut out = Vec::new();
        self.coordinator.expire(at(self.now), &mut out);
        self.carry_out(out);
    }

    pub(crate) fn carry_out(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Answer(Token(id), answer) => {
                    assert!(self.answers.insert(id, answer).is_none(), "answered twice");
                }
                Effect::Append(id, records) => match &mut self.held {
                    Some(held) => held.push((id, records)),
                    None => self.append(id, records, Ok(())),
                },
                Effect::AppendInTransaction(..) | Effect::AppendEnd(..) => {
                    unreachable!("nobody commits in a transaction here")
                }
            }
        }
        self.coordinator.check();
    }

    pub(crate) fn append(&mut self, id: AppendId, records: Vec<Record>, result: Result<(), GroupError>) {
        if result.is_ok() {
            self.log.extend(records);
        }
        let mut out = Vec::new();
        self.coordinator.appended(at(self.now), id, result, &mut out);
        self.carry_out(out);
    }

    pub(crate) fn hold(&mut self) {
        self.held = Some(Vec::new());
    }

    pub(crate) fn let_go(&mut self, result: Result<(), GroupError>) {
        for (id, records) in self.held.take().expect("held back") {
            self.append(id, records, result);
        }
    }

    /// Advances the clock, polling the coordinator every 100 ms.
    pub(crate) fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now = end.min(self.now + Duration::from_millis(100));
            self.look();
        }
    }

    pub(crate) fn look(&mut self) {
        let mut out = Vec::new();
        self.coordinator.tick(at(self.now), &mut out);
        self.carry_out(out);
    }

    pub(crate) fn answer(&mut self, id: u64) -> GroupResponse {
        self.answers.remove(&id).expect("an answer by now")
    }

    pub(crate) fn waits(&self, id: u64) -> bool {
        !self.answers.contains_key(&id)
    }

    pub(crate) fn join(&mut self, member: &str, instance: Option<&str>, subscription: &'static str) -> u64 {
        self.next += 1;
        let ask = join(member, instance, subscription, self.next);
        self.ask(GroupRequest::Join(ask))
    }

    pub(crate) fn joined(&mut self, id: u64) -> JoinGroupResponse {
        match self.answer(id) {
            GroupResponse::Join(Ok(joined)) => joined,
            other => panic!("not a successful join: {other:?}"),
        }
    }

    pub(crate) fn join_error(&mut self, id: u64) -> (GroupError, String) {
        match self.answer(id) {
            GroupResponse::Join(Err(error)) => error,
            other => panic!("not a failed join: {other:?}"),
        }
    }

    pub(crate) fn sync(&mut self, joined: &JoinGroupResponse, parts: &[(&str, &'static str)]) -> u64 {
        let assignments =
            parts.iter().map(|(id, part)| ((*id).to_owned(), Bytes::from_static(part.as_bytes()))).collect();
        self.ask(GroupRequest::Sync(SyncGroupRequest {
            who: who(joined),
            protocol_type: None,
            protocol: None,
            assignments,
        }))
    }

    pub(crate) fn synced(&mut self, id: u64) -> SyncGroupResponse {
        match self.answer(id) {
            GroupResponse::Sync(Ok(synced)) => synced,
            other => panic!("not a successful sync: {other:?}"),
        }
    }

    pub(crate) fn heartbeat(&mut self, joined: &JoinGroupResponse) -> Result<(), GroupError> {
        let id = self.ask(GroupRequest::Heartbeat(who(joined)));
        match self.answer(id) {
            GroupResponse::Heartbeat(result) => result,
            other => panic!("not a heartbeat: {other:?}"),
        }
    }

    pub(crate) fn commit(&mut self, who: MemberRef, offset: i64) -> u64 {
        let offsets = vec![CommitOffset {
            topic: "orders".to_owned(),
            partition: 0,
            offset,
            leader_epoch: 3,
            metadata: "näin".to_owned(),
        }];
        self.ask(GroupRequest::Commit(OffsetCommitRequest {
            who,
            knows_epochs: true,
            retention_ms: None,
            transaction: None,
            offsets,
        }))
    }

    pub(crate) fn committed(&mut self, id: u64) -> Result<(), GroupError> {
        match self.answer(id) {
            GroupResponse::Commit(results) => results[0],
            other => panic!("not a commit: {other:?}"),
        }
    }

    pub(crate) fn offset(&self) -> Option<i64> {
        let fetched = self.coordinator.fetch(GROUP, Some(&[("orders".to_owned(), 0)]));
        fetched[0].committed.as_ref().map(|c| c.offset)
    }

    pub(crate) fn state(&self) -> Option<State> {
        self.coordinator.describe(GROUP).map(|d| d.state)
    }

    /// Creates a stable classic group with one member.
    pub(crate) fn stable(&mut self) -> JoinGroupResponse {
        let id = self.join("", None, "a");
        let joined = self.joined(id);
        let id = self.sync(&joined, &[(&joined.member, "everything")]);
        assert_eq!(self.synced(id).assignment, "everything");
        joined
    }
}

/// Creates a coordinator that has loaded `log`.
fn replayed(log: &[Record], now: Duration) -> Coordinator {
    let mut coordinator = Coordinator::new(settings());
    for (key, value) in log {
        coordinator.replay(key, value.as_deref()).expect("our own record");
    }
    coordinator.loaded(at(now));
    coordinator
}

/// Simulates compaction of the first `closed` records. It keeps the last record of each key, and keeps tombstones
/// only if `tombstones` is set.
fn compacted(log: &[Record], closed: usize, tombstones: bool) -> Vec<Record> {
    let (clean, rest) = log.split_at(closed);
    let last: BTreeMap<&[u8], usize> = clean.iter().enumerate().map(|(i, (key, _))| (&key[..], i)).collect();
    let stays =
        |(i, (key, value)): &(usize, &Record)| last[&key[..]] == *i && (tombstones || value.is_some());
    let clean = clean.iter().enumerate().filter(stays).map(|(_, record)| record.clone());
    clean.chain(rest.iter().cloned()).collect()
}

/// Returns all observable state of the coordinator's groups, for comparison.
fn told(coordinator: &Coordinator) -> Vec<String> {
    let of = |group: &str| {
        let consumer = coordinator.describe_consumer(group);
        let streams = coordinator.describe_streams(group);
        let first_job = base::PartitionKey { topic: super::test_members::topic_id("jobs"), index: 0 };
        let lag = coordinator.share_lag(group, first_job, base::Offset(0)..base::Offset(i64::MAX));
        let share = (coordinator.describe_share(group), coordinator.share_offset(group, first_job), lag);
        format!(
            "{group} {:?} {consumer:?} {streams:?} {share:?} {:?}",
            coordinator.describe(group),
            coordinator.fetch(group, None)
        )
    };
    let mut all: Vec<String> = coordinator.list().map(|listed| of(&listed.group)).collect();
    all.sort();
    all
}

pub(crate) fn at(now: Duration) -> Now {
    Now { mono: Instant(now.as_nanos() as u64), wall: WallMs(1_700_000_000_000 + now.as_millis() as i64) }
}

pub(crate) fn join(
    member: &str,
    instance: Option<&str>,
    subscription: &'static str,
    fresh: u64,
) -> JoinGroupRequest {
    JoinGroupRequest {
        who: MemberRef {
            group: GROUP.to_owned(),
            generation: -1,
            member: member.to_owned(),
            instance: instance.map(str::to_owned),
        },
        fresh_id: format!("id{fresh}"),
        client_id: "client".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        session: SESSION,
        rebalance: REBALANCE,
        protocol_type: "consumer".to_owned(),
        protocols: vec![Protocol {
            name: "range".to_owned(),
            metadata: Bytes::from_static(subscription.as_bytes()),
        }],
        known_id_required: false,
        may_skip_assignment: false,
    }
}

pub(crate) fn who(joined: &JoinGroupResponse) -> MemberRef {
    MemberRef {
        group: GROUP.to_owned(),
        generation: joined.generation,
        member: joined.member.clone(),
        instance: None,
    }
}

pub(crate) fn leave(joined: &JoinGroupResponse) -> GroupRequest {
    let member = LeavingMember { member: joined.member.clone(), instance: None };
    GroupRequest::Leave { group: GROUP.to_owned(), members: vec![member] }
}

pub(crate) fn outsider() -> MemberRef {
    MemberRef { group: GROUP.to_owned(), generation: -1, ..MemberRef::default() }
}
