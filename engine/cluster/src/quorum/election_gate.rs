//! Restricts which candidates a restarted voter supports, because its data directory may have been restored from an
//! older copy.
//!
//! Raft assumes that a voter never forgets an entry. A rolled-back voter and a lagging voter together could elect a
//! leader that lacks committed entries. Every voter without a leader broadcasts its log end in pre-vote requests, so
//! the restarted voter waits for those requests and supports only the candidate with the most complete log.
//!
//! If some voters stay silent, the restarted voter first fetches the committed metadata from the candidate that it
//! would support. If the candidate proves that the restarted voter was rolled back, the restriction stays. Otherwise
//! the restriction ends after [`SILENT_VOTER_WAIT`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::{Instant, NodeId, VoterId};
use metadata::{Position, ReplicaKey, VoterSet};

use super::machine::ELECTION_TIMEOUT_MAX;
use super::message::{ElectionKind, RaftMessage, RaftMessageBody};

/// How long a restarted voter waits to hear from the other voters. This is enough time for a running voter to
/// reconnect and to request votes twice.
const SILENT_VOTER_WAIT: Duration = ELECTION_TIMEOUT_MAX.saturating_mul(3);

/// The minimum number of terms that a restarted voter skips. This exceeds the number of elections that a rolled-back
/// voter is likely to have forgotten, and is far below the number that a quorum recovery skips.
const SKIPPED_TERMS_MIN: u64 = 64;

/// The state of a restarted voter at the moment a message arrives.
pub struct RestartedVoter {
    /// The position of the last entry in the voter's log.
    pub last: Position,
    /// The voter set according to this voter's committed metadata.
    pub voters: VoterSet,
    /// Whether this voter's data directory is known to have been restored from an older copy.
    pub is_rolled_back: bool,
    /// Whether the cluster has non-voting nodes. They keep their newer metadata even if all voters are restored from
    /// backups.
    pub has_observers: bool,
}

/// Filters a voter's incoming election messages, from the time that it restarts until its broker has registered
/// again.
#[derive(Default)]
pub struct ElectionGate {
    /// The term and index of each other voter's last entry. The term comes first, so that the tuples compare as Raft
    /// compares logs.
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

    /// Returns how many terms a voter without a leader must skip now, if any. A voter skips terms at most once, while
    /// it waits for other voters to report their log ends. If the cluster has observers, it also skips when all
    /// voters are without a leader.
    ///
    /// After an undetected rollback, the silent voters or the observers may hold entries of terms that this voter
    /// forgot. Reusing such a term would give different entries the same position, and hide the divergence. The count
    /// is random because this voter may also have skipped terms before the rollback.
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

    /// Returns whether this message may be passed to Raft. Dropping an election message is always safe, because
    /// elections are retried.
    pub fn admits(
        &mut self,
        from: NodeId,
        message: &RaftMessage,
        own: &RestartedVoter,
        now: Instant,
    ) -> bool {
        let candidate = match message.body {
            // Always admit a leadership transfer, because the previous leader has checked that the candidate has the
            // leader's whole log.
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
        // Require that this voter and the silent voters together are not a majority. An entry that only they had can
        // then never have been committed.
        let is_covered = |voters: &[ReplicaKey]| silent(voters) < (voters.len() / 2).max(1);
        let is_safe = is_most_complete && is_covered(&own.voters.voters) && is_covered(&own.voters.outgoing);
        has_waited && self.fetched_from.contains(&from) && (is_safe || !own.is_rolled_back)
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    /// Returns which pre-vote requests voter 1 admits in a quorum of `count` voters. Each request is given as its
    /// sender, the index of the sender's last entry, and its arrival time in seconds.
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
    fn a_restarted_voter_supports_only_the_candidate_with_the_most_complete_log() {
        assert_eq!(admitted(3, false, &[(2, 5, 0), (3, 9, 0), (2, 5, 1)]), [false, true, false]);
    }

    #[test]
    fn a_silent_voter_blocks_the_election_only_after_a_rollback() {
        assert_eq!(admitted(3, false, &[(2, 5, 0), (2, 5, 3)]), [false, true]);
        assert_eq!(admitted(3, true, &[(2, 5, 0), (2, 5, 600)]), [false, false]);
    }

    #[test]
    fn a_rolled_back_voter_votes_only_after_hearing_from_three_of_the_four_other_voters() {
        let requests = [(2, 5, 0), (3, 5, 0), (2, 5, 9), (4, 6, 9), (2, 5, 20), (4, 6, 20)];
        assert_eq!(admitted(5, true, &requests), [false, false, false, false, false, true]);
    }
}
