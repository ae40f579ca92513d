//! [`RaftMachine`]: one voter's Raft state machine, without I/O.
//!
//! Its inputs are time and messages. Its outputs are state to persist, messages to send and committed entries.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{Bug, Instant, VoterId, planted};
use metadata::storage::decode_snapshot;
use metadata::{Ballot, EncodedEntry, Image, MetadataRecord, Position, encode_records};
use raft::eraftpb::{ConfState, HardState};
use raft::{Config, GetEntriesContext, ProgressState, RawNode, Ready, SnapshotStatus, StateRole, Storage};

use super::convert::{from_raft_entry, from_raft_message, to_raft_entry, to_raft_message};
use super::guard::{self, RaftMessageError};
use super::message::{RaftMessage, RaftMessageBody};
use super::store::RaftStore;

/// The resolution of Raft's timers.
const TICK: Duration = Duration::from_millis(50);

/// The leader's heartbeat interval, in ticks.
const HEARTBEAT_TICKS: usize = 2;

/// The time between two heartbeats of the leader.
pub const HEARTBEAT_INTERVAL: Duration = TICK.saturating_mul(HEARTBEAT_TICKS as u32);

/// The minimum election timeout, in ticks. The actual timeout is up to twice as long, depending on voter and term.
const ELECTION_TICKS: usize = 10;

/// The maximum election timeout. A voter whose timer has run for this long without a leader has requested votes.
pub const ELECTION_TIMEOUT_MAX: Duration = TICK.saturating_mul(2 * ELECTION_TICKS as u32);

/// The approximate size limit of one append message. A larger entry is sent on its own.
const APPEND_BYTES_MAX: u64 = 1024 * 1024;

/// The maximum number of append messages in flight to one follower.
const APPENDS_IN_FLIGHT_MAX: usize = 64;

/// A snapshot counts as lost if the follower has not acknowledged it after this many heartbeat responses. That is two
/// seconds of heartbeats, more than could have been in flight ahead of the snapshot.
const SNAPSHOT_TIMEOUT_HEARTBEATS: u32 = 20;

/// The durable state from which a voter starts.
#[derive(Clone, Debug)]
pub struct RaftInitialState {
    /// This voter's ID.
    pub id: VoterId,
    /// The bootstrap voters, which apply until the metadata contains a voter set.
    pub voters: Vec<VoterId>,
    /// The latest term, vote and known commit index.
    pub ballot: Ballot,
    /// The position immediately before the first of `entries`.
    pub base: Position,
    /// The log entries after `base`.
    pub entries: Vec<EncodedEntry>,
    /// The metadata image with all known committed entries applied.
    pub applied: Image,
}

/// The I/O that the Raft state machine needs. The caller must handle the fields in the order in which they are
/// declared, and then call [`RaftMachine::finish_work`] before using the state machine again.
#[derive(Default, Debug)]
pub struct RaftWork {
    /// Messages that can be sent immediately.
    pub messages: Vec<RaftMessage>,
    /// A new term or vote to persist.
    pub ballot: Option<Ballot>,
    /// A snapshot that replaces the whole log.
    pub snapshot: Option<Image>,
    /// Entries to persist. They replace any existing entries at the same or higher indexes.
    pub entries: Vec<EncodedEntry>,
    /// Messages that can be sent only once the ballot, snapshot and entries are durable.
    pub messages_after_write: Vec<RaftMessage>,
}

/// A voter's current role in Raft.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RaftRole {
    /// The voter is the active controller and accepts proposals.
    Leader,
    /// The voter is requesting votes or pre-votes.
    Candidate,
    /// The voter follows a leader or is waiting for one.
    Follower,
}

/// A voter's log end, as known to the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VoterLogEnd {
    /// The voter's ID.
    pub id: VoterId,
    /// The index of the voter's last durable entry.
    pub end: u64,
}

/// One voter's view of the quorum.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QuorumStatus {
    /// This voter's ID.
    pub id: VoterId,
    /// This voter's role.
    pub role: RaftRole,
    /// The current leader, if known.
    pub leader: Option<VoterId>,
    /// The current Raft term.
    pub term: u64,
    /// The index of the last committed entry.
    pub committed: u64,
    /// The log ends of all voters, sorted by ID. Only the leader knows those of other voters.
    pub voters: Vec<VoterLogEnd>,
}

