//! The Raft state that a metadata voter persists outside its log: its term, vote and commit index.
//!
//! The file `meta/quorum` is replaced atomically:
//!
//! | Bytes | Field |
//! |---|---|
//! | 0–7 | `RLMQUOR1` |
//! | 8–11 | CRC-32C of the rest |
//! | 12–19 | Term |
//! | 20–27 | The voter that this node voted for in that term, or 0 |
//! | 28–35 | The last known commit index |
//! | … | The known voters: a u32 count, then an i32 node ID and a directory UUID each. Empty on an observer. |
//!
//! A standalone voter has no such file. It is never asked for a vote, all its written entries are committed, and its
//! last entry gives its term. A voter that becomes an observer keeps its term and vote, because it may become a voter
//! again.

use base::VoterId;

use super::bytes::{Malformed, Reader};
use super::voters::{ReplicaKey, put_replicas, take_replicas};

const MAGIC: [u8; 8] = *b"RLMQUOR1";
const CRC_FROM: usize = 12;

/// The maximum size of the `quorum` file, in bytes.
pub(super) const BALLOT_BYTES_MAX: usize = 4096;

/// A voter's current Raft term and vote. Both must be durable before they are sent to another node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Ballot {
    /// The latest known term.
    pub term: u64,
    /// The candidate that this node voted for in that term.
    pub vote: Option<VoterId>,
    /// A lower bound on the commit index.
    pub committed: u64,
}

impl Ballot {
    /// Advances the ballot to `term`, without a vote. A ballot that is already at that term or later is unchanged.
    #[must_use]
    pub fn in_term(self, term: u64) -> Ballot {
        if self.term >= term { self } else { Ballot { term, vote: None, ..self } }
    }
}

/// Encodes a ballot and the voter list as the `quorum` file.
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

/// Decodes the `quorum` file into a ballot and the voter list. Returns `None` if it is corrupt.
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
