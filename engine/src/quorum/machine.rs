//! [`Machine`]: one voter's mind. Time and messages go in; what to write, what to say and what is committed come out.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::eraftpb::{ConfState, HardState};
use raft::{Config, GetEntriesContext, ProgressState, RawNode, Ready, SnapshotStatus, StateRole, Storage};

use super::crate_message::{of_crate, of_entry, to_crate, to_entry};
use super::guard::{self, Refused};
use super::message::{Body, Message};
use super::store::Store;
use crate::base::{Bug, Instant, VoterId, planted};
use crate::metadata::storage::decode_snapshot;
use crate::metadata::{Ballot, EncodedEntry, Image, MetadataRecord, Position, encode_records};

/// How finely time is counted.
const TICK: Duration = Duration::from_millis(50);

/// A leader is heard this often, in ticks.
const HEARTBEAT_TICKS: usize = 2;

/// A follower that hears no leader for this many ticks asks whether it should lead; up to twice as many, by voter and term.
const ELECTION_TICKS: usize = 10;

/// After this long without a leader every voter has asked.
pub const ELECTION_MAX: Duration = TICK.saturating_mul(2 * ELECTION_TICKS as u32);

/// One message has entries of about so many bytes, or one entry.
const APPEND_BYTES_MAX: u64 = 1024 * 1024;

/// Messages with entries that are on their way to one follower.
const APPENDS_MAX: usize = 64;

/// A follower that has answered so many heartbeats since it was sent a snapshot has it, or it was lost. Heartbeats that were on their
/// way before it are fewer: it is two seconds of them.
const ANSWERS_BEHIND_SNAPSHOT: u32 = 20;

/// What a voter begins with: all of it durable.
#[derive(Clone, Debug)]
pub struct Start {
    /// Who it is.
    pub id: VoterId,
    /// The voters of the founding, which count as long as the metadata name no others.
    pub voters: Vec<VoterId>,
    /// Its newest term and vote, and what is known to be committed of the entries.
    pub ballot: Ballot,
    /// The entry before the first.
    pub base: Position,
    /// The log.
    pub entries: Vec<EncodedEntry>,
    /// What is committed and applied.
    pub applied: Image,
}

/// What is to be done, in this order, before the machine is asked for anything else; then [`Machine::stored`].
#[derive(Default, Debug)]
pub struct Work {
    /// May leave at once.
    pub messages: Vec<Message>,
    /// A new term or vote.
    pub ballot: Option<Ballot>,
    /// Takes the place of the whole log.
    pub snapshot: Option<Image>,
    /// Each takes the place of what is at its index and behind it.
    pub entries: Vec<EncodedEntry>,
    /// May leave once all of that is durable.
    pub answers: Vec<Message>,
}

/// What a voter is just now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// It takes changes.
    Leader,
    /// It asks for votes.
    Candidate,
    /// It hears a leader, or waits for one.
    Follower,
}

/// A voter's log, as far as the leader knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VoterEnd {
    /// Who.
    pub id: VoterId,
    /// The index of its last durable entry.
    pub end: u64,
}

/// The quorum as one voter sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QuorumStatus {
    /// This voter.
    pub id: VoterId,
    /// What it is.
    pub role: Role,
    /// Who leads, if that is known.
    pub leader: Option<VoterId>,
    /// The term.
    pub term: u64,
    /// The index of the last entry that is committed.
    pub committed: u64,
    /// All voters by id. Who does not lead knows its own end only.
    pub voters: Vec<VoterEnd>,
}

/// One voter.
pub struct Machine {
    pub(super) raw: RawNode<Store>,
    ready: Option<Ready>,
    /// Messages that became due while something was stored.
    due: Vec<Message>,
    /// What of term and vote is durable.
    written: Ballot,
    writing: Option<Ballot>,
    installing: Option<Image>,
    ticked: Option<Instant>,
    /// Heartbeats that followers have answered since each was sent a snapshot.
    answers: BTreeMap<VoterId, u32>,
}

impl Machine {
    /// A voter that starts. One that is alone leads at once.
    ///
    /// # Panics
    /// If the start contradicts itself: entries with a gap.
    #[must_use]
    pub fn new(start: Start) -> Machine {
        let Start { id, mut voters, ballot, base, entries, applied } = start;
        voters.sort_unstable();
        let voters = ConfState { voters: voters.iter().map(|v| v.0).collect(), ..ConfState::default() };
        let hard = HardState {
            term: ballot.term,
            vote: ballot.vote.map_or(0, |vote| vote.0),
            commit: ballot.committed,
            ..HardState::default()
        };
        let mut store = Store::new(hard, voters, base, entries.iter().map(to_entry).collect());
        store.apply(applied);
        Machine::over(id, store, ballot)
    }