/// One voter's Raft state machine. The caller performs its I/O: see [`RaftWork`].
pub struct RaftMachine {
    pub(super) raw: RawNode<RaftStore>,
    ready: Option<Ready>,
    /// Messages queued for the next [`RaftWork`], such as those produced by a completed write.
    queued_messages: Vec<RaftMessage>,
    /// The latest durable term and vote.
    durable_ballot: Ballot,
    pending_ballot: Option<Ballot>,
    pending_snapshot: Option<Image>,
    last_tick: Option<Instant>,
    /// The number of heartbeat responses from each follower since it was sent a snapshot.
    heartbeats_since_snapshot: BTreeMap<VoterId, u32>,
}

impl RaftMachine {
    /// Starts a voter from its durable state. A sole voter becomes the leader immediately.
    ///
    /// # Panics
    /// If the initial state is inconsistent, for example if the entries have a gap.
    #[must_use]
    pub fn new(start: RaftInitialState) -> RaftMachine {
        let RaftInitialState { id, mut voters, ballot, base, entries, applied } = start;
        voters.sort_unstable();
        let voters = ConfState { voters: voters.iter().map(|v| v.0).collect(), ..ConfState::default() };
        let hard = HardState {
            term: ballot.term,
            vote: ballot.vote.map_or(0, |vote| vote.0),
            commit: ballot.committed,
            ..HardState::default()
        };
        let mut store = RaftStore::new(hard, voters, base, entries.iter().map(to_raft_entry).collect());
        store.apply(applied);
        RaftMachine::from_store(id, store, ballot)
    }

    fn from_store(id: VoterId, store: RaftStore, written: Ballot) -> RaftMachine {
        let config = Config {
            id: id.0,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            min_election_tick: ELECTION_TICKS,
            max_election_tick: 2 * ELECTION_TICKS,
            applied: store.applied().position().index,
            max_size_per_msg: APPEND_BYTES_MAX,
            max_inflight_msgs: APPENDS_IN_FLIGHT_MAX,
            check_quorum: true,
            pre_vote: true,
            ..Config::default()
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&config, store, &logger).expect("the Raft configuration is valid");
        let (ready, due, writing, installing, ticked) = (None, Vec::new(), None, None, None);
        let answers = BTreeMap::new();
        let mut machine = RaftMachine {
            raw,
            ready,
            queued_messages: due,
            durable_ballot: written,
            pending_ballot: writing,
            pending_snapshot: installing,
            last_tick: ticked,
            heartbeats_since_snapshot: answers,
        };
        if machine.is_sole_voter() {
            machine.raw.campaign().expect("a sole voter can always start an election");
        }
        machine
    }

    /// Whether this is the only voter in the quorum.
    #[must_use]
    pub fn is_sole_voter(&self) -> bool {
        self.raw.raft.prs().is_singleton() && self.raw.raft.promotable()
    }

    /// Whether this voter is the Raft leader.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Returns this voter's view of the quorum.
    #[must_use]
    pub fn status(&self) -> QuorumStatus {
        let raft = &self.raw.raft;
        let (this, end) = (VoterId(raft.id), raft.store().end());
        let mut voters: Vec<VoterLogEnd> = raft
            .prs()
            .iter()
            .map(|(&id, progress)| (VoterId(id), progress.matched))
            .map(|(id, matched)| VoterLogEnd { id, end: if id == this { end } else { matched } })
            .collect();
        voters.sort_unstable_by_key(|voter| voter.id);
        QuorumStatus {
            id: this,
            role: match raft.state {
                StateRole::Leader => RaftRole::Leader,
                StateRole::Follower => RaftRole::Follower,
                StateRole::Candidate | StateRole::PreCandidate => RaftRole::Candidate,
            },
            leader: Some(VoterId(raft.leader_id)).filter(|id| id.0 != 0),
            term: raft.term,
            committed: raft.raft_log.committed,
            voters,
        }
    }

    /// The position of the last entry, which may not be durable yet.
    #[must_use]
    pub fn last(&self) -> Position {
        let log = &self.raw.raft.raft_log;
        Position { index: log.last_index(), term: log.last_term() }
    }

    /// The entries that have not been applied, including those that are not durable yet.
    #[must_use]
    pub fn unapplied(&self) -> Vec<EncodedEntry> {
        let log = &self.raw.raft.raft_log;
        let applied = log.store().applied().position().index;
        if applied >= log.last_index() {
            return Vec::new();
        }
        let entries = log.entries(applied + 1, None, GetEntriesContext::empty(false));
        entries.expect("only applied entries are evicted").iter().map(from_raft_entry).collect()
    }

