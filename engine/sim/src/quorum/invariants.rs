//! What must hold after every event, and what was seen so far.

use std::collections::BTreeMap;

use base::VoterId;
use cluster::quorum::{ElectionKind, QuorumStatus, RaftMessage, RaftMessageBody, RaftRole};
use metadata::{Image, Position};

/// Everything that was seen.
#[derive(Default)]
pub(super) struct InvariantChecker {
    leaders: BTreeMap<u64, VoterId>,
    /// Whom a voter said that it voted for, by voter and term.
    votes: BTreeMap<(VoterId, u64), VoterId>,
    /// The newest term that a voter has named as its own.
    terms: BTreeMap<VoterId, u64>,
    /// What was applied, by index.
    images: BTreeMap<u64, Image>,
    /// The last place that somebody was told of.
    promised: Position,
}

impl InvariantChecker {
    /// How many terms had a leader.
    pub(super) fn elections(&self) -> u64 {
        self.leaders.len() as u64
    }

    /// The furthest image that anybody has applied.
    pub(super) fn last(&self) -> Option<&Image> {
        self.images.values().next_back()
    }

    /// A voter says something.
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

    /// Somebody was told that a change is made.
    pub(super) fn promise(&mut self, made: Position) {
        self.promised = self.promised.max(made);
    }

    /// What a voter has come to.
    pub(super) fn look(&mut self, status: &QuorumStatus, image: &Image) -> Result<(), String> {
        let QuorumStatus { id, term, .. } = *status;
        // Who is alone leads in terms that nobody hears of before its log has them.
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

    /// What somebody has applied.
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