    fn over(id: VoterId, store: Store, written: Ballot) -> Machine {
        let config = Config {
            id: id.0,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            min_election_tick: ELECTION_TICKS,
            max_election_tick: 2 * ELECTION_TICKS,
            applied: store.applied().position().index,
            max_size_per_msg: APPEND_BYTES_MAX,
            max_inflight_msgs: APPENDS_MAX,
            check_quorum: true,
            pre_vote: true,
            ..Config::default()
        };
        let quiet = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&config, store, &quiet).expect("the configuration is sound");
        let (ready, due, writing, installing, ticked) = (None, Vec::new(), None, None, None);
        let answers = BTreeMap::new();
        let mut machine = Machine { raw, ready, due, written, writing, installing, ticked, answers };
        if machine.is_alone() {
            machine.raw.campaign().expect("nobody else is asked");
        }
        machine
    }

    /// Whether it has a vote, and nobody else.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.raw.raft.prs().is_singleton() && self.raw.raft.promotable()
    }

    /// Whether it takes changes.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// The quorum as this voter sees it.
    #[must_use]
    pub fn status(&self) -> QuorumStatus {
        let raft = &self.raw.raft;
        let (this, end) = (VoterId(raft.id), raft.store().end());
        let mut voters: Vec<VoterEnd> = raft
            .prs()
            .iter()
            .map(|(&id, progress)| (VoterId(id), progress.matched))
            .map(|(id, matched)| VoterEnd { id, end: if id == this { end } else { matched } })
            .collect();
        voters.sort_unstable_by_key(|voter| voter.id);
        QuorumStatus {
            id: this,
            role: match raft.state {
                StateRole::Leader => Role::Leader,
                StateRole::Follower => Role::Follower,
                StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
            },
            leader: Some(VoterId(raft.leader_id)).filter(|id| id.0 != 0),
            term: raft.term,
            committed: raft.raft_log.committed,
            voters,
        }
    }

    /// The last entry, written or not.
    #[must_use]
    pub fn last(&self) -> Position {
        let log = &self.raw.raft.raft_log;
        Position { index: log.last_index(), term: log.last_term() }
    }

    /// The entries behind what is applied, those included that are not written yet.
    #[must_use]
    pub fn unapplied(&self) -> Vec<EncodedEntry> {
        let log = &self.raw.raft.raft_log;
        let applied = log.store().applied().position().index;
        if applied >= log.last_index() {
            return Vec::new();
        }
        let entries = log.entries(applied + 1, None, GetEntriesContext::empty(false));
        entries.expect("only what is applied is forgotten").iter().map(of_entry).collect()
    }

    /// The written entries behind an index.
    #[must_use]
    pub fn written_behind(&self, index: u64) -> Vec<EncodedEntry> {
        self.raw.raft.store().behind(index).iter().map(of_entry).collect()
    }

    /// The written entries behind `after`, up to an index; `None` if not all of them are kept, or another entry is there.
    #[must_use]
    pub fn written_between(&self, after: Position, through: u64) -> Option<Vec<EncodedEntry>> {
        let store = self.raw.raft.store();
        let is_there = store.term(after.index).is_ok_and(|term| term == after.term);
        let entries = store.behind(after.index).iter().take_while(|entry| entry.index <= through);
        is_there.then(|| entries.map(of_entry).collect())
    }

    /// The term of a written entry, if it is still in memory.
    pub(super) fn written_term(&self, index: u64) -> Option<u64> {
        self.raw.raft.store().term(index).ok()
    }

    /// Raises the term by `count`, which is always safe in Raft.
    pub(super) fn skip_terms(&mut self, count: u64) {
        let raft = &mut self.raw.raft;
        raft.become_follower(raft.term + count, 0);
    }

    /// When [`Machine::tick`] has something to do next; never, for one that is alone.
    #[must_use]
    pub fn due(&self) -> Option<Instant> {
        let since = self.ticked.unwrap_or_default();
        (!self.is_alone()).then(|| since.after(TICK))
    }

    /// Lets time pass.
    pub fn tick(&mut self, now: Instant) {
        let Some(since) = self.ticked.filter(|_| !self.is_alone()) else {
            self.ticked = Some(now);
            return;
        };
        let ticks = now.since(since).as_nanos() / TICK.as_nanos();
        // Who stood still has heard nobody meanwhile: what was said is still to be read.
        let late = ticks > HEARTBEAT_TICKS as u128;
        self.ticked = Some(if late { now } else { since.after(TICK * ticks as u32) });
        for _ in 0..ticks.min(HEARTBEAT_TICKS as u128) {
            self.tick_once();
        }
    }

    fn tick_once(&mut self) {
        let raft = &mut self.raw.raft;
        if raft.state != StateRole::Leader && guard::has_unwritten(raft) {
            return;
        }
        // The crate draws time-outs from the thread's generator, and looks at them here alone.
        let ticks = election_ticks(raft.id, raft.term);
        raft.set_randomized_election_timeout(ticks);
        self.raw.tick();
    }

    /// Hears another voter.
    ///
    /// # Errors
    /// Why it does not. Who said so should be told of, and not listened to for a while.
    pub fn step(&mut self, mut message: Message) -> Result<(), Refused> {
        let Message { from, to, term, .. } = message;
        let checked = guard::check(&self.raw.raft, &message);
        if let Err(Refused::Lost { committed, .. }) = checked {
            let body = Body::Parted { before: committed, hint: self.last() };
            self.due.push(Message { from: to, to: from, term, body });
        }
        checked?;
        if self.is_alone() {
            // Whoever voted before may not know yet that it does no more. Nobody else can lead, and nobody's vote counts.
            return Ok(());
        }
        match &mut message.body {
            Body::HeartbeatAnswer => self.look_for_lost_snapshot(from),
            // After a rollback this index may hold an entry that the leader has replaced since.
            Body::Heartbeat { committed } if !self.raw.raft.raft_log.match_term(*committed, term) => {
                *committed = 0
            }
            Body::Parted { before, hint } if self.is_leader() && term == self.raw.raft.term => {
                self.rewind_follower(from, hint.index.min(before.saturating_sub(1)));
            }
            _ => {}
        }
        let message = to_crate(message, self.raw.raft.store());
        self.raw.step(message).map_err(|_| Refused::Stranger { from })
    }

    /// Resends entries to a follower that has lost some it had acknowledged. The crate would ignore its rejections as stale.
    fn rewind_follower(&mut self, follower: VoterId, end: u64) {
        let raft = &mut self.raw.raft;
        if let Some(progress) = raft.mut_prs().get_mut(follower.0).filter(|progress| progress.matched > end) {
            progress.become_probe();
            (progress.matched, progress.next_idx) = (0, end + 1);
            raft.send_append(follower.0);
        }
    }

    /// The crate says nothing to a follower before that one has answered its snapshot. The answer may be lost with a connection that is
    /// back before anybody misses it; then the follower is asked what it has.
    fn look_for_lost_snapshot(&mut self, follower: VoterId) {
        let progress = self.raw.raft.prs().get(follower.0);
        if progress.is_none_or(|progress| progress.state != ProgressState::Snapshot) {
            self.answers.remove(&follower);
            return;
        }
        let answers = self.answers.entry(follower).or_default();
        *answers += 1;
        if *answers > ANSWERS_BEHIND_SNAPSHOT {
            self.answers.remove(&follower);
            self.raw.report_snapshot(follower.0, SnapshotStatus::Finish);
        }
    }

    /// The connection to another voter has ended, and with it what was on its way.
    pub fn disconnected(&mut self, voter: VoterId) {
        self.raw.report_snapshot(voter.0, SnapshotStatus::Failure);
        self.raw.report_unreachable(voter.0);
    }

    /// Proposes a change: where it stands if it is committed. Another entry may be committed there instead. `None` where this
    /// voter does not lead, or gives its place to another.
    #[must_use]
    pub fn propose(&mut self, records: &[MetadataRecord]) -> Option<Position> {
        if !self.is_leader() {
            return None;
        }
        self.raw.propose(Vec::new(), encode_records(records).into()).ok()?;
        let raft = &self.raw.raft;
        Some(Position { index: raft.raft_log.last_index(), term: raft.term })
    }

    /// A leader that stops gives its place to another voter that has all it has, as soon as there is one.
    pub fn transfer(&mut self) {
        let this = self.raw.raft.id;
        // Not to one that is about to lose its vote.
        let staying = self.raw.raft.prs().conf().to_conf_state().voters;
        let others = self.raw.raft.prs().iter().filter(|(id, _)| **id != this && staying.contains(id));
        let furthest = others.max_by_key(|(id, progress)| (progress.matched, **id)).map(|(id, _)| *id);
        if let Some(to) = furthest.filter(|_| self.is_leader()) {
            self.raw.transfer_leader(to);
        }
    }

    /// What is to be done now, if anything.
    ///
    /// # Panics
    /// If the last work was not finished: see [`Machine::stored`] and [`Machine::restart`].
    pub fn work(&mut self) -> Option<Work> {
        assert!(self.ready.is_none(), "one piece of work at a time");
        let mut work = Work { messages: std::mem::take(&mut self.due), ..Work::default() };
        // One that was alone has told nobody of its term yet.
        work.ballot = self.new_ballot();
        self.writing = work.ballot;
        if !self.raw.has_ready() {
            return (!work.messages.is_empty() || work.ballot.is_some()).then_some(work);
        }
        let mut ready = self.raw.ready();
        let now = ready.take_messages().into_iter().map(of_crate);
        // A leader's messages need not wait for its own disk, but for its vote for itself.
        if work.ballot.is_some() {
            work.answers.extend(now)
        } else {
            work.messages.extend(now)
        }
        work.answers.extend(ready.take_persisted_messages().into_iter().map(of_crate));
        if !ready.snapshot().is_empty() {
            let image = decode_snapshot(&ready.snapshot().data).expect("it was read when it came");
            self.installing = Some(image.clone());
            work.snapshot = Some(image);
        }
        work.entries = ready.entries().iter().map(of_entry).collect();
        self.ready = Some(ready);
        if planted(Bug::AnswerBeforeWriting) {
            work.messages.append(&mut work.answers);
        }
        Some(work)
    }

    /// The newest durable term and vote.
    #[must_use]
    pub fn ballot(&self) -> Ballot {
        self.written
    }

    /// The newest term and vote, where they are not durable yet. A voter that is alone tells nobody of them, and its entries have
    /// the term.
    fn new_ballot(&self) -> Option<Ballot> {
        let raft = &self.raw.raft;
        let vote = Some(VoterId(raft.vote)).filter(|vote| vote.0 != 0);
        let is_new = (raft.term, vote) != (self.written.term, self.written.vote);
        // A committed entry may be on its way to the log, where another one stands in its place until then.
        let committed = raft.raft_log.committed.min(raft.raft_log.persisted);
        (is_new && !self.is_alone()).then_some(Ballot { term: raft.term, vote, committed })
    }

    /// The last work is done, and durable. Gives the entries that are committed now, to be applied one after the other;
    /// then [`Machine::applied`].
    pub fn stored(&mut self) -> Vec<EncodedEntry> {
        self.written = self.writing.take().unwrap_or(self.written);
        let Some(mut ready) = self.ready.take() else { return Vec::new() };
        let store = self.raw.raft.mut_store();
        if let Some(image) = self.installing.take() {
            store.restart_behind(image);
        }
        store.append(ready.entries());
        if let Some(hard) = ready.hs() {
            store.hard = hard.clone();
        }
        let written: Vec<EncodedEntry> = if planted(Bug::ApplyUncommitted) {
            ready.entries().iter().map(of_entry).collect()
        } else {
            Vec::new()
        };
        let mut committed = ready.take_committed_entries();
        let mut further = self.raw.advance_append(ready);
        committed.extend(further.take_committed_entries());
        self.due.extend(further.take_messages().into_iter().map(of_crate));
        self.raw.advance_apply();
        if planted(Bug::ApplyUncommitted) {
            return written;
        }
        committed.iter().map(of_entry).collect()
    }

    /// What was committed is applied: this is the image now.
    pub fn applied(&mut self, image: Image) {
        self.raw.raft.mut_store().apply(image);
    }

    /// The last work could not be done. The voter goes on as if it had stopped before it and started again: what it proposed and
    /// did not write is forgotten, and it leads in a later term at best.
    pub fn restart(&mut self) {
        let raft = &mut self.raw.raft;
        let (id, term) = (VoterId(raft.id), raft.term);
        let mut store = std::mem::take(raft.mut_store());
        if store.hard.term < term {
            // Nobody was told of a vote in it.
            (store.hard.term, store.hard.vote) = (term, 0);
        }
        store.hard.commit = store.hard.commit.max(store.applied().position().index);
        let ticked = self.ticked;
        *self = Machine::over(id, store, self.written);
        self.ticked = ticked;
    }
}

/// How many ticks a voter waits for a leader in a term: the same whenever it is asked, another for each voter and term.
fn election_ticks(voter: u64, term: u64) -> usize {
    let mixed = (voter ^ term.wrapping_mul(0x9e37_79b9_7f4a_7c15)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    ELECTION_TICKS + ((mixed ^ (mixed >> 32)) % ELECTION_TICKS as u64) as usize
}
