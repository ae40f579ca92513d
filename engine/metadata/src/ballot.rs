//! What a voter of the metadata quorum must not forget beside its log.
//!
//! **File** `meta/quorum`, replaced atomically:
//!
//! | bytes | field |
//! |---|---|
//! | 0–7 | `RLMQUOR1` |
//! | 8–11 | CRC-32C of all that follows |
//! | 12–19 | u64 term |
//! | 20–27 | u64 voter that it voted for in that term, 0 = none |
//! | 28–35 | u64 index up to which the log was known to be committed |
//! | … | all voters that this one knows of: u32 count, {i32 node id, uuid directory id}; none where this node has no vote |
//!
//! A voter that is alone has no such file: nobody asks it for a vote, what it has written is committed, and its newest entry
//! says its term. One that has a vote no more keeps its term and its vote: it may get one again.

use base::VoterId;

use super::bytes::{Malformed, Reader};
use super::voters::{ReplicaKey, put_replicas, take_replicas};

const MAGIC: [u8; 8] = *b"RLMQUOR1";
const CRC_FROM: usize = 12;

/// The largest file that is read back, bytes.
pub(super) const BALLOT_BYTES_MAX: usize = 4096;

/// A voter's newest term and its vote in it; durable before either is told.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Ballot {
    /// The newest term that it knows of.
    pub term: u64,
    /// Whom it voted for in that term.
    pub vote: Option<VoterId>,
    /// Up to here its log was known to be committed, perhaps further.
    pub committed: u64,
}

impl Ballot {
    /// The same in this term or a later one, in which it has voted for nobody yet.
    #[must_use]
    pub fn in_term(self, term: u64) -> Ballot {
        if self.term >= term { self } else { Ballot { term, vote: None, ..self } }
    }
}

/// The bytes of a ballot, and of who votes.
#[must_use]
pub fn encode_ballot(ballot: &Ballot, voters: &[ReplicaKey]) -> Vec<u8> {
    let mut out = MAGIC.to_vec();
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&ballot.term.to_be_bytes());
    out.extend_from_slice(&ballot.vote.map_or(0, |voter| voter.0).to_be_bytes());
    out.extend_from_slice(&ballot.committed.to_be_bytes());
    put_replicas(&mut out, voters);
    let crc = crc32c::crc32c(&out[CRC_FROM..]);
    out[MAGIC.len()..CRC_FROM].copy_from_slice(&crc.to_be_bytes());
    out
}

/// Reads a ballot, and who votes; `None` if it is damaged.
#[must_use]
pub fn decode_ballot(bytes: &[u8]) -> Option<(Ballot, Vec<ReplicaKey>)> {
    let mut r = Reader(bytes);
    let whole = r.bytes(MAGIC.len()).is_ok_and(|magic| magic == MAGIC);
    if !whole || r.u32().ok()? != crc32c::crc32c(r.0) {
        return None;
    }
    let read = |mut r: Reader<'_>| -> Result<(Ballot, Vec<ReplicaKey>), Malformed> {
        let (term, vote, committed) = (r.u64()?, r.u64()?, r.u64()?);
        let voters = take_replicas(&mut r)?;
        r.end()?;
        Ok((Ballot { term, vote: Some(VoterId(vote)).filter(|voter| voter.0 != 0), committed }, voters))
    };
    read(r).ok()
}