    /// The durable entries after `index`.
    #[must_use]
    pub fn written_after(&self, index: u64) -> Vec<EncodedEntry> {
        self.raw.raft.store().entries_after(index).iter().map(from_raft_entry).collect()
    }

    /// The durable entries following `after`, up to and including index `through`. Returns `None` if some were evicted
    /// from memory, or if the log does not contain `after`.
    #[must_use]
    pub fn written_between(&self, after: Position, through: u64) -> Option<Vec<EncodedEntry>> {
        let store = self.raw.raft.store();
        let is_in_log = store.term(after.index).is_ok_and(|term| term == after.term);
        let entries = store.entries_after(after.index).iter().take_while(|entry| entry.index <= through);
        is_in_log.then(|| entries.map(from_raft_entry).collect())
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

    /// When [`RaftMachine::tick`] should next be called. Returns `None` for a sole voter, which needs no timers.
    #[must_use]
    pub fn next_tick(&self) -> Option<Instant> {
        let since = self.last_tick.unwrap_or_default();
        (!self.is_sole_voter()).then(|| since.after(TICK))
    }

    /// Advances the election and heartbeat timers to `now`.
    pub fn tick(&mut self, now: Instant) {
        let Some(since) = self.last_tick.filter(|_| !self.is_sole_voter()) else {
            self.last_tick = Some(now);
            return;
        };
        let ticks = now.since(since).as_nanos() / TICK.as_nanos();
        // Do not replay every missed tick after a stall. The leader's heartbeats may be waiting unread, and the
        // election timer would fire needlessly.
        let late = ticks > HEARTBEAT_TICKS as u128;
        self.last_tick = Some(if late { now } else { since.after(TICK * ticks as u32) });
        for _ in 0..ticks.min(HEARTBEAT_TICKS as u128) {
            self.tick_once();
        }
    }

    /// Like [`Self::tick`], but the election timer stands still. A follower starts no election, and a leader does not resign.
    pub fn tick_heartbeats(&mut self, now: Instant) {
        // The same timer abandons a leadership transfer, which blocks all proposals.
        if self.raw.raft.lead_transferee.is_some() {
            return self.tick(now);
        }

        let elapsed = std::mem::take(&mut self.raw.raft.election_elapsed);
        self.tick(now);
        self.raw.raft.election_elapsed = elapsed;
    }

    fn tick_once(&mut self) {
        let raft = &mut self.raw.raft;
        if raft.state != StateRole::Leader && guard::has_unwritten(raft) {
            return;
        }
        // The `raft` crate draws timeouts from a thread-local random generator and reads them only in `tick`, so
        // overriding the timeout here makes it deterministic.
        let ticks = election_ticks(raft.id, raft.term);
        raft.set_randomized_election_timeout(ticks);
        self.raw.tick();
    }

    /// Processes a message from another voter.
    ///
    /// # Errors
    /// The message was rejected. The caller should log the error and ignore the sender for a while.
    pub fn step(&mut self, mut message: RaftMessage) -> Result<(), RaftMessageError> {
        let RaftMessage { from, to, term, .. } = message;
        let checked = guard::check(&self.raw.raft, &message);
        if let Err(RaftMessageError::EntriesLost { committed, .. }) = checked {
            let body = RaftMessageBody::AppendRejected { before: committed, hint: self.last() };
            self.queued_messages.push(RaftMessage { from: to, to: from, term, body });
        }
        checked?;
        if self.is_sole_voter() {
            // A sole voter ignores all messages. The sender may not know yet that it was removed from the voter set,
            // but it can neither lead nor vote.
            return Ok(());
        }
        match &mut message.body {
            RaftMessageBody::HeartbeatResponse => self.check_snapshot_timeout(from),
            // Ignore the heartbeat's commit index unless the local entry there is from the leader's term. After a
            // rollback, that entry may be one that the leader has since replaced.
            RaftMessageBody::Heartbeat { committed }
                if !self.raw.raft.raft_log.match_term(*committed, term) =>
            {
                *committed = 0
            }
            RaftMessageBody::AppendRejected { before, hint }
                if self.is_leader() && term == self.raw.raft.term =>
            {
                self.rewind_follower(from, hint.index.min(before.saturating_sub(1)));
            }
            _ => {}
        }
        let message = to_raft_message(message, self.raw.raft.store());
        self.raw.step(message).map_err(|_| RaftMessageError::UnknownVoter { from })
    }

    /// Resends entries to a follower that has lost entries after acknowledging them. The `raft` crate would ignore
    /// the follower's rejections as stale.
    fn rewind_follower(&mut self, follower: VoterId, end: u64) {
        let raft = &mut self.raw.raft;
        if let Some(progress) = raft.mut_prs().get_mut(follower.0).filter(|progress| progress.matched > end) {
            progress.become_probe();
            (progress.matched, progress.next_idx) = (0, end + 1);
            raft.send_append(follower.0);
        }
    }

    /// Probes a follower again if its snapshot has gone unacknowledged for too long.
    ///
    /// The `raft` crate sends a follower no entries until it acknowledges the snapshot. That response can be lost when
    /// a connection is re-established before the disconnect is noticed.
    fn check_snapshot_timeout(&mut self, follower: VoterId) {
        let progress = self.raw.raft.prs().get(follower.0);
        if progress.is_none_or(|progress| progress.state != ProgressState::Snapshot) {
            self.heartbeats_since_snapshot.remove(&follower);
            return;
        }
        let answers = self.heartbeats_since_snapshot.entry(follower).or_default();
        *answers += 1;
        if *answers > SNAPSHOT_TIMEOUT_HEARTBEATS {
            self.heartbeats_since_snapshot.remove(&follower);
            self.raw.report_snapshot(follower.0, SnapshotStatus::Finish);
        }
    }

    /// Reports that the connection to `voter` has closed, so messages in flight are lost.
    pub fn disconnected(&mut self, voter: VoterId) {
        self.raw.report_snapshot(voter.0, SnapshotStatus::Failure);
        self.raw.report_unreachable(voter.0);
    }

    /// Proposes `records` as one entry and returns its position. A different entry may end up committed at that index.
    /// Returns `None` if this voter is not the leader or is transferring leadership.
    #[must_use]
    pub fn propose(&mut self, records: &[MetadataRecord]) -> Option<Position> {
        if !self.is_leader() {
            return None;
        }
        self.raw.propose(Vec::new(), encode_records(records).into()).ok()?;
        let raft = &self.raw.raft;
        Some(Position { index: raft.raft_log.last_index(), term: raft.term })
    }

    /// Starts a leadership transfer to the most up-to-date voter, which takes over once it has the whole log.
    pub fn transfer_leadership(&mut self) {
        let this = self.raw.raft.id;
        // Skip voters that are being removed.
        let staying = self.raw.raft.prs().conf().to_conf_state().voters;
        let others = self.raw.raft.prs().iter().filter(|(id, _)| **id != this && staying.contains(id));
        let furthest = others.max_by_key(|(id, progress)| (progress.matched, **id)).map(|(id, _)| *id);
        if let Some(to) = furthest.filter(|_| self.is_leader()) {
            self.raw.transfer_leader(to);
        }
    }

    /// Starts a leadership transfer to the given voter.
    pub fn transfer_leadership_to(&mut self, successor: VoterId) {
        if self.is_leader() {
            self.raw.transfer_leader(successor.0);
        }
    }

    /// Takes the pending writes and messages, if there are any.
    ///
    /// # Panics
    /// If the previous work was not ended with [`RaftMachine::finish_work`] or [`RaftMachine::restart`].
    pub fn take_work(&mut self) -> Option<RaftWork> {
        assert!(self.ready.is_none(), "the previous Raft work was not finished");
        let mut work =
            RaftWork { messages: std::mem::take(&mut self.queued_messages), ..RaftWork::default() };
        // A voter that used to be the only voter has not persisted its term yet. It may therefore need to write its
        // ballot even if Raft has nothing ready.
        work.ballot = self.new_ballot();
        if let Some(new) = work.ballot {
            let old = self.durable_ballot;
            assert!(new.term >= old.term, "the term fell from {} to {}", old.term, new.term);
            assert!(new.term > old.term || old.vote.is_none(), "changed the vote in term {}", new.term);
        }
        self.pending_ballot = work.ballot;
        if !self.raw.has_ready() {
            return (!work.messages.is_empty() || work.ballot.is_some()).then_some(work);
        }
        let mut ready = self.raw.ready();
        let immediate = ready.take_messages().into_iter().map(from_raft_message);
        // A leader may send entries before they are durable locally, but not before its own term and vote are
        // durable.
        if work.ballot.is_some() {
            work.messages_after_write.extend(immediate)
        } else {
            work.messages.extend(immediate)
        }
        work.messages_after_write.extend(ready.take_persisted_messages().into_iter().map(from_raft_message));
        if !ready.snapshot().is_empty() {
            let image =
                decode_snapshot(&ready.snapshot().data).expect("the snapshot was validated on receipt");
            self.pending_snapshot = Some(image.clone());
            work.snapshot = Some(image);
        }
        work.entries = ready.entries().iter().map(from_raft_entry).collect();
        self.ready = Some(ready);
        if planted(Bug::AnswerBeforeWriting) {
            work.messages.append(&mut work.messages_after_write);
        }
        Some(work)
    }

    /// Returns the latest durable term and vote.
    #[must_use]
    pub fn ballot(&self) -> Ballot {
        self.durable_ballot
    }

    /// Returns the current term and vote if they need to be persisted. A sole voter never needs that write, because
    /// it sends no messages and its entries record the term.
    fn new_ballot(&self) -> Option<Ballot> {
        let raft = &self.raw.raft;
        let vote = Some(VoterId(raft.vote)).filter(|vote| vote.0 != 0);
        let is_new = (raft.term, vote) != (self.durable_ballot.term, self.durable_ballot.vote);
        // Store no commit index beyond the persisted entries. Until a committed entry is written, the on-disk log may
        // hold a different entry at the same index.
        let committed = raft.raft_log.committed.min(raft.raft_log.persisted);
        (is_new && !self.is_sole_voter()).then_some(Ballot { term: raft.term, vote, committed })
    }

    /// Reports that the last [`RaftWork`] is durable and returns the newly committed entries. Apply them in order, then
    /// call [`RaftMachine::set_applied`].
    pub fn finish_work(&mut self) -> Vec<EncodedEntry> {
        self.durable_ballot = self.pending_ballot.take().unwrap_or(self.durable_ballot);
        let Some(mut ready) = self.ready.take() else { return Vec::new() };
        let store = self.raw.raft.mut_store();
        if let Some(image) = self.pending_snapshot.take() {
            store.reset_to_snapshot(image);
        }
        store.append(ready.entries());
        if let Some(hard) = ready.hs() {
            store.hard_state = hard.clone();
        }
        let written: Vec<EncodedEntry> = if planted(Bug::ApplyUncommitted) {
            ready.entries().iter().map(from_raft_entry).collect()
        } else {
            Vec::new()
        };
        let mut committed = ready.take_committed_entries();
        let mut light_ready = self.raw.advance_append(ready);
        committed.extend(light_ready.take_committed_entries());
        self.queued_messages.extend(light_ready.take_messages().into_iter().map(from_raft_message));
        self.raw.advance_apply();
        let end = self.raw.raft.store().end();
        assert!(
            committed.last().is_none_or(|last| last.index <= end),
            "applying an unwritten entry after {end}"
        );
        debug_assert!(committed.is_sorted_by(|a, b| a.index + 1 == b.index), "committed entries have a gap");
        if planted(Bug::ApplyUncommitted) {
            return written;
        }
        committed.iter().map(from_raft_entry).collect()
    }

    /// Records the metadata image that results from applying the committed entries.
    pub fn set_applied(&mut self, image: Image) {
        self.raw.raft.mut_store().apply(image);
    }

    /// Resets the state machine to its durable state after a failed write, as if the process had restarted. Unwritten
    /// proposals are dropped, and the voter can lead again only in a later term.
    pub fn restart(&mut self) {
        let raft = &mut self.raw.raft;
        let (id, term) = (VoterId(raft.id), raft.term);
        let mut store = std::mem::take(raft.mut_store());
        if store.hard_state.term < term {
            // Clearing the vote is safe, because no vote in this term was sent.
            (store.hard_state.term, store.hard_state.vote) = (term, 0);
        }
        store.hard_state.commit = store.hard_state.commit.max(store.applied().position().index);
        let ticked = self.last_tick;
        *self = RaftMachine::from_store(id, store, self.durable_ballot);
        self.last_tick = ticked;
        assert!(self.raw.raft.term >= term, "a restart lowered term {term}");
        assert!(self.is_sole_voter() || !self.is_leader(), "a voter leads again without an election");
    }
}

/// The election timeout in ticks. It varies with voter and term, but is deterministic so that simulations replay.
fn election_ticks(voter: u64, term: u64) -> usize {
    let mixed = (voter ^ term.wrapping_mul(0x9e37_79b9_7f4a_7c15)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    ELECTION_TICKS + ((mixed ^ (mixed >> 32)) % ELECTION_TICKS as u64) as usize
}
