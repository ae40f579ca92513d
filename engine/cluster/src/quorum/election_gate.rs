//! Restricts a restarted voter's part in elections, because its data directory may have been restored from an older
//! copy.
//!
//! Raft assumes that a voter never forgets an entry. A rolled-back voter and a lagging voter together could elect a
//! leader that lacks committed entries. Every voter without a leader broadcasts its log end in pre-vote requests, so
//! the restarted voter waits for those and supports only the most complete log.
//!
//! If some voters stay silent, the restarted voter first fetches the committed metadata of the voter that it would
//! support. If that voter proves a rollback, the restriction stays. Otherwise the restriction ends after
//! [`SILENT_VOTER_WAIT`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::{Instant, NodeId, VoterId};
use metadata::{Position, ReplicaKey, VoterSet};

use super::machine::ELECTION_TIMEOUT_MAX;
use super::message::{ElectionKind, RaftMessage, RaftMessageBody};

/// Time for a running voter to reconnect and to request votes twice.
const SILENT_VOTER_WAIT: Duration = ELECTION_TIMEOUT_MAX.saturating_mul(3);

/// The minimum number of terms to skip. It is above the number of elections that a rollback is likely to hide, and far
/// below the gap that a quorum recovery leaves.
const SKIPPED_TERMS_MIN: u64 = 64;

/// The restarted voter at the moment a message arrives.
pub struct RestartedVoter {
    /// The position of the last entry in the voter's log.
    pub last: Position,
    /// The voters according to its committed metadata.
    pub voters: VoterSet,
    /// Whether its directory is known to be an older copy.
    pub is_rolled_back: bool,
    /// Whether the cluster has nodes without a vote, which keep their metadata when all voters are restored.
    pub has_observers: bool,
}

/// Filters election messages from a restart until the broker has registered again.
#[derive(Default)]
pub struct ElectionGate {
    /// Term and index of each other voter's last entry, which is the order in which Raft compares logs.
    log_ends: BTreeMap<VoterId, (u64, u64)>,
    fetched_from: BTreeSet<NodeId>,
    waiting_since: Option<Instant>,
    has_skipped_terms: bool,
}

impl ElectionGate {
    /// Records that this voter has applied the committed metadata of another broker.
    pub fn note_fetched(&mut self, from: NodeId) {
        self.fetched_from.insert(from);
    }

    /// How many terms a leaderless voter must skip now. This happens once, while it waits for voters that have not
    /// reported their log ends. With observers, it also happens when all voters are without a leader.
    ///
    /// After an undetected rollback, those nodes may hold entries of terms that this voter forgot. Reusing such a term
    /// would give different entries the same position, and hide the divergence. The count is random because the
    /// forgotten history may have skipped too.
    pub fn terms_to_skip(&mut self, own: &RestartedVoter, now: Instant, random: u8) -> Option<u64> {
        let is_due = !self.has_skipped_terms
            && if self.log_ends.len() + 1 < own.voters.all().len() {
                !own.is_rolled_back
                    && self.waiting_since.is_some_and(|since| now.since(since) >= ELECTION_TIMEOUT_MAX)
            } else {
                own.has_observers
            };
        self.has_skipped_terms |= is_due;
        is_due.then_some(SKIPPED_TERMS_MIN + u64::from(random))
    }

    /// Whether Raft may see this message. Dropping one is always safe, because elections are retried.
    pub fn admits(
        &mut self,
        from: NodeId,
        message: &RaftMessage,
        own: &RestartedVoter,
        now: Instant,
    ) -> bool {
        let candidate = match message.body {
            // The previous leader has checked that this candidate has its whole log.
            RaftMessageBody::VoteRequest { election: ElectionKind::Transfer, .. } => return true,
            RaftMessageBody::VoteRequest { last, .. } => {
                if self.log_ends.insert(message.from, (last.term, last.index)).is_none() {
                    self.waiting_since = Some(now);
                }
                last
            }
            RaftMessageBody::Vote { is_granted: true, .. } => own.last,
            _ => return true,
        };
        let has_waited = now.since(*self.waiting_since.get_or_insert(now)) >= SILENT_VOTER_WAIT;
        let is_most_complete = self.log_ends.values().all(|end| *end <= (candidate.term, candidate.index));
        let silent = |voters: &[ReplicaKey]| {
            let ids = voters.iter().map(ReplicaKey::voter);
            ids.filter(|id| *id != message.to && !self.log_ends.contains_key(id)).count()
        };
        if is_most_complete && silent(&own.voters.all()) == 0 {
            return true;
        }
        // An entry that only this voter and the silent ones had was not committed unless they are a majority.
        let is_covered = |voters: &[ReplicaKey]| silent(voters) < (voters.len() / 2).max(1);
        let is_safe = is_most_complete && is_covered(&own.voters.voters) && is_covered(&own.voters.outgoing);
        has_waited && self.fetched_from.contains(&from) && (is_safe || !own.is_rolled_back)
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    /// Voter 1 of `count` receives pre-vote requests: sender, index of the sender's last entry, and arrival time in
    /// seconds.
    fn admitted(count: i32, is_rolled_back: bool, requests: &[(i32, u64, u64)]) -> Vec<bool> {
        let key = |node: i32| ReplicaKey { node: NodeId(node), directory: Uuid::from_u128(node as u128) };
        let voters = VoterSet { voters: (1..=count).map(key).collect(), outgoing: Vec::new() };
        let own = RestartedVoter {
            last: Position { index: 1, term: 1 },
            voters,
            is_rolled_back,
            has_observers: false,
        };
        let mut gate = ElectionGate::default();
        let admit = |&(from, index, seconds): &(i32, u64, u64)| {
            let body = RaftMessageBody::VoteRequest {
                election: ElectionKind::PreVote,
                last: Position { index, term: 1 },
            };
            let message = RaftMessage { from: key(from).voter(), to: key(1).voter(), term: 2, body };
            gate.note_fetched(NodeId(from));
            gate.admits(NodeId(from), &message, &own, Instant(seconds * 1_000_000_000))
        };
        requests.iter().map(admit).collect()
    }

    #[test]
    fn only_the_most_complete_log_gets_the_vote() {
        assert_eq!(admitted(3, false, &[(2, 5, 0), (3, 9, 0), (2, 5, 1)]), [false, true, false]);
    }

    #[test]
    fn a_silent_voter_blocks_the_election_only_after_a_rollback() {
        assert_eq!(admitted(3, false, &[(2, 5, 0), (2, 5, 3)]), [false, true]);
        assert_eq!(admitted(3, true, &[(2, 5, 0), (2, 5, 600)]), [false, false]);
    }

    #[test]
    fn a_rolled_back_voter_needs_three_of_four_others() {
        let requests = [(2, 5, 0), (3, 5, 0), (2, 5, 9), (4, 6, 9), (2, 5, 20), (4, 6, 20)];
        assert_eq!(admitted(5, true, &requests), [false, false, false, false, false, true]);
    }
}
