//! Voter set changes in the state machine (Raft's joint consensus), and catching up without a leader.
//!
//! A change consists of two entries. Each entry takes effect on a voter once that voter knows that the entry is
//! committed.
//!
//! | Entry | Required for elections and commits afterwards |
//! |---|---|
//! | enter joint consensus | a majority of the old voters and a majority of the new voters |
//! | leave joint consensus | a majority of the new voters |
//!
//! The leader proposes a voter set entry only after the previous one is committed, and sends its commit index along.
//! A voter that has such an entry therefore knows that all earlier voter set entries are in effect, so any two
//! majorities in use at the same time overlap. [`Voter::open`](super::Voter::open) preserves this across restarts.

use base::{Bug, planted};
use metadata::{EncodedEntry, MetadataRecord, Position, encode_records};
use raft::StateRole;
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType,
};

use super::convert::to_raft_entry;
use super::machine::RaftMachine;

impl RaftMachine {
    /// Proposes a voter set record as a separate log entry. No other voter set entry may be in flight. Returns `None`
    /// if this voter is not the leader or is transferring leadership.
    #[must_use]
    pub fn propose_voters(&mut self, record: &MetadataRecord) -> Option<Position> {
        let raft = &mut self.raw.raft;
        if raft.state != StateRole::Leader || raft.lead_transferee.is_some() {
            return None;
        }
        // Append directly, because the `raft` crate's proposal path would parse the data as its own protobuf type.
        let (entry_type, data) = (EntryType::EntryConfChangeV2, encode_records(std::slice::from_ref(record)));
        if !raft.append_entry(&mut [Entry { entry_type, data, ..Entry::default() }]) {
            return None;
        }
        raft.bcast_append();
        Some(Position { index: raft.raft_log.last_index(), term: raft.term })
    }

    /// Switches Raft to the voter set of the [applied image](RaftMachine::set_applied). Call it after each entry that
    /// changes the voter set.
    pub fn apply_voter_change(&mut self) {
        let raft = &mut self.raw.raft;
        let next = raft.store().voters_of(raft.store().applied());
        let ConfState { voters: before, voters_outgoing: outgoing, .. } = raft.prs().conf().to_conf_state();
        let change = |id: &u64, kind| {
            let mut change = ConfChangeSingle { node_id: *id, ..ConfChangeSingle::default() };
            change.set_change_type(kind);
            change
        };
        if next.voters_outgoing.is_empty() {
            if !planted(Bug::ChangeVotersAtOnce) {
                raft.apply_conf_change(&ConfChangeV2::default()).expect("the quorum is in joint consensus");
            }
            for id in outgoing.iter().filter(|id| planted(Bug::CountRemovedVoter) && !before.contains(id)) {
                let changes = vec![change(id, ConfChangeType::AddNode)].into();
                let _ = raft.apply_conf_change(&ConfChangeV2 { changes, ..ConfChangeV2::default() });
            }
        } else {
            let added = next.voters.iter().filter(|id| !before.contains(id));
            let removed = before.iter().filter(|id| !next.voters.contains(id));
            let changes = added.clone().map(|id| change(id, ConfChangeType::AddNode));
            let changes = changes.chain(removed.map(|id| change(id, ConfChangeType::RemoveNode)));
            let mut begin = ConfChangeV2 { changes: changes.collect(), ..ConfChangeV2::default() };
            begin.set_transition(ConfChangeTransition::Explicit);
            raft.apply_conf_change(&begin).expect("no other voter set change is in progress");
            if planted(Bug::ChangeVotersAtOnce) {
                raft.apply_conf_change(&ConfChangeV2::default()).expect("joint consensus was just entered");
            }
            if planted(Bug::CountEmptyVoter) {
                let end = raft.raft_log.last_index();
                added.for_each(|id| {
                    raft.mut_prs().get_mut(*id).expect("the voter was just added").matched = end + 1
                });
            }
        }
        if raft.state == StateRole::Leader && !raft.promotable() {
            // Step down, because this leader has committed its own removal from the voter set. An earlier leader
            // started that change.
            raft.become_follower(raft.term, 0);
        }
        if self.is_sole_voter() && !self.is_leader() {
            self.raw.campaign().expect("a sole voter can always start an election");
        }
    }

    /// Appends committed entries fetched from a broker other than the leader. Returns false if they do not continue the
    /// locally committed log.
    pub fn append_committed(&mut self, entries: &[EncodedEntry]) -> bool {
        let raft = &mut self.raw.raft;
        let (first, committed) = (raft.raft_log.first_index(), raft.raft_log.committed);
        let (old, new) = entries.split_at(entries.partition_point(|entry| entry.position.index <= committed));
        let mut old = old.iter().map(|entry| entry.position).filter(|at| at.index >= first);
        let (Ok(term), true) =
            (raft.raft_log.term(committed), old.all(|at| raft.raft_log.match_term(at.index, at.term)))
        else {
            return false;
        };
        let mut last = Position { index: committed, term };
        let follows = new.iter().all(|entry| {
            let before = std::mem::replace(&mut last, entry.position);
            last.index == before.index + 1 && last.term >= before.term
        });
        if !follows || new.is_empty() || raft.state == StateRole::Leader {
            return follows;
        }
        if last.term > raft.term || raft.state != StateRole::Follower {
            raft.become_follower(raft.term.max(last.term), 0);
        }
        let new: Vec<Entry> = new.iter().map(to_raft_entry).collect();
        raft.raft_log.maybe_append(committed, term, last.index, &new).is_some()
    }

    /// Advances the commit index to a position that another broker reports as committed. Returns false if the local log
    /// does not contain that position.
    pub fn commit_through(&mut self, Position { index, term }: Position) -> bool {
        let log = &mut self.raw.raft.raft_log;
        let is_in_log = log.match_term(index, term);
        if is_in_log {
            log.commit_to(index);
        }
        is_in_log
    }
}
