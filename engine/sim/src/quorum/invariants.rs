//! The Raft safety invariants, which are checked after every event.

use std::collections::BTreeMap;

use base::VoterId;
use cluster::quorum::{ElectionKind, QuorumStatus, RaftMessage, RaftMessageBody, RaftRole};
use metadata::{Image, Position};

/// Records the history of the quorum and checks each observation against it.
#[derive(Default)]
pub(super) struct InvariantChecker {
    leaders: BTreeMap<u64, VoterId>,
    /// The candidate that each voter voted for, by voter and term.
    votes: BTreeMap<(VoterId, u64), VoterId>,
    /// The highest term that each voter has announced.
    terms: BTreeMap<VoterId, u64>,
    /// The applied metadata images, by index.
    images: BTreeMap<u64, Image>,
    /// The position of the last change that was acknowledged to a client.
    promised: Position,
}

impl InvariantChecker {
    /// Returns the number of terms that had a leader.
    pub(super) fn elections(&self) -> u64 {
        self.leaders.len() as u64
    }

    /// Returns the latest image that any member has applied.
    pub(super) fn last(&self) -> Option<&Image> {
        self.images.values().next_back()
    }

    /// Checks a message that a voter sends.
    pub(super) fn said(&mut self, message: &RaftMessage) -> Result<(), String> {
        let RaftMessage { from, to, term, ref body } = *message;
        let vote = match body {
            RaftMessageBody::VoteRequest {
                election: ElectionKind::Regular | ElectionKind::Transfer, ..
            } => Some(from),
            RaftMessageBody::Vote { election: ElectionKind::Regular, is_granted: true } => Some(to),
            _ => None,
        };
        if let Some(vote) = vote {
            let first = *self.votes.entry((from, term)).or_insert(vote);
            if first != vote {
                return Err(format!("{from} votes for {vote} in term {term}, and has voted for {first}"));
            }
        }
        let is_question = matches!(
            body,
            RaftMessageBody::VoteRequest { election: ElectionKind::PreVote, .. }
                | RaftMessageBody::Vote { election: ElectionKind::PreVote, .. }
        );
        let newest = self.terms.entry(from).or_default();
        if !is_question && term < *newest {
            return Err(format!("{from} is back in term {term}, and was in {newest}"));
        }
        if !is_question {
            *newest = term;
        }
        Ok(())
    }

    /// Records that the metadata change at log position `made` was acknowledged to a client.
    pub(super) fn promise(&mut self, made: Position) {
        self.promised = self.promised.max(made);
    }

    /// Checks a voter's current status and image.
    pub(super) fn look(&mut self, status: &QuorumStatus, image: &Image) -> Result<(), String> {
        let QuorumStatus { id, term, .. } = *status;
        // Skip the one-leader-per-term check for a sole voter until its log contains an entry of its term, because
        // other members cannot see that term before then.
        let is_known = status.voters.len() > 1 || image.position().term == term;
        if status.role == RaftRole::Leader && is_known {
            let first = *self.leaders.entry(term).or_insert(id);
            if first != id {
                return Err(format!("{id} leads in term {term}, and {first} does"));
            }
            let end = status.voters.iter().find(|voter| voter.id == id).map_or(0, |voter| voter.end);
            let newest = self.leaders.keys().next_back() == Some(&term);
            if newest && end < self.promised.index {
                return Err(format!(
                    "{id} leads with {end} entries, and {} are committed",
                    self.promised.index
                ));
            }
        }
        Ok(())
    }

    /// Checks that all members apply the same image at each index.
    pub(super) fn applied(&mut self, id: VoterId, image: &Image) -> Result<(), String> {
        let index = image.position().index;
        let known = self.images.entry(index).or_insert_with(|| image.clone());
        if known != image {
            let (known, own) = (known.position(), image.position());
            return Err(format!("{id} has another image at entry {index}: {own:?}, and it was {known:?}"));
        }
        Ok(())
    }
}
